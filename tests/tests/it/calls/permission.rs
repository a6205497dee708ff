//! Calls succeed only while an intention allows them, including while either agent is down.

use product_tests::peers::Cluster;
use product_tests::poll::{self, WAIT_TIMEOUT};

use super::{Backend, MeshFixture, call, echo, proxy};

fn restart(cluster: Cluster, while_down: impl Fn()) -> Cluster {
    let Cluster { agent, peer } = cluster;
    let mut agent = agent.kill_and_launch().unwrap();
    while_down();
    agent.wait_for_leader().unwrap();
    Cluster { agent, peer }
}

fn assert_denied(local: u16, backend: &Backend, context: &str) {
    let before = backend.accepted();
    assert!(call(local).is_err(), "{context}: the call succeeded");
    assert_eq!(backend.accepted(), before, "{context}: the backend was called");
}

#[test]
fn peer_calls_reach_backend_only_while_allowed() {
    // Covers peering/I-15 and peering/I-20.
    let calls = MeshFixture::start("calls");
    let local = calls.upstream_port;
    assert_denied(local, &calls.backend, "exported, without an intention");
    calls.allow();
    let mut open = calls.first_successful_call();
    calls.alpha.request_json("DELETE", "/v1/config/service-intentions/db", "");
    assert_denied(local, &calls.backend, "after the intention was deleted");
    let closed = poll::until(WAIT_TIMEOUT, || match echo(&mut open, b"still there?") {
        Ok(()) => Err("an open connection survived the revocation"),
        Err(_) => Ok(()),
    });
    closed.unwrap();

    // Calls keep working while either agent is down.
    calls.allow();
    drop(calls.first_successful_call());
    let MeshFixture { alpha, beta, backend, mut proxies, scratch, .. } = calls;
    let assert_call_succeeds = || {
        let logs = || format!("{}\n{}", proxies[0].log(), proxies[1].log());
        call(local).unwrap_or_else(|error| panic!("{error}\n{}", logs()));
    };
    let beta = restart(beta, assert_call_succeeds);
    let alpha = restart(alpha, assert_call_succeeds);
    alpha.wait_for_state("ACTIVE");
    beta.wait_for_state("ACTIVE");

    // On SIGTERM, a proxy closes its listener and drains open connections. Retry first, because a
    // restarted agent has not yet seen the sidecar as healthy.
    let mut last = poll::until(WAIT_TIMEOUT, || call(local)).unwrap();
    proxies[1].signal("TERM").unwrap();
    poll::until(WAIT_TIMEOUT, || match call(local) {
        Ok(_) => Err("still accepting calls"),
        Err(_) => Ok(()),
    })
    .unwrap();
    echo(&mut last, b"goodbye").unwrap();
    drop(last);
    assert!(proxies[1].wait(WAIT_TIMEOUT).unwrap().success());

    let restarted = proxy(&scratch, &beta, "web");
    poll::until(WAIT_TIMEOUT, || call(local))
        .unwrap_or_else(|error| panic!("{error}\n{}", restarted.log()));
    alpha.delete_peering();
    let gone = poll::until(WAIT_TIMEOUT, || match call(local) {
        Ok(_) => Err("a deleted peer's service is still reachable"),
        Err(_) => Ok(()),
    });
    gone.unwrap();
    assert_denied(local, &backend, "after the peering was deleted");
}
