//! The agent that is being set up: waiting for it, and diagnosing it with the host's own tokens.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use config::AgentConfig;
use model::Secret;
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};
use troubleshoot::cluster::ClusterReport;
use troubleshoot::report::{Code, Finding};

use super::network;
use crate::client::flags::ClientFlags;
use crate::client::{Client, ClientError};
use crate::host::Processes;
use crate::report::{Failure, ResultExt};
use crate::subcommand::Invocation;

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Time that the other agents get to reconnect to a restarted server.
const RECONNECT_WAIT: Duration = Duration::from_secs(8);
/// Interval between checks for a leader while waiting for a recovery. It is longer than
/// [`POLL_INTERVAL`], because that wait has no timeout.
const RECOVERY_INTERVAL: Duration = Duration::from_secs(2);
const NOTICE_DELAY: Duration = Duration::from_secs(5);

pub(super) struct LocalAgent {
    pub(super) http: SocketAddr,
    pub(super) node: String,
    pub(super) is_server: bool,
    datacenter: String,
    pub(super) address: IpAddr,
    pub(super) rpc: SocketAddr,
    gossip_port: u16,
    timeout: Duration,
}

impl fmt::Display for LocalAgent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.is_server { "server" } else { "client agent" };
        write!(f, "the {role} {} at {}", self.node, self.address)
    }
}

impl LocalAgent {
    pub(super) fn new(config: &AgentConfig, timeout: Duration) -> Result<Self, Failure> {
        Ok(Self {
            http: network::http_address(config)?,
            node: config.node.name.clone(),
            is_server: config.server,
            datacenter: config.node.datacenter.clone(),
            address: config.cluster.advertise_lan,
            rpc: config.cluster.rpc_advertise,
            gossip_port: config.ports.serf_lan,
            timeout,
        })
    }

    pub(super) fn flags(&self, token: &Secret<String>) -> ClientFlags {
        ClientFlags {
            address: Some(self.http.to_string()),
            token: Some(token.expose().clone()),
            ..ClientFlags::default()
        }
    }

    /// Repeats `attempt` until it succeeds. After the timeout, fails with its last cause.
    async fn wait<T>(
        &self,
        call: &mut Invocation<'_>,
        goal: &str,
        attempt: impl AsyncFn() -> Result<T, String>,
    ) -> Result<T, Failure> {
        let mut cause = "no response".to_owned();
        let outcome = timeout(self.timeout, async {
            let mut polling = Box::pin(async {
                loop {
                    match attempt().await {
                        Ok(value) => return value,
                        Err(latest) => cause = latest,
                    }
                    sleep(POLL_INTERVAL).await;
                }
            });
            if let Ok(value) = timeout(NOTICE_DELAY, &mut polling).await {
                return value;
            }
            call.print_stderr(&format!("Waiting for {goal}..."));
            polling.await
        })
        .await;
        outcome.map_err(|_| {
            Failure::new(format!(
                "Timed out waiting for {goal} ({cause}); start a majority of the servers, and \
                 allow TCP port {} to every server and TCP and UDP port {} between all hosts",
                self.rpc.port(),
                self.gossip_port
            ))
        })
    }

    pub(super) async fn wait_for_leader(
        &self,
        call: &mut Invocation<'_>,
        processes: &mut Processes,
    ) -> Result<(), Failure> {
        let client = call.client(&self.flags(&Secret::default()))?;
        // A host that was removed from the cluster also times out waiting for a leader. Only the
        // agent's log shows that cause, so the error says what to look for there.
        let symptom = if self.is_server { "UnknownCA" } else { "ACL not found" };
        let removed = format!(
            ". If the agent logs \"{symptom}\" instead, this host was removed; run `consul \
             cluster leave -force`, and join with a new token"
        );
        let wait = async {
            let result = self.wait(call, "a leader", async || check_leader(&client).await).await;
            result.map_err(|failure| failure.append(&removed))
        };
        processes.watch(wait).await.inspect_err(|_| processes.print_later(recovery_notice(client)))
    }

    /// Fails while the catalog has an earlier address of the node.
    async fn check_address(&self, client: &Client) -> Result<bool, String> {
        let node = client.get(&format!("/v1/catalog/node/{}", self.node)).fetch::<Value>().await;
        let node = node.map_err(|error| error.to_string())?;
        match node["Node"]["Address"].as_str() {
            Some(other) if other.parse() != Ok(self.address) => {
                Err(format!("the catalog still has it at {other}"))
            }
            _ => Ok(true),
        }
    }

    /// Waits until the leader has marked the node alive, which takes gossip, TLS and, for a server,
    /// a place in the Raft configuration. `client` needs only the agent's token.
    pub(super) async fn diagnose(
        &self,
        call: &mut Invocation<'_>,
        client: &Client,
    ) -> Result<Finding, Failure> {
        let Self { node, datacenter, .. } = self;
        let path = format!("/v1/health/node/{node}");
        let is_alive = |it: &Value| it["CheckID"] == "serfHealth" && it["Status"] == "passing";
        let attempt = async || match client.get(&path).fetch::<Vec<Value>>().await {
            Ok(checks) if checks.iter().any(is_alive) => self.check_address(client).await,
            Ok(_) => Err("the leader does not see it alive".to_owned()),
            Err(ClientError::Status { code: 403, .. }) => Ok(false),
            Err(error) => Err(error.to_string()),
        };
        if !self.wait(call, &format!("{node} to become a member"), attempt).await? {
            return Err(Failure::new(format!(
                "The servers reject the ACL token that {node} got when it was set up; if the host \
                 was removed, run `consul cluster leave -force`, and join with a new token"
            )));
        }
        let voters: Vec<String> =
            client.get("/v1/status/peers").fetch().await.context("Error listing the servers")?;
        let summary = format!("{self} is a member of {datacenter}, and reaches its leader");
        let finding = Finding::new(Code::Setup, summary);
        Ok(if self.is_server && !voters.contains(&self.rpc.to_string()) {
            finding.evidence("It is a non-voter until it has been healthy for 10 s, by default.")
        } else if !self.is_server && voters.len() < 3 {
            finding.evidence(
                "With fewer than three voters, the cluster tolerates no server failure. A server \
                 that has just joined becomes a voter after 10 s, by default.",
            )
        } else {
            finding
        })
    }
}

async fn check_leader(client: &Client) -> Result<(), String> {
    match client.get("/v1/status/leader").fetch::<String>().await {
        Ok(leader) if leader.is_empty() => Err("this agent knows none".to_owned()),
        result => result.map(drop).map_err(|error| error.to_string()),
    }
}

async fn recovery_notice(client: Client) -> &'static str {
    while check_leader(&client).await.is_err() {
        sleep(RECOVERY_INTERVAL).await;
    }
    "The cluster now has a leader. Repeat this command in another terminal to check this host and \
     start its gateway, if any."
}

/// Returns a warning if fewer than `expected` servers have joined.
pub(super) async fn missing_servers(
    client: &Client,
    expected: u32,
) -> Result<Option<Finding>, Failure> {
    if expected <= 1 {
        return Ok(None);
    }
    let servers = client.get("/v1/catalog/service/consul").fetch::<Vec<Value>>().await;
    let joined = servers.context("Error listing the servers")?.len();
    let summary = format!("{joined} of {expected} servers joined so far");
    let finding = Finding::new(Code::SetupServersMissing, summary)
        .evidence("A cluster needs three voters to tolerate the loss of a server.");
    Ok((joined < expected as usize).then_some(finding))
}

/// Returns the findings of `consul doctor` about the agents. Failing calls do not fail a set-up.
pub(super) async fn diagnose_cluster(client: &Client) -> Vec<Finding> {
    let deadline = Instant::now() + RECONNECT_WAIT;
    loop {
        let request = client.get("/v1/operator/doctor").query("agents-only", "true");
        let findings = match request.fetch::<ClusterReport>().await {
            Ok(report) => report.findings,
            Err(error) => {
                let summary = format!("the diagnosis failed: {error}");
                return vec![Finding::new(Code::SetupNotChecked, summary)];
            }
        };
        if !findings.iter().any(Finding::is_broken) || Instant::now() >= deadline {
            return findings;
        }
        sleep(Duration::from_secs(1)).await;
    }
}
