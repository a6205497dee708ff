//! Assertions that an importer's view matches its peer's exports.

use std::time::{Duration, Instant};

use product_tests::mirror;
use product_tests::poll::{self, PATIENCE};

use crate::peers::Cluster;

/// Waits until each service matches, then rechecks them all in one pass. Returns the elapsed time.
pub(super) fn see_the_same(
    exporter: &Cluster,
    importer: &Cluster,
    services: &[String],
) -> Duration {
    let started = Instant::now();
    for service in services {
        poll::until(PATIENCE.saturating_sub(started.elapsed()), || {
            same(exporter, importer, service)
        })
        .unwrap_or_else(|why| panic!("{why}\n{}", importer.agent.process.log()));
    }
    is_the_same(exporter, importer, services);
    started.elapsed()
}

/// Asserts that the importer matches the exporter now, without waiting.
pub(super) fn is_the_same(exporter: &Cluster, importer: &Cluster, services: &[String]) {
    for service in services {
        same(exporter, importer, service).unwrap_or_else(|why| panic!("{why}"));
    }
}

fn same(exporter: &Cluster, importer: &Cluster, service: &str) -> Result<(), String> {
    mirror::same(&exporter.agent, &importer.agent, importer.peer, service)
}
