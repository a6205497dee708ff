//! Silences one of two paths to a service, and counts the calls that fail beside the other.
//!
//! The sidecars of a cluster's second client host go silent, while the first host serves the same
//! services. No other fault may be active, because it could remove that path too.

use std::time::{Duration, Instant};

use crate::node::Node;
use crate::schedule::Silence;
use crate::service::{Route, Service};
use crate::testbed::{Program, Testbed};
use crate::{calls, progress};

const CALL_INTERVAL: Duration = Duration::from_millis(200);
/// Number of calls on each route that must succeed in a row.
const BATCH_SIZE: usize = 75;
/// Time after a fault from which no call should fail.
const TARGET: Duration = Duration::from_secs(5);

/// The calls that were made while one of two paths was silent.
#[derive(Debug, Default)]
pub(crate) struct PathCalls {
    total: usize,
    /// The start of each failed call, relative to its fault.
    failures: Vec<Duration>,
}

impl PathCalls {
    /// Holds the fault until a whole batch of calls succeeds.
    pub(crate) fn run(
        &mut self,
        testbed: &Testbed,
        node: Node,
        silence: Silence,
    ) -> Result<(), String> {
        let injected = Instant::now();
        set_silent(testbed, node, silence, true)?;
        let goal = format!("{BATCH_SIZE} calls in a row to avoid {node}");
        let outcome = testbed.wait(&goal, || self.record(call_batch(testbed, node, injected)));
        progress::print(&format!("  so far, {}", self.summary()));
        let confirmation = confirm(testbed, node, silence);
        set_silent(testbed, node, silence, false)?;
        outcome.and(confirmation)
    }

    /// Counts a batch, and returns its last error.
    fn record(&mut self, batch: Vec<(Duration, Result<(), String>)>) -> Result<(), String> {
        self.total += batch.len();
        let mut last = Ok(());
        for (start, outcome) in batch.into_iter().filter(|(_, outcome)| outcome.is_err()) {
            self.failures.push(start);
            last = outcome;
        }
        last
    }

    pub(crate) fn summary(&self) -> String {
        let late = self.failures.iter().filter(|start| **start > TARGET).count();
        format!(
            "{} of {} calls failed beside a healthy path, of which {late} started over {TARGET:?} \
             after the fault",
            self.failures.len(),
            self.total
        )
    }
}

/// Returns the allowed routes from the peer's first client host to the services of `node`.
fn routes_to(node: Node) -> Vec<Route> {
    let mut routes = Route::all(false);
    routes.retain(|route| {
        route.node == node.cluster.first_peer().client()
            && Service::on(node).contains(&route.destination)
            && route.is_allowed()
    });
    routes
}

/// Starts calls at a fixed rate, so that one that hangs does not hide later failures.
fn call_batch(
    testbed: &Testbed,
    node: Node,
    injected: Instant,
) -> Vec<(Duration, Result<(), String>)> {
    let routes = routes_to(node);
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for _ in 0..BATCH_SIZE {
            for &route in &routes {
                let call =
                    move || calls::check(testbed, route).map_err(|e| format!("{route}: {e}"));
                threads.push((injected.elapsed(), scope.spawn(call)));
            }
            std::thread::sleep(CALL_INTERVAL);
        }
        let panicked = |_| Err("the call panicked".to_owned());
        threads.into_iter().map(|(start, it)| (start, it.join().unwrap_or_else(panicked))).collect()
    })
}

fn set_silent(
    testbed: &Testbed,
    node: Node,
    silence: Silence,
    is_silent: bool,
) -> Result<(), String> {
    let (action, signal) = if is_silent { ("-I", "STOP") } else { ("-D", "CONT") };
    for &service in Service::on(node) {
        match silence {
            Silence::DroppedPackets => {
                // The health checks use the loopback interface, and keep passing.
                let port = service.sidecar_port();
                let rule = format!("{action} INPUT ! -i lo -p tcp --dport {port} -j DROP");
                testbed.host(node).iptables(&rule);
            }
            Silence::FrozenProcess => testbed.signal(node, Program::Sidecar(service), signal)?,
        }
    }
    Ok(())
}

/// Fails if the gateway's host reaches a sidecar whose packets should be dropped.
fn confirm(testbed: &Testbed, node: Node, silence: Silence) -> Result<(), String> {
    let gateway = testbed.host(node.cluster.client());
    let address = testbed.host(node).address;
    let is_reachable = |service: &Service| gateway.connect(address, service.sidecar_port()).is_ok();
    if silence == Silence::DroppedPackets && Service::on(node).iter().any(is_reachable) {
        return Err(format!("{} reaches a sidecar of {node} despite the fault", gateway.name));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::Cluster;

    #[test]
    fn batch_with_a_failure_fails_and_late_failures_are_counted() {
        let mut calls = PathCalls::default();
        let failure = |seconds| (Duration::from_secs(seconds), Err("timeout".to_owned()));
        let success = || (Duration::from_secs(9), Ok(()));
        assert!(calls.record(vec![failure(1), failure(6), success()]).is_err());
        assert_eq!(calls.record(vec![success()]), Ok(()));
        let summary = calls.summary();
        assert!(summary.starts_with("2 of 4 ") && summary.contains("which 1 "), "{summary}");
    }

    #[test]
    fn each_kind_of_caller_has_a_route_with_a_second_instance() {
        for cluster in Cluster::PAIR {
            let routes = routes_to(cluster.nodes().pop().unwrap());
            let sources: Vec<_> = routes.iter().map(|route| route.source).collect();
            assert_eq!(sources, Service::of(cluster.first_peer()));
            assert!(routes.iter().all(|it| Service::of(cluster).contains(&it.destination)));
        }
    }
}
