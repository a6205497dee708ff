//! Writes v2 API service exports and the `exported-services` entry derived from them.

use std::sync::Arc;

use model::{
    ConfigEntry, ServiceExport, Str, Tenancy,
    config_entry::{EntryKind, ExportedServices},
};

use super::{
    config_rows, tenancy,
    transaction::{Transaction, cas_matches},
};
use crate::{
    ApplyError, Command, Key, Reply, Store,
    keys::{config_key, service_export_key},
};

/// Maximum number of resources that an error names.
const MAX_NAMED: usize = 5;

impl Command {
    /// Returns an error if this command changes an `exported-services` entry that the v2 resources
    /// would at once generate again. Marking a user's entry as generated is no such change.
    ///
    /// The leader calls this before it proposes the command, so old logs replay as before.
    pub fn undone_export_error(&self, store: &Store) -> Option<ApplyError> {
        let (partition, name, written) = match self {
            Self::ConfigPut { tenancy, entry, .. } => {
                (&tenancy.partition, entry.name(), Some(ExportedServices::of(entry)?))
            }
            Self::ConfigDelete { tenancy, kind, name, .. } if &**kind == ExportedServices::KIND => {
                (&tenancy.partition, name, None)
            }
            _ => return None,
        };
        let key = config_key(&Tenancy::of_partition(partition), ExportedServices::KIND, name);
        let stored = store.config.get(&key).cloned()?;
        let stored = ExportedServices::of(&stored)?;
        let is_undone = written.is_none_or(|written| {
            ServiceExport::is_managed(written)
                && ServiceExport::is_managed(stored)
                && written.services != stored.services
        });
        let prefix = Key::of(&[partition]);
        let exports = store.service_exports.range(&prefix).take(MAX_NAMED);
        let names: Vec<String> =
            exports.map(|(_, row)| format!("{}/{}", row.value.namespace, row.value.name)).collect();
        (is_undone && !names.is_empty()).then(|| {
            ApplyError::ConfigEntry(format!(
                "nothing was changed, because ExportedServices resources ({}) would generate \
                 exported-services {partition:?} again; change them at \
                 /api/multicluster/v2/exportedservices, or override them by writing the entry \
                 without the Meta key managed-by-controller",
                names.join(", ")
            ))
        })
    }
}

pub(super) fn put(
    tx: &mut Transaction<'_>,
    export: &ServiceExport,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    if let Some(problem) = export.problem() {
        return Err(ApplyError::ServiceExport(problem));
    }
    tenancy::require_tenancy(tx.store, &export.tenancy())?;
    let key = service_export_key(&export.tenancy(), &export.name);
    let mut export = export.clone();
    let stored = tx.store.service_exports.get(&key);
    if !cas_matches(cas, stored.map(|stored| stored.modify_index)) {
        return Ok(Reply::Bool(false));
    }
    if let Some(stored) = stored {
        export.uid = stored.uid.clone();
    }
    let partition = export.partition.clone();
    tx.put_row(|store| &mut store.service_exports, key, export);
    reconcile_exports(tx, &partition)?;
    Ok(Reply::Bool(true))
}

pub(super) fn delete(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    name: &str,
    cas: Option<u64>,
) -> Result<Reply, ApplyError> {
    let key = service_export_key(tenancy, name);
    let stored = tx.store.service_exports.get(&key).map(|stored| stored.modify_index);
    if stored.is_some() && !cas_matches(cas, stored) {
        return Ok(Reply::Bool(false));
    }
    if tx.remove(|store| &mut store.service_exports, &key).is_some() {
        reconcile_exports(tx, &tenancy.partition)?;
    }
    Ok(Reply::Bool(true))
}

/// Regenerates the partition's `exported-services` config entry from its v2 API exports. An entry
/// that a user manages is left unchanged.
fn reconcile_exports(tx: &mut Transaction<'_>, partition: &Str) -> Result<(), ApplyError> {
    let tenancy = Tenancy::of_partition(partition);
    let kind = ExportedServices::KIND;
    let entry = tx.store.config.get(&config_key(&tenancy, kind, partition)).cloned();
    let stored_entry = entry.as_deref().and_then(ExportedServices::of);
    if stored_entry.is_some_and(|entry| !ServiceExport::is_managed(entry)) {
        return Ok(());
    }
    let prefix = Key::of(&[partition]);
    let exports = tx.store.service_exports.range(&prefix);
    let exports: Vec<Arc<ServiceExport>> = exports.map(|(_, row)| row.value.clone()).collect();
    if exports.is_empty() {
        if stored_entry.is_some() {
            config_rows::remove(tx, &tenancy, kind, partition, None)?;
        }
        return Ok(());
    }
    let entry = ServiceExport::to_config_entry(partition, exports.iter().map(|export| &**export));
    let entry = ConfigEntry::ExportedServices(entry);
    config_rows::write(tx, &tenancy, &entry, None)?;
    Ok(())
}

/// Removes a deleted namespace's services from the generated `exported-services` entry, so that a
/// new namespace with the same name is not exported by accident. The change is not validated,
/// because validation must not block the deletion.
pub(super) fn remove_namespace_exports(tx: &mut Transaction<'_>, partition: &str, namespace: &str) {
    let tenancy = Tenancy::of_partition(partition);
    let key = config_key(&tenancy, ExportedServices::KIND, partition);
    let entry = tx.store.config.get(&key).cloned();
    let stored_entry = entry.as_deref().and_then(ExportedServices::of);
    let Some(stored_entry) = stored_entry.filter(|entry| ServiceExport::is_managed(entry)) else {
        return;
    };
    let mut remaining = stored_entry.clone();
    remaining.services.retain(|service| *service.namespace != *namespace);
    if remaining.services.is_empty() {
        tx.remove(|store| &mut store.config, &key);
    } else {
        let remaining = ConfigEntry::ExportedServices(remaining);
        tx.put_row(|store| &mut store.config, key, remaining);
    }
}

/// Regenerates the `exported-services` entry from the v2 API exports, after a user has deleted the
/// entry or marked it as controller-managed.
pub(super) fn reconcile_after_config_change(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
    kind: &str,
) -> Result<(), ApplyError> {
    let partition = &tenancy.partition;
    let exports = tx.store.service_exports.range(&Key::of(&[partition])).next();
    if kind != ExportedServices::KIND || exports.is_none() {
        return Ok(());
    }
    reconcile_exports(tx, partition)
}
