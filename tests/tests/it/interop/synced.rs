//! Once `consul peering read -wait=synced` succeeds, all data is visible without further waiting.

use super::Pair;
use super::mirror::is_the_same;
use super::writer::{Writer, in_parallel};

const SERVICES: usize = 60;
const INSTANCES: usize = 2;
const CHANGES: usize = 25;

for_each_pair!(story);

fn story(pair: Pair) {
    let Some(clusters) = pair.start("synced") else { return };
    let names: Vec<String> = (0..SERVICES).map(|number| format!("service-{number:02}")).collect();
    let mut exports: Vec<&str> = names.iter().map(String::as_str).collect();
    // A service that is exported but not registered.
    exports.push("nobody");
    let writers = clusters.both_ways().map(|(exporter, _)| Writer::to(exporter));
    in_parallel(SERVICES * INSTANCES, |number| {
        let (name, instance) = (&names[number % SERVICES], number / SERVICES);
        writers.iter().for_each(|writer| writer.register(name, instance, "passing").unwrap());
    });
    for (exporter, _) in clusters.both_ways() {
        exporter.export(&exports);
    }

    for (ours, _) in clusters.of_ours() {
        let words = ours.wait_synced("1s").unwrap_err();
        assert!(words.contains(ours.peer), "there is no such peering yet: {words}");
    }
    clusters.connect();
    for (ours, _) in clusters.of_ours() {
        ours.see_synced();
        for (exporter, importer) in clusters.both_ways() {
            is_the_same(exporter, importer, &names);
        }
    }

    // The very next call covers our own changes.
    for (ours, other) in clusters.of_ours() {
        let writer = Writer::to(ours);
        for change in 0..CHANGES {
            let name = &names[change];
            let status = ["critical", "warning", "passing"][change % 3];
            writer.register(name, 0, status).unwrap();
            ours.see_synced();
            is_the_same(ours, other, std::slice::from_ref(name));
            if pair == Pair::OURS {
                // It also covers the peer's changes if the peer supports proofs.
                writer.deregister(name, 1).unwrap();
                other.see_synced();
                is_the_same(ours, other, std::slice::from_ref(name));
                writer.register(name, 1, "passing").unwrap();
            }
        }
    }
    clusters.nobody_panicked();
}
