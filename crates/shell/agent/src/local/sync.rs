//! Bringing this node's rows into the catalog: at once after every change here, and every minute in
//! any case, since the catalog may have changed (anti-entropy).

use std::{collections::BTreeSet, time::Duration};

use futures_util::{StreamExt, stream};
use model::{Node, agent::RowId, catalog::Registration};
use state::{Command, Refusal};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    Catalog, Local, central::wanted, diff, diff::node_command, tag_override::TagOverrides,
};

/// Longest time between two complete comparisons.
const FULL_PASS: Duration = Duration::from_secs(60);
/// Part of [`FULL_PASS`] that is random, so that nodes that started together do not compare
/// together.
const STAGGER: f64 = 0.25;
/// Shortest and longest wait after a failure. A change ends the wait early, but not before the
/// shortest.
const RETRY: Duration = Duration::from_millis(250);
const LONGEST_RETRY: Duration = Duration::from_secs(15);
/// Time between two looks whether the agent's partition exists.
const PARTITION_POLL: Duration = Duration::from_secs(1);
/// Number of commands that are sent at a time. The log writes them together.
const AT_ONCE: usize = 8;

/// Keeps the catalog equal to what this agent wants. Never ends by itself.
pub(super) async fn keep_in_sync(local: &Local, catalog: &impl Catalog) {
    let mut changes = local.shared.changes.subscribe();
    // Commands that the catalog refused. They are not sent again before the next complete
    // comparison, since something in the catalog has to change first.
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
                tracing::warn!(%error, "the catalog does not know all services and checks of this node; trying again");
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

/// Tells the operator once that the partition is missing, and returns when it exists.
async fn wait_for_partition(local: &Local, catalog: &impl Catalog) {
    let partition = &local.shared.node.partition;
    tracing::error!(
        "the partition of this agent, \"{partition}\", does not exist: this node's services and checks are not in the catalog; create it (consul partition create -name {partition}), and everything is registered, or set another one as partition and restart"
    );
    loop {
        sleep(PARTITION_POLL).await;
        if catalog.has_partition() {
            tracing::info!(%partition, "the partition of this agent exists now");
            return;
        }
    }
}

/// Why a pass did not bring everything into the catalog.
enum Failure {
    /// The agent's partition does not exist.
    NoPartition,
    /// A failure that may pass, with its reason.
    Later(String),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Later(reason)
    }
}

/// How long to wait after a failure. `failures` counts those in a row before it; `chance` is
/// between 0 and 1.
fn retry_after(failures: u32, chance: f64) -> Duration {
    let doubled = RETRY.saturating_mul(2u32.saturating_pow(failures.min(16)));
    doubled.min(LONGEST_RETRY).mul_f64(0.75 + 0.25 * chance).max(RETRY)
}

/// Runs one pass. The first one begins by writing the node's row, changed or not: a server that has
/// just started shows an older catalog until its log is replayed, and a difference that is missed
/// then would stay until the next complete comparison. Once a write has returned, everything before
/// it is visible.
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

/// Registers the node. If this is refused, another node has its name, and nothing may be written
/// into that node's rows.
async fn register_node(node: &Node, catalog: &impl Catalog) -> Result<(), Failure> {
    match catalog.apply(node_command(node)).await? {
        Ok(()) => Ok(()),
        Err(Refusal::UnknownPartition(_)) => Err(Failure::NoPartition),
        Err(refusal) => Err(format!("the node's registration was refused: {refusal}").into()),
    }
}

/// Compares and sends once. Returns the version that the catalog then has.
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
                tracing::warn!(%refusal, "the catalog refused: {}", describe(&command));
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

/// From here on, the catalog's tags win for instances that were registered up to `version`.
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
    // Fails only while the agent stops; the next start then writes the same tags again.
    drop(tokio::task::spawn_blocking(move || TagOverrides::save(&data_dir, &text)).await);
}

/// Logs a command that was carried out, in the official words.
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

/// A command as text for the log. It contains only ids.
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
