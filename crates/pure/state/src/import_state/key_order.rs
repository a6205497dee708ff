//! The keys of an update's rows, in the order of each table.

use super::prepared::PreparedInstance;
use crate::{
    Key,
    key_map::{handled_keys, merge_sorted},
};

/// Ascending keys, each with the number of the first instance or check that has it.
pub(crate) type SortedKeys = Vec<(Key, usize)>;

/// The sorted keys of an update's leading parts. They are a function of those parts alone.
#[derive(Default)]
pub(crate) struct KeyOrder {
    pub(crate) part_count: usize,
    pub(crate) instance_count: usize,
    pub(crate) check_count: usize,
    pub(crate) nodes: SortedKeys,
    pub(crate) nodes_by_id: SortedKeys,
    pub(crate) services: SortedKeys,
    pub(crate) services_by_name: SortedKeys,
    pub(crate) services_by_destination: SortedKeys,
    pub(crate) services_by_kind: SortedKeys,
    pub(crate) checks: SortedKeys,
    pub(crate) checks_by_instance: SortedKeys,
    pub(crate) checks_by_status: SortedKeys,
}

impl KeyOrder {
    pub(crate) fn add_part(&mut self, rows: &[PreparedInstance]) {
        let first = self.instance_count;
        add(&mut self.nodes, first, rows, |it| Some(&it.node_key));
        add(&mut self.nodes_by_id, first, rows, |it| it.node_id_key.as_ref());
        add(&mut self.services, first, rows, |it| Some(&it.service_key));
        let keys = || rows.iter().map(|row| &row.index_keys);
        add(&mut self.services_by_name, first, keys(), |it| Some(&it.by_name));
        add(&mut self.services_by_destination, first, keys(), |it| it.by_destination.as_ref());
        add(&mut self.services_by_kind, first, keys(), |it| it.by_kind.as_ref());

        let first = self.check_count;
        let checks = || rows.iter().flat_map(|row| &row.checks);
        add(&mut self.checks, first, checks(), |it| Some(&it.key));
        add(&mut self.checks_by_instance, first, checks(), |it| Some(&it.by_instance));
        add(&mut self.checks_by_status, first, checks(), |it| Some(&it.by_status));

        self.part_count += 1;
        self.instance_count += rows.len();
        self.check_count += checks().count();
    }

    /// Returns `true` if two instances or two checks have the same key.
    pub(crate) const fn has_duplicates(&self) -> bool {
        self.services.len() < self.instance_count || self.checks.len() < self.check_count
    }
}

/// Adds the keys of `rows`, which are numbered from `first`.
fn add<'r, T: 'r>(
    sorted: &mut SortedKeys,
    first: usize,
    rows: impl IntoIterator<Item = &'r T>,
    key: impl Fn(&'r T) -> Option<&'r Key>,
) {
    let keys = (first..).zip(rows).filter_map(|(number, row)| Some((key(row)?.clone(), number)));
    let mut keys: SortedKeys = keys.inspect(|_| handled_keys::record()).collect();
    keys.sort_unstable();
    keys.dedup_by(|next, kept| next.0 == kept.0);
    merge_sorted(sorted, keys);
}
