//! Simulates a cutover from Consul and its rollback, with each fault at each step
//! (docs/internals/migration.md, "Simulation").
//!
//! Consul cannot run under simulation, so `cluster` models Raft for both programs, and `host` the
//! disks and processes. The decisions of `standby` and `command` come from the `migration` crate.

mod cluster;
mod command;
mod faults;
mod host;
mod standby;

use rand::{Rng, seq::IndexedRandom};

use command::Command;
use faults::{FAULTS, Fault};
pub use host::Bug;
use host::{Program, World};

/// Ticks, of about 100 ms, in which the migration and the rollback must end.
const MAX_TICKS: u32 = 3_000;
/// Ticks in which the cluster must accept a write after a command.
const MAX_IDLE_TICKS: u32 = 300;

#[derive(Clone, Debug)]
struct Injection {
    step: String,
    fault: Fault,
    victim: usize,
}

/// Injects each fault at each step and server, and returns the number of runs. Even seeds add a
/// second, random fault to each run.
///
/// # Errors
/// Describes the first violation, with the events that led to it.
pub fn check(seed: u64) -> Result<u64, String> {
    explore(seed, None, &[3, 5], &FAULTS)
}

fn explore(seed: u64, bug: Option<Bug>, sizes: &[usize], faults: &[Fault]) -> Result<u64, String> {
    let mut runs = 0;
    for &servers in sizes {
        let run = |injection: Option<Injection>| {
            let mut world = World::new(seed, servers, bug);
            match run(&mut world, injection.clone(), seed.is_multiple_of(2)) {
                Ok(()) => Ok(world.steps),
                Err(violation) => Err(format!(
                    "{violation}\n  seed {seed}, {servers} servers, {injection:?}\n  {}",
                    world.events.join("\n  ")
                )),
            }
        };
        for step in run(None)? {
            for &fault in faults {
                for victim in 0..servers {
                    run(Some(Injection { step: step.clone(), fault, victim }))?;
                    runs += 1;
                }
            }
        }
    }
    Ok(runs)
}

/// Returns the loss of a write that `bug` causes.
///
/// # Errors
/// Fails if the first seeds find no such loss.
pub fn catch(bug: Bug) -> Result<String, String> {
    let (servers, fault) = match bug {
        // Of three servers, only the leader still runs Consul after the fence.
        Bug::ImportFromFollower => (5, Fault::RouteFails),
        Bug::ImportFromRestartedLeader => (3, Fault::ServerRestarts),
    };
    match (1..=5).find_map(|seed| explore(seed, Some(bug), &[servers], &[fault]).err()) {
        Some(found) if found.contains("lacks the acknowledged write") => {
            Ok(found.lines().take(2).collect())
        }
        other => Err(format!("{bug:?} loses no write: {other:?}")),
    }
}

fn run(
    world: &mut World,
    mut injection: Option<Injection>,
    adds_fault: bool,
) -> Result<(), String> {
    let mut second_fault_at = None;
    require_write(world)?;
    for target in [Program::Proconsul, Program::Consul] {
        let mut commands = vec![Command::new(target, 0, u32::MAX)];
        while !commands.is_empty() {
            tick(world)?;
            commands.retain_mut(|command| command.advance(world));
            if let Some(due) = injection.take_if(|it| world.steps.contains(&it.step)) {
                faults::inject(world, &mut commands, due.fault, due.victim);
                second_fault_at = adds_fault.then(|| world.now + world.random.random_range(1..30));
            } else if second_fault_at.take_if(|at| *at <= world.now).is_some() {
                let fault = *FAULTS.choose(&mut world.random).expect("there are faults");
                let victim = world.random.random_range(0..world.hosts.len());
                faults::inject(world, &mut commands, fault, victim);
            }
            if world.now > MAX_TICKS {
                return Err(format!("following the status does not lead to {target:?}"));
            }
        }
        require_write(world)?;
        if world.hosts.iter().any(|host| host.installed != target) {
            return Err(format!("the command succeeded, but not all servers run {target:?}"));
        }
    }
    injection.map_or(Ok(()), |_| Err("the step was never reached".into()))
}

fn require_write(world: &mut World) -> Result<(), String> {
    let before = world.acknowledged.len();
    for _ in 0..MAX_IDLE_TICKS {
        tick(world)?;
        if world.acknowledged.len() > before {
            return Ok(());
        }
    }
    Err("the cluster accepts no writes".into())
}

fn tick(world: &mut World) -> Result<(), String> {
    world.now += 1;
    for host in 0..world.hosts.len() {
        if world.hosts[host].starts_at.take_if(|at| *at <= world.now).is_some() {
            world.start(host);
        }
        cluster::advance(world, host)?;
        standby::advance(world, host);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn survives_each_fault_at_each_step() {
        let runs =
            explore(1, None, &[3], &FAULTS).unwrap_or_else(|violation| panic!("{violation}"));
        assert!(runs > 600, "{runs}");
    }

    #[test]
    fn catches_the_planted_bugs() {
        for bug in Bug::ALL {
            catch(bug).unwrap();
        }
    }
}
