//! Handlers for the commands that write and delete config entries.

use model::{ConfigEntry, Str, Tenancy};

use super::{config_rows, service_exports, transaction::Transaction};
use crate::{ApplyError, Reply};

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
