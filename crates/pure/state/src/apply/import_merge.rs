//! Adds the instances of a large update all at once, if every one of them is new.
//!
//! Staging sorts the update's keys for each table. Publication then sets the rows' Raft indexes and
//! merges each list into its table, instead of searching the table for every row. No row is in a
//! table before that, so readers need no filter.
//!
//! Whether an update takes this path depends only on the patch and on the store at publication.
//! The effect equals that of [`import_addition::add`] for each instance in turn.

use std::sync::Arc;

use model::{Indexed, Node, Scope, import_quota::ImportUsage};

use super::{
    catalog,
    import_addition::{self, INDEX_ENTRY},
    transaction::Transaction,
    virtual_addresses,
};
use crate::{
    Key, Store, TableId, Touched,
    import_state::{
        key_order::{KeyOrder, SortedKeys},
        prepared::{PreparedCheck, PreparedInstance, PreparedPatch},
    },
    import_usage::Arithmetic,
    keys::IndexKeys,
    table::Table,
};

/// Minimum number of instances for which sorting is worthwhile. Small in tests.
const MIN_INSTANCES: usize = if cfg!(test) { 2 } else { 64 };

/// The relation of an instance's node to the store and to the preceding instances.
#[derive(Clone, Copy, PartialEq, Eq)]
enum NodeState {
    New,
    Unchanged,
    MayDiffer,
}

/// Adds a part that is being staged to the `order` of the preceding ones. Returns `None` if the
/// update is unlikely to be merged.
pub(super) fn stage(
    store: &Store,
    mut order: KeyOrder,
    rows: &mut [PreparedInstance],
) -> Option<KeyOrder> {
    if rows.first().is_some_and(|row| !import_addition::is_new(store, row)) {
        return None;
    }
    order.add_part(rows);
    // Share equal nodes, so that publication needs to compare only their pointers.
    let mut previous: Option<&PreparedInstance> = None;
    for row in rows {
        let repeated = previous.filter(|it| it.node_key == row.node_key).map(|it| &it.node);
        if let Some(node) = repeated.or_else(|| store.nodes.get(&row.node_key))
            && node.same_content(&row.node)
        {
            row.node = Arc::clone(node);
        }
        previous = Some(row);
    }
    Some(order)
}

/// Writes and takes all upserts of `parts`, if they are new and fit into `available`. Otherwise
/// changes nothing. `order` covers any number of leading parts.
pub(super) fn take_new(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    available: ImportUsage,
    mut order: KeyOrder,
    parts: &mut [PreparedPatch],
) {
    let rows = || parts.iter().flat_map(|part| &part.upserts);
    let mut samples = parts.iter().filter_map(|part| part.upserts.first());
    if rows().count() < MIN_INSTANCES || !samples.all(|it| import_addition::is_new(tx.store, it)) {
        return;
    }
    let charge = rows().try_fold(ImportUsage::default(), |sum, row| {
        row.is_self_contained.then(|| sum.plus(row.charge))
    });
    if charge.is_none_or(|charge| !charge.fits(available)) {
        return;
    }
    for part in parts.iter().skip(order.part_count) {
        order.add_part(&part.upserts);
    }
    let mut replaces_rows = order.has_duplicates();
    tx.store.services.rows.for_common(&order.services, |_, _| replaces_rows = true);
    tx.store.checks.rows.for_common(&order.checks, |_, _| replaces_rows = true);
    if replaces_rows {
        return;
    }
    let nodes: Vec<&Arc<Node>> = rows().map(|row| &row.node).collect();
    let states = node_states(tx.store, &order.nodes, &nodes);
    let rows = parts.iter_mut().flat_map(|part| std::mem::take(&mut part.upserts));
    write(tx, scope, order, rows, &states);
}

fn node_states(store: &Store, keys: &[(Key, usize)], nodes: &[&Arc<Node>]) -> Vec<NodeState> {
    let compare = |one: &Arc<Node>, other: &Arc<Node>| {
        if Arc::ptr_eq(one, other) { NodeState::Unchanged } else { NodeState::MayDiffer }
    };
    let mut states = vec![NodeState::MayDiffer];
    states.extend(nodes.windows(2).map(|pair| compare(pair[0], pair[1])));
    for (_, first) in keys {
        states[*first] = NodeState::New;
    }
    store.nodes.rows.for_common(keys, |first, stored| {
        states[*first] = compare(nodes[*first], &stored.value);
    });
    states
}

fn write(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    mut order: KeyOrder,
    rows: impl Iterator<Item = PreparedInstance>,
    states: &[NodeState],
) {
    let index = tx.index();
    let mut nodes = vec![None; order.instance_count];
    let mut services = Vec::with_capacity(order.instance_count);
    let mut checks = Vec::with_capacity(order.check_count);
    let mut other_nodes = Vec::new();
    let mut charge = ImportUsage::default();
    tx.added.reserve(4 * (order.instance_count + order.check_count));
    for (number, mut row) in rows.enumerate() {
        charge = charge.plus(row.charge.minus(row.node_charge));
        match states[number] {
            NodeState::New => {
                charge = charge.plus(row.node_charge);
                nodes[number] = Some(row.node);
                touch(&mut tx.added, TableId::Nodes, row.node_key);
                touch(&mut tx.added, TableId::NodesById, row.node_id_key);
            }
            NodeState::Unchanged => {}
            NodeState::MayDiffer => other_nodes.push(row.node),
        }
        // An imported instance has a virtual IP only for its mesh destination.
        let IndexKeys { by_name, by_destination, by_kind } = row.index_keys;
        if by_destination.is_some() {
            virtual_addresses::tag_virtual_addresses(tx, scope, Arc::make_mut(&mut row.service));
        }
        services.push(Some(row.service));
        touch(&mut tx.added, TableId::Services, row.service_key);
        for PreparedCheck { key, row, by_instance, by_status } in row.checks {
            checks.push(Some(row));
            touch(&mut tx.added, TableId::Checks, key);
            touch(&mut tx.added, TableId::ChecksByInstance, by_instance);
            touch(&mut tx.added, TableId::ChecksByStatus, by_status);
        }
        // The change feed finds the instance through these entries.
        touch(&mut tx.touched, TableId::ServicesByName, by_name);
        touch(&mut tx.touched, TableId::ServicesByDestination, by_destination);
        touch(&mut tx.touched, TableId::ServicesByKind, by_kind);
    }

    let store = &mut *tx.store;
    store.import_usage.add(scope, charge);
    merge_rows(&mut store.nodes, index, order.nodes, nodes);
    merge_rows(&mut store.services, index, order.services, services);
    merge_rows(&mut store.checks, index, order.checks, checks);
    order.nodes_by_id.retain(|(_, number)| states[*number] == NodeState::New);
    let entry: &Arc<()> = &INDEX_ENTRY;
    for (table, keys) in [
        (&mut store.nodes_by_id, order.nodes_by_id),
        (&mut store.services_by_name, order.services_by_name),
        (&mut store.services_by_destination, order.services_by_destination),
        (&mut store.services_by_kind, order.services_by_kind),
        (&mut store.checks_by_instance, order.checks_by_instance),
        (&mut store.checks_by_status, order.checks_by_status),
    ] {
        table.add_sorted(index, keys.into_iter().map(|(key, _)| (key, Arc::clone(entry))));
    }
    // Write these last, because they may be later versions of the new nodes.
    for node in other_nodes {
        catalog::put_node(tx, scope, Arc::unwrap_or_clone(node));
    }
}

fn touch(list: &mut Vec<Touched>, table: TableId, key: impl Into<Option<Key>>) {
    list.extend(key.into().map(|key| Touched { table, key }));
}

/// Adds the row that each key refers to, unless it is `None`.
fn merge_rows<V: Indexed>(
    table: &mut Table<V>,
    index: u64,
    keys: SortedKeys,
    mut rows: Vec<Option<Arc<V>>>,
) {
    let sorted = keys.into_iter().filter_map(|(key, number)| {
        let mut row = rows[number].take()?;
        Arc::make_mut(&mut row).set_indexes(index, index);
        Some((key, row))
    });
    table.add_sorted(index, sorted);
}
