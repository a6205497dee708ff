//! Crash recovery test: kills each server with SIGKILL while both clusters accept writes. Each
//! cluster must then import exactly what the other exports.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use product_tests::poll::{self, WAIT_TIMEOUT};

use super::mirror::wait_for_convergence;
use super::writer::CatalogWriter;
use super::{Clusters, Pairing};
use crate::peers::Cluster;

const SERVICE_COUNT: usize = 6;
const INSTANCES_PER_SERVICE: usize = 3;

for_each_pair!(scenario);

fn scenario(pair: Pairing) {
    let Clusters { pair, mut acceptor, mut dialer } = pair.start("restart");
    let names: Vec<String> = (0..SERVICE_COUNT).map(|number| format!("service-{number}")).collect();
    acceptor.export(&names);
    dialer.export(&names);
    crate::peers::connect_with_retry(&acceptor, &dialer);

    dialer = kill_under_write_load(dialer, &acceptor, &names);
    acceptor = kill_under_write_load(acceptor, &dialer, &names);
    let clusters = Clusters { pair, acceptor, dialer };
    for (exporter, importer) in clusters.both_directions() {
        importer.wait_for_state("ACTIVE");
        wait_for_convergence(exporter, importer, &names);
    }
    clusters.assert_no_panics();
}

fn kill_under_write_load(victim: Cluster, other: &Cluster, names: &[String]) -> Cluster {
    let stop = AtomicBool::new(false);
    let written: [AtomicUsize; 2] = Default::default();
    std::thread::scope(|scope| {
        for (writer, written) in
            [CatalogWriter::for_cluster(&victim), CatalogWriter::for_cluster(other)]
                .into_iter()
                .zip(&written)
        {
            let stop = &stop;
            scope.spawn(move || write_until_stopped(stop, &writer, names, written));
        }
        let wait_for_writes = || {
            let before = written.each_ref().map(|count| count.load(Ordering::Relaxed));
            let has_progressed = || {
                let has_advanced = |(count, before): (&AtomicUsize, usize)| {
                    count.load(Ordering::Relaxed) > before + 20
                };
                if written.iter().zip(before).all(has_advanced) {
                    Ok(())
                } else {
                    Err("too few writes")
                }
            };
            poll::until(WAIT_TIMEOUT, has_progressed)
        };
        let outcome = wait_for_writes()
            .map(|()| victim.kill_and_restart())
            .and_then(|victim| wait_for_writes().map(|()| victim));
        stop.store(true, Ordering::Relaxed);
        outcome.unwrap()
    })
}

/// Registers, deregisters and changes the health of instances in a scrambled order until `stop` is
/// set. Writes that fail while the server is down are skipped.
fn write_until_stopped(
    stop: &AtomicBool,
    writer: &CatalogWriter,
    names: &[String],
    written: &AtomicUsize,
) {
    let mut step: usize = 0;
    while !stop.load(Ordering::Relaxed) {
        step += 1;
        let name = &names[step * 5 % SERVICE_COUNT];
        let instance = step * 7 / SERVICE_COUNT % INSTANCES_PER_SERVICE;
        let outcome = match step % 4 {
            0 => writer.deregister(name, instance),
            1 => writer.register(name, instance, "critical"),
            2 => writer.register(name, instance, "warning"),
            _ => writer.register(name, instance, "passing"),
        };
        if outcome.is_ok() {
            written.fetch_add(1, Ordering::Relaxed);
        }
    }
}
