//! Once `consul peering read -wait=synced` succeeds, all data is visible without further waiting.

use super::Pair;
use super::mirror::assert_converged;
use super::writer::{Writer, in_parallel};

const SERVICES: usize = 60;
const INSTANCES: usize = 2;
const CHANGES: usize = 25;

for_each_pair!(scenario);

fn scenario(pair: Pair) {
    let Some(clusters) = pair.start("synced") else { return };
    let names: Vec<String> = (0..SERVICES).map(|number| format!("service-{number:02}")).collect();
    let mut exports: Vec<&str> = names.iter().map(String::as_str).collect();
    // A service that is exported but not registered.
    exports.push("nobody");
    let writers = clusters.both_ways().map(|(exporter, _)| Writer::for_cluster(exporter));
    in_parallel(SERVICES * INSTANCES, |number| {
        let (name, instance) = (&names[number % SERVICES], number / SERVICES);
        writers.iter().for_each(|writer| writer.register(name, instance, "passing").unwrap());
    });
    for (exporter, _) in clusters.both_ways() {
        exporter.export(&exports);
    }

    for (ours, _) in clusters.our_sides() {
        let message = ours.wait_synced("1s").unwrap_err();
        assert!(message.contains(ours.peer), "the error should name the missing peering: {message}");
    }
    clusters.connect();
    for (ours, _) in clusters.our_sides() {
        ours.expect_synced();
        for (exporter, importer) in clusters.both_ways() {
            assert_converged(exporter, importer, &names);
        }
    }

    // After a local change, a single `-wait=synced` call guarantees that the peer has imported it.
    for (ours, other) in clusters.our_sides() {
        let writer = Writer::for_cluster(ours);
        for change in 0..CHANGES {
            let name = &names[change];
            let status = ["critical", "warning", "passing"][change % 3];
            writer.register(name, 0, status).unwrap();
            ours.expect_synced();
            assert_converged(ours, other, std::slice::from_ref(name));
            if pair == Pair::OURS {
                // On the importer, the call also waits for the peer's changes if the peer supports
                // proofs.
                writer.deregister(name, 1).unwrap();
                other.expect_synced();
                assert_converged(ours, other, std::slice::from_ref(name));
                writer.register(name, 1, "passing").unwrap();
            }
        }
    }
    clusters.assert_no_panics();
}
