//! Anti-entropy: syncs this node's rows to the catalog after every local change, and at least once
//! a minute to repair external changes.

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt, stream};
use model::{Node, agent::RowId, catalog::Registration};
use state::{Command, Refusal};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    Catalog, Local, central::wanted, diff, diff::node_command, tag_override::TagOverrides,
};

/// Maximum interval between full syncs.
const FULL_PASS: Duration = Duration::from_secs(60);
/// Randomized fraction of [`FULL_PASS`], so that nodes that started together do not sync together.
const STAGGER: f64 = 0.25;
/// Minimum delay after a failure. A local change cuts the backoff short, but not below this.
const RETRY: Duration = Duration::from_millis(250);
const LONGEST_RETRY: Duration = Duration::from_secs(15);
/// Polling interval while the agent's partition is missing.
const PARTITION_POLL: Duration = Duration::from_secs(1);
/// Maximum number of commands in flight. The Raft log batches them.
const AT_ONCE: usize = 8;

/// Keeps the catalog in sync with the local registry. Never returns.
pub(super) async fn keep_in_sync(local: &Local, catalog: &impl Catalog) {
    let mut changes = local.shared.changes.subscribe();
    // Rejected commands are not retried until the next full sync, because the catalog has to change
    // first.
    let mut refused = Vec::new();
    let mut settled = false;
    let mut failures = 0;
    let mut full_at = Instant::now();
    loop {
        changes.mark_unchanged();
        if Instant::now() >= full_at {
            refused.clear();
            full_at = Instant::now() + FULL_PASS.mul_f64(1.0 - STAGGER * rand::random::<f64>());
        }
        let wake = match step(local, catalog, &mut settled, &mut refused).await {
            Ok(version) => {
                local.shared.synced.send_replace(version);
                failures = 0;
                full_at
            }
            Err(Failure::NoPartition) => {
                wait_for_partition(local, catalog).await;
                settled = false;
                continue;
            }
            Err(Failure::Later(error)) => {
                tracing::warn!(%error, "failed to sync local services and checks to the catalog; will retry");
                let wait = retry_after(failures, rand::random());
                failures = failures.saturating_add(1);
                sleep(RETRY).await;
                Instant::now() + wait.saturating_sub(RETRY)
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
        "the partition of this agent, \"{partition}\", does not exist: this node's services and checks are not in the catalog; create it (consul partition create -name {partition}), and everything is registered, or set another one as partition and restart"
    );
    loop {
        sleep(PARTITION_POLL).await;
        if catalog.has_partition() {
            tracing::info!(%partition, "the agent's partition now exists");
            return;
        }
    }
}

/// Reason for an incomplete sync.
enum Failure {
    /// The agent's partition does not exist.
    NoPartition,
    /// A transient failure, with its cause.
    Later(String),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Later(reason)
    }
}

/// Returns the backoff after `failures` earlier consecutive failures. `chance` is between 0 and 1.
fn retry_after(failures: u32, chance: f64) -> Duration {
    let doubled = RETRY.saturating_mul(2u32.saturating_pow(failures.min(16)));
    doubled.min(LONGEST_RETRY).mul_f64(0.75 + 0.25 * chance).max(RETRY)
}

/// Runs one sync. The first one writes the node row unconditionally, as a barrier: a newly started
/// server shows a stale catalog until its log is replayed, and a difference missed then would
/// persist until the next full sync.
async fn step(
    local: &Local,
    catalog: &impl Catalog,
    settled: &mut bool,
    refused: &mut Vec<Command>,
) -> Result<u64, Failure> {
    if !*settled {
        let node = &local.shared.node;
        register_node(node, catalog).await?;
        *settled = true;
    }
    pass(local, catalog, refused).await
}

/// Registers the node. A rejection means that another node has its name, and that node's rows must
/// not be modified.
async fn register_node(node: &Node, catalog: &impl Catalog) -> Result<(), Failure> {
    match catalog.apply(node_command(node)).await? {
        Ok(()) => Ok(()),
        Err(Refusal::UnknownPartition(_)) => Err(Failure::NoPartition),
        Err(refusal) => Err(format!("node registration was rejected: {refusal}").into()),
    }
}

/// Computes and applies one diff. Returns the registry version that is now synced.
async fn pass(
    local: &Local,
    catalog: &impl Catalog,
    refused: &mut Vec<Command>,
) -> Result<u64, Failure> {
    let node = &local.shared.node;
    let (version, wanted) = wanted(local, catalog).await?;
    let plan = diff(&wanted, &catalog.node_rows(&node.node).await?);
    local.shared.with(|state| {
        for (id, tags) in plan.adopted_tags {
            state.adopt_tags(&id, tags);
        }
    });
    if plan.node.is_some() {
        register_node(node, catalog).await?;
        tracing::info!(node = %node.node, "Synced node info");
    }
    let commands: Vec<Command> =
        plan.commands.into_iter().filter(|command| !refused.contains(command)).collect();
    let apply = |command: Command| async move {
        let reply = catalog.apply(command.clone()).await;
        (command, reply)
    };
    let mut replies = stream::iter(commands).map(apply).buffer_unordered(AT_ONCE);
    let mut failed = None;
    while let Some((command, reply)) = replies.next().await {
        match reply {
            Ok(Err(Refusal::UnknownPartition(_))) => return Err(Failure::NoPartition),
            Ok(Err(refusal)) => {
                tracing::warn!(%refusal, "the catalog rejected {}", describe(&command));
                refused.push(command);
            }
            Ok(Ok(())) => report(&command),
            Err(error) => failed = Some(Failure::Later(error)),
        }
    }
    if let Some(failure) = failed {
        return Err(failure);
    }
    confirm_tags(local, version, refused).await;
    Ok(version)
}

/// Marks registrations up to `version` as synced, after which the catalog's tags take precedence.
async fn confirm_tags(local: &Local, version: u64, refused: &[Command]) {
    let service = |command: &Command| match command {
        Command::Register(registration) => registration.service.as_ref().map(RowId::of_service),
        _ => None,
    };
    let rejected: BTreeSet<RowId> = refused.iter().filter_map(service).collect();
    let record = local.shared.with(|state| {
        state.tag_overrides.confirm(version, &rejected, |id| state.services.contains_key(id))
    });
    let Some((text, data_dir)) = record.zip(local.shared.settings.data_dir.clone()) else { return };
    // Fails only during shutdown; the next start then writes the same tags again.
    drop(tokio::task::spawn_blocking(move || TagOverrides::save(&data_dir, &text)).await);
}

/// Logs an applied command with Consul's messages.
fn report(command: &Command) {
    match command {
        Command::Register(Registration { service: Some(service), .. }) => {
            tracing::info!(service = %RowId::of_service(service), "Synced service");
        }
        Command::Register(Registration { checks, .. }) => {
            for check in checks {
                tracing::info!(check = %RowId::of_check(check), "Synced check");
            }
        }
        Command::Deregister(gone) if gone.service_id.is_empty() => {
            let check = RowId::new(&gone.namespace, &gone.check_id);
            tracing::info!(%check, "Deregistered check");
        }
        Command::Deregister(gone) => {
            let service = RowId::new(&gone.namespace, &gone.service_id);
            tracing::info!(%service, "Deregistered service");
        }
        _ => {}
    }
}

/// Describes a command for the log, using only IDs.
fn describe(command: &Command) -> String {
    match command {
        Command::Register(Registration { service: Some(service), .. }) => {
            format!("service {}", RowId::of_service(service))
        }
        Command::Register(Registration { checks, .. }) => {
            let ids: Vec<String> =
                checks.iter().map(|check| RowId::of_check(check).to_string()).collect();
            format!("checks {}", ids.join(", "))
        }
        Command::Deregister(gone) if gone.service_id.is_empty() => {
            format!("removal of check {}", RowId::new(&gone.namespace, &gone.check_id))
        }
        Command::Deregister(gone) => {
            format!("removal of service {}", RowId::new(&gone.namespace, &gone.service_id))
        }
        _ => "another command".to_owned(),
    }
}

#[cfg(test)]
mod tests;
