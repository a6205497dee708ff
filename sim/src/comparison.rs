//! Runs the product's own comparison of the servers' state, which must never find a difference.
//!
//! A repair would hide a difference from the checks of the final stores, so the world also records
//! every difference that a scheduled comparison finds.

use std::time::Duration;

use model::{
    Caller,
    comparison::{Comparison, StateStatus},
};
use server::CompareState;

use crate::{
    history::{Check, Violation},
    plan::AgentId,
    process,
    world::World,
};

/// Time in which one comparison must reach every running server.
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Checks that the running servers of each cluster are equal, and that none has ever differed.
pub(crate) fn verify(world: &mut World) -> Result<(), Violation> {
    let failed = |description: String| Violation::new(Check::Comparison, description);
    for cluster in [1, 2] {
        let running: Vec<AgentId> =
            world.servers(cluster).filter(|id| world.agents[id].is_running()).collect();
        if running.len() < 2 {
            continue;
        }
        let deadline = process::now() + TIMEOUT;
        loop {
            let result = compare(world, cluster)?;
            world.record_differences();
            if world.difference.is_some() || result.as_ref().is_ok_and(|it| covers(it, &running)) {
                break;
            }
            if process::now() >= deadline {
                return Err(failed(format!("cluster {cluster} is not found equal: {result:?}")));
            }
            world.run_for(RETRY_INTERVAL)?;
        }
    }
    world.difference.clone().map(failed).map_or(Ok(()), Err)
}

pub(crate) fn compare(
    world: &mut World,
    cluster: u8,
) -> Result<Result<Comparison, String>, Violation> {
    let Some(leader) = world.leader(cluster) else { return Ok(Err("there is no leader".into())) };
    world.complete(leader, |clients| async move {
        let compared = clients.cluster.operate(&Caller::Server, CompareState {}).await;
        Ok(compared.map_err(|error| error.to_string()))
    })
}

fn covers(comparison: &Comparison, running: &[AgentId]) -> bool {
    let is_equal = |id: &AgentId| {
        comparison.servers.iter().any(|it| it.name == id.name() && it.status == StateStatus::Equal)
    };
    running.iter().all(is_equal)
}
