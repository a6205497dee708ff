//! An operator's actions on a running cluster.

use super::{
    fleet::Fleet,
    invariants::{self, running_servers},
    recovery,
};
use crate::{
    history::Violation,
    plan::{AgentId, below, millis, one_in, pick},
    world::new_disk,
};

const MAX_RUNNING_SERVERS: usize = 6;

#[derive(Clone, Copy, Debug)]
enum Action {
    Add,
    /// A server stops without a leave.
    Stop,
    /// A stopped server starts again, whether or not it was removed meanwhile.
    Return,
    Restart,
    /// New servers start, and as many old ones stop once the new ones vote.
    Replace,
    Wipe,
    RestoreDisk,
    /// A server stops and is forced to leave before gossip has noticed.
    ForceLeave,
    /// The quorum is lost, and some of the survivors get a `peers.json`.
    Recover,
}

const ACTIONS: [Action; 9] = [
    Action::Add,
    Action::Stop,
    Action::Return,
    Action::Restart,
    Action::Replace,
    Action::Wipe,
    Action::RestoreDisk,
    Action::ForceLeave,
    Action::Recover,
];

/// Performs one of the actions that are possible.
pub(super) fn perform_any(fleet: &mut Fleet, may_recover: bool) -> Result<(), Violation> {
    loop {
        let action = pick(&ACTIONS);
        if (may_recover || !matches!(action, Action::Recover)) && perform(fleet, action)? {
            tracing::warn!("operator: finished {action:?}");
            fleet.world.history.note(&format!("actions: {action:?}"), ());
            return Ok(());
        }
    }
}

/// Returns `false` if the action is not possible now.
fn perform(fleet: &mut Fleet, action: Action) -> Result<bool, Violation> {
    let running = running_servers(&fleet.world);
    let vacancies = MAX_RUNNING_SERVERS.saturating_sub(running.len());
    let target = fleet.world.leader(1).filter(|_| one_in(4)).unwrap_or_else(|| pick(&running));
    match action {
        Action::Add | Action::Replace if vacancies == 0 => return Ok(false),
        Action::Add => fleet.add()?,
        Action::Replace => replace(fleet, &running[..=below(vacancies.min(running.len()))])?,
        Action::Return if fleet.stopped.is_empty() => return Ok(false),
        Action::Return => {
            fleet.resume(pick(&fleet.stopped.keys().copied().collect::<Vec<_>>()))?;
            // Several servers from before a recovery could form their old quorum again.
            if fleet.has_recovered {
                fleet.gather()?;
            }
        }
        Action::RestoreDisk => return restore_disk(fleet, target),
        Action::Recover => return recovery::lose_quorum_and_recover(fleet),
        _ if !fleet.stop_if_spare(target)? => return Ok(false),
        Action::Stop => {}
        Action::Restart => {
            fleet.world.run_for(millis(0..1_500))?;
            fleet.resume(target)?;
        }
        Action::Wipe => fleet.start_with(target, new_disk())?,
        Action::ForceLeave => {
            fleet.world.agents[&target].machine.gossip.force_leave(&target.name());
            // A server that has just started may not know the member.
            if fleet.all_know(target) {
                fleet.left.insert(target);
            }
        }
    }
    Ok(true)
}

fn replace(fleet: &mut Fleet, old: &[AgentId]) -> Result<(), Violation> {
    old.iter().try_for_each(|_| fleet.add())?;
    fleet.wait_until(invariants::one_cluster)?;
    for id in old {
        if !fleet.stop_if_spare(*id)? {
            fleet.settle()?;
            fleet.stop_if_spare(*id)?;
        }
    }
    Ok(())
}

/// Raft cannot protect entries that a majority has lost or never had, so all other servers are
/// current during the restore.
fn restore_disk(fleet: &mut Fleet, id: AgentId) -> Result<bool, Violation> {
    let Some(image) = fleet.images.get(&id).map(raft::SimulatedDisk::duplicate) else {
        return Ok(false);
    };
    fleet.gather()?;
    if !fleet.stop_if_spare(id)? {
        return Ok(false);
    }
    fleet.start_with(id, image)?;
    fleet.gather().map(|()| true)
}
