//! The servers' processes, disks and network, and their responses to probes.

use std::{collections::BTreeSet, net::SocketAddr};

use migration::{Action, ConsulServer, Cutover, Voter};
use model::{
    Str,
    standby::{Readiness, ServerPhase, ServerReport},
};
use rand::{SeedableRng, rngs::SmallRng};

/// A planted bug in the driver of the cutover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    ImportFromFollower,
    ImportFromRestartedLeader,
}

impl Bug {
    pub const ALL: [Self; 2] = [Self::ImportFromFollower, Self::ImportFromRestartedLeader];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Consul,
    Proconsul,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Entry {
    Blank,
    Write(u64),
    Freeze(u64),
    Seal(u64),
    Cancel,
}

/// The result of applying a log.
#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    pub(super) index: usize,
    pub(super) writes: Vec<u64>,
    /// The ID of a rollback, and whether it is sealed.
    pub(super) freeze: Option<(u64, bool)>,
}

/// A Raft directory of either program.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// Rises with each import and export.
    pub(super) generation: u64,
    pub(super) term: u64,
    pub(super) voters: Vec<usize>,
    /// Each entry with its term.
    pub(super) entries: Vec<(u64, Entry)>,
}

impl Log {
    pub(super) fn seeded(generation: u64, voters: Vec<usize>, store: &Store) -> Self {
        let entries = store.writes.iter().map(|write| (1, Entry::Write(*write))).collect();
        Self { generation, term: 1, voters, entries }
    }

    /// Returns the term and index of the last entry.
    pub(super) fn last(&self) -> (u64, usize) {
        (self.entries.last().map_or(0, |(term, _)| *term), self.entries.len())
    }
}

/// The state that a restart loses.
#[derive(Default)]
pub(super) struct Process {
    pub(super) id: u64,
    pub(super) store: Store,
    /// On a leader, the length of each server's log.
    pub(super) matched: Option<Vec<usize>>,
    /// Tick until which this server has a leader, or leads.
    pub(super) lease: u32,
    pub(super) cutover: Option<(Cutover, Action)>,
    pub(super) is_prepared: bool,
    /// The first half of an observation.
    pub(super) survey: Option<Vec<ServerReport>>,
    pub(super) imported: Store,
    pub(super) invited: Vec<Voter>,
    /// Number of the invited servers that have pledged.
    pub(super) pledges: usize,
}

pub(super) struct Host {
    pub(super) name: Str,
    pub(super) installed: Program,
    pub(super) is_running: bool,
    pub(super) starts_at: Option<u32>,
    pub(super) process: Process,
    pub(super) consul_log: Log,
    pub(super) own_log: Log,
    pub(super) raft_id: u64,
    /// While Consul's log is set aside: the coordinator, and whether the log may return.
    pub(super) pledge: Option<(usize, bool)>,
    /// The ID and state of a staged export, or of an installed one that Consul has not opened.
    pub(super) export: Option<(u64, Store)>,
    pub(super) full_until: u32,
}

impl Host {
    pub(super) fn runs(&self, program: Program) -> bool {
        self.is_running && self.installed == program
    }

    pub(super) fn log(&mut self) -> &mut Log {
        match self.installed {
            Program::Consul => &mut self.consul_log,
            Program::Proconsul => &mut self.own_log,
        }
    }

    pub(super) fn leads(&self) -> bool {
        self.process.matched.is_some()
    }

    pub(super) fn append(&mut self, entry: Entry) {
        let log = self.log();
        log.entries.push((log.term, entry));
    }

    pub(super) fn phase(&self) -> ServerPhase {
        match (self.pledge, &self.export) {
            (None, None) => ServerPhase::Standby,
            (None, Some(_)) => ServerPhase::Exported,
            (Some(_), Some(_)) => ServerPhase::Frozen,
            _ if self.process.store.freeze.is_some() => ServerPhase::Frozen,
            _ if self.own_log.last().0 > 1 => ServerPhase::Active,
            _ => ServerPhase::Joining,
        }
    }
}

pub(super) struct World {
    pub(super) now: u32,
    pub(super) random: SmallRng,
    pub(super) bug: Option<Bug>,
    pub(super) hosts: Vec<Host>,
    /// For each pair of hosts, the tick until which they cannot communicate.
    pub(super) split_until: Vec<Vec<u32>>,
    pub(super) acknowledged: Vec<u64>,
    /// The latest generation that has had a leader.
    pub(super) generation: u64,
    pub(super) steps: BTreeSet<String>,
    pub(super) events: Vec<String>,
    last_id: u64,
}

pub(super) fn address(host: usize) -> SocketAddr {
    ([10, 0, 0, 1], host as u16).into()
}

pub(super) fn host_at(address: SocketAddr) -> usize {
    address.port().into()
}

impl World {
    pub(super) fn new(seed: u64, servers: usize, bug: Option<Bug>) -> Self {
        let hosts = (0..servers).map(|host| Host {
            name: format!("s{host}").into(),
            installed: Program::Consul,
            is_running: false,
            starts_at: Some(0),
            process: Process::default(),
            consul_log: Log::seeded(0, (0..servers).collect(), &Store::default()),
            own_log: Log::default(),
            raft_id: 0,
            pledge: None,
            export: None,
            full_until: 0,
        });
        Self {
            now: 0,
            random: SmallRng::seed_from_u64(seed),
            bug,
            hosts: hosts.collect(),
            split_until: vec![vec![0; servers]; servers],
            acknowledged: Vec::new(),
            generation: 0,
            steps: BTreeSet::new(),
            events: Vec::new(),
            last_id: 0,
        }
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// Records a step, after which a fault can be injected.
    pub(super) fn record(&mut self, host: usize, step: &str) {
        self.events.push(format!("{:4} s{host} {step}", self.now));
        if !self.acknowledged.is_empty() {
            self.steps.insert(format!("s{host} {step}"));
        }
    }

    pub(super) fn stop(&mut self, host: usize, starts_at: Option<u32>) {
        let server = &mut self.hosts[host];
        server.is_running = false;
        server.process = Process::default();
        server.starts_at = starts_at;
    }

    pub(super) fn start(&mut self, host: usize) {
        let id = self.next_id();
        let server = &mut self.hosts[host];
        if server.is_running {
            return;
        }
        if server.installed == Program::Consul {
            if server.pledge.is_some() {
                // The operator reads Consul's error, and installs Proconsul again.
                server.installed = Program::Proconsul;
                return self.record(host, "fails to start Consul");
            }
            server.export = None;
        } else {
            if server.pledge == Some((host, true)) && server.own_log.entries.is_empty() {
                server.pledge = None;
            }
            if server.pledge.is_none() {
                server.raft_id = id;
                server.own_log = Log::default();
            }
            server.process.cutover = Some((Cutover::new(address(host)), Action::Observe));
        }
        server.process.id = id;
        server.is_running = true;
        let step = format!("starts {:?}", server.installed);
        self.record(host, &step);
    }

    pub(super) fn has_space(&self, host: usize) -> bool {
        self.hosts[host].full_until <= self.now
    }

    /// Returns the hosts that run `program` and respond to `from`.
    pub(super) fn reachable(&self, from: usize, program: Program) -> Vec<usize> {
        let connected = (0..self.hosts.len()).filter(|to| self.split_until[from][*to] <= self.now);
        connected.filter(|to| self.hosts[*to].runs(program)).collect()
    }

    pub(super) fn probe(&self, from: usize) -> Vec<ConsulServer> {
        let hides_restarts = self.bug == Some(Bug::ImportFromRestartedLeader);
        let servers = self.reachable(from, Program::Consul).into_iter().map(|host| {
            let server = &self.hosts[host];
            ConsulServer {
                address: address(host),
                connection: if hides_restarts { 0 } else { server.process.id },
                is_leader: server.leads(),
                term: server.consul_log.last().0,
                peers: server.consul_log.voters.iter().copied().map(address).collect(),
            }
        });
        servers.collect()
    }

    pub(super) fn survey(&self, from: usize) -> Vec<ServerReport> {
        self.reachable(from, Program::Proconsul).into_iter().map(|it| self.report(it)).collect()
    }

    pub(super) fn report(&self, host: usize) -> ServerReport {
        let server = &self.hosts[host];
        let machine = server.process.cutover.as_ref().map(|(machine, _)| machine);
        let former = self.hosts.iter().filter(|_| server.leads());
        ServerReport {
            name: server.name.clone(),
            node_id: server.name.clone(),
            address: address(host),
            raft_id: server.raft_id,
            phase: server.phase(),
            has_log: server.own_log.term > 0,
            has_leader: server.process.lease > self.now,
            is_voter: server.own_log.voters.contains(&host),
            cutover: Readiness {
                is_prepared: server.process.is_prepared,
                source: machine.and_then(Cutover::source),
                problem: machine.and_then(Cutover::problem).map(str::to_owned),
            },
            invited: server.process.invited.iter().map(|voter| voter.raft_id).collect(),
            former_servers: former.map(|it| it.name.clone()).collect(),
            import_index: None,
            export: server.export.as_ref().map(|(id, _)| id.to_string().into()),
            problem: None,
            foreign_settings: None,
            began_rollback: false,
        }
    }
}
