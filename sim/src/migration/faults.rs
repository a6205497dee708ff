//! The faults of a migration. Disks and networks recover by themselves.

use rand::Rng;

use super::{
    command::Command,
    host::{Entry, Program, World},
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    CommandDies,
    /// The server stays down until the status tells the operator to start it.
    ServerDies,
    ServerRestarts,
    /// The next hook stops its server, and neither installs nor starts a program.
    HookFails,
    Election,
    DiskFills,
    /// The victim, and with five servers sometimes its neighbour, reaches no other server.
    NetworkSplits,
    /// Only the route between the victim and the leader fails.
    RouteFails,
    SecondOperator,
    /// An operator starts Consul on the victim during a cutover, or cancels a rollback.
    Abort,
}

pub(super) const FAULTS: [Fault; 10] = [
    Fault::CommandDies,
    Fault::ServerDies,
    Fault::ServerRestarts,
    Fault::HookFails,
    Fault::Election,
    Fault::DiskFills,
    Fault::NetworkSplits,
    Fault::RouteFails,
    Fault::SecondOperator,
    Fault::Abort,
];

pub(super) fn inject(world: &mut World, commands: &mut Vec<Command>, fault: Fault, victim: usize) {
    // Once the first command has ended, no operator is left to repair anything.
    let Some(command) = commands.first_mut().filter(|it| it.ends_at == u32::MAX) else { return };
    world.events.push(format!("{:4} fault: {fault:?} at s{victim}", world.now));
    let count = world.hosts.len();
    let target = command.target;
    let leader = world.hosts.iter().position(|host| host.leads());
    // Up to here, all runs of a seed are the same.
    for _ in 0..victim + count * fault as usize {
        world.random.random::<u64>();
    }
    let until = world.now + world.random.random_range(2..80);
    let soon = Some(world.now + world.random.random_range(1..5));
    match fault {
        Fault::CommandDies => {
            *command = Command::new(target, victim, u32::MAX);
            command.resumes_at = until;
        }
        Fault::ServerDies => world.stop(victim, None),
        Fault::ServerRestarts => world.stop(victim, soon),
        Fault::HookFails => command.fails_next_hook = true,
        Fault::Election => {
            for host in &mut world.hosts {
                host.process.matched = None;
                host.process.lease = 0;
            }
        }
        Fault::DiskFills => world.hosts[victim].full_until = until,
        Fault::NetworkSplits => {
            let minority = [victim, (victim + world.random.random_range(0..count / 2)) % count];
            for other in (0..count).filter(|host| !minority.contains(host)) {
                minority.into_iter().for_each(|host| split(world, host, other, until));
            }
        }
        Fault::RouteFails => split(world, victim, leader.unwrap_or(0), until),
        Fault::SecondOperator => {
            world.hosts[victim].process.is_prepared = world.hosts[victim].runs(Program::Proconsul);
            commands.push(Command::new(target, victim, until));
        }
        Fault::Abort if target == Program::Proconsul => {
            world.stop(victim, soon);
            world.hosts[victim].installed = Program::Consul;
        }
        Fault::Abort => leader.into_iter().for_each(|it| world.hosts[it].append(Entry::Cancel)),
    }
}

fn split(world: &mut World, first: usize, second: usize, until: u32) {
    if first != second {
        world.split_until[first][second] = until;
        world.split_until[second][first] = until;
    }
}
