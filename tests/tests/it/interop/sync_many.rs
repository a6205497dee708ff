//! Syncs hundreds of five-instance services in both directions at once, followed by many changes.

use product_tests::tell;

use super::mirror::{is_the_same, see_the_same};
use super::writer::{Writer, in_parallel};
use super::{Clusters, Pair};

const SERVICES: usize = 500;
const INSTANCES: usize = 5;

for_each_pair!(story);

/// peering/I-13
fn story(pair: Pair) {
    let Some(clusters) = pair.start("many") else { return };
    let names: Vec<String> = (0..SERVICES).map(|number| format!("service-{number:03}")).collect();
    let writers = clusters.both_ways().map(|(exporter, _)| Writer::to(exporter));
    in_parallel(SERVICES * INSTANCES, |number| {
        let (name, instance) = (&names[number % SERVICES], number / SERVICES);
        writers.iter().for_each(|writer| writer.register(name, instance, "passing").unwrap());
    });
    for (exporter, _) in clusters.both_ways() {
        exporter.export(&names);
    }
    clusters.connect();
    all_the_same(&clusters, &names);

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
    all_the_same(&clusters, &names);

    let (kept, withdrawn) = names.split_at(SERVICES - SERVICES / 5);
    for (exporter, _) in clusters.both_ways() {
        exporter.export(kept);
    }
    for (_, importer) in clusters.both_ways() {
        withdrawn.iter().for_each(|name| importer.see_gone(name));
    }
    for (exporter, importer) in clusters.both_ways() {
        is_the_same(exporter, importer, kept);
    }
    clusters.nobody_panicked();
}

fn all_the_same(clusters: &Clusters, names: &[String]) {
    for (exporter, importer) in clusters.both_ways() {
        let took = see_the_same(exporter, importer, names);
        let (from, to) = (&exporter.agent.plan.node, &importer.agent.plan.node);
        tell(&format!("{:?}: {from} to {to}: converged after {took:?}", clusters.pair));
    }
}
