//! The responses of `/v1/operator/autopilot/health` and `…/state`.

use std::{collections::BTreeMap, time::Duration};

use model::{Str, Timestamp, autopilot::failure_tolerance};
use serde::Serialize;
use server::ServerHealth;
use syntax::duration::GoDuration;

const ALIVE: &str = "alive";
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// The response of `/v1/operator/autopilot/health`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Health {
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
}

/// The response of `…/state`.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct State {
    healthy: bool,
    failure_tolerance: usize,
    optimistic_failure_tolerance: usize,
    servers: BTreeMap<Str, StateRow>,
    leader: Str,
    voters: Vec<Str>,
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
}

/// Returns the overall health and the failure tolerance.
fn summarize_health(servers: &[ServerHealth]) -> (bool, usize) {
    let voters = servers.iter().filter(|health| health.server.is_voter);
    let healthy = voters.clone().filter(|health| health.is_healthy).count();
    (servers.iter().all(|health| health.is_healthy), failure_tolerance(voters.count(), healthy))
}

fn format_duration(duration: Duration) -> String {
    GoDuration::from_std(duration).to_string()
}

impl From<Vec<ServerHealth>> for Health {
    fn from(servers: Vec<ServerHealth>) -> Self {
        let (healthy, failure_tolerance) = summarize_health(&servers);
        let row = |health: ServerHealth| HealthRow {
            id: health.server.id,
            name: health.server.node,
            address: health.server.address,
            serf_status: ALIVE,
            version: health.version,
            leader: health.server.is_leader,
            last_contact: format_duration(health.last_contact),
            last_term: health.last_term,
            last_index: health.last_index,
            healthy: health.is_healthy,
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
        let (healthy, failure_tolerance) = summarize_health(&servers);
        let ids = |predicate: fn(&ServerHealth) -> bool| {
            let matching = servers.iter().filter(|health| predicate(health));
            matching.map(|health| health.server.id.clone()).collect::<Vec<_>>()
        };
        let (voters, leaders) =
            (ids(|health| health.server.is_voter), ids(|health| health.server.is_leader));
        let row = |health: ServerHealth| {
            let row = StateRow {
                id: health.server.id.clone(),
                name: health.server.node,
                address: health.server.address,
                node_status: ALIVE,
                version: health.version,
                last_contact: format_duration(health.last_contact),
                last_term: health.last_term,
                last_index: health.last_index,
                healthy: health.is_healthy,
                stable_since: health.stable_since,
                read_replica: false,
                status: match (health.server.is_leader, health.server.is_voter) {
                    (true, _) => "leader",
                    (false, true) => "voter",
                    (false, false) => "non-voter",
                },
                meta: health.meta,
                node_type: "voter",
            };
            (health.server.id, row)
        };
        Self {
            healthy,
            failure_tolerance,
            optimistic_failure_tolerance: failure_tolerance,
            leader: leaders.into_iter().next().unwrap_or_default(),
            voters,
            servers: servers.into_iter().map(row).collect(),
        }
    }
}
