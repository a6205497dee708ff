//! `consul snapshot` against real agents: a restored cluster resumes its peerings.

use product_tests::agent::{Agent, Plan};
use product_tests::peers::{self, Cluster};
use product_tests::scratch::Scratch;

use crate::consul;

/// Saves a snapshot of `lost`, replaces its server with an empty one named `node` on the same
/// ports, and restores the snapshot.
fn replaced(scratch: &Scratch, lost: Cluster, node: &str) -> Cluster {
    let saved = lost.agent.cli(&["snapshot", "save", "backup.snap"]).unwrap();
    assert!(saved.status.success(), "{saved:?}");
    let plan = Plan { node: node.to_owned(), ..lost.agent.plan.clone() };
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
    let accepts = Cluster::start(&scratch, &consul(), "north", "to-south");
    let dials = Cluster::start(&scratch, &consul(), "south", "to-north");
    peers::connect(&accepts, &dials);
    accepts.register("web", 8080);
    accepts.export(&["web"]);
    dials.see_imported("web", "passing");

    let accepts = replaced(&scratch, accepts, "north-2");
    accepts.see_state("ACTIVE");
    accepts.register("api", 9090);
    accepts.export(&["web", "api"]);
    dials.see_imported("api", "passing");

    let dials = replaced(&scratch, dials, "south-2");
    dials.see_state("ACTIVE");
    dials.see_imported("api", "passing");
    accepts.export(&["api"]);
    dials.see_gone("web");
}
