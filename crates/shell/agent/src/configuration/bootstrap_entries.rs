//! `config_entries.bootstrap`: configuration entries from files. Each is written once, unless the
//! store has one of that kind and name.

use std::time::Duration;

use model::{Caller, ConfigEntry, Str, Tenancy};
use server::{ClusterClient, RpcError};
use state::{Accepted, Command, Refusal, query};

/// Time between two rounds of attempts.
const RETRY: Duration = Duration::from_secs(1);

/// An entry that is not written yet.
struct Waiting {
    kind: String,
    name: Str,
    command: Command,
    /// Whether the operator was told that the entry waits for its partition.
    is_told: bool,
}

/// Writes the entries as soon as there is a leader, each once its partition exists. An entry that
/// the store refuses is named in the log.
pub(crate) async fn write(entries: Vec<ConfigEntry>, cluster: &ClusterClient) {
    let mut waiting: Vec<Waiting> = entries.into_iter().map(Waiting::new).collect();
    loop {
        let mut left = Vec::new();
        for mut entry in waiting {
            if !entry.settle(cluster).await {
                left.push(entry);
            }
        }
        if left.is_empty() {
            return;
        }
        waiting = left;
        tokio::time::sleep(RETRY).await;
    }
}

impl Waiting {
    fn new(entry: ConfigEntry) -> Self {
        let (kind, name) = (entry.kind().to_owned(), entry.name().to_owned());
        let place = entry.tenancy();
        let (partition, namespace) = (place.partition().clone(), place.namespace().clone());
        let tenancy = Tenancy { partition, namespace };
        // Index 0 means "only if there is none", so an existing entry stays as it is.
        let command = Command::ConfigPut { tenancy, entry, cas: Some(0) };
        Self { kind, name, command, is_told: false }
    }

    /// Tries to write the entry. True when nothing is left to do for it.
    async fn settle(&mut self, cluster: &ClusterClient) -> bool {
        let Self { kind, name, command, is_told } = self;
        if is_there(command, cluster) {
            return true;
        }
        match cluster.command(&Caller::Agent, command.clone()).await {
            Ok(Accepted::Bool(false)) => {}
            Ok(_) => tracing::info!(%kind, %name, "wrote a configuration entry of the files"),
            // The partition may be this agent's own: then the node, too, waits for it.
            Err(RpcError::Rejected(Refusal::UnknownPartition(partition))) => {
                if !std::mem::replace(is_told, true) {
                    tracing::warn!(%kind, %name, %partition, "an entry of config_entries.bootstrap waits until its partition is created");
                }
                return false;
            }
            Err(error) if error.is_retry_safe() => return false,
            // The write is a check-and-set, so repeating it does no harm.
            Err(RpcError::OutcomeUnknown(_) | RpcError::Internal(_)) => return false,
            Err(reason) => {
                tracing::error!(%kind, %name, %reason, "an entry of config_entries.bootstrap was refused");
            }
        }
        true
    }
}

/// Whether the store has an entry of that kind and name, whatever it says.
fn is_there(command: &Command, cluster: &ClusterClient) -> bool {
    let Command::ConfigPut { tenancy, entry, .. } = command else { return false };
    let (kind, name) = (entry.kind().into(), entry.name().clone());
    let query = query::ConfigEntryGet { tenancy: tenancy.clone(), kind, name };
    matches!(cluster.query_stale(&Caller::Agent, &query), Ok(Some(_)))
}
