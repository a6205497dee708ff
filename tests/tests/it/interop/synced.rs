//! Tests that all data is visible as soon as `consul peering read -wait=synced` succeeds.

use super::Pairing;
use super::mirror::assert_converged;
use super::writer::{CatalogWriter, run_in_parallel};

const SERVICE_COUNT: usize = 60;
const INSTANCES_PER_SERVICE: usize = 2;
const CHANGE_COUNT: usize = 25;

for_each_pair!(scenario);

fn scenario(pair: Pairing) {
    let clusters = pair.start("synced");
    let names: Vec<String> =
        (0..SERVICE_COUNT).map(|number| format!("service-{number:02}")).collect();
    let mut exports: Vec<&str> = names.iter().map(String::as_str).collect();
    // Also export a service that is not registered.
    exports.push("nobody");
    let writers =
        clusters.both_directions().map(|(exporter, _)| CatalogWriter::for_cluster(exporter));
    run_in_parallel(SERVICE_COUNT * INSTANCES_PER_SERVICE, |number| {
        let (name, instance) = (&names[number % SERVICE_COUNT], number / SERVICE_COUNT);
        writers.iter().for_each(|writer| writer.register(name, instance, "passing").unwrap());
    });
    for (exporter, _) in clusters.both_directions() {
        exporter.export(&exports);
    }

    for (local, _) in clusters.proconsul_sides() {
        let message = local.wait_synced("1s").unwrap_err();
        assert!(
            message.contains(local.peer),
            "the error should name the missing peering: {message}"
        );
    }
    clusters.connect();
    for (local, _) in clusters.proconsul_sides() {
        local.assert_synced();
        for (exporter, importer) in clusters.both_directions() {
            assert_converged(exporter, importer, &names);
        }
    }

    // After a local change, a single `-wait=synced` call guarantees that the peer has imported it.
    for (local, other) in clusters.proconsul_sides() {
        let writer = CatalogWriter::for_cluster(local);
        for change in 0..CHANGE_COUNT {
            let name = &names[change];
            let status = ["critical", "warning", "passing"][change % 3];
            writer.register(name, 0, status).unwrap();
            local.assert_synced();
            assert_converged(local, other, std::slice::from_ref(name));
            if pair == Pairing::BOTH_PROCONSUL {
                // If both clusters run Proconsul, `-wait=synced` on the importer also waits for the
                // exporter's latest changes.
                writer.deregister(name, 1).unwrap();
                other.assert_synced();
                assert_converged(local, other, std::slice::from_ref(name));
                writer.register(name, 1, "passing").unwrap();
            }
        }
    }
    clusters.assert_no_panics();
}
