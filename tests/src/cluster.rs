//! Runs a cluster of servers and client agents on loopback. The methods panic on failure, with the
//! end of each agent's log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;

use crate::agent::{Agent, AgentSpec, Role};
use crate::log;
use crate::poll;
use crate::scratch::Scratch;

/// Maximum wait for a condition that takes a few seconds on an idle machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(120);

/// Timers that let a test see an election or a failed member within a few seconds, and still
/// tolerate a loaded machine.
pub const FAST_TIMERS: &str = r#"
performance { raft_multiplier = 2  leave_drain_time = "200ms" }
autopilot { server_stabilization_time = "1s"  last_contact_threshold = "2s" }
gossip_lan { gossip_interval = "100ms"  probe_interval = "500ms"  probe_timeout = "400ms" }
"#;

/// The agents of one datacenter, by node name.
#[derive(Debug)]
pub struct Datacenter {
    name: String,
    binary: PathBuf,
    scratch: Scratch,
    /// Configuration that every new agent gets.
    hcl: String,
    /// The specs of all agents, running or not. A change takes effect at the agent's next launch.
    pub specs: BTreeMap<String, AgentSpec>,
    running: BTreeMap<String, Agent>,
    token: Option<String>,
}

impl Datacenter {
    /// Defines `servers` servers with `bootstrap_expect`, named `NAME-s1` and so on, without
    /// starting them. `hcl` is added to every agent's configuration.
    pub fn new(scratch: &Scratch, binary: &Path, name: &str, servers: usize, hcl: &str) -> Self {
        let mut datacenter = Self {
            name: name.to_owned(),
            binary: binary.to_owned(),
            scratch: scratch.clone(),
            hcl: hcl.to_owned(),
            specs: BTreeMap::new(),
            running: BTreeMap::new(),
            token: None,
        };
        for number in 1..=servers {
            datacenter.define(&format!("{name}-s{number}"), Role::Expect(servers));
        }
        let ports = datacenter.server_gossip_ports();
        for spec in datacenter.specs.values_mut() {
            spec.join_ports.clone_from(&ports);
        }
        datacenter
    }

    /// Starts servers with [`FAST_TIMERS`] and `hcl`, and waits until all of them are voters.
    pub fn start(scratch: &Scratch, binary: &Path, name: &str, servers: usize, hcl: &str) -> Self {
        let mut datacenter =
            Self::new(scratch, binary, name, servers, &format!("{FAST_TIMERS}{hcl}"));
        datacenter.launch_all();
        datacenter.wait_for_voters(servers);
        datacenter
    }

    /// Defines an agent that joins the servers defined so far, without starting it.
    pub fn define(&mut self, node: &str, role: Role) -> &mut AgentSpec {
        let spec = AgentSpec {
            role,
            join_ports: self.server_gossip_ports(),
            extra_hcl: self.hcl.clone(),
            ..AgentSpec::new(&self.binary, node, &self.name)
        };
        self.specs.entry(node.to_owned()).insert_entry(spec).into_mut()
    }

    /// Starts a client agent with additional configuration, and waits until it reports a leader.
    pub fn add_client(&mut self, node: &str, hcl: &str) -> &Agent {
        self.define(node, Role::Client).extra_hcl.push_str(hcl);
        self.launch(node);
        self.leader();
        self.agent(node)
    }

    /// Starts a defined agent on its existing data directory, without waiting for it.
    pub fn launch(&mut self, node: &str) {
        let agent = Agent::launch(&self.scratch, self.specs[node].clone());
        let mut agent = agent.unwrap_or_else(|error| panic!("{error}"));
        agent.token.clone_from(&self.token);
        self.running.insert(node.to_owned(), agent);
    }

    /// Starts every defined agent that is not running.
    pub fn launch_all(&mut self) {
        for node in self.specs.keys().cloned().collect::<Vec<_>>() {
            if !self.running.contains_key(&node) {
                self.launch(&node);
            }
        }
    }

    /// Kills an agent with SIGKILL.
    pub fn kill(&mut self, node: &str) {
        drop(self.take(node));
    }

    /// Hands a running agent to the caller, so that the waits ignore it, for example while it is
    /// paused. [`Self::put_back`] reverses this.
    pub fn take(&mut self, node: &str) -> Agent {
        self.running.remove(node).unwrap_or_else(|| panic!("{node} is not running"))
    }

    pub fn put_back(&mut self, agent: Agent) {
        self.running.insert(agent.spec.node.clone(), agent);
    }

    /// Sets the ACL token of all requests and commands.
    pub fn set_token(&mut self, token: &str) {
        self.token = Some(token.to_owned());
        self.running.values_mut().for_each(|agent| agent.token = Some(token.to_owned()));
    }

    pub fn agent(&self, node: &str) -> &Agent {
        self.running.get(node).unwrap_or_else(|| panic!("{node} is not running"))
    }

    /// Returns the running agents.
    pub fn agents(&self) -> impl Iterator<Item = &Agent> {
        self.running.values()
    }

    /// Returns the running servers.
    pub fn servers(&self) -> impl Iterator<Item = &Agent> {
        self.agents().filter(|agent| agent.spec.role != Role::Client)
    }

    pub fn data_dir(&self, node: &str) -> PathBuf {
        self.scratch.path(&format!("{node}-data"))
    }

    /// Waits until all running agents name the same running server as leader, and returns it.
    pub fn leader(&self) -> &Agent {
        self.wait("all agents report the same leader", || {
            let reported = |agent: &Agent| agent.request_json("GET", "/v1/status/leader", "");
            let leaders = self.agents().map(reported).collect::<Result<Vec<Value>, String>>()?;
            let is_leader = |server: &&Agent| {
                leaders.iter().all(|leader| *leader == *server.spec.server_address())
            };
            self.servers().find(is_leader).ok_or_else(|| format!("they report {leaders:?}"))
        })
    }

    /// Waits for a leader, and returns the other running servers.
    pub fn followers(&self) -> Vec<&Agent> {
        let leader = &self.leader().spec.node;
        self.servers().filter(|server| server.spec.node != *leader).collect()
    }

    /// Kills the leader with SIGKILL and returns its node name.
    pub fn kill_leader(&mut self) -> String {
        let node = self.leader().spec.node.clone();
        self.kill(&node);
        node
    }

    /// Waits until the leader reports `count` voters.
    pub fn wait_for_voters(&self, count: usize) {
        self.wait(&format!("the cluster has {count} voters"), || {
            let peers = self.leader().request_json("GET", "/v1/status/peers", "")?;
            let has_count = peers.as_array().is_some_and(|peers| peers.len() == count);
            has_count.then_some(()).ok_or_else(|| format!("the peers are {peers}"))
        });
    }

    /// Compares the servers' state until one comparison covers all of them. Panics at once if any
    /// differs, because a repair would make a later comparison succeed.
    pub fn assert_equal_state(&self) {
        self.wait("all servers have the same state", || {
            let result = self.leader().request_json("PUT", "/v1/operator/raft/compare", "")?;
            assert_ne!(result["Status"], "different", "{result}");
            (result["Status"] == "equal").then_some(()).ok_or_else(|| result.to_string())
        });
        for server in self.servers() {
            let log = server.process.log();
            assert!(!log.contains("state differs"), "{} has logged a difference", server.spec.node);
        }
    }

    /// Waits until the log of `node` contains `text` at least `count` times.
    pub fn wait_for_log(&self, node: &str, text: &str, count: usize) {
        let process = &self.agent(node).process;
        self.wait(&format!("{node} logs {text:?}"), || process.has_logged(text, count));
    }

    /// Repeats `attempt` until it succeeds.
    pub fn wait<T>(&self, description: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
        poll::until(WAIT_TIMEOUT, attempt).unwrap_or_else(|error| {
            panic!("timed out waiting until {description}: {error}\n{}", self.log_tails())
        })
    }

    /// Returns the end of every defined agent's log.
    pub fn log_tails(&self) -> String {
        let tail = |node: &String| {
            let text = log::read(&self.scratch.path(&format!("{node}.log")));
            format!("--- log of {node}:\n{}\n", log::tail(&text, 15))
        };
        self.specs.keys().map(tail).collect()
    }

    fn server_gossip_ports(&self) -> Vec<u16> {
        let servers = self.specs.values().filter(|spec| spec.role != Role::Client);
        servers.map(|spec| spec.serf_lan_port).collect()
    }
}
