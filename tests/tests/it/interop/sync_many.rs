//! Syncs hundreds of services with five instances each in both directions at once, then replicates
//! many changes to those services.

use product_tests::print_notice;

use super::mirror::{assert_converged, wait_for_convergence};
use super::writer::{CatalogWriter, run_in_parallel};
use super::{Clusters, Pairing};

const SERVICE_COUNT: usize = 500;
const INSTANCES_PER_SERVICE: usize = 5;

for_each_pair!(
    #[ignore = "release: repetitions"]
    scenario
);

/// Covers peering/I-13 in `tests/inventory/peering.md`.
fn scenario(pair: Pairing) {
    let clusters = pair.start("many");
    let names: Vec<String> =
        (0..SERVICE_COUNT).map(|number| format!("service-{number:03}")).collect();
    let writers =
        clusters.both_directions().map(|(exporter, _)| CatalogWriter::for_cluster(exporter));
    run_in_parallel(SERVICE_COUNT * INSTANCES_PER_SERVICE, |number| {
        let (name, instance) = (&names[number % SERVICE_COUNT], number / SERVICE_COUNT);
        writers.iter().for_each(|writer| writer.register(name, instance, "passing").unwrap());
    });
    for (exporter, _) in clusters.both_directions() {
        exporter.export(&names);
    }
    clusters.connect();
    wait_for_both_directions(&clusters, &names);

    // In each group of ten services, two change health, one loses an instance and one loses all
    // instances.
    run_in_parallel(SERVICE_COUNT, |number| {
        let name = &names[number];
        for writer in &writers {
            match number % 10 {
                0 => writer.register(name, 0, "critical").unwrap(),
                1 => writer.register(name, 1, "warning").unwrap(),
                2 => writer.deregister(name, 2).unwrap(),
                3 => (0..INSTANCES_PER_SERVICE)
                    .for_each(|instance| writer.deregister(name, instance).unwrap()),
                _ => {}
            }
        }
    });
    wait_for_both_directions(&clusters, &names);

    let (retained, withdrawn) = names.split_at(SERVICE_COUNT - SERVICE_COUNT / 5);
    for (exporter, _) in clusters.both_directions() {
        exporter.export(retained);
    }
    for (_, importer) in clusters.both_directions() {
        withdrawn.iter().for_each(|name| importer.wait_for_removed(name));
    }
    for (exporter, importer) in clusters.both_directions() {
        assert_converged(exporter, importer, retained);
    }
    clusters.assert_no_panics();
}

fn wait_for_both_directions(clusters: &Clusters, names: &[String]) {
    for (exporter, importer) in clusters.both_directions() {
        let elapsed = wait_for_convergence(exporter, importer, names);
        let (from, to) = (&exporter.agent.spec.node, &importer.agent.spec.node);
        print_notice(&format!("{:?}: {from} to {to}: converged after {elapsed:?}", clusters.pair));
    }
}
