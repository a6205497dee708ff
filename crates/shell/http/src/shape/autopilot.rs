//! The responses of `/v1/operator/autopilot/health` and `…/state`.

use std::{collections::BTreeMap, time::Duration};

use model::{Str, Timestamp, member::MemberStatus};
use serde::Serialize;
use server::ServerHealth;
use syntax::duration::GoDuration;

const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The response of `/v1/operator/autopilot/health`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Health {
    pub(crate) healthy: bool,
    failure_tolerance: usize,
    servers: Vec<HealthRow>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct HealthRow {
    #[serde(rename = "ID")]
    id: Str,
    name: Str,
    address: String,
    serf_status: &'static str,
    version: Str,
    leader: bool,
    last_contact: String,
    last_term: u64,
    last_index: u64,
    healthy: bool,
    voter: bool,
    stable_since: Timestamp,
    #[serde(flatten)]
    reasons: Reasons,
}

/// The response of `…/state`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct State {
    healthy: bool,
    failure_tolerance: usize,
    optimistic_failure_tolerance: usize,
    servers: BTreeMap<Str, StateRow>,
    leader: Str,
    voters: Vec<Str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    read_replicas: Vec<Str>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct StateRow {
    #[serde(rename = "ID")]
    id: Str,
    name: Str,
    address: String,
    node_status: &'static str,
    version: Str,
    last_contact: String,
    last_term: u64,
    last_index: u64,
    healthy: bool,
    stable_since: Timestamp,
    read_replica: bool,
    status: &'static str,
    meta: BTreeMap<Str, Str>,
    node_type: &'static str,
    #[serde(flatten)]
    reasons: Reasons,
}

/// Proconsul's additions, which are absent for a healthy server.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Reasons {
    #[serde(skip_serializing_if = "Option::is_none")]
    unhealthy_reason: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    removal: Option<String>,
}

const fn status_name(status: Option<MemberStatus>) -> Option<&'static str> {
    match status {
        Some(MemberStatus::Alive) => Some("alive"),
        Some(MemberStatus::Leaving | MemberStatus::Left) => Some("left"),
        Some(MemberStatus::Failed) => Some("failed"),
        None => None,
    }
}

fn format_duration(duration: Duration) -> String {
    GoDuration::from_std(duration).to_string()
}

impl From<Vec<ServerHealth>> for Health {
    fn from(servers: Vec<ServerHealth>) -> Self {
        let (healthy, failure_tolerance) = ServerHealth::summarize(&servers);
        let row = |health: ServerHealth| HealthRow {
            id: health.server.id,
            name: health.server.node,
            address: health.server.address,
            serf_status: status_name(health.member_status).unwrap_or("none"),
            version: health.version,
            leader: health.server.is_leader,
            last_contact: format_duration(health.last_contact),
            last_term: health.last_term,
            last_index: health.server.last_index,
            healthy: health.problem.is_none(),
            reasons: Reasons { unhealthy_reason: health.problem, removal: health.removal },
            voter: health.server.is_voter,
            stable_since: Timestamp(
                (health.stable_since.0 + NANOS_PER_SECOND / 2) / NANOS_PER_SECOND
                    * NANOS_PER_SECOND,
            ),
        };
        Self { healthy, failure_tolerance, servers: servers.into_iter().map(row).collect() }
    }
}

impl From<Vec<ServerHealth>> for State {
    fn from(servers: Vec<ServerHealth>) -> Self {
        let (healthy, failure_tolerance) = ServerHealth::summarize(&servers);
        let ids = |predicate: fn(&ServerHealth) -> bool| {
            let matching = servers.iter().filter(|health| predicate(health));
            matching.map(|health| health.server.id.clone()).collect::<Vec<_>>()
        };
        let (voters, leaders) =
            (ids(|health| health.server.is_voter), ids(|health| health.server.is_leader));
        let read_replicas = ids(|health| health.is_read_replica);
        let mut rows = BTreeMap::new();
        for health in servers {
            let row = StateRow {
                id: health.server.id.clone(),
                name: health.server.node,
                address: health.server.address,
                node_status: status_name(health.member_status).unwrap_or("unknown"),
                version: health.version,
                last_contact: format_duration(health.last_contact),
                last_term: health.last_term,
                last_index: health.server.last_index,
                healthy: health.problem.is_none(),
                reasons: Reasons { unhealthy_reason: health.problem, removal: health.removal },
                stable_since: health.stable_since,
                read_replica: health.is_read_replica,
                status: match (health.server.is_leader, health.server.is_voter) {
                    (true, _) => "leader",
                    (false, true) => "voter",
                    (false, false) => "non-voter",
                },
                meta: health.meta,
                node_type: if health.is_read_replica { "read-replica" } else { "voter" },
            };
            // A node that returned without its data is listed twice until it is a voter again.
            let mut key = health.server.id;
            while rows.contains_key(&key) {
                key = format!("{key}-former").into();
            }
            rows.insert(key, row);
        }
        Self {
            healthy,
            failure_tolerance,
            optimistic_failure_tolerance: failure_tolerance,
            leader: leaders.into_iter().next().unwrap_or_default(),
            voters,
            read_replicas,
            servers: rows,
        }
    }
}
