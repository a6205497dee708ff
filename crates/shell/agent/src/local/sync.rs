//! Anti-entropy: syncs this node's rows to the catalog after every local change, and at least once
//! a minute to repair external changes.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt, stream};
use model::{Node, agent::ScopedId, catalog::Registration};
use state::{ApplyError, Command};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    Catalog, Local, central::desired_state, diff, diff::node_command, tag_override::TagOverrides,
};

/// Maximum interval between full syncs.
const FULL_SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Fraction of [`FULL_SYNC_INTERVAL`] that is randomized, so that nodes that started together do
/// not sync at the same time.
const STAGGER_FRACTION: f64 = 0.25;
/// Minimum delay before retrying a failed sync. A local change ends the backoff early, but never
/// before this delay.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(15);
/// Polling interval while the agent's partition is missing.
const PARTITION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of commands in flight. The Raft log batches them.
const MAX_IN_FLIGHT: usize = 8;

/// Keeps the catalog in sync with the local registry. Never returns.
pub(super) async fn keep_in_sync(local: &Local, catalog: &impl Catalog) {
    let mut changes = local.shared.changes.subscribe();
    // A rejected command would be rejected again until the catalog changes, so it is not retried
    // before the next full sync.
    let mut rejected_commands = Vec::new();
    let mut node_registered = false;
    let mut failures = 0;
    let mut next_full_sync = Instant::now();
    loop {
        changes.mark_unchanged();
        if Instant::now() >= next_full_sync {
            rejected_commands.clear();
            next_full_sync = Instant::now()
                + FULL_SYNC_INTERVAL.mul_f64(1.0 - STAGGER_FRACTION * rand::random::<f64>());
        }
        let wake = match sync_once(local, catalog, &mut node_registered, &mut rejected_commands)
            .await
        {
            Ok(version) => {
                local.shared.synced.send_replace(version);
                failures = 0;
                next_full_sync
            }
            Err(SyncError::PartitionMissing) => {
                wait_for_partition(local, catalog).await;
                node_registered = false;
                continue;
            }
            Err(SyncError::Transient(error)) => {
                tracing::warn!(%error, "failed to sync local services and checks to the catalog; will retry");
                let wait = backoff_delay(failures, rand::random());
                failures = failures.saturating_add(1);
                sleep(MIN_BACKOFF).await;
                Instant::now() + wait.saturating_sub(MIN_BACKOFF)
            }
        };
        tokio::select! {
            _ = changes.changed() => {}
            () = sleep_until(wake) => {}
        }
    }
}

/// Logs once that the partition is missing, then waits until it exists.
async fn wait_for_partition(local: &Local, catalog: &impl Catalog) {
    let partition = &local.shared.node.partition;
    tracing::error!(
        "the agent's partition \"{partition}\" does not exist, so this node's services and checks cannot be synced to the catalog; create it (consul partition create -name {partition}), or change the partition setting and restart"
    );
    loop {
        sleep(PARTITION_POLL_INTERVAL).await;
        if catalog.has_partition() {
            tracing::info!(%partition, "the agent's partition now exists");
            return;
        }
    }
}

/// The reason why a sync did not complete.
enum SyncError {
    /// The agent's partition does not exist.
    PartitionMissing,
    /// A transient failure, with its cause.
    Transient(String),
}

impl From<String> for SyncError {
    fn from(reason: String) -> Self {
        Self::Transient(reason)
    }
}

/// Returns the delay before the next retry, given the number of earlier consecutive `failures`.
/// `jitter` is between 0 and 1.
fn backoff_delay(failures: u32, jitter: f64) -> Duration {
    let doubled = MIN_BACKOFF.saturating_mul(2u32.saturating_pow(failures.min(16)));
    doubled.min(MAX_BACKOFF).mul_f64(0.75 + 0.25 * jitter).max(MIN_BACKOFF)
}

/// Runs one sync and returns the registry version that is now synced.
///
/// The first sync writes the node row unconditionally, as a barrier. A newly started server serves
/// a stale catalog until its log is replayed, so without the barrier a difference could go
/// unnoticed until the next full sync.
async fn sync_once(
    local: &Local,
    catalog: &impl Catalog,
    node_registered: &mut bool,
    rejected_commands: &mut Vec<Command>,
) -> Result<u64, SyncError> {
    if !*node_registered {
        let node = &local.shared.node;
        register_node(node, catalog).await?;
        *node_registered = true;
    }
    apply_diff(local, catalog, rejected_commands).await
}

/// Registers the node. A rejection means that the name belongs to another node, whose rows must not
/// be modified.
async fn register_node(node: &Node, catalog: &impl Catalog) -> Result<(), SyncError> {
    match catalog.apply(node_command(node)).await? {
        Ok(()) => Ok(()),
        Err(ApplyError::UnknownPartition(_)) => Err(SyncError::PartitionMissing),
        Err(rejection) => Err(format!("node registration was rejected: {rejection}").into()),
    }
}

/// Computes and applies one diff. Returns the registry version that is now synced.
async fn apply_diff(
    local: &Local,
    catalog: &impl Catalog,
    rejected_commands: &mut Vec<Command>,
) -> Result<u64, SyncError> {
    let node = &local.shared.node;
    let (version, desired) = desired_state(local, catalog).await?;
    let plan = diff(&desired, &catalog.node_rows(&node.node).await?);
    local.shared.with_registry(|state| {
        for (id, tags) in plan.adopted_tags {
            state.adopt_tags(&id, tags);
        }
    });
    if plan.node.is_some() {
        register_node(node, catalog).await?;
        tracing::info!(node = %node.node, "Synced node info");
    }
    let commands: Vec<Command> =
        plan.commands.into_iter().filter(|command| !rejected_commands.contains(command)).collect();
    let apply = |command: Command| async move {
        let reply = catalog.apply(command.clone()).await;
        (command, reply)
    };
    let mut replies = stream::iter(commands).map(apply).buffer_unordered(MAX_IN_FLIGHT);
    let mut failed = None;
    while let Some((command, reply)) = replies.next().await {
        match reply {
            Ok(Err(ApplyError::UnknownPartition(_))) => return Err(SyncError::PartitionMissing),
            Ok(Err(rejection)) => {
                tracing::warn!(error = %rejection, "the catalog rejected {}", describe_command(&command));
                rejected_commands.push(command);
            }
            Ok(Ok(())) => log_applied(&command),
            Err(error) => failed = Some(SyncError::Transient(error)),
        }
    }
    if let Some(failure) = failed {
        return Err(failure);
    }
    confirm_tags(local, version, rejected_commands).await;
    Ok(version)
}

/// Marks the registrations up to `version` as synced and persists their tags. From then on, the
/// catalog's tags take precedence for instances with `EnableTagOverride`.
async fn confirm_tags(local: &Local, version: u64, rejected_commands: &[Command]) {
    let service = |command: &Command| match command {
        Command::Register(registration) => {
            registration.service.as_ref().map(ScopedId::from_service)
        }
        _ => None,
    };
    let rejected: BTreeSet<ScopedId> = rejected_commands.iter().filter_map(service).collect();
    let record = local.shared.with_registry(|state| {
        state.tag_overrides.confirm(version, &rejected, |id| state.services.contains_key(id))
    });
    let Some((text, data_dir)) = record.zip(local.shared.settings.data_dir.clone()) else { return };
    // The blocking task fails only during shutdown. In that case the next start writes the same
    // tags again.
    drop(tokio::task::spawn_blocking(move || TagOverrides::save(&data_dir, &text)).await);
}

/// Logs an applied command with Consul's messages.
fn log_applied(command: &Command) {
    match command {
        Command::Register(Registration { service: Some(service), .. }) => {
            tracing::info!(service = %ScopedId::from_service(service), "Synced service");
        }
        Command::Register(Registration { checks, .. }) => {
            for check in checks {
                tracing::info!(check = %ScopedId::from_check(check), "Synced check");
            }
        }
        Command::Deregister(deregistration) if deregistration.service_id.is_empty() => {
            let check = ScopedId::new(&deregistration.namespace, &deregistration.check_id);
            tracing::info!(%check, "Deregistered check");
        }
        Command::Deregister(deregistration) => {
            let service = ScopedId::new(&deregistration.namespace, &deregistration.service_id);
            tracing::info!(%service, "Deregistered service");
        }
        _ => {}
    }
}

/// Describes a command for the log, using only IDs.
fn describe_command(command: &Command) -> String {
    match command {
        Command::Register(Registration { service: Some(service), .. }) => {
            format!("service {}", ScopedId::from_service(service))
        }
        Command::Register(Registration { checks, .. }) => {
            let ids: Vec<String> =
                checks.iter().map(|check| ScopedId::from_check(check).to_string()).collect();
            format!("checks {}", ids.join(", "))
        }
        Command::Deregister(deregistration) if deregistration.service_id.is_empty() => {
            format!(
                "removal of check {}",
                ScopedId::new(&deregistration.namespace, &deregistration.check_id)
            )
        }
        Command::Deregister(deregistration) => {
            format!(
                "removal of service {}",
                ScopedId::new(&deregistration.namespace, &deregistration.service_id)
            )
        }
        _ => "another command".to_owned(),
    }
}

#[cfg(test)]
mod tests;
