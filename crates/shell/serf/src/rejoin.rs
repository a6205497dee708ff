//! Rejoining the members that were known before a restart.
//!
//! One successful join is not enough: after a restart of all agents, two groups can form that have
//! never heard of each other. Attempts therefore continue for each member that is still missing.

use std::sync::Arc;

use gossip::PoolState;
use model::member::MemberStatus;
use rand::seq::SliceRandom;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};
use tracing::debug;

use crate::{options::KnownMember, shared::Shared, stream};

/// Number of members that are contacted at once.
const CONCURRENCY: usize = 3;
/// Maximum number of attempts per round while this member is alone.
const MAX_ATTEMPTS_ALONE: usize = 96;

pub(crate) fn known_members(shared: &Shared) -> Vec<KnownMember> {
    let mut known = missing(shared);
    let members = shared.members.borrow().clone();
    let others = members.values().filter(|member| member.name != shared.options.config.name);
    known.extend(
        others
            .filter(|m| m.status != MemberStatus::Left)
            .map(|member| KnownMember { name: member.name.clone(), address: member.address }),
    );
    known.sort_by(|a, b| a.name.cmp(&b.name));
    known
}

/// Returns the former members that have not reappeared.
fn missing(shared: &Shared) -> Vec<KnownMember> {
    let members = shared.members.borrow().clone();
    let mut former = shared.former_members.lock();
    former.retain(|member| !members.contains_key(&member.name));
    former.clone()
}

pub(crate) async fn run(shared: Arc<Shared>) {
    let config = &shared.options.config;
    let start = Instant::now();
    while *shared.pool_state.borrow() == PoolState::Alive {
        if Instant::now().saturating_duration_since(start) > config.reconnect_timeout {
            shared.former_members.lock().clear();
        }
        let mut candidates = missing(&shared);
        if candidates.is_empty() {
            return;
        }
        candidates.shuffle(&mut rand::rng());
        candidates.truncate(MAX_ATTEMPTS_ALONE);
        for batch in candidates.chunks(CONCURRENCY) {
            let mut attempts = JoinSet::new();
            for KnownMember { name, address } in batch.iter().cloned() {
                let shared = shared.clone();
                attempts.spawn(async move {
                    if let Err(error) = stream::join(&shared, address).await {
                        debug!("serf: failed to rejoin {name} at {address}: {error}");
                    }
                });
            }
            attempts.join_all().await;
            if shared.members.borrow().len() > 1 {
                break;
            }
        }
        sleep(config.timing.reconnect_interval).await;
    }
}
