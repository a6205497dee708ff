//! The conditions that an operator waits for. Each error describes what is still wrong.

use std::{collections::BTreeSet, sync::Arc};

use server::LocalStatus;
use state::Store;

use crate::{plan::AgentId, world::World};

/// Number of healthy voters with which autopilot must remove every dead one.
const SUFFICIENT_VOTERS: usize = 3;

pub(super) fn running_servers(world: &World) -> Vec<AgentId> {
    world.servers(1).filter(|id| world.agents[id].is_running()).collect()
}

/// Returns the leader's status while no change of the configuration is in progress.
pub(super) fn leader_status(world: &World) -> Result<LocalStatus, String> {
    let status = world.leader(1).and_then(|id| world.agents[&id].status());
    let status = status.filter(|it| it.cluster.leader.is_some()).ok_or("there is no leader")?;
    if status.raft.applied_index < status.raft.configuration_index {
        return Err("the configuration is not committed".into());
    }
    Ok(status)
}

/// Checks that a server follows `leader`, has its configuration, and is healthy in it. Returns
/// `true` if it votes.
pub(super) fn follows(world: &World, leader: &LocalStatus, id: AgentId) -> Result<bool, String> {
    let own = world.agents[&id].status().ok_or_else(|| format!("{id} is not running"))?;
    if own.cluster.leader != leader.cluster.leader
        || own.raft.configuration_index != leader.raft.configuration_index
    {
        return Err(format!("{id} does not follow {:?}: {:?}", leader.cluster.leader, own.raft));
    }
    let health = leader.health.iter().find(|it| it.server.node == id.name() && it.is_healthy());
    health.map(|it| it.server.is_voter).ok_or_else(|| format!("{id} is not a healthy member"))
}

/// Checks that all running servers are healthy voters of one cluster.
pub(crate) fn one_cluster(world: &World) -> Result<LocalStatus, String> {
    let leader = leader_status(world)?;
    for id in running_servers(world) {
        if !follows(world, &leader, id)? {
            return Err(format!("{id} has no vote"));
        }
    }
    Ok(leader)
}

/// Like [`one_cluster`], and checks that no dead voter could be removed. The servers in `left` must
/// be gone however few remain.
pub(super) fn settled(world: &World, left: &BTreeSet<AgentId>) -> Result<(), String> {
    let has_enough = running_servers(world).len() >= SUFFICIENT_VOTERS;
    for dead in one_cluster(world)?.health.iter().filter(|it| !it.is_healthy()) {
        let name = &dead.server.node;
        if (dead.server.is_voter && has_enough) || left.iter().any(|id| id.name() == *name) {
            return Err(format!("the dead server {name} is still in the configuration"));
        }
    }
    let voters = leader_status(world)?.cluster.servers.into_iter().filter(|it| it.is_voter).count();
    if has_enough && voters != running_servers(world).len() {
        return Err("a stopped server still counts as a healthy voter".into());
    }
    Ok(())
}

/// Returns `true` if the quorum survives the loss of `target`, even if autopilot is just promoting
/// a learner that is gone.
pub(super) fn can_spare(world: &World, leader: &LocalStatus, target: AgentId) -> bool {
    let others = running_servers(world).into_iter().filter(|id| *id != target);
    let votes: Vec<bool> = others.filter_map(|id| follows(world, leader, id).ok()).collect();
    let voters = votes.iter().filter(|is_voter| **is_voter).count();
    voters > leader.cluster.servers.len() - votes.len()
}

/// Returns the store if it is the same on all running servers.
pub(crate) fn equal_stores(world: &World) -> Result<Arc<Store>, String> {
    let mut stores = running_servers(world).into_iter().filter_map(|id| world.agents[&id].store());
    let first = stores.next().ok_or("no server is running")?;
    let bytes = first.write_snapshot().map_err(|error| error.to_string())?;
    if stores.all(|store| store.write_snapshot().is_ok_and(|other| other == bytes)) {
        return Ok(first);
    }
    Err("the stores differ".into())
}
