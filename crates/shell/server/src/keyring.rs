//! The gossip keyring of a cluster with an agent CA (docs/internals/gossip.md).
//!
//! The keys are in the store, and [`StoredKeyring`] decides the steps of a rotation. This module is
//! the leader's task that takes those steps.
//!
//! - `fetch` serves the keys to agents, whose next request confirms them.
//! - `survey` collects the confirmations, and sends the keys to agents that cannot fetch them.
//! - `change` runs `consul keyring`.

mod change;
pub(crate) mod fetch;
mod survey;

use std::time::Duration;

use futures_util::future::BoxFuture;
use model::{
    GossipKey, Keyring, NodeName, Str,
    keyring::{KeyringStatus, Observation, RotationState, STEP_TIMEOUT, StoredKeyring},
    member::MemberStatus,
    tenancy::DEFAULT,
};
use raft::rt::{self, Instant};
use state::{Command, gossip_keyring};
use uuid::Uuid;

use crate::{RpcError, replica::Replica};
use survey::{POLL_INTERVAL, Survey};

pub use change::{ChangeKeyring, KeyringChanged};

/// Interval between checks while a step or the import can become due without a write.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the keys of agents that cannot fetch them are verified and repaired.
const REPAIR_INTERVAL: Duration = Duration::from_secs(30);

/// The leader's knowledge of the current keys.
struct Progress {
    keys_revision: u64,
    since: Instant,
    is_confirmed: bool,
    next_repair: Instant,
}

impl Progress {
    fn new(keys_revision: u64) -> Self {
        let now = rt::now();
        Self { keys_revision, since: now, is_confirmed: false, next_repair: now }
    }
}

/// The leader task that imports, rotates and distributes the keys.
pub(crate) async fn maintain(replica: &Replica) {
    let mut progress = Progress::new(gossip_keyring::stored(&replica.store()).keys_revision);
    loop {
        let (keyring, _, watch) = replica.read_and_watch(gossip_keyring::read);
        if keyring.keys_revision != progress.keys_revision {
            progress = Progress::new(keyring.keys_revision);
            if keyring.retired_revision == keyring.keys_revision {
                tracing::info!("keyring: retired the gossip keys that removed hosts had");
            }
        }
        let work = async {
            let delay = advance(replica, &keyring, &mut progress).await.unwrap_or_else(|error| {
                tracing::warn!(%error, "keyring: failed to update the gossip keys; will retry");
                STEP_TIMEOUT
            });
            rt::sleep(delay).await;
        };
        tokio::select! {
            biased;
            () = watch.changed() => {}
            () = work => {}
        }
    }
}

/// Takes the step that is due, and returns the time until the next check.
async fn advance(
    replica: &Replica,
    keyring: &StoredKeyring,
    progress: &mut Progress,
) -> Result<Duration, RpcError> {
    if !gossip_keyring::is_supported(&replica.store()) {
        return Ok(CHECK_INTERVAL);
    }
    // Without ACLs, nothing would tell a removed host from the others.
    let options = replica.options();
    let is_enabled =
        options.acl.enabled && options.links.agent_ca.as_ref().is_some_and(|it| it.manages_keyring);
    if !is_enabled || !keyring.is_managed() {
        let keys = Keyring::new(options.links.gossip.keys().into_iter().filter(|_| is_enabled));
        if keys != keyring.keys {
            commit(replica, keyring.with_keys(keys)).await?;
        }
        return Ok(REPAIR_INTERVAL);
    }

    let deadline = progress.since + keyring.step_timeout();
    let is_awaited = !progress.is_confirmed && rt::now() < deadline;
    if is_awaited {
        let survey = rt::timeout_at(deadline, Survey::take(replica)).await;
        progress.is_confirmed = survey.is_ok_and(|it| it.unconfirmed().is_empty());
        progress.next_repair = rt::now() + REPAIR_INTERVAL;
    } else if !keyring.is_rotating() && progress.next_repair <= rt::now() {
        progress.next_repair = rt::now() + REPAIR_INTERVAL;
        if survey::has_queried_members(replica) {
            Survey::take(replica).await;
        }
    }

    let store = replica.store();
    let seen = Observation {
        now: replica.cluster_time().estimate,
        is_confirmed: progress.is_confirmed,
        waited: rt::now().saturating_duration_since(progress.since),
        servers: &removed_servers(replica, keyring),
        is_exposed: survey::has_queried_members(replica),
    };
    let readmitted = keyring
        .readmit(seen.now, |it| state::join::host(&store, &it.partition, &it.name).is_some());
    if let Some(next) = readmitted.or_else(|| keyring.step(seen, generate_key)) {
        commit(replica, next).await?;
    }
    Ok(if is_awaited {
        POLL_INTERVAL
    } else if keyring.is_idle() {
        REPAIR_INTERVAL
    } else {
        CHECK_INTERVAL
    })
}

/// Returns `false` if another write came first.
async fn commit(replica: &Replica, keyring: StoredKeyring) -> Result<bool, RpcError> {
    Ok(replica.command(Command::GossipKeyring(Box::new(keyring))).await?.is_success())
}

/// Derives 256 bits from the 366 random bits of three UUIDs. Unlike `rt::random`, their source is
/// never seeded.
fn generate_key() -> GossipKey {
    let random = [(); 3].map(|()| Uuid::new_v4().into_bytes()).concat();
    GossipKey::from_random(model::acl::hmac(&random, b"new gossip key"))
}

/// Returns the names of the removed hosts that are in the Raft configuration.
fn removed_servers(replica: &Replica, keyring: &StoredKeyring) -> Vec<Str> {
    let servers = replica.consensus().configuration().into_iter().map(|(server, _)| server);
    servers.filter(|it| keyring.lists(DEFAULT, &it.name, &it.node_id)).map(|it| it.name).collect()
}

/// Reports whether the removed host `node` has lost the gossip key. Takes a few seconds if a server
/// or an agent does not respond.
pub(crate) fn status<'a>(replica: &'a Replica, node: &'a NodeName) -> BoxFuture<'a, KeyringStatus> {
    Box::pin(async move {
        let keyring = gossip_keyring::stored(&replica.store());
        let state = keyring.state_of(node, &removed_servers(replica, &keyring));
        let mut status = KeyringStatus { state, ..KeyringStatus::default() };
        if state == RotationState::Unmanaged {
            return status;
        }
        for agent in Survey::take(replica).await.agents {
            let name = || agent.member.name.clone();
            if !agent.fetches_keys {
                status.exposed.push(name());
            }
            if state != RotationState::Retired || agent.revision >= keyring.retired_revision {
                continue;
            }
            match (agent.fetches_keys, agent.member.status) {
                (false, _) => status.locked_out.push(name()),
                (true, MemberStatus::Alive) => status.pending.push(name()),
                (true, _) => status.offline.push(name()),
            }
        }
        // The host keeps a key that it has read, even if the agent that revealed it is gone.
        let was_exposed = state == RotationState::Retired && keyring.needs_rotation_for(node);
        if was_exposed && status.exposed.is_empty() {
            status.exposed.push("one that has since left or been upgraded".into());
        }
        status
    })
}

#[cfg(test)]
mod tests;
