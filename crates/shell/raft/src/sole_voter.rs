//! The election of a server that starts as the only voter.
//!
//! Its files may be an old image, from before other servers joined. If they show any sign of other
//! servers, it therefore listens for a leader before it elects itself. Its log is still a prefix of
//! the cluster's at that point, so it can follow like any server that lags.

use std::{sync::Arc, time::Duration};

use model::{join::JoinRole, tenancy::default_name};
use openraft::{Raft, async_runtime::watch::WatchReceiver};
use state::{Store, query::JoinTokenList};

use crate::{
    fork::ForkGuard, log::LogStore, machine::StateMachine, membership::Configurator, rt,
    types::TypeConfig,
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns `true` if the log has a learner, or a join token with which a server could still join.
pub(crate) async fn may_have_been_joined(machine: &StateMachine, log: &LogStore) -> bool {
    // A log that cannot be applied fails later, with its own error.
    machine.with_whole_log(log.clone()).await.is_ok_and(|version| {
        version.membership.membership().nodes().count() > 1 || has_server_token(&version.store)
    })
}

/// Judges expiry by the time of the last write, because the token of an old image has since
/// expired.
fn has_server_token(store: &Store) -> bool {
    let last_write = model::Timestamp::from_millis(store.now());
    let tokens = store.query(&JoinTokenList { partition: default_name() });
    tokens.iter().any(|token| {
        token.role == JoinRole::Server && !token.revoked && token.expiration_time > last_write
    })
}

/// Elects this server after a period without a leader or an election, unless it has learned of
/// other voters by then.
pub(crate) async fn listen(
    raft: Raft<TypeConfig, StateMachine>,
    configurator: Arc<Configurator>,
    forks: Arc<ForkGuard>,
) {
    let view = &configurator.network.view;
    let period = view.timers.listening_period();
    tracing::info!(?period, "listening for other servers before this server elects itself");
    let mut last_contact = None;
    let mut deadline = rt::now();
    let is_sole_voter = loop {
        let metrics = raft.server_metrics().borrow_watched().clone();
        let contact = Some((metrics.vote, view.leader_heard_at()));
        if contact != last_contact || forks.is_outgrown() {
            last_contact = contact;
            deadline = rt::now() + period;
        }
        let voters = metrics.membership_config.membership().voter_ids();
        let is_sole_voter = voters.eq([view.local.raft_id]);
        if !is_sole_voter || rt::now() >= deadline {
            break is_sole_voter;
        }
        rt::sleep(POLL_INTERVAL).await;
    };
    view.set_listening(false);
    configurator.observe_raft();
    if is_sole_voter {
        // This fails only if Raft has stopped.
        drop(raft.trigger().elect(false).await);
    }
}
