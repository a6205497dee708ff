//! Forms a cluster from servers that have no data, as `bootstrap_expect` asks. The task runs on
//! every such server until its log has an entry, whether it wrote that entry or a leader did.
//!
//! A server proposes a cluster only after it has contacted its join addresses, because they may
//! lead to a running one.

mod decision;

use std::{sync::Arc, time::Duration};

use model::member::{MemberStatus, tag};
use raft::{ClusterId, ServerInfo, rt};
use throttle::KeyedLogThrottle;

use crate::{
    Bootstrap,
    links::JoinOutcome,
    membership::server_probe::{ServerProbe, other_servers},
    replica::Replica,
    tasks::Tasks,
};
use decision::{Decision, Obstacle, decide};

/// Interval between rounds while the other servers are about to agree.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(100);
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Time for which an obstacle that is normal during startup is not logged.
const QUIET_PERIOD: Duration = Duration::from_secs(5);
/// Time for which a server that would elect itself retries join addresses that do not respond. It
/// cannot wait for good, because the first server of a new cluster finds no other.
const SEARCH_PERIOD: Duration = Duration::from_secs(3);
const MAX_SEARCH_INTERVAL: Duration = Duration::from_secs(30);

/// Starts the task, unless this server already belongs to a cluster or is a standby.
pub(crate) fn start(replica: &Replica, probe: &Arc<ServerProbe>, tasks: &Tasks) {
    if probe.describe().has_log || !replica.gate().is_open() {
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
    let (options, log, start) = (replica.options(), KeyedLogThrottle::default(), rt::now());
    let members = options.links.gossip.members();
    // Once set, the servers that have data may be unreachable, but they must not be replaced.
    let mut has_seen_cluster = false;
    let mut has_searched = false;
    let elects_itself = options.bootstrap == Bootstrap::Expect(1);
    loop {
        let mut servers = other_servers(&members, &options.node_name);
        // Ignore the only other server if it has failed and had elected itself, because this server
        // is then its replacement.
        if elects_itself
            && let [only] = &servers[..]
            && only.status == MemberStatus::Failed
            && only.tag(tag::BOOTSTRAP).is_some()
        {
            servers.clear();
        }
        let responses = probe.ask_members(servers).await;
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
                Err(error) if log.is_due(&error, rt::now()) && !probe.describe().has_log => {
                    tracing::error!(%error, "Failed to bootstrap cluster");
                }
                Err(_) => {}
            },
            Decision::Propose(_) if has_seen_cluster => {}
            Decision::Propose(_) if !has_searched => {
                let outcome = options.links.gossip.search().await;
                let elapsed = rt::now().saturating_duration_since(start);
                has_searched = !elects_itself || may_elect_itself(&log, &outcome, elapsed);
                if has_searched {
                    continue;
                }
                // Search less often over time, because cloud providers limit the rate of discovery.
                pause = elapsed.clamp(ROUND_INTERVAL, MAX_SEARCH_INTERVAL);
            }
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

fn may_elect_itself(log: &KeyedLogThrottle, outcome: &JoinOutcome, elapsed: Duration) -> bool {
    match outcome {
        JoinOutcome::Complete => true,
        JoinOutcome::Unanswered(_) if elapsed < SEARCH_PERIOD => false,
        JoinOutcome::Unanswered(error) => {
            tracing::warn!(error, "no join address responds, so this server starts a new cluster");
            true
        }
        JoinOutcome::Rejected(error) => {
            if log.is_due(error, rt::now()) {
                tracing::error!(
                    error,
                    "not starting a new cluster, because a running agent refuses this server; fix the cause, or for a separate cluster start it without retry_join and with an empty data_dir"
                );
            }
            false
        }
    }
}

async fn initialize(replica: &Replica, voters: Vec<ServerInfo>) -> Result<(), String> {
    let peers = voters.iter().map(|voter| &*voter.address).collect::<Vec<_>>().join(",");
    tracing::info!(%peers, "Found expected number of peers, attempting bootstrap");
    let initialized = replica.consensus().initialize(ClusterId::of(&voters), voters).await;
    initialized.map_err(|error| error.to_string())
}

fn log_obstacle(log: &KeyedLogThrottle, obstacle: &Obstacle, cause: &str, is_starting: bool) {
    let is_lasting =
        matches!(obstacle, Obstacle::ExistingCluster(_) | Obstacle::ConflictingExpect(_));
    if (is_starting && !is_lasting) || !log.is_due(&format!("{obstacle:?}"), rt::now()) {
        return;
    }
    match obstacle {
        Obstacle::ExistingCluster(server) => {
            tracing::info!(%server, "Existing Raft peers reported by server, disabling bootstrap mode");
            if !is_starting {
                tracing::warn!(%server, "no leader has added this server yet; if the cluster has lost its quorum, run `consul operator raft recover` on a server that has data");
            }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silence_delays_a_new_cluster_and_a_rejection_prevents_it() {
        let log = KeyedLogThrottle::default();
        for (outcome, expected) in [
            (JoinOutcome::Complete, [true, true]),
            (JoinOutcome::Unanswered("timeout".into()), [false, true]),
            (JoinOutcome::Rejected("name in use".into()), [false, false]),
        ] {
            let may_elect = |elapsed| may_elect_itself(&log, &outcome, elapsed);
            assert_eq!([Duration::ZERO, SEARCH_PERIOD].map(may_elect), expected, "{outcome:?}");
        }
    }
}
