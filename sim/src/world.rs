//! All machines of one seed, and the step that advances virtual time.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::FutureExt;
use raft::{SimulatedDisk, rt};
use server::{Bootstrap, LocalStatus, Server};
use state::Store;
use tokio::sync::watch;

use crate::{
    agent::{Machine, Started},
    gossip::{FakeGossip, Pool},
    history::{Check, History, Violation},
    load::{Clients, Phase},
    network::Network,
    plan::{AgentId, Plan, millis},
    process::{self, Process},
};

/// Length of a step. A message takes at least one step.
const TICK: Duration = Duration::from_millis(10);
/// Maximum latency of a healthy link. Latencies are exponential, with a mean of a fifth of this.
pub(crate) const MAX_LATENCY: Duration = Duration::from_millis(3);
const GOSSIP_INTERVAL_MS: u128 = 500;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(crate) struct Agent {
    pub(crate) machine: Machine,
    /// Declared before `process`, so that the runtime drops the last handle to the server.
    started: Arc<OnceLock<Started>>,
    pub(crate) process: Option<Process>,
    pub(crate) is_paused: bool,
    /// The disk's crash count when the process started.
    crashes: u64,
}

impl Agent {
    pub(crate) const fn is_running(&self) -> bool {
        self.process.is_some() && !self.is_paused
    }

    pub(crate) fn has_lost_power(&self) -> bool {
        self.machine.disk.crash_count() != self.crashes
    }

    pub(crate) fn start(&mut self) -> Result<(), Violation> {
        let process = Process::new(self.machine.id.ip())
            .map_err(|error| Violation::new(Check::Robustness, error.to_string()))?;
        self.crashes = self.machine.disk.crash_count();
        process.enter(|| tokio::spawn(self.machine.clone().run(self.started.clone())));
        self.process = Some(process);
        Ok(())
    }

    pub(crate) fn kill(&mut self) {
        // A dropped server still writes, which a killed one cannot.
        let image = self.machine.files.as_ref().map(|files| (files.clone(), files.image()));
        if let Some(process) = self.process.take() {
            process.enter(|| self.started = Arc::default());
        }
        if let Some((files, image)) = image {
            files.restore(&image);
        }
        self.is_paused = false;
    }

    /// Calls `action` within the agent's process, if the agent has started.
    pub(crate) fn with<T>(&self, action: impl FnOnce(&Started) -> T) -> Option<T> {
        let started = self.started.get()?;
        Some(self.process.as_ref()?.enter(|| action(started)))
    }

    pub(crate) fn status(&self) -> Option<LocalStatus> {
        self.with(|started| started.server.as_ref().map(Server::local_status))?
    }

    pub(crate) fn store(&self) -> Option<Arc<Store>> {
        self.with(|started| started.server.as_ref().map(Server::store))?
    }
}

pub(crate) struct World {
    pub(crate) plan: Plan,
    epoch: Duration,
    pub(crate) agents: BTreeMap<AgentId, Agent>,
    pub(crate) kernels: turmoil::Sim<'static>,
    pub(crate) network: Network,
    pub(crate) history: History,
    pub(crate) phase: watch::Sender<Phase>,
    /// The first difference that a comparison has found. A server forgets it when it restarts.
    pub(crate) difference: Option<String>,
}

impl World {
    /// Returns a world without machines.
    pub(crate) fn new(plan: Plan, epoch: Duration, history: History) -> Self {
        let kernels = turmoil::Builder::new()
            .rng_seed(rt::random())
            .simulation_duration(Duration::MAX)
            .tick_duration(TICK)
            .max_message_latency(MAX_LATENCY)
            .tcp_capacity(1_024)
            .enable_random_order()
            .build();
        Self {
            plan,
            epoch,
            agents: BTreeMap::new(),
            kernels,
            network: Network::default(),
            history,
            phase: watch::Sender::default(),
            difference: None,
        }
    }

    /// Starts all agents of the plan, each with a kernel.
    pub(crate) fn start(plan: Plan, epoch: Duration, history: History) -> Result<Self, Violation> {
        let mut world = Self::new(plan, epoch, history);
        for cluster in plan.clusters() {
            let pool = Pool::default();
            for &id in &cluster {
                let sockets = world.network.clone();
                world.kernels.host(id.ip(), move || sockets.clone().run_kernel(id.ip()));
                let gossip = FakeGossip::new(&pool, cluster.iter().map(|id| id.member(plan)));
                world.install(id, new_disk(), gossip).start()?;
            }
        }
        Ok(world)
    }

    /// Adds a machine, or replaces a stopped one. Does not start its agent.
    pub(crate) fn install(
        &mut self,
        id: AgentId,
        disk: SimulatedDisk,
        gossip: Arc<FakeGossip>,
    ) -> &mut Agent {
        let machine = Machine {
            id,
            plan: self.plan,
            bootstrap: Bootstrap::Expect(self.plan.servers.into()),
            acl: Default::default(),
            metrics: Arc::default(),
            epoch: self.epoch,
            disk,
            files: None,
            is_disk_full: Arc::default(),
            network: self.network.clone(),
            gossip,
            history: self.history.clone(),
            phase: self.phase.subscribe(),
        };
        let agent =
            Agent { machine, started: Arc::default(), process: None, is_paused: false, crashes: 0 };
        self.agents.remove(&id);
        self.agents.entry(id).or_insert(agent)
    }

    pub(crate) fn agent_mut(&mut self, id: AgentId) -> &mut Agent {
        self.agents.get_mut(&id).unwrap_or_else(|| panic!("{id} is not part of the plan"))
    }

    pub(crate) fn run_for(&mut self, duration: Duration) -> Result<(), Violation> {
        (0..duration.as_millis().div_ceil(TICK.as_millis())).try_for_each(|_| self.step())
    }

    /// Advances all machines by one tick. Fails if a check has failed.
    pub(crate) fn step(&mut self) -> Result<(), Violation> {
        let (from, until) = (process::now(), process::now() + TICK);
        self.kernels
            .step()
            .map_err(|error| Violation::new(Check::Robustness, error.to_string()))?;
        for agent in self.agents.values_mut().filter(|agent| !agent.is_paused) {
            if let Some(process) = &mut agent.process {
                process.run(from, until);
            }
        }
        process::set_step_time(until);
        if until.as_millis().is_multiple_of(GOSSIP_INTERVAL_MS) {
            self.probe_members();
            self.record_differences();
            self.restart_on_request()?;
        }
        self.history.events().violation.clone().map_or(Ok(()), Err)
    }

    /// Restarts the servers that ask for it, as the `consul agent` command does.
    fn restart_on_request(&mut self) -> Result<(), Violation> {
        for (id, agent) in &mut self.agents {
            let request = agent.with(|it| it.server.as_ref()?.restart_needed().now_or_never());
            if request.flatten().is_some() {
                self.history.note("restarts that a server asked for", id);
                agent.kill();
                agent.start()?;
            }
        }
        Ok(())
    }

    pub(crate) fn record_differences(&mut self) {
        if self.difference.is_some() {
            return;
        }
        self.difference = self.agents.iter().find_map(|(id, agent)| {
            let state = agent.with(|it| Some(it.server.as_ref()?.comparisons().state()))??;
            let differs = state.last.iter().any(|last| last.differing().next().is_some());
            (differs || state.divergence.is_some()).then(|| format!("{id} reports {state:?}"))
        });
    }

    /// Like Serf, considers a member reachable if a probe gets through directly or by a third one.
    fn probe_members(&self) {
        let connects = |a: AgentId, b: AgentId| {
            a.cluster == b.cluster
                && self.agents[&b].is_running()
                && self.network.is_open((a.ip(), b.ip()))
                && self.network.is_open((b.ip(), a.ip()))
        };
        for (from, agent) in self.agents.iter().filter(|(_, agent)| agent.is_running()) {
            for to in self.agents.keys().filter(|to| to.cluster == from.cluster && *to != from) {
                let is_reachable =
                    self.agents.keys().any(|via| connects(*from, *via) && connects(*via, *to));
                agent.machine.gossip.observe(&to.name(), is_reachable, || to.member(self.plan));
            }
            agent.machine.gossip.rounds.send_replace(());
        }
    }

    /// Steps until `condition` holds, and otherwise fails `check` with its last complaint.
    pub(crate) fn wait_until<T>(
        &mut self,
        check: Check,
        limit: Duration,
        mut condition: impl FnMut(&Self) -> Result<T, String>,
    ) -> Result<T, Violation> {
        let deadline = process::now() + limit;
        loop {
            match condition(self) {
                Ok(value) => return Ok(value),
                Err(reason) if process::now() >= deadline => {
                    return Err(Violation::new(check, format!("{reason} after {limit:?}")));
                }
                Err(_) => {}
            }
            self.run_for(POLL_INTERVAL)?;
        }
    }

    /// Runs a request at an agent to its end.
    pub(crate) fn complete<T: Send + 'static, F>(
        &mut self,
        id: AgentId,
        request: impl FnOnce(Clients) -> F,
    ) -> Result<T, Violation>
    where
        F: Future<Output = Result<T, String>> + Send + 'static,
    {
        let failed = |reason: &str| Violation::new(Check::Convergence, format!("{id}: {reason}"));
        let task = self.agents[&id].with(|started| tokio::spawn(request(started.clients.clone())));
        let task = task.ok_or_else(|| failed("the agent has not started"))?;
        let deadline = process::now() + Duration::from_secs(60);
        while !task.is_finished() && process::now() < deadline {
            self.step()?;
        }
        let result = task.now_or_never().and_then(Result::ok);
        result.ok_or_else(|| failed("a request did not end"))?.map_err(|reason| failed(&reason))
    }

    pub(crate) fn servers(&self, cluster: u8) -> impl Iterator<Item = AgentId> {
        self.agents.keys().copied().filter(move |id| id.is_server && id.cluster == cluster)
    }

    pub(crate) fn leader(&self, cluster: u8) -> Option<AgentId> {
        self.servers(cluster).find(|id| {
            let agent = &self.agents[id];
            agent.is_running() && agent.status().is_some_and(|it| it.raft.state == "Leader")
        })
    }

    /// Checks that every server knows a leader, and knows all servers as voters.
    pub(crate) fn check_formed(&self) -> Result<(), String> {
        for (id, agent) in self.agents.iter().filter(|(id, _)| id.is_server) {
            let status = agent.status().ok_or_else(|| format!("{id} has not started"))?;
            let servers = &status.cluster.servers;
            let is_complete = servers.len() == usize::from(self.plan.servers)
                && servers.iter().all(|server| server.is_voter);
            if !is_complete || status.cluster.leader.is_none() || status.last_contact.is_none() {
                return Err(format!("{id} lacks a leader or a voter: {status:?}"));
            }
        }
        Ok(())
    }
}

pub(crate) fn new_disk() -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    disk.set_commit_delay(millis(0..8));
    disk
}
