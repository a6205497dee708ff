//! Creates and updates partitions and namespaces, and marks them for deletion. Also provides the
//! checks that reject a write to a partition or namespace that does not exist.

use std::sync::Arc;

use model::{
    Indexed, Namespace, Partition, Str, Tenancy, Timestamp, partitions::InvalidTenancyName,
    tenancy::DEFAULT,
};

use super::transaction::Transaction;
use crate::{ApplyError, Key, Reply, Store, table::Table};

pub(super) fn require_tenancy(store: &Store, tenancy: &Tenancy) -> Result<(), ApplyError> {
    store.require_partition(&tenancy.partition)?;
    require_namespace(store, &tenancy.partition, &tenancy.namespace)
}

pub(super) fn put_partition(
    tx: &mut Transaction<'_>,
    partition: &Partition,
    create: bool,
) -> Result<Reply, ApplyError> {
    partition.validate().map_err(invalid_name_error)?;
    put_tenancy(tx, Partition { deleted_at: None, ..partition.clone() }, create)
}

pub(super) fn delete_partition(tx: &mut Transaction<'_>, name: &Str) -> Result<Reply, ApplyError> {
    mark_for_deletion::<Partition>(tx, &Key::of(&[name]), name)
}

pub(super) fn put_namespace(
    tx: &mut Transaction<'_>,
    namespace: &Namespace,
    create: bool,
) -> Result<Reply, ApplyError> {
    namespace.validate().map_err(invalid_name_error)?;
    tx.store.require_partition(&namespace.partition)?;
    put_tenancy(tx, Namespace { deleted_at: None, ..namespace.clone() }, create)
}

pub(super) fn delete_namespace(
    tx: &mut Transaction<'_>,
    tenancy: &Tenancy,
) -> Result<Reply, ApplyError> {
    let key = Key::of(&[&tenancy.partition, &tenancy.namespace]);
    mark_for_deletion::<Namespace>(tx, &key, &tenancy.namespace)
}

fn put_tenancy<R: TenancyRow>(
    tx: &mut Transaction<'_>,
    row: R,
    create: bool,
) -> Result<Reply, ApplyError> {
    let key = row.key();
    let stored = (R::TABLE)(tx.store).get(&key);
    let is_marked = stored.map(|stored| stored.deleted_at().is_some());
    check_put(R::TYPE_NAME, row.name(), is_marked, create)?;
    tx.put_row(R::TABLE, key, row);
    Ok(Reply::Done)
}

fn mark_for_deletion<R: TenancyRow>(
    tx: &mut Transaction<'_>,
    key: &Key,
    name: &str,
) -> Result<Reply, ApplyError> {
    if name == DEFAULT {
        return Err(ApplyError::TenancyBuiltin(R::TYPE_NAME.into()));
    }
    let now = tx.now();
    let Some(stored) = (R::TABLE)(tx.store).get(key) else { return Ok(Reply::Bool(false)) };
    if stored.deleted_at().is_none() {
        let marked = stored.marked_for_deletion(now);
        tx.put_row(R::TABLE, key.clone(), marked);
    }
    Ok(Reply::Bool(true))
}

/// Common interface of partition and namespace rows.
trait TenancyRow: Indexed {
    /// Name of the type in error messages.
    const TYPE_NAME: &str;
    const TABLE: fn(&mut Store) -> &mut Table<Self>;

    fn key(&self) -> Key;
    fn name(&self) -> &str;
    fn deleted_at(&self) -> Option<Timestamp>;
    /// Returns a copy marked for deletion at `now`.
    fn marked_for_deletion(&self, now: Timestamp) -> Self;
}

impl TenancyRow for Partition {
    const TYPE_NAME: &str = "partition";
    const TABLE: fn(&mut Store) -> &mut Table<Self> = |store| &mut store.partitions;

    fn key(&self) -> Key {
        Key::of(&[&self.name])
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn deleted_at(&self) -> Option<Timestamp> {
        self.deleted_at
    }

    fn marked_for_deletion(&self, now: Timestamp) -> Self {
        Self { deleted_at: Some(now), ..self.clone() }
    }
}

impl TenancyRow for Namespace {
    const TYPE_NAME: &str = "namespace";
    const TABLE: fn(&mut Store) -> &mut Table<Self> = |store| &mut store.namespaces;

    fn key(&self) -> Key {
        Key::of(&[&self.partition, &self.name])
    }

    fn name(&self) -> &str {
        &self.name
    }

    fn deleted_at(&self) -> Option<Timestamp> {
        self.deleted_at
    }

    fn marked_for_deletion(&self, now: Timestamp) -> Self {
        Self { deleted_at: Some(now), ..self.clone() }
    }
}

/// Checks that the namespace exists and is not being deleted. Does not check the partition.
pub(super) fn require_namespace(
    store: &Store,
    partition: &str,
    namespace: &str,
) -> Result<(), ApplyError> {
    if namespace == DEFAULT {
        return Ok(());
    }
    match store.namespaces.get(&Key::of(&[partition, namespace])) {
        None => Err(ApplyError::UnknownNamespace {
            partition: partition.into(),
            namespace: namespace.into(),
        }),
        Some(row) if row.deleted_at.is_some() => {
            Err(deleting_error(Namespace::TYPE_NAME, namespace))
        }
        Some(_) => Ok(()),
    }
}

/// Returns the partitions marked for deletion.
pub fn partitions_pending_deletion(store: &Store) -> Vec<Str> {
    let marked = |row: &&Arc<Partition>| row.deleted_at.is_some();
    let rows = store.partitions.rows.values().map(|row| &row.value);
    rows.filter(marked).map(|row| row.name.clone()).collect()
}

/// Returns the namespaces marked for deletion.
pub fn namespaces_pending_deletion(store: &Store) -> Vec<Tenancy> {
    let marked = |row: &&Arc<Namespace>| row.deleted_at.is_some();
    let tenancy = |row: &Arc<Namespace>| Tenancy {
        partition: row.partition.clone(),
        namespace: row.name.clone(),
    };
    let rows = store.namespaces.rows.values().map(|row| &row.value);
    rows.filter(marked).map(tenancy).collect()
}

impl Store {
    /// Checks that the partition accepts writes.
    ///
    /// # Errors
    /// [`ApplyError::UnknownPartition`] or [`ApplyError::TenancyDeleting`].
    pub fn require_partition(&self, partition: &str) -> Result<(), ApplyError> {
        if partition == DEFAULT {
            return Ok(());
        }
        match self.partitions.get(&Key::of(&[partition])) {
            None => Err(ApplyError::UnknownPartition(partition.into())),
            Some(row) if row.deleted_at.is_some() => {
                Err(deleting_error(Partition::TYPE_NAME, partition))
            }
            Some(_) => Ok(()),
        }
    }

    /// Returns `true` if the partition exists, even if marked for deletion.
    pub fn has_partition(&self, partition: &str) -> bool {
        partition == DEFAULT || self.partitions.get(&Key::of(&[partition])).is_some()
    }

    /// Returns `true` if the namespace exists, even if marked for deletion.
    pub fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        let key = Key::of(&[&tenancy.partition, &tenancy.namespace]);
        &*tenancy.namespace == DEFAULT || self.namespaces.get(&key).is_some()
    }
}

/// Checks that a partition or namespace may be written. `is_marked` is `Some(true)` if the stored
/// row is marked for deletion, and `None` if there is no row.
fn check_put(
    type_name: &str,
    name: &str,
    is_marked: Option<bool>,
    create: bool,
) -> Result<(), ApplyError> {
    match is_marked {
        _ if name == DEFAULT && create => Err(exists_error(type_name, name)),
        _ if name == DEFAULT => Err(ApplyError::TenancyBuiltin(type_name.into())),
        Some(true) => Err(deleting_error(type_name, name)),
        Some(false) if create => Err(exists_error(type_name, name)),
        _ => Ok(()),
    }
}

fn exists_error(type_name: &str, name: &str) -> ApplyError {
    ApplyError::TenancyExists { kind: type_name.into(), name: name.into() }
}

fn deleting_error(type_name: &str, name: &str) -> ApplyError {
    ApplyError::TenancyDeleting { kind: type_name.into(), name: name.into() }
}

fn invalid_name_error(error: InvalidTenancyName) -> ApplyError {
    ApplyError::TenancyName(error.to_string())
}
