//! Integration tests of CA roots, leaf certificates and TLS configurations between two clusters.

mod ca_flag;
mod handshake;
mod listener;
mod openssl;
mod services;
mod verifier;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use model::connect::CaSettings;
use pki::{NewRoot, ServerLeaf, issue_server_leaf, new_root, trust_domain};

const CLUSTER_ID: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6";
const TTL: Duration = Duration::from_secs(72 * 3600);

/// Returns the real time, because rustls handshakes validate against the system clock.
fn now() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn root() -> NewRoot {
    new_root(CLUSTER_ID, &CaSettings::default(), now()).unwrap()
}

fn leaf(root: &NewRoot, datacenter: &str) -> ServerLeaf {
    let domain = trust_domain(CLUSTER_ID);
    issue_server_leaf(&root.root, &root.private_key, datacenter, &domain, now(), TTL).unwrap()
}
