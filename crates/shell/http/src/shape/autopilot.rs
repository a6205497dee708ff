//! The responses of `/v1/operator/autopilot/health` and `…/state`.

use std::{collections::BTreeMap, time::Duration};

use model::{Str, Timestamp, autopilot::failure_tolerance};
use serde::Serialize;
use server::ServerHealth;
use syntax::duration::GoDuration;

const ALIVE: &str = "alive";
const SECOND: i64 = 1_000_000_000;

/// The response of `…/health`.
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
fn summary(servers: &[ServerHealth]) -> (bool, usize) {
    let voters = servers.iter().filter(|one| one.server.is_voter);
    let healthy = voters.clone().filter(|one| one.is_healthy).count();
    (servers.iter().all(|one| one.is_healthy), failure_tolerance(voters.count(), healthy))
}

fn shown(span: Duration) -> String {
    GoDuration::from_std(span).to_string()
}

impl From<Vec<ServerHealth>> for Health {
    fn from(servers: Vec<ServerHealth>) -> Self {
        let (healthy, failure_tolerance) = summary(&servers);
        let row = |one: ServerHealth| HealthRow {
            id: one.server.id,
            name: one.server.node,
            address: one.server.address,
            serf_status: ALIVE,
            version: one.version,
            leader: one.server.is_leader,
            last_contact: shown(one.last_contact),
            last_term: one.last_term,
            last_index: one.last_index,
            healthy: one.is_healthy,
            voter: one.server.is_voter,
            stable_since: Timestamp((one.stable_since.0 + SECOND / 2) / SECOND * SECOND),
        };
        Self { healthy, failure_tolerance, servers: servers.into_iter().map(row).collect() }
    }
}

impl From<Vec<ServerHealth>> for State {
    fn from(servers: Vec<ServerHealth>) -> Self {
        let (healthy, failure_tolerance) = summary(&servers);
        let ids = |is_wanted: fn(&ServerHealth) -> bool| {
            let wanted = servers.iter().filter(|one| is_wanted(one));
            wanted.map(|one| one.server.id.clone()).collect::<Vec<_>>()
        };
        let (voters, leaders) = (ids(|one| one.server.is_voter), ids(|one| one.server.is_leader));
        let row = |one: ServerHealth| {
            let row = StateRow {
                id: one.server.id.clone(),
                name: one.server.node,
                address: one.server.address,
                node_status: ALIVE,
                version: one.version,
                last_contact: shown(one.last_contact),
                last_term: one.last_term,
                last_index: one.last_index,
                healthy: one.is_healthy,
                stable_since: one.stable_since,
                read_replica: false,
                status: match (one.server.is_leader, one.server.is_voter) {
                    (true, _) => "leader",
                    (false, true) => "voter",
                    (false, false) => "non-voter",
                },
                meta: one.meta,
                node_type: "voter",
            };
            (one.server.id, row)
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
