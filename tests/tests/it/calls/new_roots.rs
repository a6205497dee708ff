//! No call fails while both clusters rotate their CA roots.

use std::sync::atomic::{AtomicBool, Ordering};

use product_tests::peers::Cluster;
use serde_json::Value;

use super::{Calls, call, echo};

/// CA configuration with a different key size, which triggers a root rotation.
const OTHER_KEY: &str = r#"{"Provider": "consul", "Config": {"PrivateKeyBits": 384}}"#;

/// Waits until the service's leaf certificate has a serial number other than the given one, and
/// returns it.
fn leaf(cluster: &Cluster, service: &str, isnt: &str) -> String {
    let path = format!("/v1/agent/connect/ca/leaf/{service}");
    let leaf = cluster.see(&path, "a new leaf certificate", |leaf| leaf["SerialNumber"] != isnt);
    leaf["SerialNumber"].as_str().unwrap().to_owned()
}

fn two_roots(bundle: &Value) -> bool {
    bundle["PeerCAPems"].as_array().is_some_and(|roots| roots.len() == 2)
}

#[test]
fn no_call_fails_during_root_rotation() {
    let calls = Calls::start("new-roots");
    calls.allow();
    let mut open = calls.first_answer();
    let done = AtomicBool::new(false);
    let answered = std::thread::scope(|scope| {
        let caller = scope.spawn(|| {
            let mut answered = 0_u32;
            while !done.load(Ordering::Relaxed) {
                call(calls.local).map_err(|error| format!("call {answered}: {error}"))?;
                answered += 1;
            }
            Ok::<_, String>(answered)
        });
        for (cluster, service) in [(&calls.alpha, "db"), (&calls.beta, "web")] {
            let old = leaf(cluster, service, "");
            cluster.ask("PUT", "/v1/connect/ca/configuration", OTHER_KEY);
            leaf(cluster, service, &old);
        }
        for cluster in [&calls.alpha, &calls.beta] {
            let peering = format!("/v1/peering/{}", cluster.peer);
            cluster.see(&peering, "both roots of the peer", two_roots);
        }
        done.store(true, Ordering::Relaxed);
        caller.join().unwrap()
    });
    let answered = answered.unwrap_or_else(|error| panic!("{error}\n{}", calls.logs()));
    assert!(answered > 0);
    // New handshakes use certificates issued by the new roots.
    call(calls.local).unwrap_or_else(|error| panic!("{error}\n{}", calls.logs()));
    echo(&mut open, b"still there?").unwrap();
}
