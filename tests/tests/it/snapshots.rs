//! `consul snapshot` against real agents: a restored cluster resumes its peerings.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::peers::{self, Cluster};
use product_tests::scratch::Scratch;

use crate::consul;

/// Saves a snapshot of `lost`, replaces its server with an empty one named `node` on the same
/// ports, and restores the snapshot.
fn replace_from_snapshot(scratch: &Scratch, lost: Cluster, node: &str) -> Cluster {
    let saved = lost.agent.cli(&["snapshot", "save", "backup.snap"]).unwrap();
    assert!(saved.status.success(), "{saved:?}");
    let plan = AgentSpec { node: node.to_owned(), ..lost.agent.plan.clone() };
    let peer = lost.peer;
    drop(lost);
    let agent = Agent::start(scratch, plan).unwrap();
    let restored = agent.cli(&["snapshot", "restore", "backup.snap"]).unwrap();
    assert_eq!(String::from_utf8_lossy(&restored.stdout), "Restored snapshot\n", "{restored:?}");
    Cluster { agent, peer }
}

#[test]
fn restored_cluster_resumes_peering_without_new_token() {
    let scratch = Scratch::new("snapshots").unwrap();
    let acceptor = Cluster::start(&scratch, &consul(), "north", "to-south");
    let dialer = Cluster::start(&scratch, &consul(), "south", "to-north");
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
