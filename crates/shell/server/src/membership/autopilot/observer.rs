//! Combines gossip, Raft's replication progress and the servers' descriptions into an assessment of
//! each server, and remembers since when each has been healthy or unreachable.

use std::{collections::BTreeMap, time::Duration};

use model::{
    Timestamp,
    member::{MemberStatus, Members},
};
use raft::{
    ReplicationStatus, ServerInfo,
    rt::{self, Instant},
};

use super::{
    configuration,
    health::{Observation, problem},
    plan::{Peer, Presence, may_expire, sufficient_voters},
};
use crate::{membership::server_probe::Description, replica::Replica};

/// Silence after which a server that also ignores the leader's probe counts as unreachable.
const CONTACT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limit on the stabilization time for which a server must be dead before it counts as failed.
const MAX_FAILURE_GRACE: Duration = Duration::from_secs(10);

/// The leader's judgement of one server in the Raft configuration.
#[derive(Clone, Debug)]
pub(crate) struct Assessment {
    pub(crate) progress: ReplicationStatus,
    /// `None` if gossip does not know the server.
    pub(crate) status: Option<MemberStatus>,
    /// The server's last description in this term.
    pub(crate) description: Option<Description>,
    /// The reason why the server is unhealthy.
    pub(crate) problem: Option<String>,
    /// The condition under which an unreachable server will be removed.
    pub(crate) removal: Option<String>,
    pub(crate) stable_since: Timestamp,
    /// Time since the last contact, or since this leader first expected one.
    pub(crate) last_contact: Duration,
    pub(super) peer: Peer,
}

/// The leader's memory for one term.
#[derive(Debug, Default)]
pub(super) struct Observer {
    /// The responses of the last round, also of servers outside the configuration.
    responses: Vec<Description>,
    /// The leader's last index when that round began. Later entries may still be in transit.
    expected_index: u64,
    histories: BTreeMap<u64, History>,
}

#[derive(Debug)]
struct History {
    first_seen: Instant,
    description: Option<Description>,
    is_healthy: bool,
    /// Time of the last change of `is_healthy`, on the monotonic clock and on the wall clock.
    stable_since: (Instant, Timestamp),
    /// Time since which neither gossip nor the leader has reached the server.
    dead_since: Option<Instant>,
}

impl Observer {
    pub(super) fn record(&mut self, expected_index: u64, responses: Vec<Description>) {
        (self.expected_index, self.responses) = (expected_index, responses);
    }

    /// Returns the server's response in the last round.
    pub(super) fn response(&self, server: &ServerInfo) -> Option<&Description> {
        self.responses.iter().find(|response| response.server == *server)
    }

    pub(super) fn assess(
        &mut self,
        replica: &Replica,
        members: &Members,
        local: &Description,
    ) -> Vec<Assessment> {
        let (servers, config) =
            (replica.consensus().replication(), configuration::current(replica));
        self.histories.retain(|id, _| servers.iter().any(|it| it.server.raft_id == *id));
        let assess = |progress| self.assess_server(replica, members, local, progress);
        let mut assessments: Vec<Assessment> = servers.into_iter().map(assess).collect();
        let peers: Vec<Peer> = assessments.iter().map(|it| it.peer).collect();
        for assessment in &mut assessments {
            let peer = &assessment.peer;
            let dead_since = self.histories.get(&peer.raft_id).and_then(|it| it.dead_since);
            let Some(dead_since) = dead_since else { continue };
            let remaining = replica.options().reconnect_timeout.saturating_sub(elapsed(dead_since));
            let remaining =
                syntax::duration::GoDuration::from_std(Duration::from_secs(remaining.as_secs()));
            assessment.removal = Some(match peer.presence {
                Presence::Left => "when the other voters have a quorum without it".into(),
                Presence::Superseded(_) => "when its successor is a voter".into(),
                _ if !config.cleanup_dead_servers => {
                    "only by an operator, because CleanupDeadServers is off".into()
                }
                _ if !peer.is_voter => format!("in {remaining}"),
                _ if may_expire(peer, &peers, &config) => {
                    let enough = sufficient_voters(&config);
                    format!("when {enough} voters or a replacement are healthy, or in {remaining}")
                }
                _ => "when a replacement is healthy; MinQuorum prevents an earlier removal".into(),
            });
        }
        assessments
    }

    fn assess_server(
        &mut self,
        replica: &Replica,
        members: &Members,
        local: &Description,
        progress: ReplicationStatus,
    ) -> Assessment {
        let (config, now) = (configuration::current(replica), rt::now());
        let stats = replica.consensus().stats();
        let is_leader = progress.server.raft_id == local.server.raft_id;
        let server = &progress.server;
        let response = if is_leader { Some(local) } else { self.response(server) }.cloned();
        let member = members.get(&server.name).filter(|it| it.node_id() == Some(&server.node_id));
        let status = if is_leader { Some(MemberStatus::Alive) } else { member.map(|it| it.status) };
        let is_reachable =
            response.is_some() || progress.last_contact.is_some_and(|age| age < CONTACT_TIMEOUT);
        let successor = self.responses.iter().map(|it| &it.server).find(|other| {
            other.raft_id != server.raft_id
                && (other.node_id == server.node_id || other.name == server.name)
        });
        let successor = successor.filter(|_| !is_reachable).map(|other| other.raft_id);
        let seen = Observation {
            status,
            last_contact: progress.last_contact,
            has_current_term: progress.last_term == stats.term,
            trailing_logs: self.expected_index.saturating_sub(progress.last_index),
            is_superseded: successor.is_some(),
            has_lost_entries: progress.has_lost_entries,
            is_quarantined: progress.is_quarantined,
            error: progress.error.as_deref(),
        };
        let problem = problem(seen, &config);

        let first_change = (now, if is_leader { replica.leader_since() } else { replica.now() });
        let history = self.histories.entry(server.raft_id).or_insert(History {
            first_seen: now,
            description: None,
            is_healthy: problem.is_none(),
            stable_since: first_change,
            dead_since: None,
        });
        if history.is_healthy != problem.is_none() {
            (history.is_healthy, history.stable_since) = (problem.is_none(), (now, replica.now()));
        }
        let is_dead = !is_reachable && (status != Some(MemberStatus::Alive) || successor.is_some());
        history.dead_since = is_dead.then(|| history.dead_since.unwrap_or(now));
        let stabilization = config.server_stabilization_time.to_std().unwrap_or_default();
        let presence = match (history.dead_since.map(elapsed), successor) {
            _ if is_leader => Presence::Present,
            _ if response.as_ref().is_some_and(|it| it.is_leaving) => Presence::Leaving,
            (Some(_), _) if status == Some(MemberStatus::Left) => Presence::Left,
            (Some(dead), _) if dead >= replica.options().reconnect_timeout => Presence::Expired,
            (Some(_), Some(successor)) => Presence::Superseded(successor),
            (Some(dead), None) if dead >= stabilization.min(MAX_FAILURE_GRACE) => Presence::Failed,
            _ => Presence::Present,
        };
        // Only its description tells if a server is a read replica.
        let is_stable = history.is_healthy
            && response.is_some()
            && elapsed(history.stable_since.0) >= stabilization;
        history.description = response.or_else(|| history.description.take());
        Assessment {
            peer: Peer {
                raft_id: server.raft_id,
                is_voter: progress.is_voter,
                is_reachable,
                is_healthy: problem.is_none(),
                has_lost_entries: progress.has_lost_entries,
                is_stable,
                is_read_replica: history.description.as_ref().is_some_and(|it| it.read_replica),
                presence,
            },
            status,
            description: history.description.clone(),
            problem,
            removal: None,
            stable_since: history.stable_since.1,
            last_contact: progress.last_contact.unwrap_or_else(|| elapsed(history.first_seen)),
            progress,
        }
    }
}

fn elapsed(since: Instant) -> Duration {
    rt::now().saturating_duration_since(since)
}
