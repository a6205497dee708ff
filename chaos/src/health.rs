//! The conditions under which the clusters have recovered, and the choice of their leaders.

use std::time::Instant;

use serde_json::Value;

use crate::load::Tally;
use crate::mesh;
use crate::node::{Cluster, Node};
use crate::testbed::{Testbed, rows, text};

/// Waits until all members and peerings are healthy, and every workload has succeeded since
/// `start`.
pub(crate) fn wait_for_recovery(
    testbed: &Testbed,
    tally: &Tally,
    start: Instant,
) -> Result<(), String> {
    testbed.wait("a recovery", || {
        testbed.clusters().iter().try_for_each(|cluster| check_members(testbed, *cluster))?;
        check_peerings(testbed)?;
        tally.check_progress(start)
    })
}

pub(crate) fn check_peerings(testbed: &Testbed) -> Result<(), String> {
    for cluster in testbed.clusters() {
        for peer in cluster.peers(testbed.has_site()) {
            mesh::check_active(testbed, cluster.client(), &peer.to_string())?;
        }
    }
    Ok(())
}

pub(crate) fn check_members(testbed: &Testbed, cluster: Cluster) -> Result<(), String> {
    check_voters(cluster, &testbed.get(cluster.first_server(), "/v1/operator/autopilot/health")?)?;
    cluster.nodes().into_iter().try_for_each(|node| {
        let checks = testbed.get(node, &format!("/v1/health/node/{node}"))?;
        let is_alive = |row: &Value| row["CheckID"] == "serfHealth" && row["Status"] == "passing";
        let outcome = rows(&checks).iter().any(is_alive).then_some(());
        outcome.ok_or_else(|| format!("{node} has no passing serfHealth check: {checks}"))
    })
}

/// Fails unless autopilot lists exactly the cluster's servers, as healthy voters.
fn check_voters(cluster: Cluster, health: &Value) -> Result<(), String> {
    let servers = rows(&health["Servers"]);
    let votes = |node: Node| {
        let name = node.to_string();
        servers.iter().any(|it| it["Name"] == name && it["Voter"] == true && it["Healthy"] == true)
    };
    let expected = cluster.servers();
    if servers.len() == expected.len() && expected.iter().copied().all(votes) {
        return Ok(());
    }
    Err(format!("{cluster} should have {} healthy voters, and has {health}", expected.len()))
}

/// Returns the leader that the agent of `node` knows.
pub(crate) fn leader(testbed: &Testbed, node: Node) -> Result<Node, String> {
    let address = testbed.get(node, "/v1/status/leader")?;
    let is_leader = |server: &Node| address == format!("{}:8300", testbed.host(*server).address);
    let leader = node.cluster.servers().into_iter().find(is_leader);
    leader.ok_or_else(|| format!("the leader according to {node} is {address}"))
}

/// Transfers the leadership to `server`, unless it leads.
pub(crate) fn make_leader(testbed: &Testbed, server: Node) -> Result<(), String> {
    testbed.wait(&format!("{server} to lead"), || {
        let current = leader(testbed, server)?;
        if current == server {
            return Ok(());
        }
        let configuration = testbed.get(server, "/v1/operator/raft/configuration")?;
        let name = server.to_string();
        let row = rows(&configuration["Servers"]).iter().find(|row| row["Node"] == name);
        let row = row.ok_or_else(|| format!("{server} is not in {configuration}"))?;
        let path = format!("/v1/operator/raft/transfer-leader?id={}", text(&row["ID"]));
        testbed.operate(server, "POST", &path, "")?;
        Err(format!("{current} was the leader before the last transfer"))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn missing_unhealthy_or_leftover_voter_fails() {
        let server = |name: &str| json!({"Name": name, "Voter": true, "Healthy": true});
        let check = |servers: &[Value]| check_voters(Cluster::East, &json!({"Servers": servers}));
        let healthy = ["east-s1", "east-s2", "east-s3"].map(server);
        assert_eq!(check(&healthy), Ok(()));
        assert!(check(&healthy[1..]).is_err());
        assert!(check(&["east-s1", "east-s2", "east-s3", "east-s3"].map(server)).is_err());
        for field in ["Voter", "Healthy"] {
            let mut servers = healthy.clone();
            servers[2][field] = json!(false);
            assert!(check(&servers).is_err(), "{field}");
        }
    }
}
