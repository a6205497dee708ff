//! Decides if a server that responded to the leader may enter the Raft configuration.

use model::autopilot::RESET_STEPS;
use raft::{ClusterId, ServerInfo};
use state::{Store, removals};

use crate::membership::server_probe::Description;

/// Highest apply version of the first release in which a server compares a leader's history.
const HISTORY_VERSION: u32 = 10;

/// The leader's cluster, as far as admission depends on it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cluster<'a> {
    pub(super) id: Option<ClusterId>,
    pub(super) apply_version: u32,
    pub(super) servers: &'a [(ServerInfo, bool)],
    /// The latest responses of all servers, including the leader's own description.
    pub(super) responses: &'a [Description],
    /// Raft IDs of the servers that gossip reports alive under their configured name and node ID.
    pub(super) alive: &'a [u64],
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// Nothing needs to change.
    Keep,
    AddLearner,
    /// The server is known under another address, name or node ID, and keeps its vote.
    Update,
    /// The server must not be used. Holds the cause and the remedy.
    Reject(String),
}

/// Returns `true` if a removed host has replaced its damaged log, which gave it a new Raft ID
/// without any operator's decision. Unlike a wiped server it has a log, but no configuration.
pub(super) fn replaces_removed_log(
    candidate: &Description,
    servers: &[(ServerInfo, bool)],
    store: &Store,
) -> bool {
    let server = &candidate.server;
    // A wiped server looks the same between its addition as a learner and its first entries.
    let is_added = servers.iter().any(|(known, _)| known.raft_id == server.raft_id);
    candidate.has_log
        && candidate.configuration.is_empty()
        && !is_added
        && removals::is_excluded(store, model::tenancy::DEFAULT, &server.name, &server.node_id)
}

pub(super) fn admit(candidate: &Description, cluster: Cluster<'_>) -> Admission {
    let server = &candidate.server;
    if let Some(problem) = candidate.incompatibility(cluster.id, cluster.apply_version) {
        return Admission::Reject(problem);
    }
    let known = cluster.servers.iter().find(|(known, _)| known.raft_id == server.raft_id);
    if known.is_some_and(|(known, _)| known == server) {
        return Admission::Keep;
    }
    let mut others = cluster.responses.iter().map(|response| &response.server);
    if let Some(twin) = others.find(|other| other.raft_id == server.raft_id && *other != server) {
        return Admission::Reject(format!(
            "server {:?} has the same Raft ID as {:?}, so its data directory is a copy; \
             {RESET_STEPS}",
            server.name, twin.name
        ));
    }
    if let Some((known, _)) = known {
        // One missed probe does not show that the known server is gone.
        let is_elsewhere = known.name != server.name && known.address != server.address;
        if is_elsewhere && cluster.alive.contains(&known.raft_id) {
            return Admission::Reject(format!(
                "server {:?} has the same Raft ID as {:?}, which is still alive in gossip; if its \
                 data directory is a copy, {RESET_STEPS}",
                server.name, known.name
            ));
        }
        return Admission::Update;
    }
    let voters = cluster.servers.iter().filter(|(_, is_voter)| *is_voter).count();
    // If a larger cluster with this ID has its own leader, this leader is the one with old data.
    let leads_candidate = |other: &&Description| {
        other.is_leader
            && other.cluster_id == cluster.id
            && other.voters.len() > voters
            && other.configuration.contains(&server.raft_id)
            && cluster.servers.iter().all(|(own, _)| own.raft_id != other.server.raft_id)
    };
    if let Some(leader) = cluster.responses.iter().find(leads_candidate) {
        return Admission::Reject(format!(
            "server {:?} belongs to the {} voters that {:?} leads, whose data you must keep; this \
             server runs from an old copy of that data, so unless it rejoins by itself, \
             {RESET_STEPS}",
            server.name,
            leader.voters.len(),
            leader.server.name
        ));
    }
    // A backup from the time when the cluster had one server has the right ID, but has diverged.
    // A server that compares histories finds that out as a learner, and then replaces its log.
    if matches!(&candidate.voters[..], [only] if only.raft_id == server.raft_id)
        && candidate.max_apply_version < HISTORY_VERSION
    {
        return Admission::Reject(format!(
            "server {:?} runs as a cluster of its own from an old copy of this cluster's data; \
             unless it rejoins by itself, {RESET_STEPS}",
            server.name
        ));
    }
    // A server that elected itself by accident must not capture the servers meant for the cluster.
    // A server that missed a `peers.json` recovery has another cluster ID, but is no rival. It is
    // recognized by listing some of this cluster's servers as its own.
    let is_remnant = |it: &Description| {
        !it.is_leader
            && cluster.servers.iter().any(|(own, _)| it.configuration.contains(&own.raft_id))
    };
    let is_rival = |it: &&Description| {
        it.cluster_id != cluster.id && it.voters.len() >= voters && !is_remnant(it)
    };
    if let Some(rival) = cluster.responses.iter().find(is_rival).filter(|_| !candidate.has_log) {
        return Admission::Reject(format!(
            "server {:?} has no data and may be meant for the other cluster in this gossip pool, \
             that of {:?}; stop the servers of one of the two clusters",
            server.name, rival.server.name
        ));
    }
    if candidate.is_leaving { Admission::Keep } else { Admission::AddLearner }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::server_probe::tests::{cluster_id, empty_server};

    fn member(number: u64) -> Description {
        Description { cluster_id: Some(cluster_id(1)), has_log: true, ..empty_server(number) }
    }

    #[test]
    fn only_the_larger_of_two_clusters_takes_empty_servers() {
        for (own, other, is_added) in [(3, 1, true), (1, 3, false), (1, 1, false)] {
            let servers: Vec<_> =
                (0..own).map(|number| (member(10 + number).server, true)).collect();
            let voters = (0..other).map(|number| member(20 + number).server).collect();
            let responses = [Description { cluster_id: Some(cluster_id(2)), voters, ..member(20) }];
            let id = Some(cluster_id(1));
            let cluster = Cluster {
                id,
                apply_version: 6,
                servers: &servers,
                responses: &responses,
                alive: &[],
            };
            assert_eq!(admit(&empty_server(4), cluster) == Admission::AddLearner, is_added);
        }
    }

    #[test]
    fn recovered_cluster_takes_empty_servers_unless_the_former_one_has_a_leader() {
        let servers = [(member(1).server, true)];
        for is_leader in [false, true] {
            let voters = (1..=3).map(|number| member(number).server).collect();
            let responses =
                [Description { voters, configuration: vec![1, 2, 3], is_leader, ..member(2) }];
            let cluster = Cluster {
                id: Some(cluster_id(9)),
                apply_version: 6,
                servers: &servers,
                responses: &responses,
                alive: &[],
            };
            assert_eq!(admit(&empty_server(4), cluster) == Admission::AddLearner, !is_leader);
        }
    }

    #[test]
    fn sole_voter_leaves_the_servers_of_a_larger_working_cluster_alone() {
        let servers = [(member(1).server, true)];
        // Without a leader they are former members, which may return.
        for (has_leader, expected) in [(true, "whose data you must keep"), (false, "AddLearner")] {
            let responses = [2, 3].map(|number| Description {
                voters: (1..=3).map(|voter| member(voter).server).collect(),
                configuration: vec![1, 2, 3],
                is_leader: has_leader && number == 2,
                ..member(number)
            });
            let cluster = Cluster {
                id: Some(cluster_id(1)),
                apply_version: 6,
                servers: &servers,
                responses: &responses,
                alive: &[],
            };
            for candidate in &responses {
                let admission = format!("{:?}", admit(candidate, cluster));
                assert!(admission.contains(expected), "{admission}");
            }
        }
    }

    #[test]
    fn copy_does_not_replace_a_living_server_that_missed_a_probe() {
        let servers = [1, 2, 3].map(|number| (member(number).server, true));
        let copy = ServerInfo { raft_id: 3, address: "10.9.9.9:8300".into(), ..member(4).server };
        let moved = ServerInfo { address: "10.9.9.9:8300".into(), ..member(3).server };
        for (server, expected) in [(copy, "still alive in gossip"), (moved, "Update")] {
            let responses = [member(1), member(2), Description { server, ..member(3) }];
            let (id, alive) = (Some(cluster_id(1)), &[1, 2, 3]);
            let cluster =
                Cluster { id, apply_version: 6, servers: &servers, responses: &responses, alive };
            let admission = format!("{:?}", admit(&responses[2], cluster));
            assert!(admission.contains(expected), "{admission}");
        }
    }

    #[test]
    fn admits_only_empty_servers_and_former_members() {
        let servers = [1, 2, 3].map(|number| (member(number).server, true));
        let renamed = |number, raft_id| ServerInfo { raft_id, ..member(number).server };
        let moved = ServerInfo { address: "10.9.9.9:8300".into(), ..member(3).server };
        for (candidate, expected) in [
            (member(3), "Keep"),
            (empty_server(4), "AddLearner"),
            (member(4), "AddLearner"),
            (Description { server: renamed(3, 33), ..empty_server(3) }, "AddLearner"),
            (Description { is_leaving: true, ..member(4) }, "Keep"),
            (Description { server: moved, ..member(3) }, "Update"),
            (Description { server: renamed(4, 3), ..member(4) }, "Update"),
            (Description { server: renamed(4, 2), ..member(4) }, "data directory is a copy"),
            (Description { cluster_id: Some(cluster_id(2)), ..member(4) }, "another cluster"),
            (Description { cluster_id: None, ..member(4) }, "another cluster"),
            (Description { voters: vec![member(4).server], ..member(4) }, "cluster of its own"),
            (Description { max_apply_version: 5, ..empty_server(4) }, "up to 5, but the cluster"),
        ] {
            let responses = [member(1), member(2), candidate.clone()];
            let id = Some(cluster_id(1));
            let cluster = Cluster {
                id,
                apply_version: 6,
                servers: &servers,
                responses: &responses,
                alive: &[],
            };
            let admission = format!("{:?}", admit(&candidate, cluster));
            assert!(admission.contains(expected), "{admission} for {candidate:?}");
        }
    }
}
