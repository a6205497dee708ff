//! Calls are answered while an intention allows them, also while both agents are away.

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
    assert!(call(local).is_err(), "{why}: the call was answered");
    assert_eq!(backend.accepted(), before, "{why}: the backend was called");
}

#[test]
fn a_service_calls_one_of_a_peer_while_it_may_and_the_backend_sees_no_other_call() {
    // Covers peering/I-15 and peering/I-20.
    let calls = Calls::start("calls");
    let local = calls.local;
    refused(local, &calls.backend, "exported, without an intention");
    calls.allow();
    let mut open = calls.first_answer();
    calls.alpha.ask("DELETE", "/v1/config/service-intentions/db", "");
    refused(local, &calls.backend, "after the intention was taken back");
    let cut = poll::until(PATIENCE, || match echo(&mut open, b"still there?") {
        Ok(()) => Err("an open connection goes on without permission"),
        Err(_) => Ok(()),
    });
    cut.unwrap();

    // Calls go on while either agent is away.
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

    // Told to end, a proxy lets go of its address and lets the open connection end.
    // (An agent that was started anew has yet to find out that the sidecar listens.)
    let mut last = poll::until(PATIENCE, || call(local)).unwrap();
    proxies[1].signal("TERM").unwrap();
    poll::until(PATIENCE, || match call(local) {
        Ok(_) => Err("it accepts calls"),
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
        Ok(_) => Err("a service of a peer that is gone is called"),
        Err(_) => Ok(()),
    });
    gone.unwrap();
    refused(local, &backend, "after the peering was deleted");
}
