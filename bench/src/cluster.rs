//! A running cluster of three servers and a client agent.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use product_tests::agent::{AgentSpec, Role};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::harness::{Harness, Target};
use crate::server::Server;

const SERVERS: usize = 3;
/// Maximum time for the agents to agree on a leader. A binary without cluster support never does.
const FORMATION_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The agents by their roles at startup. Dropping it kills them.
#[derive(Debug)]
pub struct Cluster {
    pub leader: Server,
    pub followers: Vec<Server>,
    pub client: Server,
}

impl Cluster {
    /// Starts the agents and waits until they are idle.
    pub async fn start(harness: &Harness, target: &Target) -> Result<Self, String> {
        Self::start_mixed(harness, target, target, "").await
    }

    /// Like [`Self::start`], with another binary as the client agent and additional `settings`.
    pub(crate) async fn start_mixed(
        harness: &Harness,
        servers: &Target,
        client: &Target,
        settings: &str,
    ) -> Result<Self, String> {
        let define = |role| {
            let target = if role == Role::Client { client } else { servers };
            let spec = harness.define_agent(target, settings)?;
            Ok::<_, String>(AgentSpec { role, datacenter: "dc1".to_owned(), ..spec })
        };
        let specs = [Role::Expect(SERVERS); SERVERS].map(define);
        let specs = specs.into_iter().collect::<Result<Vec<_>, _>>()?;
        let join_ports: Vec<u16> = specs.iter().map(|spec| spec.serf_lan_port).collect();
        let addresses: Vec<String> = specs.iter().map(AgentSpec::server_address).collect();
        let spawn = |spec| {
            let spec = AgentSpec { join_ports: join_ports.clone(), ..spec };
            harness.spawn_agent(spec).map(|(_, agent)| agent)
        };
        harness.flush_disk();
        let mut servers = specs.into_iter().map(spawn).collect::<Result<Vec<_>, _>>()?;
        let mut client = spawn(define(Role::Client)?)?;
        let deadline = Instant::now() + FORMATION_TIMEOUT;
        let position = loop {
            for agent in servers.iter_mut().chain([&mut client]) {
                if let Some(status) = agent.process.exit_status() {
                    return Err(agent.error_with_log(&format!("exited ({status})")));
                }
            }
            let attempt = find_leader(&servers, &client, &addresses);
            match timeout(deadline.saturating_duration_since(Instant::now()), attempt).await {
                Ok(Ok(position)) => break position,
                Ok(Err(error)) if Instant::now() + POLL_INTERVAL * 10 > deadline => {
                    return Err(format!("the cluster did not form: {error}"));
                }
                Ok(Err(_)) => sleep(POLL_INTERVAL).await,
                Err(_) => return Err(client.error_with_log("found no cluster in time")),
            }
        };
        let mut cluster = Self { leader: servers.remove(position), followers: servers, client };
        cluster.client.wait_for_first_write().await?;
        cluster.wait_until_idle().await?;
        let Self { leader, followers, client } = &mut cluster;
        for agent in followers.iter_mut().chain([leader, client]) {
            harness.attach_profiler(agent)?;
        }
        Ok(cluster)
    }

    pub fn servers(&self) -> impl Iterator<Item = &Server> {
        std::iter::once(&self.leader).chain(&self.followers)
    }

    fn agents(&self) -> impl Iterator<Item = &Server> {
        self.servers().chain([&self.client])
    }

    pub async fn wait_until_idle(&self) -> Result<(), String> {
        try_join_all(self.agents().map(Server::wait_until_idle)).await.map(drop)
    }

    /// Returns the CPU time that all agents together have used so far.
    pub fn cpu_time(&self) -> Result<Duration, String> {
        self.agents().map(Server::cpu_time).sum()
    }

    /// Returns the highest Raft term of any server. Each election raises it.
    pub async fn term(&self) -> Result<u64, String> {
        let mut highest = 0;
        for server in self.servers() {
            let reply = server.request_json("GET", "/v1/agent/self", "").await?;
            let term = reply.json["Stats"]["raft"]["term"].as_str().and_then(|t| t.parse().ok());
            highest = highest.max(term.ok_or("/v1/agent/self reports no Raft term")?);
        }
        Ok(highest)
    }
}

/// Returns the position of the leader in `addresses`, once all agents name it and all servers vote.
async fn find_leader(
    servers: &[Server],
    client: &Server,
    addresses: &[String],
) -> Result<usize, String> {
    let get = async |agent: &Server, path: &str| {
        let reply = agent.request_json("GET", path, "").await;
        reply.map(|reply| reply.json).map_err(|error| agent.error_with_log(&error))
    };
    let mut leaders = Vec::new();
    for agent in servers.iter().chain([client]) {
        leaders.push(get(agent, "/v1/status/leader").await?);
    }
    let is_leader = |address: &String| leaders.iter().all(|leader| leader == address);
    let position = addresses.iter().position(is_leader);
    let position = position.ok_or_else(|| format!("the agents name the leaders {leaders:?}"))?;
    let raft = get(client, "/v1/operator/raft/configuration").await?;
    let is_voter = |server: &&Value| server["Voter"] == true;
    match raft["Servers"].as_array().into_iter().flatten().filter(is_voter).count() {
        SERVERS => Ok(position),
        voters => Err(format!("only {voters} servers vote")),
    }
}
