//! Tests the basic peering lifecycle: a service is exported in each direction, changes health, is
//! unexported, and is removed when either side deletes the peering.

use super::{Clusters, Pairing};
use crate::peers::Cluster;

mod the_generator_deletes {
    for_each_pair!(super::acceptor_deletes_scenario);
}

mod the_dialer_deletes {
    for_each_pair!(super::dialer_deletes_scenario);
}

/// Covers peering/T-43, peering/I-1, peering/I-2, peering/I-10 and peering/I-21 in
/// `tests/inventory/peering.md`.
fn acceptor_deletes_scenario(pair: Pairing) {
    let clusters = run_lifecycle(pair);
    check_deletion(&clusters, &clusters.acceptor, &clusters.dialer);
}

/// Covers peering/I-21 in `tests/inventory/peering.md`.
fn dialer_deletes_scenario(pair: Pairing) {
    let clusters = run_lifecycle(pair);
    check_deletion(&clusters, &clusters.dialer, &clusters.acceptor);
}

fn run_lifecycle(pair: Pairing) -> Clusters {
    let clusters = pair.start("walk");
    clusters.connect();
    for (exporter, importer) in clusters.both_directions() {
        check_export_lifecycle(exporter, importer, &service_name(exporter));
    }
    clusters
}

fn service_name(exporter: &Cluster) -> String {
    format!("of-{}", exporter.agent.spec.node)
}

fn check_export_lifecycle(exporter: &Cluster, importer: &Cluster, service: &str) {
    exporter.register(service, 9001);
    exporter.export(&[service]);
    importer.wait_for_imported(service, "passing");
    exporter.set_check(service, "fail");
    importer.wait_for_imported(service, "critical");
    exporter.set_check(service, "pass");
    importer.wait_for_imported(service, "passing");
    exporter.export(&["something-else"]);
    importer.wait_for_removed(service);
}

fn check_deletion(clusters: &Clusters, first: &Cluster, second: &Cluster) {
    // Export in both directions so that the deletion has imports to remove on each side.
    for (exporter, importer) in clusters.both_directions() {
        exporter.export(&[&service_name(exporter)]);
        importer.wait_for_imported(&service_name(exporter), "passing");
    }
    first.delete_peering();
    second.wait_for_state("TERMINATED");
    for (exporter, importer) in clusters.both_directions() {
        importer.wait_for_removed(&service_name(exporter));
    }
    clusters.assert_no_panics();
}
