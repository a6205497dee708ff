//! Negotiates the cluster's apply version, which is the newest command version that all servers
//! support. The version never falls; a server that is too old for it rejects the leader's messages.

use std::{sync::Arc, time::Duration};

use state::{Command, Store};

use crate::{
    failure::HealthTracker, leadership::ClusterView, options::UpgradeHook, propose::Proposer, rt,
    timers::HEARTBEAT_INTERVAL,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Raises the cluster's apply version whenever this server leads, until the version is the highest
/// that this server supports.
pub(crate) async fn raise_apply_version(
    proposer: Proposer,
    view: Arc<ClusterView>,
    health: HealthTracker,
    hook: Option<Arc<dyn UpgradeHook>>,
) {
    // A new cluster has no earlier release to return to.
    let initial_version = Store::default().apply_version();
    let mut leadership = view.leadership.clone();
    // The term and the version for which the hook has run, so that a retry does not repeat it.
    let mut prepared = None;
    while let Ok(term) = leadership.wait_for(|now| now.is_leader).await.map(|now| now.term) {
        let current = view.publisher.version().store.apply_version();
        if current >= view.max_apply_version {
            return;
        }
        let Some(version) = common_version(&view).filter(|version| *version > current) else {
            prepared = None;
            rt::sleep(HEARTBEAT_INTERVAL).await;
            continue;
        };
        if let Some(hook) = &hook
            && current > initial_version
            && prepared.replace((term, current)) != Some((term, current))
        {
            let store = view.publisher.version().store.clone();
            hook.before_raise(store, term).await;
            // The leadership or a server's release may have changed meanwhile.
            continue;
        }
        match proposer
            .propose(rt::request_id(), &Command::RaiseApplyVersion { version }, None, None)
            .await
        {
            Ok(_) => continue,
            Err(error) => {
                tracing::warn!(%error, known = version, "failed to raise the command version; retrying");
            }
        }
        // Wait until the disk recovers before retrying. Waiting for a leader change would not work,
        // because the disk can recover without one.
        health.wait_while_degraded().await;
        if health.fatal_reason().is_some() {
            return;
        }
        rt::sleep(RETRY_INTERVAL).await;
    }
}

/// Returns the lowest version among all voters and learners, or `None` until each has reported one.
fn common_version(view: &ClusterView) -> Option<u32> {
    let stored = view.membership();
    let followers = view.followers();
    let mut others = stored.membership().nodes().filter(|(id, _)| **id != view.local.raft_id);
    others.try_fold(view.max_apply_version, |lowest, (raft_id, _)| {
        let (_, report) = followers.get(raft_id)?.last_report?;
        Some(lowest.min(report.max_version))
    })
}
