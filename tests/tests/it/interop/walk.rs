//! Basic peering lifecycle: a service is exported in each direction, changes health, is unexported,
//! and is removed when either side deletes the peering.

use super::{Clusters, Pair};
use crate::peers::Cluster;

mod the_generator_deletes {
    for_each_pair!(super::with_a_deletion_by_the_generator);
}

mod the_dialer_deletes {
    for_each_pair!(super::with_a_deletion_by_the_dialer);
}

/// peering/T-43, peering/I-1, peering/I-2, peering/I-10, peering/I-21
fn with_a_deletion_by_the_generator(pair: Pair) {
    let Some(clusters) = walk(pair) else { return };
    deletion(&clusters, &clusters.generator, &clusters.dialer);
}

/// peering/I-21
fn with_a_deletion_by_the_dialer(pair: Pair) {
    let Some(clusters) = walk(pair) else { return };
    deletion(&clusters, &clusters.dialer, &clusters.generator);
}

fn walk(pair: Pair) -> Option<Clusters> {
    let clusters = pair.start("walk")?;
    clusters.connect();
    for (exporter, importer) in clusters.both_ways() {
        a_service_crosses(exporter, importer, &service_of(exporter));
    }
    Some(clusters)
}

fn service_of(exporter: &Cluster) -> String {
    format!("of-{}", exporter.agent.plan.node)
}

fn a_service_crosses(exporter: &Cluster, importer: &Cluster, service: &str) {
    exporter.register(service, 9001);
    exporter.export(&[service]);
    importer.see_imported(service, "passing");
    exporter.set_check(service, "fail");
    importer.see_imported(service, "critical");
    exporter.set_check(service, "pass");
    importer.see_imported(service, "passing");
    exporter.export(&["something-else"]);
    importer.see_gone(service);
}

fn deletion(clusters: &Clusters, first: &Cluster, second: &Cluster) {
    // Export in both directions so that the deletion has imports to remove on each side.
    for (exporter, importer) in clusters.both_ways() {
        exporter.export(&[&service_of(exporter)]);
        importer.see_imported(&service_of(exporter), "passing");
    }
    first.delete_peering();
    second.see_state("TERMINATED");
    for (exporter, importer) in clusters.both_ways() {
        importer.see_gone(&service_of(exporter));
    }
    clusters.nobody_panicked();
}
