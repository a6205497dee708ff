//! The rolling upgrade of docs/operations/upgrade.md, under load.

use std::time::Instant;

use crate::load::Tally;
use crate::node::{Cluster, Node};
use crate::testbed::{Program, Release, Testbed};
use crate::{health, progress, replicas};

/// Upgrades the agents of one cluster after the other, and then the proxies, one host at a time.
pub(crate) fn run(testbed: &Testbed, tally: &Tally) -> Result<(), String> {
    for cluster in Cluster::PAIR {
        let leader = testbed.wait("a leader", || health::leader(testbed, cluster.client()))?;
        let mut nodes = cluster.nodes();
        nodes.sort_by_key(|node| (!node.is_server, *node == leader));
        for node in nodes {
            restart(testbed, tally, node, &[Program::Agent])?;
            replicas::require_no_difference(testbed, node)?;
        }
    }
    for node in Cluster::PAIR.into_iter().flat_map(Cluster::nodes).filter(|it| !it.is_server) {
        let mut proxies = testbed.programs(node);
        proxies.retain(|program| *program != Program::Agent);
        restart(testbed, tally, node, &proxies)?;
    }
    Ok(())
}

fn restart(
    testbed: &Testbed,
    tally: &Tally,
    node: Node,
    programs: &[Program],
) -> Result<(), String> {
    for &program in programs {
        progress::print(&format!("  upgrading {program} of {node}"));
        testbed.stop(node, program, "TERM")?;
        testbed.start(node, program, Release::Current);
    }
    health::wait_for_recovery(testbed, tally, Instant::now())
}
