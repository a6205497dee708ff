//! Handlers for the commands that write and delete config entries.

use model::{ConfigEntry, Str, Tenancy};

use super::{config_rows, service_exports, transaction::Transaction};
use crate::{ApplyError, Command, Reply, Store};

/// Tries the write or deletion of a config entry on a copy of the store, and returns its error.
pub fn config_write_error(store: &Store, command: &Command) -> Option<ApplyError> {
    let mut copy = Store { index: store.index + 1, ..store.clone() };
    let tx = &mut Transaction::new(&mut copy);
    match command {
        Command::ConfigPut { tenancy, entry, cas } => put(tx, tenancy, entry, *cas).err(),
        Command::ConfigDelete { tenancy, kind, name, cas } => {
            delete(tx, tenancy, kind, name, *cas).err()
        }
        _ => None,
    }
}

pub(super) fn put(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    entry: &ConfigEntry,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    let reply = config_rows::write(tx, tenancy, entry, cas)?;
    service_exports::reconcile_after_config_change(tx, tenancy, entry.kind())?;
    Ok(reply)
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    kind: &str,
    name: &Str,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    let reply = config_rows::remove(tx, tenancy, kind, name, cas)?;
    service_exports::reconcile_after_config_change(tx, tenancy, kind)?;
    Ok(reply)
}
