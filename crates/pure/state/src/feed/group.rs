//! Groups of instances: the unit of the change feed, and of the dependencies of service queries.

use model::{CheckServiceNode, Scope, ServiceKind};

use crate::{
    Dependency, Key, Reader, Store, TableId,
    feed_history::GroupBy,
    keys::{kind_prefix, name_prefix, service_key_from_kind_index, service_key_from_name_index},
    table::Table,
    tunnel_check::checked_instance,
};

/// The instances that share a name, a mesh destination or a kind. An instance is identified by its
/// key in the corresponding secondary index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct InstanceGroup {
    pub(super) by: GroupBy,
    pub(super) prefix: Key,
}

impl InstanceGroup {
    pub fn named(scope: &Scope, namespace: &str, name: &str) -> Self {
        Self { by: GroupBy::Name, prefix: name_prefix(scope, namespace, name) }
    }

    /// Selects the sidecars and Connect-native instances of a service.
    pub fn mesh(scope: &Scope, namespace: &str, destination: &str) -> Self {
        Self { by: GroupBy::Destination, prefix: name_prefix(scope, namespace, destination) }
    }

    /// Selects the proxies or gateways of one kind.
    pub fn of_kind(scope: &Scope, kind: &ServiceKind) -> Self {
        Self { by: GroupBy::Kind, prefix: kind_prefix(scope, kind) }
    }

    /// Returns the sorted keys of the instances that were added, changed or removed after the store
    /// index `cursor`. A change to a node or a node check counts for all instances on the node.
    ///
    /// Returns `None` if the caller must read the whole group: the cursor is older than the history
    /// or newer than `store`, or the group has been empty at some point since.
    pub fn changes_since(&self, store: &Store, cursor: u64) -> Option<Vec<Key>> {
        if cursor < store.feed.loaded_at.max(store.base) || cursor > store.index {
            return None;
        }
        match store.feed.groups.get(&(self.by, self.prefix.clone())) {
            Some(history) => history.since(cursor),
            None => (!self.is_empty(store)).then(Vec::new),
        }
    }

    /// Returns the keys of all instances, in the order of query results.
    pub fn keys(&self, store: &Store) -> Vec<Key> {
        self.table(store).range(&self.prefix).map(|(key, _)| key.clone()).collect()
    }

    pub fn is_empty(&self, store: &Store) -> bool {
        self.table(store).range(&self.prefix).next().is_none()
    }

    /// Returns one instance as it is stored, or `None` if it is not in the group.
    pub fn instance(&self, store: &Store, key: &Key) -> Option<CheckServiceNode> {
        self.table(store).get(key).filter(|_| key.starts_with(&self.prefix))?;
        Reader::index_only(store).instance(&self.service_key(key)?)
    }

    /// Returns all instances, and records one dependency on the group instead of one for each row.
    pub(crate) fn read(&self, reader: &Reader<'_>) -> Vec<CheckServiceNode> {
        reader.with_dependency(self.dependency(), |reader| {
            self.read_all(reader).map(|(_, instance)| instance).collect()
        })
    }

    pub(crate) fn dependency(&self) -> Dependency {
        let table = match self.by {
            GroupBy::Name => TableId::NamedGroups,
            GroupBy::Destination => TableId::MeshGroups,
            GroupBy::Kind => TableId::KindGroups,
        };
        Dependency { table, key: self.prefix.clone(), exact: true }
    }

    pub(super) fn read_all<'s>(
        &self,
        reader: &Reader<'s>,
    ) -> impl Iterator<Item = (&'s Key, CheckServiceNode)> {
        let keys = reader.range(self.table(reader.store), &self.prefix).into_iter();
        keys.filter_map(move |(key, _)| {
            Some((key, checked_instance(reader, &self.service_key(key)?)?))
        })
    }

    pub(super) fn read_one(&self, reader: &Reader<'_>, key: &Key) -> Option<CheckServiceNode> {
        reader.get(self.table(reader.store), key)?;
        checked_instance(reader, &self.service_key(key)?)
    }

    /// Returns the minimum index of a read of this group: the highest floor of the tables that it
    /// reads. Reaping tombstones raises a table's floor.
    ///
    /// `checks` is left out, because its floor is never above that of `checks_by_instance`.
    pub(super) fn floor(&self, store: &Store) -> u64 {
        let rows = store.nodes.floor.max(store.services.floor).max(store.checks_by_instance.floor);
        let tunnels =
            if self.prefix.has_empty_second_part() { 0 } else { store.peer_tunnels.floor };
        rows.max(self.table(store).floor).max(tunnels)
    }

    pub(super) const fn table<'s>(&self, store: &'s Store) -> &'s Table<()> {
        match self.by {
            GroupBy::Name => &store.services_by_name,
            GroupBy::Destination => &store.services_by_destination,
            GroupBy::Kind => &store.services_by_kind,
        }
    }

    fn service_key(&self, key: &Key) -> Option<Key> {
        match self.by {
            GroupBy::Name | GroupBy::Destination => service_key_from_name_index(key),
            GroupBy::Kind => service_key_from_kind_index(key),
        }
    }
}

/// Returns the lowercase node name and service ID in the key of a group's instance.
pub fn node_and_id(key: &Key) -> Option<(String, String)> {
    let mut parts = key.parts();
    let id = parts.pop()?;
    Some((parts.pop()?, id))
}
