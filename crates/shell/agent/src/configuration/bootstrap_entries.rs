//! Writes the config entries defined in `config_entries.bootstrap`. An entry is written only if the
//! store has no entry of the same kind and name.

use std::time::Duration;

use failures::Failure;
use model::{Caller, ConfigEntry, Str, Tenancy};
use server::{ClusterClient, RpcError};
use state::{Accepted, ApplyError, Command, query};

/// Delay between retries.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// A bootstrap config entry that has not been written yet.
struct PendingEntry {
    kind: String,
    name: Str,
    command: Command,
    /// `true` once a warning has been logged about this entry.
    has_warned: bool,
}

/// Writes each entry once there is a leader and its partition exists. Rejected entries are logged.
pub(crate) async fn write(entries: Vec<ConfigEntry>, cluster: &ClusterClient) {
    let mut pending: Vec<PendingEntry> = entries.into_iter().map(PendingEntry::new).collect();
    loop {
        let mut remaining = Vec::new();
        for mut entry in pending {
            if !entry.try_write(cluster).await {
                remaining.push(entry);
            }
        }
        if remaining.is_empty() {
            return;
        }
        pending = remaining;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl PendingEntry {
    fn new(entry: ConfigEntry) -> Self {
        let kind = entry.kind().to_owned();
        let name = entry.name().to_owned();
        let entry_tenancy = entry.tenancy();
        let partition = entry_tenancy.partition().clone();
        let namespace = entry_tenancy.namespace().clone();
        let tenancy = Tenancy { partition, namespace };
        // A CAS index of 0 only creates, so an existing entry is left unchanged.
        let command = Command::ConfigPut { tenancy, entry, cas: Some(0) };
        Self { kind, name, command, has_warned: false }
    }

    /// Tries to write the entry. Returns `false` if it must be retried.
    async fn try_write(&mut self, cluster: &ClusterClient) -> bool {
        let Self { kind, name, command, has_warned } = self;
        if entry_exists(command, cluster) {
            return true;
        }
        match cluster.command(&Caller::Agent, command.clone()).await {
            Ok(accepted) => {
                Failure::Definition.clear(format_args!("{kind}/{name}"));
                if !matches!(accepted, Accepted::Bool(false)) {
                    tracing::info!(%kind, %name, "wrote a bootstrap config entry");
                }
            }
            // Retry until the partition exists. It may be the agent's own partition, which node
            // registration is also waiting for.
            Err(RpcError::Rejected(ApplyError::UnknownPartition(partition))) => {
                if !std::mem::replace(has_warned, true) {
                    failures::raise!(warn, Failure::Definition, format_args!("{kind}/{name}"), %kind, %name, %partition, "an entry of config_entries.bootstrap is waiting for its partition to be created");
                }
                return false;
            }
            // Only a follower can be denied. It waits until the leader has written the entry, or
            // until it leads.
            Err(error) if error.is_denial() => {
                if !std::mem::replace(has_warned, true) {
                    tracing::warn!(%kind, %name, %error, "a follower cannot write an entry of config_entries.bootstrap; add the entry to the leader's configuration, or grant the permission to acl.tokens.agent");
                }
                return false;
            }
            Err(error) if error.is_retry_safe() => return false,
            // The write is a check-and-set, so it is safe to retry even if it was committed.
            Err(RpcError::OutcomeUnknown(_) | RpcError::Internal(_)) => return false,
            Err(reason) => {
                failures::raise!(error, Failure::Definition, format_args!("{kind}/{name}"), %kind, %name, %reason, "an entry of config_entries.bootstrap was rejected");
            }
        }
        true
    }
}

/// Returns `true` if an entry of that kind and name exists, regardless of its content.
fn entry_exists(command: &Command, cluster: &ClusterClient) -> bool {
    let Command::ConfigPut { tenancy, entry, .. } = command else { return false };
    let kind = entry.kind().into();
    let name = entry.name().clone();
    let query = query::ConfigEntryGet { tenancy: tenancy.clone(), kind, name };
    matches!(cluster.query_stale(&Caller::Agent, &query), Ok(Some(_)))
}
