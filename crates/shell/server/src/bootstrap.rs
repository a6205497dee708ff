//! Forms a cluster from servers that have no data, as `bootstrap_expect` asks. The task runs on
//! every such server until its log has an entry, whether it wrote that entry or a leader did.

mod decision;

use std::{sync::Arc, time::Duration};

use raft::{ClusterId, ServerInfo, rt};

use crate::{
    replica::Replica,
    server_probe::{ServerProbe, other_servers},
    tasks::Tasks,
    throttled_log::ThrottledLog,
};
use decision::{Decision, Obstacle, decide};

/// Interval between rounds while the other servers are about to agree.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(100);
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which an obstacle that is normal during startup is not logged.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

/// Starts the task, unless this server already belongs to a cluster.
pub(crate) fn start(replica: &Replica, probe: &Arc<ServerProbe>, tasks: &Tasks) {
    if probe.describe().has_log {
        return;
    }
    let (replica, probe, stop) = (replica.clone(), Arc::clone(probe), tasks.clone());
    tasks.spawn(async move {
        tokio::select! {
            biased;
            () = stop.stopping() => {}
            () = form_cluster(&replica, &probe) => {}
        }
    });
}

async fn form_cluster(replica: &Replica, probe: &ServerProbe) {
    let (options, log, start) = (replica.options(), ThrottledLog::default(), rt::now());
    let members = options.links.gossip.members();
    // Once set, the servers that have data may be unreachable, but they must not be replaced.
    let mut has_seen_cluster = false;
    loop {
        let responses = probe.ask_members(other_servers(&members, &options.node_name)).await;
        let local = probe.describe();
        if local.has_log {
            return;
        }
        let cause = responses.iter().find_map(|(_, response)| response.clone().err());
        let others: Vec<_> = responses.into_iter().map(|(name, it)| (name, it.ok())).collect();
        let mut pause = ROUND_INTERVAL;
        match decide(&local, &others) {
            Decision::Initialize(voters) => match initialize(replica, voters).await {
                Ok(()) => return,
                Err(error) if log.is_due(&error) && !probe.describe().has_log => {
                    tracing::error!(%error, "Failed to bootstrap cluster");
                }
                Err(_) => {}
            },
            Decision::Propose(_) if has_seen_cluster => {}
            Decision::Propose(voters) => {
                probe.set_proposal(Some(ClusterId::of(&voters)));
                continue;
            }
            Decision::Wait(obstacle) => {
                match obstacle {
                    Obstacle::ExistingCluster(_) => {
                        has_seen_cluster = true;
                        probe.set_proposal(None);
                    }
                    Obstacle::Unconfirmed(_) => pause = CONFIRMATION_INTERVAL,
                    _ => {}
                }
                let is_starting = rt::now().saturating_duration_since(start) < QUIET_PERIOD;
                log_obstacle(&log, &obstacle, &cause.unwrap_or_default(), is_starting);
            }
        }
        rt::sleep(pause).await;
    }
}

async fn initialize(replica: &Replica, voters: Vec<ServerInfo>) -> Result<(), String> {
    let peers = voters.iter().map(|voter| &*voter.address).collect::<Vec<_>>().join(",");
    tracing::info!(%peers, "Found expected number of peers, attempting bootstrap");
    let initialized = replica.consensus().initialize(ClusterId::of(&voters), voters).await;
    initialized.map_err(|error| error.to_string())
}

fn log_obstacle(log: &ThrottledLog, obstacle: &Obstacle, cause: &str, is_starting: bool) {
    let is_lasting =
        matches!(obstacle, Obstacle::ExistingCluster(_) | Obstacle::ConflictingExpect(_));
    if (is_starting && !is_lasting) || !log.is_due(&format!("{obstacle:?}")) {
        return;
    }
    match obstacle {
        Obstacle::ExistingCluster(server) => {
            tracing::info!(%server, "Existing Raft peers reported by server, disabling bootstrap mode");
        }
        Obstacle::ConflictingExpect(member) => tracing::error!(
            %member,
            "Member has a conflicting expect value. All nodes should expect the same number."
        ),
        Obstacle::NoResponse(server) => tracing::warn!(
            %server,
            error = cause,
            "Failed to confirm peer status for server (will retry); if it is gone for good, remove it with `consul force-leave`"
        ),
        Obstacle::Unconfirmed(server) => {
            tracing::info!(%server, "waiting for a server to see the same servers before bootstrapping");
        }
        Obstacle::TooFew { found, expected } => {
            tracing::info!(found, expected, "waiting for more servers before bootstrapping");
        }
        Obstacle::NotExpected => tracing::warn!(
            "this server has no data and is waiting for a leader to add it; to start a new cluster, set bootstrap_expect"
        ),
    }
}
