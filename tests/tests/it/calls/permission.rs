//! Tests that service calls succeed only while an intention allows them, even when either agent is
//! down.

use product_tests::peers::Cluster;
use product_tests::poll::{self, WAIT_TIMEOUT};
use serde_json::json;

use super::{Backend, MeshFixture, call_upstream, check_echo, start_sidecar};

fn restart(cluster: Cluster, while_down: impl Fn()) -> Cluster {
    let Cluster { agent, peer } = cluster;
    let mut agent = agent.kill_and_relaunch().unwrap();
    while_down();
    agent.wait_for_leader().unwrap();
    Cluster { agent, peer }
}

fn assert_denied(upstream_port: u16, backend: &Backend, context: &str) {
    let before = backend.accepted_connections();
    assert!(call_upstream(upstream_port).is_err(), "{context}: the call succeeded");
    assert_eq!(backend.accepted_connections(), before, "{context}: the backend was called");
}

#[test]
fn denial_of_a_peers_service_overrides_its_wildcard() {
    let mesh = MeshFixture::start("peer-denial");
    let deny = |name: &str| {
        let entry = json!({"Kind": "service-intentions", "Name": "db", "Sources": [
            {"Name": "*", "Peer": "west", "Action": "allow"},
            {"Name": name, "Peer": "west", "Action": "deny"}]});
        mesh.alpha.request_json("PUT", "/v1/config", &entry.to_string());
    };
    deny("other");
    let mut open_connection = mesh.wait_for_successful_call();
    deny("web");
    poll::until(WAIT_TIMEOUT, || match check_echo(&mut open_connection, b"still there?") {
        Ok(()) => Err("an open connection survived the denial"),
        Err(_) => Ok(()),
    })
    .unwrap();
    assert_denied(mesh.upstream_port, &mesh.backend, "after the denial");
}

#[test]
fn peer_calls_reach_backend_only_while_allowed() {
    // Covers peering/I-15 and peering/I-20 in `tests/inventory/peering.md`.
    let mesh = MeshFixture::start("calls");
    let upstream_port = mesh.upstream_port;
    assert_denied(upstream_port, &mesh.backend, "exported, without an intention");
    mesh.create_allow_intention();
    let mut open_connection = mesh.wait_for_successful_call();
    mesh.alpha.request_json("DELETE", "/v1/config/service-intentions/db", "");
    assert_denied(upstream_port, &mesh.backend, "after the intention was deleted");
    let closed =
        poll::until(WAIT_TIMEOUT, || match check_echo(&mut open_connection, b"still there?") {
            Ok(()) => Err("an open connection survived the revocation"),
            Err(_) => Ok(()),
        });
    closed.unwrap();

    // Calls keep working while either agent is down.
    mesh.create_allow_intention();
    drop(mesh.wait_for_successful_call());
    let MeshFixture { alpha, beta, backend, mut proxies, scratch, .. } = mesh;
    let assert_call_succeeds = || {
        let logs = || format!("{}\n{}", proxies[0].log(), proxies[1].log());
        call_upstream(upstream_port).unwrap_or_else(|error| panic!("{error}\n{}", logs()));
    };
    let beta = restart(beta, assert_call_succeeds);
    let alpha = restart(alpha, assert_call_succeeds);
    alpha.wait_for_state("ACTIVE");
    beta.wait_for_state("ACTIVE");

    // On SIGTERM, a proxy closes its listener and drains open connections. The call before the
    // signal is retried, because the restarted agent may not yet consider the sidecar healthy.
    let mut draining_connection =
        poll::until(WAIT_TIMEOUT, || call_upstream(upstream_port)).unwrap();
    proxies[1].send_signal("TERM").unwrap();
    poll::until(WAIT_TIMEOUT, || match call_upstream(upstream_port) {
        Ok(_) => Err("still accepting calls"),
        Err(_) => Ok(()),
    })
    .unwrap();
    check_echo(&mut draining_connection, b"goodbye").unwrap();
    drop(draining_connection);
    assert!(proxies[1].wait(WAIT_TIMEOUT).unwrap().success());

    let restarted = start_sidecar(&scratch, &beta, "web");
    poll::until(WAIT_TIMEOUT, || call_upstream(upstream_port))
        .unwrap_or_else(|error| panic!("{error}\n{}", restarted.log()));
    alpha.delete_peering();
    let unreachable = poll::until(WAIT_TIMEOUT, || match call_upstream(upstream_port) {
        Ok(_) => Err("a deleted peer's service is still reachable"),
        Err(_) => Ok(()),
    });
    unreachable.unwrap();
    assert_denied(upstream_port, &backend, "after the peering was deleted");
}
