//! Tests that no service call fails while both clusters rotate their CA roots.

use std::sync::atomic::{AtomicBool, Ordering};

use product_tests::peers::Cluster;
use serde_json::Value;

use super::{MeshFixture, call_upstream, check_echo};

/// CA configuration with a different key size, which triggers a root rotation.
const ROTATING_CA_CONFIG: &str = r#"{"Provider": "consul", "Config": {"PrivateKeyBits": 384}}"#;

/// Waits until the service has a leaf certificate whose serial number is not `old_serial`, and
/// returns the new serial number.
fn wait_for_new_leaf(cluster: &Cluster, service: &str, old_serial: &str) -> String {
    let path = format!("/v1/agent/connect/ca/leaf/{service}");
    let leaf = cluster
        .wait_for(&path, "a new leaf certificate", |leaf| leaf["SerialNumber"] != old_serial);
    leaf["SerialNumber"].as_str().unwrap().to_owned()
}

fn has_two_roots(bundle: &Value) -> bool {
    bundle["PeerCAPems"].as_array().is_some_and(|roots| roots.len() == 2)
}

#[test]
fn no_call_fails_during_root_rotation() {
    let mesh = MeshFixture::start("new-roots");
    mesh.create_allow_intention();
    let mut open_connection = mesh.wait_for_successful_call();
    let done = AtomicBool::new(false);
    let completed = std::thread::scope(|scope| {
        let caller = scope.spawn(|| {
            let mut completed = 0_u32;
            while !done.load(Ordering::Relaxed) {
                call_upstream(mesh.upstream_port)
                    .map_err(|error| format!("call {completed}: {error}"))?;
                completed += 1;
            }
            Ok::<_, String>(completed)
        });
        for (cluster, service) in [(&mesh.alpha, "db"), (&mesh.beta, "web")] {
            let old = wait_for_new_leaf(cluster, service, "");
            cluster.request_json("PUT", "/v1/connect/ca/configuration", ROTATING_CA_CONFIG);
            wait_for_new_leaf(cluster, service, &old);
        }
        for cluster in [&mesh.alpha, &mesh.beta] {
            let peering = format!("/v1/peering/{}", cluster.peer);
            cluster.wait_for(&peering, "both roots of the peer", has_two_roots);
        }
        done.store(true, Ordering::Relaxed);
        caller.join().unwrap()
    });
    let completed = completed.unwrap_or_else(|error| panic!("{error}\n{}", mesh.logs()));
    assert!(completed > 0);
    // New handshakes use certificates issued by the new roots.
    call_upstream(mesh.upstream_port).unwrap_or_else(|error| panic!("{error}\n{}", mesh.logs()));
    check_echo(&mut open_connection, b"still there?").unwrap();
}
