//! Syncs hundreds of five-instance services in both directions at once, followed by many changes.

use product_tests::print_notice;

use super::mirror::{assert_converged, wait_for_convergence};
use super::writer::{Writer, in_parallel};
use super::{Clusters, Pair};

const SERVICES: usize = 500;
const INSTANCES: usize = 5;

for_each_pair!(scenario);

/// Covers peering/I-13.
fn scenario(pair: Pair) {
    let Some(clusters) = pair.start("many") else { return };
    let names: Vec<String> = (0..SERVICES).map(|number| format!("service-{number:03}")).collect();
    let writers = clusters.both_ways().map(|(exporter, _)| Writer::for_cluster(exporter));
    in_parallel(SERVICES * INSTANCES, |number| {
        let (name, instance) = (&names[number % SERVICES], number / SERVICES);
        writers.iter().for_each(|writer| writer.register(name, instance, "passing").unwrap());
    });
    for (exporter, _) in clusters.both_ways() {
        exporter.export(&names);
    }
    clusters.connect();
    wait_for_both_directions(&clusters, &names);

    // In each group of ten services, two change health, one loses an instance and one loses all
    // instances.
    in_parallel(SERVICES, |number| {
        let name = &names[number];
        for writer in &writers {
            match number % 10 {
                0 => writer.register(name, 0, "critical").unwrap(),
                1 => writer.register(name, 1, "warning").unwrap(),
                2 => writer.deregister(name, 2).unwrap(),
                3 => (0..INSTANCES).for_each(|instance| writer.deregister(name, instance).unwrap()),
                _ => {}
            }
        }
    });
    wait_for_both_directions(&clusters, &names);

    let (retained, withdrawn) = names.split_at(SERVICES - SERVICES / 5);
    for (exporter, _) in clusters.both_ways() {
        exporter.export(retained);
    }
    for (_, importer) in clusters.both_ways() {
        withdrawn.iter().for_each(|name| importer.wait_for_removed(name));
    }
    for (exporter, importer) in clusters.both_ways() {
        assert_converged(exporter, importer, retained);
    }
    clusters.assert_no_panics();
}

fn wait_for_both_directions(clusters: &Clusters, names: &[String]) {
    for (exporter, importer) in clusters.both_ways() {
        let elapsed = wait_for_convergence(exporter, importer, names);
        let (from, to) = (&exporter.agent.plan.node, &importer.agent.plan.node);
        print_notice(&format!("{:?}: {from} to {to}: converged after {elapsed:?}", clusters.pair));
    }
}
