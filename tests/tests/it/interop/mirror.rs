//! Assertions that an importer's view matches its peer's exports.

use std::time::{Duration, Instant};

use product_tests::mirror;
use product_tests::poll::{self, WAIT_TIMEOUT};

use crate::peers::Cluster;

/// Waits until the importer matches the exporter for each of `services`, then checks all services
/// once more. Returns the elapsed time.
pub(super) fn wait_for_convergence(
    exporter: &Cluster,
    importer: &Cluster,
    services: &[String],
) -> Duration {
    let started = Instant::now();
    for service in services {
        poll::until(WAIT_TIMEOUT.saturating_sub(started.elapsed()), || {
            compare_service(exporter, importer, service)
        })
        .unwrap_or_else(|error| panic!("{error}\n{}", importer.agent.process.log()));
    }
    assert_converged(exporter, importer, services);
    started.elapsed()
}

/// Asserts that the importer matches the exporter now, without waiting.
pub(super) fn assert_converged(exporter: &Cluster, importer: &Cluster, services: &[String]) {
    for service in services {
        compare_service(exporter, importer, service).unwrap_or_else(|error| panic!("{error}"));
    }
}

fn compare_service(exporter: &Cluster, importer: &Cluster, service: &str) -> Result<(), String> {
    mirror::check_service(&exporter.agent, &importer.agent, importer.peer, service)
}
