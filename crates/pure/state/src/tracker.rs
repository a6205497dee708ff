//! What a query read: the `Tracker` inside a [`Reader`] records each row and range that was
//! touched. Nobody lists dependencies by hand.

use std::{cell::RefCell, sync::Arc};

use model::{
    Caller,
    acl::{Authorizer, Lack, Required},
};

use crate::{
    Key, Store, TableId,
    table::{Row, Table},
};

/// Number of dependencies above which a query watches whole tables instead.
const MAX_DEPENDENCIES: usize = 1_000;

/// Something that a query read. It fires when a touched key equals `key` (`exact`) or begins with
/// it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Dependency {
    /// Which table.
    pub table: TableId,
    /// A row's key, or the beginning of a range's keys.
    pub key: Key,
    /// One row, or all rows that begin with `key`.
    pub exact: bool,
}

/// A row that a command wrote or deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touched {
    /// Which table.
    pub table: TableId,
    /// Which row.
    pub key: Key,
}

impl Dependency {
    /// Whether a change of `touched` may change the answer.
    pub fn fires(&self, touched: &Touched) -> bool {
        self.table == touched.table
            && if self.exact { self.key == touched.key } else { touched.key.starts_with(&self.key) }
    }
}

#[derive(Debug, Default)]
struct Tracker {
    /// Whether something was left out that the caller may not see.
    is_cut: bool,
    index: u64,
    dependencies: Vec<Dependency>,
    /// Tables that are depended on as a whole.
    whole: Vec<TableId>,
}

/// One version of the store, read through a tracker.
#[derive(Debug)]
pub struct Reader<'s> {
    pub(crate) store: &'s Store,
    /// The rights of those for whom it is read; `None` for all.
    pub(crate) rights: Option<&'s Authorizer>,
    tracker: RefCell<Tracker>,
}

impl<'s> Reader<'s> {
    /// Begins to read.
    pub fn new(store: &'s Store) -> Self {
        Self { store, rights: None, tracker: RefCell::default() }
    }

    /// Begins to read for somebody with these rights: answers leave out all else.
    pub fn with_rights(store: &'s Store, rights: &'s Authorizer) -> Self {
        Self { rights: Some(rights), ..Self::new(store) }
    }

    /// Whether an answer left something out.
    pub fn is_cut(&self) -> bool {
        self.tracker.borrow().is_cut
    }

    /// Notes whether an answer left something out.
    pub(crate) fn cut(&self, is_cut: bool) {
        self.tracker.borrow_mut().is_cut |= is_cut;
    }

    /// What those for whom it is read lack for something; `None` if they may do it.
    pub fn lack(&self, required: &Required) -> Option<Lack> {
        let rights = self.rights?;
        required.check(&Caller::ANONYMOUS, &|right| rights.allows(right)).err()
    }

    /// The version that is read.
    pub const fn store(&self) -> &'s Store {
        self.store
    }

    /// One row.
    pub(crate) fn get<V>(&self, table: &'s Table<V>, key: &Key) -> Option<&'s Arc<V>> {
        self.record(table.id, key, true, table.index_of(key));
        table.get(key)
    }

    /// All rows whose keys begin with `prefix`.
    pub(crate) fn range<V>(&self, table: &'s Table<V>, prefix: &Key) -> Vec<(&'s Key, &'s Arc<V>)> {
        let rows: Vec<(&Key, &Row<V>)> = table.range(prefix).collect();
        let newest = rows.iter().map(|(_, row)| row.index).max().unwrap_or(0);
        self.record(table.id, prefix, false, newest.max(table.deleted_below(prefix)));
        rows.into_iter().map(|(key, row)| (key, &row.value)).collect()
    }

    /// Depends on all rows whose keys begin with `prefix`, without looking at each.
    pub(crate) fn watch<V>(&self, table: &Table<V>, prefix: &Key) {
        self.record(table.id, prefix, false, table.newest_below(prefix));
    }

    fn record(&self, table: TableId, key: &Key, exact: bool, index: u64) {
        let mut tracker = self.tracker.borrow_mut();
        tracker.index = tracker.index.max(index);
        if tracker.whole.contains(&table) {
            return;
        }
        tracker.dependencies.push(Dependency { table, key: key.clone(), exact });
        if tracker.dependencies.len() > MAX_DEPENDENCIES {
            let tracker = &mut *tracker;
            // They may be a few rows that were read again and again, as the defaults of proxies.
            unite(&mut tracker.dependencies);
            // Otherwise each row that follows would have all of them compared again.
            if tracker.dependencies.len() > MAX_DEPENDENCIES / 2 {
                widen(&mut tracker.dependencies);
                tracker.whole =
                    tracker.dependencies.iter().map(|dependency| dependency.table).collect();
            }
        }
    }

    /// The answer's index (never 0) and what it depends on.
    pub fn finish(self) -> (u64, Vec<Dependency>) {
        let mut tracker = self.tracker.into_inner();
        unite(&mut tracker.dependencies);
        // A fresh table answers with the restored base, so that clients of the old cluster are not
        // left waiting.
        (tracker.index.max(self.store.base).max(1), tracker.dependencies)
    }
}

fn unite(dependencies: &mut Vec<Dependency>) {
    dependencies.sort();
    dependencies.dedup();
}

/// Replaces all dependencies on a table by one on the whole table.
fn widen(dependencies: &mut Vec<Dependency>) {
    let mut tables: Vec<TableId> = dependencies.iter().map(|d| d.table).collect();
    tables.sort();
    tables.dedup();
    *dependencies = tables
        .into_iter()
        .map(|table| Dependency { table, key: Key::of(&[]), exact: false })
        .collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What an answer depends on for which this many rows were read, each of them so many times.
    fn dependencies(rows: usize, times: usize) -> Vec<Dependency> {
        let store = Store::default();
        let reader = Reader::new(&store);
        for number in (0..rows).cycle().take(rows * times) {
            reader.get(&store.kv, &Key::of(&[&number.to_string()]));
        }
        reader.finish().1
    }

    #[test]
    fn rows_that_are_read_again_and_again_are_watched_by_themselves() {
        assert_eq!(dependencies(3, 5_000).len(), 3);
        assert_eq!(dependencies(400, 50).len(), 400);
    }

    #[test]
    fn instead_of_very_many_rows_their_table_is_watched() {
        let [whole] = &dependencies(5_000, 1)[..] else { panic!("there is more than one") };
        let touched = Touched { table: TableId::Kv, key: Key::of(&["never read"]) };
        assert!(whole.fires(&touched));
    }
}
