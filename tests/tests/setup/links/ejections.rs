//! The requirement that no proxy takes a slow link for a silent endpoint.

use std::time::{Duration, Instant};

use product_tests::hosts::{Host, TIMEOUT};
use product_tests::link::Pair;
use product_tests::poll;

use crate::workload::{self, Applications, Load, Protocol};

/// Long enough for the calls to take only a small part of the lossy link's throughput.
const CALL_INTERVAL: Duration = Duration::from_secs(2);

fn ejections(host: &Host) -> Vec<String> {
    host.log().lines().filter(|line| line.contains(" ejected ")).map(str::to_owned).collect()
}

/// Runs `body` beside calls of all protocols in both directions, and requires that no proxy has
/// ejected an endpoint since its start. Leaves the link cut.
pub(super) fn assert_no_ejection(pair: &Pair, body: impl FnOnce()) {
    for (host, peer) in pair.directions() {
        workload::configure(host, Some(&peer.name));
        Applications::start(host);
        workload::start_caller(host, Some(&peer.name));
    }
    let hosts = [&pair.hub, &pair.site];
    let start = |host| Protocol::ALL.map(|it| Load::start(host, it, CALL_INTERVAL, TIMEOUT));
    let loads: Vec<_> = hosts.into_iter().flat_map(start).collect();
    let wait_for_calls = || {
        let now = Instant::now();
        loads.iter().for_each(|load| load.wait_for_successes(now, 1).unwrap());
    };
    wait_for_calls();
    body();
    wait_for_calls();
    let found = hosts.map(ejections);
    assert!(found.iter().all(Vec::is_empty), "ejections at the hub and the site: {found:#?}");

    // A link that is really silent shows that these logs would have had an ejection.
    for host in hosts {
        host.iptables("-A INPUT -i wan -j DROP");
    }
    // On a lossy link, the hub may close its tunnels before a probe times out, and eject nothing.
    let outcome = poll::until(TIMEOUT, || ejections(&pair.site).pop().ok_or(()));
    assert!(outcome.is_ok(), "the site has logged no ejection for a cut link");
}
