//! Derives the changed instances and groups from the rows that a command touched.

use model::{NodeService, Scope};

use super::group::InstanceGroup;
use crate::{
    Dependency, Key, Store, TableId, Touched,
    feed_history::{GroupBy, History},
    keys::{fold_case, index_keys},
};

/// The part of an instance that changed. Each variant implies the later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Membership,
    Registration,
    Health,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Change {
    by: GroupBy,
    key: Key,
    extent: Extent,
}

/// Adds the changes of the command that was just applied to the feed, and its groups to `touched`.
pub(crate) fn record_changes(store: &mut Store, touched: &mut Vec<Touched>) {
    let changes = changed_instances(store, touched);
    let mut rest = changes.as_slice();
    while let Some(first) = rest.first()
        && let Some(prefix) = first.key.head(if first.by == GroupBy::Kind { 3 } else { 4 })
    {
        let count = rest.partition_point(|it| it.by == first.by && it.key.starts_with(&prefix));
        let (in_group, later) = rest.split_at(count);
        rest = later;
        let group = InstanceGroup { by: first.by, prefix };
        append_history(store, &group, in_group);
        let Dependency { table, key, .. } = group.dependency();
        touched.push(Touched { table, key });
        if group.by == GroupBy::Destination && in_group.iter().any(|it| it.extent < Extent::Health)
        {
            touched.push(Touched { table: TableId::MeshRegistrations, key: group.prefix });
        }
    }
}

/// Returns one change for each instance and group, sorted by group.
fn changed_instances(store: &Store, touched: &[Touched]) -> Vec<Change> {
    let mut changes = Vec::new();
    // Collect the keys of the changed peers, nodes and instances. Each is a prefix of the keys in
    // `services`, and so selects the affected instances.
    let mut owners: Vec<(Key, Extent)> = Vec::new();
    for Touched { table, key } in touched {
        let membership = |by| Change { by, key: key.clone(), extent: Extent::Membership };
        match table {
            // A touched index entry names its group, even if the instance has just left that group.
            TableId::ServicesByName => changes.push(membership(GroupBy::Name)),
            TableId::ServicesByDestination => changes.push(membership(GroupBy::Destination)),
            TableId::ServicesByKind => changes.push(membership(GroupBy::Kind)),
            TableId::Nodes | TableId::Services => owners.push((key.clone(), Extent::Registration)),
            TableId::PeerTunnels => owners.push((key.clone(), Extent::Health)),
            TableId::Checks => owners.extend(check_owner(store, key).zip(Some(Extent::Health))),
            TableId::ChecksByInstance if store.checks_by_instance.get(key).is_none() => {
                owners.extend(former_check_owner(key).zip(Some(Extent::Health)));
            }
            _ => {}
        }
    }
    owners.sort_unstable();
    owners.dedup_by(|next, kept| next.0.starts_with(&kept.0) && next.1 >= kept.1);
    for (owner, extent) in &owners {
        for (key, row) in store.services.range(owner) {
            // An instance that this command created was already found through its index entries.
            if row.value.create_index != store.index {
                add_instance(&mut changes, key, &row.value, *extent);
            }
        }
    }
    changes.sort_unstable();
    changes.dedup_by(|next, kept| next.by == kept.by && next.key == kept.key);
    changes
}

/// Returns the key of the node or instance that a stored check belongs to.
fn check_owner(store: &Store, key: &Key) -> Option<Key> {
    let id = &store.checks.get(key)?.service_id;
    if id.is_empty() { key.head(3) } else { Some(key.head(4)?.extended(&[&fold_case(id)])) }
}

/// Returns the key of the node or instance in a removed entry of `checks_by_instance`.
fn former_check_owner(key: &Key) -> Option<Key> {
    let [.., id, _] = key.parts_exact::<6>()?;
    key.head(if id.is_empty() { 3 } else { 5 })
}

fn add_instance(changes: &mut Vec<Change>, key: &Key, service: &NodeService, extent: Extent) {
    let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { return };
    let scope = Scope { partition: partition.into(), peer: peer.into() };
    let keys = index_keys(&scope, &node, service);
    changes.push(Change { by: GroupBy::Name, key: keys.by_name, extent });
    changes.extend(keys.by_destination.map(|key| Change { by: GroupBy::Destination, key, extent }));
    changes.extend(keys.by_kind.map(|key| Change { by: GroupBy::Kind, key, extent }));
}

fn append_history(store: &mut Store, group: &InstanceGroup, changes: &[Change]) {
    let id = (group.by, group.prefix.clone());
    let added_or_removed = changes.iter().filter(|it| it.extent == Extent::Membership).count();
    if added_or_removed > 0 && group.is_empty(store) {
        store.feed.capacity -= store.feed.groups.remove(&id).map_or(0, |history| history.limit);
        return;
    }
    let index = store.index;
    let table = group.table(store).clone();
    let history = store.feed.groups.entry(id).or_insert_with(|| {
        // A group without a history was either unchanged since the store was loaded, or empty. If
        // it was empty, its earlier removals are unknown, so its history starts at this index.
        let existed = table.range(&group.prefix).any(|(_, row)| row.index < index);
        let history = History::starting_at(if existed { 0 } else { index });
        store.feed.capacity += history.limit;
        history
    });
    store.feed.capacity -= history.limit;
    history.resize(added_or_removed, |max| table.range(&group.prefix).take(max).count());
    store.feed.capacity += history.limit;
    history.record(index, changes.iter().map(|change| &change.key));
}
