//! Tests `consul snapshot` against real agents. A restored cluster must resume its peerings.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::peers::{self, Cluster};
use product_tests::scratch::Scratch;

use crate::consul_binary;

/// Saves a snapshot of `original`, replaces its server with an empty one named `node` on the same
/// ports, and restores the snapshot.
fn replace_from_snapshot(scratch: &Scratch, original: Cluster, node: &str) -> Cluster {
    let saved = original.agent.cli(&["snapshot", "save", "backup.snap"]).unwrap();
    assert!(saved.status.success(), "{saved:?}");
    let spec = AgentSpec { node: node.to_owned(), ..original.agent.spec.clone() };
    let peer = original.peer;
    drop(original);
    let agent = Agent::start(scratch, spec).unwrap();
    let restored = agent.cli(&["snapshot", "restore", "backup.snap"]).unwrap();
    assert_eq!(String::from_utf8_lossy(&restored.stdout), "Restored snapshot\n", "{restored:?}");
    Cluster { agent, peer }
}

/// Covers cluster/C-35.
#[test]
fn restored_cluster_resumes_peering_without_new_token() {
    let scratch = Scratch::new("snapshots").unwrap();
    let acceptor = Cluster::start(&scratch, &consul_binary(), "north", "to-south");
    let dialer = Cluster::start(&scratch, &consul_binary(), "south", "to-north");
    peers::connect(&acceptor, &dialer);
    acceptor.register("web", 8080);
    acceptor.export(&["web"]);
    dialer.wait_for_imported("web", "passing");

    let acceptor = replace_from_snapshot(&scratch, acceptor, "north-2");
    acceptor.wait_for_state("ACTIVE");
    acceptor.register("api", 9090);
    acceptor.export(&["web", "api"]);
    dialer.wait_for_imported("api", "passing");

    let dialer = replace_from_snapshot(&scratch, dialer, "south-2");
    dialer.wait_for_state("ACTIVE");
    dialer.wait_for_imported("api", "passing");
    acceptor.export(&["api"]);
    dialer.wait_for_removed("web");
}
