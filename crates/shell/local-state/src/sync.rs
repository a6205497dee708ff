//! Anti-entropy: keeps this node's rows in the catalog equal to the local registry.
//!
//! After a local change, a *partial sync* writes the changed rows. It runs only while every earlier
//! write is known to have succeeded; otherwise, and if one of its commands is not accepted, all
//! rows are read and compared. A *full sync*, at intervals and on request, always compares, which
//! repairs external changes, and also retries blocked commands.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use model::{HealthCheck, Node, agent::ScopedId, catalog::Registration};
use state::{ApplyError, Command};
use throttle::{Backoff, jitter};
use tokio::time::{Instant, sleep, sleep_until};
use troubleshoot::cluster::sync::{BlockedRow, Effect, partition_advice};

use crate::{
    Author, Catalog, Local, Registrant, WriteError, WriteResult,
    blocked::{Blocked, Fallback},
    central::with_central_config,
    changes::Changes,
    consul_statuses, deletion,
    diff::{diff, node_command},
    partial::{needs_central_config, take_commands, writes_only_service_checks},
    registry::Registry,
    reserved::has_server_id,
    tag_override::TagOverrides,
    written::Written,
};

/// Maximum interval between full syncs in a small cluster.
const FULL_SYNC_INTERVAL: Duration = Duration::from_secs(60);
/// Time in which a failed sync is not logged, because a new agent has yet to find a server.
const STARTUP_GRACE: Duration = Duration::from_secs(5);
/// Delays before retrying a failed sync. A local change ends one early, but never before the
/// initial delay.
const BACKOFF: Backoff = Backoff::from_millis(250, 15_000);
/// Polling interval while the agent's partition is missing.
const PARTITION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of commands in flight. The Raft log batches them.
const MAX_IN_FLIGHT: usize = 8;
/// Interval at which the warning about a persisting failure is repeated.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// State that is carried from one sync to the next.
#[derive(Default)]
struct Progress {
    is_node_registered: bool,
    /// The node's catalog row at the last comparison. It is set only while the catalog differs from
    /// the registry by nothing but the recorded changes, which a partial sync requires.
    synced_node: Option<Arc<Node>>,
    /// Pending commands that the catalog rejected or denied. They would fail again until the
    /// catalog changes, so they are not retried before the next full sync.
    rejected: Vec<Blocked>,
    /// `true` if ACLs denied one of the `rejected` commands.
    is_blocked: bool,
    written: Written,
    /// Warnings that were logged within the last [`WARNING_INTERVAL`].
    warnings: Vec<(Instant, String)>,
}

impl Progress {
    fn warn(&mut self, message: String) {
        let now = Instant::now();
        self.warnings.retain(|(at, _)| now.duration_since(*at) < WARNING_INTERVAL);
        if self.warnings.iter().all(|(_, logged)| *logged != message) {
            failures::notice!(warn, "{message}");
            self.warnings.push((now, message));
        }
    }

    fn record_success(&mut self, command: Command, author: &Author, has_acls: bool) {
        log_applied(&command);
        self.written.record_removal(&command);
        if has_acls && let Author::Registration(registrant) = author {
            self.written.record_registration(command, registrant);
        }
    }

    fn record_denial(&mut self, command: Command, author: Author, cause: &str) {
        let fix = match &author {
            Author::Agent | Author::Removal(_) => {
                "set acl.tokens.agent to a token with node:write on this node (consul acl set-agent-token agent TOKEN)"
            }
            Author::Registration(Registrant { token: Some(_), .. }) => {
                "grant the permission to the token of the registration, or register again with another token"
            }
            Author::Registration(Registrant { token: None, .. }) => {
                "register it with a token, or for a configuration file set acl.tokens.config_file_service_registration"
            }
        };
        let mut reason = format!("{cause}; {fix}");
        if let (Author::Agent, Command::Register(registration)) = (&author, &command)
            && let Some(advice) = partition_advice(&registration.node.partition)
        {
            reason = format!("{reason}. {advice}");
        }
        self.warn(format!("sync of {} blocked by ACLs: {reason}", describe_command(&command)));
        self.rejected.push(Blocked { command, author, reason });
        self.is_blocked = true;
    }
}

/// Keeps the catalog in sync with the local registry. Never returns.
pub(crate) async fn keep_in_sync(local: &Local, catalog: &impl Catalog) {
    local.shared.sync.stopped.run_until_cancelled(sync_forever(local, catalog)).await;
    std::future::pending().await
}

async fn sync_forever(local: &Local, catalog: &impl Catalog) {
    let control = &local.shared.sync;
    let mut changes = local.subscribe();
    let mut progress = Progress::default();
    let mut failures = 0;
    let mut blocked_syncs = 0;
    let started = Instant::now();
    let mut next_full_sync = started;
    loop {
        changes.mark_unchanged();
        let is_full = Instant::now() >= next_full_sync;
        if is_full {
            blocked_syncs = if progress.is_blocked { blocked_syncs + 1 } else { 0 };
            (progress.rejected, progress.is_blocked) = (Vec::new(), false);
            let interval = control.scale(FULL_SYNC_INTERVAL);
            // The jitter keeps nodes that started together from syncing at the same time.
            next_full_sync = Instant::now() + jitter(interval, 0.75..1.0, rand::random());
        }
        let in_progress = control.in_progress.lock().await;
        if control.stopped.is_cancelled() {
            return;
        }
        let result = sync_once(local, catalog, &mut progress, is_full).await;
        drop(in_progress);
        control.is_failing.send_replace(result.is_err());
        *control.error.lock() = match &result {
            Err(SyncError::Transient(error)) => Some(error.clone()),
            _ => None,
        };
        let retry_at =
            |attempts| Instant::now() + control.scale(backoff_delay(attempts, rand::random()));
        match result {
            Ok(version) => {
                control.synced.send_replace(version);
                failures = 0;
                if progress.is_blocked {
                    // The token or its policy may be about to be created.
                    next_full_sync = next_full_sync.min(retry_at(blocked_syncs));
                }
            }
            Err(SyncError::PartitionMissing) => {
                wait_for_partition(local, catalog).await;
                progress.is_node_registered = false;
                continue;
            }
            Err(SyncError::Transient(error)) => {
                if Instant::now() >= started + STARTUP_GRACE {
                    progress.warn(format!(
                        "failed to sync local services and checks to the catalog; will retry: \
                         {error}"
                    ));
                }
                next_full_sync = retry_at(failures);
                failures = failures.saturating_add(1);
                sleep(BACKOFF.initial).await;
            }
        }
        loop {
            tokio::select! {
                _ = changes.changed() => break,
                () = sleep_until(next_full_sync) => break,
                () = failures::retry_requested(), if failures > 0 => break,
                () = control.full_sync_requested.notified() => {
                    let due = Instant::now() + control.stagger().mul_f64(rand::random());
                    next_full_sync = next_full_sync.min(due);
                    failures = 0;
                }
            }
        }
    }
}

/// Logs once that the partition is missing, then waits until it exists.
async fn wait_for_partition(local: &Local, catalog: &impl Catalog) {
    let partition = &local.shared.node.partition;
    let reason = format!(
        "the agent's partition \"{partition}\" does not exist, so this node's services and checks cannot be synced to the catalog; create it (consul partition create -name {partition}), or change the partition setting and restart"
    );
    failures::notice!(error, "{reason}");
    let id = local.shared.node.node.to_string();
    let row = BlockedRow { kind: "node", id, reason, effect: Effect::Outdated };
    local.shared.sync.set_blocked_rows(vec![row]);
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
/// `random` is between 0 and 1.
fn backoff_delay(failures: u32, random: f64) -> Duration {
    jitter(BACKOFF.delay(failures), 0.75..1.0, random).max(BACKOFF.initial)
}

/// Runs one sync and returns the registry version that is now synced.
async fn sync_once(
    local: &Local,
    catalog: &impl Catalog,
    progress: &mut Progress,
    is_full: bool,
) -> Result<u64, SyncError> {
    // Restore `synced_node` only after a success. A failed sync has consumed the recorded changes,
    // so the next one must compare all rows.
    if let Some(node) = progress.synced_node.take().filter(|_| !is_full)
        && let Some(version) = sync_changes(local, catalog, progress, &node).await?
    {
        progress.synced_node = Some(node);
        return Ok(version);
    }
    sync_by_comparison(local, catalog, progress, is_full).await
}

/// Runs a partial sync. Returns `None` if all rows must be compared instead.
async fn sync_changes(
    local: &Local,
    catalog: &impl Catalog,
    progress: &mut Progress,
    synced_node: &Node,
) -> Result<Option<u64>, SyncError> {
    let node = &local.shared.node;
    let has_acls = catalog.has_acls();
    let written = &progress.written;
    let take_plan = |state: &mut Registry| {
        let has_services = !state.changes.services.is_empty();
        let commands = take_commands(state, node)?.into_iter();
        let commands: Vec<_> =
            commands.flat_map(|command| with_authors(command, state, written, has_acls)).collect();
        Some((state.version(), commands, has_services))
    };
    let plan = local
        .shared
        .with_registry(|state| (!needs_central_config(state)).then(|| take_plan(state)));
    let plan = match plan {
        Some(plan) => plan,
        None => with_central_config(local, catalog, take_plan).await?,
    };
    let Some((version, commands, has_services)) = plan else { return Ok(None) };
    // Verify the node first. If it was removed, all its rows must be written again, and if it was
    // replaced, its rows are no longer this agent's.
    let must_verify_node = !commands.iter().all(|(command, _)| writes_only_service_checks(command));
    if must_verify_node && catalog.node(&node.node).await?.as_deref() != Some(synced_node) {
        return Ok(None);
    }
    let mut replies = send_commands(catalog, commands);
    let mut is_accepted = true;
    let mut result = Ok(());
    while let Some((command, author, reply)) = replies.next().await {
        match reply {
            Ok(Ok(())) => progress.record_success(command, &author, has_acls),
            // Fall back to a comparison, which either repairs the cause or reports the error.
            Ok(Err(_)) => is_accepted = false,
            Err(error) => result = Err(SyncError::Transient(error)),
        }
    }
    result?;
    if is_accepted && has_services {
        confirm_tags(local, version, &[]).await;
    }
    Ok(is_accepted.then_some(version))
}

/// Reads all of the node's rows and writes those that differ.
///
/// The first sync writes the node row unconditionally, which verifies that the partition exists and
/// that the name is this node's.
async fn sync_by_comparison(
    local: &Local,
    catalog: &impl Catalog,
    progress: &mut Progress,
    is_full: bool,
) -> Result<u64, SyncError> {
    if !progress.is_node_registered {
        register_node(local, catalog, progress).await?;
        consul_statuses::adopt(local, catalog).await?;
        progress.is_node_registered = true;
    }
    let node = &local.shared.node;
    let take_desired = |state: &mut Registry| {
        state.changes = Changes::default();
        state.desired_state(node)
    };
    let (version, desired) = with_central_config(local, catalog, take_desired).await?;
    let mut rows = catalog.node_rows(&node.node).await?;
    // The read has shown that a server responds. `with_authors` omits the rows that this drops.
    deletion::catch_up(local, catalog).await;
    if catalog.has_acls() {
        progress.written.complete(&mut rows, &desired, is_full);
    }
    let plan = diff(&desired, &rows);
    local.shared.with_registry(|state| {
        for (id, tags) in plan.adopted_tags {
            state.adopt_tags(&id, tags);
        }
    });
    // A node that is hidden from the agent cannot be compared, so it is written at full syncs.
    let is_hidden = rows.is_partial && rows.node.is_none();
    if plan.node.is_some() && (is_full || !is_hidden) {
        if register_node(local, catalog, progress).await? {
            tracing::info!(node = %node.node, "Synced node info");
        } else if rows
            .node
            .as_ref()
            .is_some_and(|stored| !stored.id.is_empty() && stored.id != node.id)
        {
            return Err(
                format!("node name {:?} belongs to a node with another ID", node.node).into()
            );
        }
    }
    let mut commands = local.shared.with_registry(|state| {
        // `with_authors` drops a check that was deregistered during the read, so make the next sync
        // compare all rows. If the dropped command moved the check to another instance, a partial
        // sync would wrongly expect the removal of that instance to remove the check.
        let is_deregistered =
            |check: &HealthCheck| !state.checks.contains_key(&ScopedId::from_check(check));
        let drops_check = plan.commands.iter().any(|command| {
            matches!(command, Command::Register(it) if it.checks.iter().any(is_deregistered))
        });
        state.changes.needs_comparison |= drops_check;
        let with_authors =
            |command| with_authors(command, state, &progress.written, catalog.has_acls());
        plan.commands.into_iter().flat_map(with_authors).collect::<Vec<_>>()
    });
    let is_same = |blocked: &Blocked, (command, author): &(Command, Author)| {
        blocked.author == *author && blocked.command == *command
    };
    progress.rejected.retain(|blocked| {
        blocked.author == Author::Agent || commands.iter().any(|it| is_same(blocked, it))
    });
    commands.retain(|it| !progress.rejected.iter().any(|blocked| is_same(blocked, it)));
    // Run the fallback even if a command fails, so that one command that keeps failing cannot keep
    // another instance passing.
    let applied = apply_commands(catalog, commands, progress).await;
    let fallback =
        Fallback { local, catalog, rows: &rows, written: &mut progress.written, is_full };
    fallback.run(&progress.rejected).await?;
    applied?;
    confirm_tags(local, version, &progress.rejected).await;
    // Allow no partial sync while the registry has the server's own instance: the leader also
    // writes it, and may have yet to register it.
    let has_server_instance =
        desired.services.iter().any(|row| has_server_id(row, &node.partition));
    if progress.rejected.is_empty() && !has_server_instance {
        progress.synced_node = rows.node;
    }
    Ok(version)
}

/// Registers the node, and returns `false` if ACLs deny that. The services can then still be
/// synced, because the leader registers every member's node. A rejection means that the name
/// belongs to another node, whose rows must not be modified.
async fn register_node(
    local: &Local,
    catalog: &impl Catalog,
    progress: &mut Progress,
) -> Result<bool, SyncError> {
    if progress.rejected.iter().any(|blocked| blocked.author == Author::Agent) {
        return Ok(false);
    }
    let node = &local.shared.node;
    match catalog.apply(node_command(node), &Author::Agent).await? {
        Ok(()) => Ok(true),
        Err(WriteError::Denied(cause)) => {
            progress.record_denial(node_command(node), Author::Agent, &cause);
            Ok(false)
        }
        Err(WriteError::Rejected(ApplyError::UnknownPartition(_))) => {
            Err(SyncError::PartitionMissing)
        }
        Err(WriteError::Rejected(rejection)) => {
            Err(format!("node registration was rejected: {rejection}").into())
        }
    }
}

/// Pairs a command with its author. Checks of different registrants are split into separate
/// commands. With ACLs, so are those of different services, because one denial fails a whole
/// command. A row that was deregistered after the diff is dropped; the next sync covers it.
fn with_authors(
    command: Command,
    state: &Registry,
    written: &Written,
    has_acls: bool,
) -> Vec<(Command, Author)> {
    let Command::Register(mut registration) = command else {
        let author = Author::Removal(written.registrant_of_removal(&command));
        return vec![(command, author)];
    };
    if let Some(service) = &registration.service {
        // Permission to write a service includes its checks.
        let author = state.service_registrant(&ScopedId::from_service(service));
        let command = Command::Register(registration);
        return author.map(|author| (command, Author::Registration(author))).into_iter().collect();
    }
    let mut groups: Vec<(Registrant, Vec<HealthCheck>)> = Vec::new();
    for check in std::mem::take(&mut registration.checks) {
        let Some(registrant) = state.check_registrant(&ScopedId::from_check(&check)) else {
            continue;
        };
        let can_join = |other: &HealthCheck| !has_acls || other.service_name == check.service_name;
        match groups
            .iter_mut()
            .find(|(other, checks)| *other == registrant && checks.iter().all(can_join))
        {
            Some((_, checks)) => checks.push(check),
            None => groups.push((registrant, vec![check])),
        }
    }
    let command = |(registrant, checks)| {
        let command = Command::Register(Registration { checks, ..registration.clone() });
        (command, Author::Registration(registrant))
    };
    groups.into_iter().map(command).collect()
}

/// Sends the commands concurrently, and yields each with its reply.
fn send_commands(
    catalog: &impl Catalog,
    commands: Vec<(Command, Author)>,
) -> BoxStream<'_, (Command, Author, Result<WriteResult, String>)> {
    let send = move |(command, author): (Command, Author)| async move {
        let reply = catalog.apply(command.clone(), &author).await;
        (command, author, reply)
    };
    stream::iter(commands).map(send).buffer_unordered(MAX_IN_FLIGHT).boxed()
}

async fn apply_commands(
    catalog: &impl Catalog,
    commands: Vec<(Command, Author)>,
    progress: &mut Progress,
) -> Result<(), SyncError> {
    let mut replies = send_commands(catalog, commands);
    let mut result = Ok(());
    while let Some((command, author, reply)) = replies.next().await {
        match reply {
            Ok(Err(WriteError::Rejected(ApplyError::UnknownPartition(_)))) => {
                return Err(SyncError::PartitionMissing);
            }
            Ok(Err(WriteError::Rejected(rejection))) => {
                failures::notice!(warn, error = %rejection, "the catalog rejected {}", describe_command(&command));
                progress.rejected.push(Blocked { command, author, reason: rejection.to_string() });
            }
            Ok(Err(WriteError::Denied(cause))) => progress.record_denial(command, author, &cause),
            Ok(Ok(())) => progress.record_success(command, &author, catalog.has_acls()),
            Err(error) => result = Err(SyncError::Transient(error)),
        }
    }
    result
}

/// Marks the registrations up to `version` as synced and persists their tags. From then on, the
/// catalog's tags take precedence for instances with `EnableTagOverride`.
async fn confirm_tags(local: &Local, version: u64, rejected_commands: &[Blocked]) {
    let service = |blocked: &Blocked| match &blocked.command {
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
        Command::Register(Registration { checks, .. }) if checks.is_empty() => {
            "node info".to_owned()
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
