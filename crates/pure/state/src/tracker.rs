//! Dependency tracking for queries. The `Tracker` inside a [`Reader`] records every row and range
//! that is read, so dependencies are never listed by hand.

use std::{cell::RefCell, sync::Arc};

use model::{
    Caller,
    acl::{Authorizer, MissingPermission, Required},
};

use crate::{
    Key, Store, TableId,
    table::{Row, Table},
};

/// Maximum number of individual dependencies. A query that exceeds it watches the tables that it
/// read most from as a whole.
const MAX_DEPENDENCIES: usize = 1_000;

/// A row or key range that a query read. A change triggers the dependency if the changed key equals
/// `key` or, unless `exact` is set, starts with it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dependency {
    pub table: TableId,
    /// A row's key, or the prefix of a range.
    pub key: Key,
    /// If `true`, the dependency is the single row at `key`; otherwise it is all rows with `key` as
    /// their prefix.
    pub exact: bool,
}

/// Identifies a row that a command wrote or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touched {
    pub table: TableId,
    pub key: Key,
}

impl Dependency {
    /// Returns `true` if a change to `touched` may change the query's result.
    pub fn is_triggered_by(&self, touched: &Touched) -> bool {
        self.table == touched.table
            && if self.exact { self.key == touched.key } else { touched.key.starts_with(&self.key) }
    }
}

#[derive(Debug, Default)]
struct Tracker {
    /// Set if ACLs removed anything from the result.
    filtered_by_acls: bool,
    /// Set if the reader computes only the result's index, and records no dependencies.
    is_index_only: bool,
    index: u64,
    dependencies: Vec<Dependency>,
    /// Tables on which the query depends as a whole, because it read too many individual rows.
    whole_tables: Vec<TableId>,
}

/// Read access to one version of the store. It records the rows and ranges that a query reads, and
/// holds the caller's ACL permissions.
#[derive(Debug)]
pub struct Reader<'s> {
    pub(crate) store: &'s Store,
    /// The caller's permissions; `None` if unrestricted.
    pub(crate) authorizer: Option<&'s Authorizer>,
    tracker: RefCell<Tracker>,
}

impl<'s> Reader<'s> {
    /// Creates an unrestricted reader.
    pub fn new(store: &'s Store) -> Self {
        Self { store, authorizer: None, tracker: RefCell::default() }
    }

    /// Creates a reader whose results are filtered by these permissions.
    pub fn with_authorizer(store: &'s Store, authorizer: &'s Authorizer) -> Self {
        Self { authorizer: Some(authorizer), ..Self::new(store) }
    }

    /// Creates an unrestricted reader that computes the index but records no dependencies.
    pub(crate) fn index_only(store: &'s Store) -> Self {
        let tracker = Tracker { is_index_only: true, ..Tracker::default() };
        Self { store, authorizer: None, tracker: RefCell::new(tracker) }
    }

    /// Returns `true` if ACLs removed anything from a result.
    pub fn filtered_by_acls(&self) -> bool {
        self.tracker.borrow().filtered_by_acls
    }

    /// Marks the result as filtered by ACLs if `filtered_by_acls` is `true`. The mark is never
    /// cleared.
    pub fn mark_filtered(&self, filtered_by_acls: bool) {
        self.tracker.borrow_mut().filtered_by_acls |= filtered_by_acls;
    }

    /// Returns the permission that the caller lacks for `required`, if any.
    pub fn missing_permission(&self, required: &Required) -> Option<MissingPermission> {
        let authorizer = self.authorizer?;
        required.check(&Caller::ANONYMOUS, &|permission| authorizer.allows(permission)).err()
    }

    /// Returns the version of the store being read.
    pub const fn store(&self) -> &'s Store {
        self.store
    }

    pub(crate) fn get<V>(&self, table: &'s Table<V>, key: &Key) -> Option<&'s Arc<V>> {
        self.record(table.id, key, true, table.index_of(key));
        table.get(key)
    }

    /// Returns all rows whose keys begin with `prefix`, and records the dependency.
    pub(crate) fn range<V>(&self, table: &'s Table<V>, prefix: &Key) -> Vec<(&'s Key, &'s Arc<V>)> {
        let rows: Vec<(&Key, &Row<V>)> = table.range(prefix).collect();
        let newest = rows.iter().map(|(_, row)| row.index).max().unwrap_or(0);
        self.record(table.id, prefix, false, newest.max(table.max_deletion_index_below(prefix)));
        rows.into_iter().map(|(key, row)| (key, &row.value)).collect()
    }

    /// Records a dependency on all rows under `prefix`, without scanning them.
    pub(crate) fn watch<V>(&self, table: &Table<V>, prefix: &Key) {
        self.record(table.id, prefix, false, table.max_index_below(prefix));
    }

    /// Returns `true` if any key begins with `prefix`, and records the dependency.
    pub(crate) fn has_rows<V>(&self, table: &Table<V>, prefix: &Key) -> bool {
        self.watch(table, prefix);
        table.range(prefix).next().is_some()
    }

    /// Runs `read` without ACL filtering, and records one dependency that must cover all its rows.
    pub(crate) fn with_dependency<T>(
        &self,
        dependency: Dependency,
        read: impl FnOnce(&Self) -> T,
    ) -> T {
        let inner = Self::index_only(self.store);
        let result = read(&inner);
        self.depend_on(dependency, inner.finish().0);
        result
    }

    pub(crate) fn depend_on(&self, Dependency { table, key, exact }: Dependency, index: u64) {
        self.record(table, &key, exact, index);
    }

    fn record(&self, table: TableId, key: &Key, exact: bool, index: u64) {
        let mut tracker = self.tracker.borrow_mut();
        tracker.index = tracker.index.max(index);
        if tracker.is_index_only || tracker.whole_tables.contains(&table) {
            return;
        }
        tracker.dependencies.push(Dependency { table, key: key.clone(), exact });
        if tracker.dependencies.len() > MAX_DEPENDENCIES {
            let tracker = &mut *tracker;
            // Deduplicate first: the list may hold only a few rows that were read repeatedly, such
            // as `proxy-defaults`.
            deduplicate(&mut tracker.dependencies);
            // Switch to whole-table dependencies unless deduplication halved the list. Otherwise
            // every further row could trigger another sort.
            while tracker.dependencies.len() > MAX_DEPENDENCIES / 2
                && let Some(table) = widen_largest_table(&mut tracker.dependencies)
            {
                tracker.whole_tables.push(table);
            }
        }
    }

    /// Returns the result's index (never 0) and its dependencies.
    pub fn finish(self) -> (u64, Vec<Dependency>) {
        let mut tracker = self.tracker.into_inner();
        deduplicate(&mut tracker.dependencies);
        // Report at least the restore index, so that blocking queries from before a restore return.
        (tracker.index.max(self.store.base).max(1), tracker.dependencies)
    }
}

fn deduplicate(dependencies: &mut Vec<Dependency>) {
    dependencies.sort();
    dependencies.dedup();
}

/// Replaces the dependencies on the table that has the most with one on that whole table, and
/// returns the table. Other tables stay narrow: a query that reads many config entries and one node
/// must not wake for every node. The dependencies on each table must be adjacent.
fn widen_largest_table(dependencies: &mut Vec<Dependency>) -> Option<TableId> {
    let by_table = dependencies.chunk_by(|a, b| a.table == b.table);
    let table = by_table.max_by_key(|group| group.len())?.first()?.table;
    dependencies.retain(|dependency| dependency.table != table);
    dependencies.push(Dependency { table, key: Key::of(&[]), exact: false });
    Some(table)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads each of `rows` rows `times` times and returns the recorded dependencies.
    fn dependencies(rows: usize, times: usize) -> Vec<Dependency> {
        let store = Store::default();
        let reader = Reader::new(&store);
        for number in (0..rows).cycle().take(rows * times) {
            reader.get(&store.kv, &Key::of(&[&number.to_string()]));
        }
        reader.finish().1
    }

    #[test]
    fn repeatedly_read_rows_are_watched_individually() {
        assert_eq!(dependencies(3, 5_000).len(), 3);
        assert_eq!(dependencies(400, 50).len(), 400);
    }

    #[test]
    fn widening_spares_tables_with_few_dependencies() {
        let store = Store::default();
        let reader = Reader::new(&store);
        reader.get(&store.nodes, &Key::of(&["read"]));
        for number in 0..5_000 {
            reader.get(&store.kv, &Key::of(&[&number.to_string()]));
        }
        let dependencies = reader.finish().1;
        let wakes = |table, key| {
            let touched = Touched { table, key: Key::of(&[key]) };
            dependencies.iter().any(|dependency| dependency.is_triggered_by(&touched))
        };
        assert!(wakes(TableId::Kv, "unread") && wakes(TableId::Nodes, "read"));
        assert!(!wakes(TableId::Nodes, "unread"));
    }

    #[test]
    fn too_many_rows_widen_to_table_watch() {
        let [whole] = &dependencies(5_000, 1)[..] else {
            panic!("expected exactly one dependency")
        };
        let touched = Touched { table: TableId::Kv, key: Key::of(&["never read"]) };
        assert!(whole.is_triggered_by(&touched));
    }
}
