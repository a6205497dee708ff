//! Tests CA root rotation on the acceptor while the dialer is down. The dialer, which trusts only
//! the old root, must reconnect and then import the new root.

use super::{Clusters, Pairing};
use crate::peers::connect_with_retry;

for_each_pair!(scenario);

const CA_CONFIG_PATH: &str = "/v1/connect/ca/configuration";
/// CA configuration with a different key size, which triggers a root rotation.
const ROTATING_CA_CONFIG: &str = r#"{"Provider": "consul", "Config": {"PrivateKeyBits": 384}}"#;

fn scenario(pair: Pairing) {
    let Clusters { pair, acceptor, mut dialer } = pair.start("new-root");
    acceptor.export(&["web"]);
    acceptor.register("web", 80);
    connect_with_retry(&acceptor, &dialer);
    dialer.wait_for_imported("web", "passing");

    dialer.agent.process.send_signal("STOP").unwrap();
    acceptor.request_json("PUT", CA_CONFIG_PATH, ROTATING_CA_CONFIG);
    let roots = acceptor.request_json("GET", "/v1/connect/ca/roots", "");
    assert_eq!(roots["Roots"].as_array().map(Vec::len), Some(2), "{roots}");
    dialer = dialer.kill_and_restart();

    acceptor.register("late", 81);
    acceptor.export(&["web", "late"]);
    dialer.wait_for_imported("late", "passing");
    dialer.wait_for("/v1/peering/to-alpha", "both roots", |peering| {
        peering["PeerCAPems"].as_array().is_some_and(|roots| roots.len() == 2)
    });
    Clusters { pair, acceptor, dialer }.assert_no_panics();
}
