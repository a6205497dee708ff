//! The cluster whose servers a client agent uses.
//!
//! The gossip pools of two clusters merge when one machine moves between them. A client agent
//! therefore stores its cluster's ID, and its RPC client sends no request to a server that states
//! another. This task runs whenever a handshake shows a difference, and `choice` decides.

mod choice;

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use choice::{Choice, Observed, Statement, choose};
use config::AgentConfig;
use model::member::MemberStatus;
use rand::seq::SliceRandom;
use rpc::ClusterInfo;
use throttle::KeyedLogThrottle;
use tokio::time::{Instant, sleep, timeout};

use super::Agent;
use crate::{StartError, storage::small_file};

const FILE: &str = "cluster.json";
const MIN_INTERVAL: Duration = Duration::from_millis(500);
const MAX_INTERVAL: Duration = Duration::from_secs(30);

fn path(config: &AgentConfig) -> Option<PathBuf> {
    config.state_dir().filter(|_| !config.server).map(|directory| directory.join(FILE))
}

/// Reads the cluster that a client agent followed before its restart.
pub(super) fn load(config: &AgentConfig) -> Result<Option<ClusterInfo>, StartError> {
    let Some(path) = path(config).filter(|path| path.exists()) else { return Ok(None) };
    serde_json::from_str(&small_file::read(&path)?).map_err(|_| {
        let advice = "the file is damaged; delete it to follow the cluster that retry_join names";
        StartError::Data { path, cause: std::io::Error::other(advice) }
    })
}

/// Chooses the cluster to follow whenever a handshake shows an unexpected one. Never returns.
pub(super) async fn run(agent: &Agent) {
    let trust = agent.shared.node.links.rpc.trust();
    let log = KeyedLogThrottle::default();
    let mut confirmed_at = None;
    let mut joined_at: Option<Instant> = None;
    let mut interval = None;
    loop {
        drop(timeout(interval.unwrap_or(Duration::MAX), trust.difference_seen()).await);
        let followed = trust.followed();
        let servers = observe(agent, followed.as_ref(), confirmed_at).await;
        let choice = choose(followed.as_ref(), &servers);
        let now = Instant::now();
        interval = Some(interval.map_or(MIN_INTERVAL, |last| MAX_INTERVAL.min(last * 2)));
        match choice {
            Choice::Follow(cluster) => {
                follow(agent, followed.as_ref(), cluster).await;
                confirmed_at = Some(now);
                joined_at = None;
                interval = None;
            }
            Choice::Wait => {}
            Choice::Stranded => {
                // Repeat the join here, because `retry_join` pauses while gossip knows any server,
                // even one of another cluster.
                let retry_interval = agent.startup_config().join.retry_interval;
                let is_due = joined_at.is_none_or(|at| now - at >= retry_interval);
                if is_due && agent.pool().may_retry_join() {
                    joined_at = Some(now);
                    drop(agent.pool().join_targets().await);
                } else if log.is_due("stranded", Instant::now()) {
                    tracing::warn!(
                        "no living server is known to be of this agent's cluster; to follow \
                         another cluster, run `consul join` here with one of its servers"
                    );
                }
            }
        }
        sleep(MIN_INTERVAL).await;
    }
}

/// Asks the living servers for their cluster, until one shows that the followed cluster has a
/// leader.
///
/// `confirmed_at` is when a server last showed that. A server that was joined before then does not
/// count as joined.
async fn observe(
    agent: &Agent,
    followed: Option<&ClusterInfo>,
    confirmed_at: Option<Instant>,
) -> Vec<Observed> {
    let node = &agent.shared.node;
    // Connect without the certificate from `auto_encrypt`, because the servers of another cluster
    // would reject it before stating their cluster.
    let anonymous =
        agent.startup_config().tls.auto_encrypt.tls.then(|| node.rpc_tls.without_identity());
    let rpc = match anonymous {
        Some(Ok(tls)) => node.links.rpc.with_tls(tls),
        _ => node.links.rpc.clone(),
    };
    let members = agent.pool().members();
    let mut joined = agent.pool().valid_joins().clone();
    joined.retain(|_, at| Some(*at) > confirmed_at);
    // If a join went to an address that no member advertises, such as a load balancer's, it may
    // have reached any server, so all servers count as joined.
    let is_indirect =
        joined.keys().any(|address| members.values().all(|it| it.address != *address));
    let mut servers: Vec<(SocketAddr, bool)> = members
        .values()
        .filter(|member| member.status == MemberStatus::Alive)
        .filter_map(|it| {
            Some((it.server_address()?, is_indirect || joined.contains_key(&it.address)))
        })
        .collect();
    servers.shuffle(&mut rand::rng());
    let mut observed = Vec::new();
    for (address, is_joined) in servers {
        let statement = match rpc.inspect(address).await {
            Ok(Some(cluster)) => Statement::Cluster(cluster),
            Ok(None) => Statement::OlderRelease,
            Err(_) => Statement::Unreachable,
        };
        let server = Observed { statement, is_joined };
        if followed.is_some_and(|own| server.confirms(own)) {
            return vec![server];
        }
        observed.push(server);
    }
    observed
}

async fn follow(agent: &Agent, previous: Option<&ClusterInfo>, cluster: &ClusterInfo) {
    if previous == Some(cluster) {
        return;
    }
    agent.shared.node.links.rpc.trust().follow(cluster.clone());
    if let Some(previous) = previous.filter(|previous| previous.id != cluster.id) {
        tracing::warn!(
            from = previous.id,
            to = cluster.id,
            "following another cluster, because the servers were replaced or recovered"
        );
        agent.local().sync_control().request_full_sync();
    }
    let Some(path) = path(agent.startup_config()) else { return };
    let text = serde_json::json!(cluster).to_string();
    let saved = tokio::task::spawn_blocking(move || small_file::replace(&path, &text)).await;
    if let Ok(Err(error)) = saved {
        tracing::warn!(%error, "failed to store the cluster ID; a restart will forget it");
    }
}
