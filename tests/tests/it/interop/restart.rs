//! SIGKILL of either side while both take writes. Each must converge on exactly what the other
//! exports.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use product_tests::poll::{self, PATIENCE};

use super::mirror::see_the_same;
use super::writer::Writer;
use super::{Clusters, Pair};
use crate::peers::Cluster;

const SERVICES: usize = 6;
const INSTANCES: usize = 3;

for_each_pair!(story);

fn story(pair: Pair) {
    let Some(Clusters { pair, mut generator, mut dialer }) = pair.start("restart") else { return };
    let names: Vec<String> = (0..SERVICES).map(|number| format!("service-{number}")).collect();
    generator.export(&names);
    dialer.export(&names);
    crate::peers::connect_in_the_end(&generator, &dialer);

    dialer = killed_while_both_are_written_to(dialer, &generator, &names);
    generator = killed_while_both_are_written_to(generator, &dialer, &names);
    let clusters = Clusters { pair, generator, dialer };
    for (exporter, importer) in clusters.both_ways() {
        importer.see_state("ACTIVE");
        see_the_same(exporter, importer, &names);
    }
    clusters.nobody_panicked();
}

fn killed_while_both_are_written_to(victim: Cluster, other: &Cluster, names: &[String]) -> Cluster {
    let stop = AtomicBool::new(false);
    let written: [AtomicUsize; 2] = Default::default();
    std::thread::scope(|scope| {
        for (writer, written) in [Writer::to(&victim), Writer::to(other)].into_iter().zip(&written)
        {
            let stop = &stop;
            scope.spawn(move || write_until(stop, &writer, names, written));
        }
        let more = || {
            let before = written.each_ref().map(|count| count.load(Ordering::Relaxed));
            let grown = || {
                let grows = |(count, before): (&AtomicUsize, usize)| {
                    count.load(Ordering::Relaxed) > before + 20
                };
                if written.iter().zip(before).all(grows) { Ok(()) } else { Err("too few writes") }
            };
            poll::until(PATIENCE, grown)
        };
        let outcome =
            more().map(|()| victim.kill_and_restart()).and_then(|victim| more().map(|()| victim));
        stop.store(true, Ordering::Relaxed);
        outcome.unwrap()
    })
}

/// Changes health and removes and restores instances in a scrambled order. Writes that fail while
/// the server is down are skipped.
fn write_until(stop: &AtomicBool, writer: &Writer, names: &[String], written: &AtomicUsize) {
    let mut step: usize = 0;
    while !stop.load(Ordering::Relaxed) {
        step += 1;
        let name = &names[step * 5 % SERVICES];
        let instance = step * 7 / SERVICES % INSTANCES;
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
