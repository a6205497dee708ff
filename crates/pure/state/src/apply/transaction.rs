//! Row-level writes, on which the command handlers are built.
//!
//! Blocking queries rely on one invariant: a row keeps its create index, and its modify index rises
//! only when its content changes.

use std::sync::Arc;

use model::{Indexed, Timestamp, change::Change};

use crate::{Key, Store, Touched, import_usage::Charged, local_counts::Counted, table::Table};

/// Write access to the store while one command is applied. A transaction records the rows it
/// changes, so that blocking queries can be woken. It cannot roll back; [`Store::apply`] does that
/// by restoring a copy of the store.
pub(super) struct Transaction<'s> {
    pub(super) store: &'s mut Store,
    pub(super) touched: Vec<Touched>,
    /// The rows written by [`Self::put_added`], which are not in `touched`.
    pub(super) added: Vec<Touched>,
    /// The catalog's entries for the record of changes.
    pub(super) noted: Vec<Change>,
    /// The leader's wall clock in milliseconds, if it differs from the log time.
    pub(super) wall_clock: Option<u64>,
}

impl<'s> Transaction<'s> {
    pub(super) const fn new(store: &'s mut Store) -> Self {
        Self { store, touched: Vec::new(), added: Vec::new(), noted: Vec::new(), wall_clock: None }
    }

    /// Returns the index of the command being applied.
    pub(super) const fn index(&self) -> u64 {
        self.store.index
    }

    /// Returns the wall-clock time that came with the command. It can step backwards, so use
    /// `store.now` to measure durations.
    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.wall_clock.unwrap_or(self.store.now))
    }

    pub(super) fn put<V>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: Key,
        value: impl Into<Arc<V>>,
    ) {
        let index = self.index();
        let table = table(self.store);
        table.put(index, key.clone(), value);
        self.touched.push(Touched { table: table.id, key });
    }

    /// Like [`Self::put`], for a row that affects only an instance that this command adds. The row
    /// wakes blocking queries, but the change feed does not look up its instance.
    pub(super) fn put_added<V>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: Key,
        value: Arc<V>,
    ) {
        let index = self.index();
        let table = table(self.store);
        table.put(index, key.clone(), value);
        self.added.push(Touched { table: table.id, key });
    }

    pub(super) fn remove<V>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: &Key,
    ) -> Option<Arc<V>> {
        let index = self.index();
        let table = table(self.store);
        let removed = table.remove(index, key)?;
        self.touched.push(Touched { table: table.id, key: key.clone() });
        Some(removed)
    }

    /// Writes a row and assigns its `CreateIndex` and `ModifyIndex`, overwriting any values in
    /// `row`. Returns `None` if an identical row is already stored.
    pub(super) fn put_row<V: Indexed>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: Key,
        mut row: V,
    ) -> Option<RowChange<V>> {
        let before = table(self.store).get(&key).cloned();
        if !assign_indexes(&mut row, before.as_deref(), self.index()) {
            return None;
        }
        let after = Arc::new(row);
        self.put(table, key, after.clone());
        Some(RowChange { before, after })
    }

    /// Like [`Self::put_row`] for a node, instance or check. Keeps the usage counts current.
    pub(super) fn put_catalog_row<V: Indexed + Charged + Counted>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: &Key,
        row: V,
    ) -> Option<RowChange<V>> {
        let change = self.put_row(table, key.clone(), row)?;
        self.store.import_usage.record(key, change.before.as_deref(), Some(&*change.after));
        self.store.local_counts.record(key, change.before.as_deref(), Some(&*change.after));
        Some(change)
    }

    /// Like [`Self::remove`] for a node, instance or check. Keeps the usage counts current.
    pub(super) fn remove_catalog_row<V: Charged + Counted>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: &Key,
    ) -> Option<Arc<V>> {
        let removed = self.remove(table, key)?;
        self.store.import_usage.record(key, Some(&*removed), None);
        self.store.local_counts.record(key, Some(&*removed), None);
        Some(removed)
    }
}

/// Previous and new value of a row written by [`Transaction::put_row`].
pub(super) struct RowChange<V> {
    pub(super) before: Option<Arc<V>>,
    pub(super) after: Arc<V>,
}

/// Sets the create and modify indexes of `row` for a write at `index` over `stored`. Returns
/// `false` if the content is unchanged.
pub(super) fn assign_indexes<V: Indexed>(row: &mut V, stored: Option<&V>, index: u64) -> bool {
    let Some(stored) = stored else {
        row.set_indexes(index, index);
        return true;
    };
    let (create, modify) = stored.indexes();
    row.set_indexes(create, modify);
    let is_changed = row != stored;
    if is_changed {
        row.set_indexes(create, index);
    }
    is_changed
}

/// Returns `true` if a check-and-set may proceed. `cas` is the expected `ModifyIndex`, or 0 if the
/// row must not exist.
pub(super) fn cas_matches(cas: Option<u64>, stored: Option<u64>) -> bool {
    cas.is_none_or(|expected| expected == stored.unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use model::Partition;

    use super::*;

    fn partition(description: &str) -> Partition {
        Partition { description: description.into(), ..Partition::builtin() }
    }

    /// Writes a partition at `index`. Returns the stored row's create and modify indexes, and
    /// whether the write wakes blocking queries.
    fn put(store: &mut Store, index: u64, description: &str) -> ((u64, u64), bool) {
        store.index = index;
        let key = Key::of(&["p"]);
        let mut transaction = Transaction::new(store);
        let table: fn(&mut Store) -> &mut Table<Partition> = |store| &mut store.partitions;
        let written = transaction.put_row(table, key.clone(), partition(description)).is_some();
        assert_eq!(written, !transaction.touched.is_empty());
        let row = store.partitions.get(&key).unwrap();
        assert_eq!(*row.description, *description);
        assert_eq!(store.partitions.index_of(&key), row.modify_index);
        (row.indexes(), written)
    }

    #[test]
    fn a_new_row_has_the_index_of_its_command() {
        assert_eq!(put(&mut Store::default(), 5, "a"), ((5, 5), true));
    }

    #[test]
    fn update_keeps_create_index_and_raises_modify_index() {
        let mut store = Store::default();
        put(&mut store, 5, "a");
        assert_eq!(put(&mut store, 7, "b"), ((5, 7), true));
        assert_eq!(put(&mut store, 9, "a"), ((5, 9), true));
    }

    #[test]
    fn identical_write_is_a_no_op() {
        let mut store = Store::default();
        put(&mut store, 5, "a");
        put(&mut store, 7, "b");
        assert_eq!(put(&mut store, 9, "b"), ((5, 7), false));
    }

    #[test]
    fn recreated_row_gets_new_create_index() {
        let mut store = Store::default();
        put(&mut store, 5, "a");
        store.partitions.remove(6, &Key::of(&["p"]));
        assert_eq!(put(&mut store, 7, "a"), ((7, 7), true));
    }
}
