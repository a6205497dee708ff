//! Tests of reusing a peer name after termination, for a different cluster, and with the acceptor
//! and dialer roles swapped.

use product_tests::scratch::Scratch;

use super::Pairing;
use crate::consul_binary;
use crate::peers::{Cluster, connect_with_retry};

mod after_the_end_was_seen {
    for_each_pair!(super::scenario);
}

mod at_once {
    for_each_pair!(super::immediate_scenario, proconsul_dials);
}

mod with_another_cluster {
    for_each_pair!(super::other_cluster_scenario, proconsul_dials);
}

/// Establishes the peering with a different cluster under the same peer name, while the stream to
/// the first cluster is still healthy. Not run if the dialer is Consul, which would keep the old
/// stream.
fn other_cluster_scenario(pair: Pairing) {
    let clusters = pair.start("other");
    let (first, dialer) = (&clusters.acceptor, &clusters.dialer);
    clusters.connect();
    assert_replication(clusters.both_directions(), &[], "first");

    let scratch = Scratch::new("another").unwrap();
    let another = Cluster::start(&scratch, &consul_binary(), "gamma", "to-beta");
    connect_with_retry(&another, dialer);
    assert_replication([(&another, dialer), (dialer, &another)], &["first"], "second");
    // Changes in the first cluster no longer replicate.
    first.export(&["first"]);
    first.set_check("first", "pass");
    dialer.wait_for_removed("first");
    clusters.assert_no_panics();
}

/// Establishes a new peering before the dialer learns that the previous peering was deleted. The
/// late termination message must not end the new peering. Not run if the dialer is Consul, which
/// does end the new peering.
fn immediate_scenario(pair: Pairing) {
    let clusters = pair.start("hasty");
    clusters.connect();
    // Nothing was exported, so the peering is removed before the stream ends.
    clusters.acceptor.delete_peering();
    clusters.connect();
    assert_replication(clusters.both_directions(), &[], "first");
    clusters.dialer.wait_for_state("ACTIVE");
    clusters.assert_no_panics();
}

fn scenario(pair: Pairing) {
    let clusters = pair.start("again");
    let (acceptor, dialer) = (&clusters.acceptor, &clusters.dialer);
    clusters.connect();
    assert_replication(clusters.both_directions(), &[], "first");

    // A terminated peering can be established again with a new token.
    acceptor.delete_peering();
    dialer.wait_for_state("TERMINATED");
    clusters.connect();
    assert_replication(clusters.both_directions(), &["first"], "second");

    // The dialer deletes the peering, then the roles are swapped.
    dialer.delete_peering();
    acceptor.wait_for_state("TERMINATED");
    acceptor.delete_peering();
    connect_with_retry(dialer, acceptor);
    assert_replication(clusters.both_directions(), &["first", "second"], "third");
    clusters.assert_no_panics();
}

/// Checks that `service` replicates in both directions and that the `previous` imports have been
/// removed.
fn assert_replication(directions: [(&Cluster, &Cluster); 2], previous: &[&str], service: &str) {
    for (exporter, importer) in directions {
        exporter.register(service, 9001);
        exporter.export(&[service]);
        importer.wait_for_imported(service, "passing");
        exporter.set_check(service, "fail");
        importer.wait_for_imported(service, "critical");
        for old in previous {
            importer.wait_for_removed(old);
        }
    }
}
