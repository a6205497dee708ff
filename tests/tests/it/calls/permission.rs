//! Calls succeed only while an intention allows them, including while either agent is down.

use product_tests::peers::Cluster;
use product_tests::poll::{self, PATIENCE};

use super::{Backend, Calls, call, echo, proxy};

fn restart(cluster: Cluster, while_away: impl Fn()) -> Cluster {
    let Cluster { agent, peer } = cluster;
    let mut agent = agent.kill_and_launch().unwrap();
    while_away();
    agent.wait_for_leader().unwrap();
    Cluster { agent, peer }
}

fn refused(local: u16, backend: &Backend, why: &str) {
    let before = backend.accepted();
    assert!(call(local).is_err(), "{why}: the call succeeded");
    assert_eq!(backend.accepted(), before, "{why}: the backend was called");
}

#[test]
fn peer_calls_reach_backend_only_while_allowed() {
    // Covers peering/I-15 and peering/I-20.
    let calls = Calls::start("calls");
    let local = calls.local;
    refused(local, &calls.backend, "exported, without an intention");
    calls.allow();
    let mut open = calls.first_answer();
    calls.alpha.ask("DELETE", "/v1/config/service-intentions/db", "");
    refused(local, &calls.backend, "after the intention was deleted");
    let cut = poll::until(PATIENCE, || match echo(&mut open, b"still there?") {
        Ok(()) => Err("an open connection survived the revocation"),
        Err(_) => Ok(()),
    });
    cut.unwrap();

    // Calls keep working while either agent is down.
    calls.allow();
    drop(calls.first_answer());
    let Calls { alpha, beta, backend, mut proxies, scratch, .. } = calls;
    let answered = || {
        let logs = || format!("{}\n{}", proxies[0].log(), proxies[1].log());
        call(local).unwrap_or_else(|error| panic!("{error}\n{}", logs()));
    };
    let beta = restart(beta, answered);
    let alpha = restart(alpha, answered);
    alpha.see_state("ACTIVE");
    beta.see_state("ACTIVE");

    // On SIGTERM, a proxy closes its listener and drains open connections. Retry first, because a
    // restarted agent has not yet seen the sidecar as healthy.
    let mut last = poll::until(PATIENCE, || call(local)).unwrap();
    proxies[1].signal("TERM").unwrap();
    poll::until(PATIENCE, || match call(local) {
        Ok(_) => Err("still accepting calls"),
        Err(_) => Ok(()),
    })
    .unwrap();
    echo(&mut last, b"goodbye").unwrap();
    drop(last);
    assert!(proxies[1].wait(PATIENCE).unwrap().success());

    let again = proxy(&scratch, &beta, "web");
    poll::until(PATIENCE, || call(local))
        .unwrap_or_else(|error| panic!("{error}\n{}", again.log()));
    alpha.delete_peering();
    let gone = poll::until(PATIENCE, || match call(local) {
        Ok(_) => Err("a deleted peer's service is still reachable"),
        Err(_) => Ok(()),
    });
    gone.unwrap();
    refused(local, &backend, "after the peering was deleted");
}
