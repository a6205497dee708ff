//! `consul migrate run` and `rollback`, with an operator who does only what they print.

use migration::{RollbackStep, ServerStatus, Status, Step, progress};
use model::standby::ServerPhase;
use rand::Rng;

use super::host::{Entry, Program, World, address, host_at};

/// Ticks for which a problem lasts before the operator follows its advice.
const REACTION_TICKS: u32 = 40;

pub(super) struct Command {
    pub(super) target: Program,
    /// The server whose HTTP API the operator prefers.
    local: usize,
    pub(super) ends_at: u32,
    pub(super) resumes_at: u32,
    /// Servers whose hook has been started, and has yet to stop them.
    hooks: Vec<usize>,
    pub(super) fails_next_hook: bool,
    /// The last problem, and the tick at which it was first printed.
    problem: (String, u32),
}

impl Command {
    pub(super) fn new(target: Program, local: usize, ends_at: u32) -> Self {
        let problem = (String::new(), 0);
        Self {
            target,
            local,
            ends_at,
            resumes_at: 0,
            hooks: Vec::new(),
            fails_next_hook: false,
            problem,
        }
    }

    /// Takes one step. Returns `false` once the command has ended.
    pub(super) fn advance(&mut self, world: &mut World) -> bool {
        if world.now < self.resumes_at {
            return true;
        }
        self.resumes_at = world.now + world.random.random_range(1..4);
        if let Some(host) = self.hooks.pop() {
            let starts_at = world.now + world.random.random_range(1..5);
            let has_failed = std::mem::take(&mut self.fails_next_hook);
            world.stop(host, (!has_failed).then_some(starts_at));
            if !has_failed {
                world.hosts[host].installed = self.target;
            }
            world.record(host, &format!("stops for {:?}", self.target));
            return true;
        }
        let servers = self.observe(world);
        let hosts = |servers: Vec<ServerStatus>| servers.into_iter().map(|it| host_at(it.address));
        if self.target == Program::Consul {
            match RollbackStep::next(&servers, &servers[0].node) {
                RollbackStep::Done => return false,
                RollbackStep::Freeze => self.freeze(world),
                RollbackStep::Restart(servers) => self.hooks.extend(hosts(servers)),
                step => self.follow(world, step.to_string()),
            }
        } else {
            match progress(&servers).next {
                Step::Done => return false,
                Step::Restart(servers) => self.hooks.extend(hosts(servers)),
                Step::Prepare(server) => {
                    world.hosts[host_at(server.address)].process.is_prepared = true;
                    world.record(host_at(server.address), "is prepared");
                }
                step => self.follow(world, step.to_string()),
            }
        }
        world.now < self.ends_at
    }

    /// Returns the servers as the responding one sees them, beginning with itself.
    fn observe(&self, world: &World) -> Vec<ServerStatus> {
        let count = world.hosts.len();
        let preference = |host: &usize| {
            let server = &world.hosts[*host];
            (!server.runs(Program::Proconsul), !server.is_running, *host != self.local)
        };
        let local = (0..count).min_by_key(preference).unwrap_or(self.local);
        let members = (0..count).map(|host| (address(host), &*world.hosts[host].name, false));
        let mut status = Status::new("", members, &world.survey(local), &world.probe(local));
        status.servers.sort_by_key(|server| server.address != address(local));
        status.servers
    }

    /// Freezes the cluster if all servers serve. Otherwise, the leader names those that do not.
    fn freeze(&mut self, world: &mut World) {
        let leader = world.hosts.iter().position(|it| it.runs(Program::Proconsul) && it.leads());
        let serving =
            |leader| world.survey(leader).iter().filter(|it| it.phase.is_serving()).count();
        if let Some(leader) = leader.filter(|leader| serving(*leader) == world.hosts.len()) {
            let id = world.next_id();
            world.hosts[leader].append(Entry::Freeze(id));
            return world.record(leader, "freezes");
        }
        let down = world.hosts.iter().filter(|it| !it.is_running).map(|it| &*it.name);
        let advice = format!("start {}", down.collect::<Vec<_>>().join(" and "));
        self.follow(world, advice);
    }

    fn follow(&mut self, world: &mut World, advice: String) {
        if self.problem.0 != advice {
            self.problem = (advice, world.now);
            return;
        }
        if world.now < self.problem.1 + REACTION_TICKS {
            return;
        }
        self.problem.1 = world.now;
        world.events.push(format!("{:4} the status says: {advice}", world.now));
        for host in 0..world.hosts.len() {
            let server = &world.hosts[host];
            let is_named = advice.contains(&*server.name);
            if !advice.contains("start Consul again on") {
                if is_named && advice.contains("start") {
                    world.start(host);
                }
            } else if (is_named || advice.contains("one standby"))
                && server.runs(Program::Proconsul)
                && server.phase() == ServerPhase::Standby
            {
                world.stop(host, Some(world.now + 1));
                world.hosts[host].installed = Program::Consul;
                return;
            }
        }
    }
}
