//! Re-peering under the same names: over a terminated peering, with another cluster, and with the
//! roles swapped.

use product_tests::scratch::Scratch;

use super::{Maker, Pair};
use crate::consul;
use crate::peers::{Cluster, connect_in_the_end};

mod after_the_end_was_seen {
    for_each_pair!(super::story);
}

mod at_once {
    for_each_pair!(super::hasty_story);
}

mod with_another_cluster {
    for_each_pair!(super::other_story);
}

/// Re-points the name to another cluster while the first stream is still healthy. A Consul dialer
/// would keep the old stream.
fn other_story(pair: Pair) {
    if pair.dialer == Maker::Oracle {
        return;
    }
    let Some(clusters) = pair.start("other") else { return };
    let (first, dialer) = (&clusters.generator, &clusters.dialer);
    clusters.connect();
    services_cross(clusters.both_ways(), &[], "first");

    let scratch = Scratch::new("another").unwrap();
    let another = Cluster::start(&scratch, &consul(), "gamma", "to-beta");
    connect_in_the_end(&another, dialer);
    services_cross([(&another, dialer), (dialer, &another)], &["first"], "second");
    // Changes in the first cluster no longer replicate.
    first.export(&["first"]);
    first.set_check("first", "pass");
    dialer.see_gone("first");
    clusters.nobody_panicked();
}

/// Uses the second token before the dialer learns of the first peering's deletion. The late
/// termination must not end the new peering, as it does with a Consul dialer.
fn hasty_story(pair: Pair) {
    if pair.dialer == Maker::Oracle {
        return;
    }
    let Some(clusters) = pair.start("hasty") else { return };
    clusters.connect();
    // Nothing was exported, so the peering is removed before the stream ends.
    clusters.generator.delete_peering();
    clusters.connect();
    services_cross(clusters.both_ways(), &[], "first");
    clusters.dialer.see_state("ACTIVE");
    clusters.nobody_panicked();
}

fn story(pair: Pair) {
    let Some(clusters) = pair.start("again") else { return };
    let (generator, dialer) = (&clusters.generator, &clusters.dialer);
    clusters.connect();
    services_cross(clusters.both_ways(), &[], "first");

    // A new token can be used over a terminated peering.
    generator.delete_peering();
    dialer.see_state("TERMINATED");
    clusters.connect();
    services_cross(clusters.both_ways(), &["first"], "second");

    // The dialer deletes the peering, then the roles are swapped.
    dialer.delete_peering();
    generator.see_state("TERMINATED");
    generator.delete_peering();
    connect_in_the_end(dialer, generator);
    services_cross(clusters.both_ways(), &["first", "second"], "third");
    clusters.nobody_panicked();
}

/// Checks that `service` replicates in both directions and that earlier imports are gone.
fn services_cross(ways: [(&Cluster, &Cluster); 2], before: &[&str], service: &str) {
    for (exporter, importer) in ways {
        exporter.register(service, 9001);
        exporter.export(&[service]);
        importer.see_imported(service, "passing");
        exporter.set_check(service, "fail");
        importer.see_imported(service, "critical");
        for old in before {
            importer.see_gone(old);
        }
    }
}
