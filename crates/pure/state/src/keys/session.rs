//! Key layouts of sessions and locks. Session IDs are case-insensitive UUIDs.

use model::{KvEntry, NodeName, Scope, Session, Tenancy, tenancy::ALL_NAMESPACES};

use super::fold_case;
use crate::Key;

pub fn session_key(tenancy: &Tenancy, id: &str) -> Key {
    Key::of(&[&tenancy.partition, &tenancy.namespace, &fold_case(id)])
}

/// Returns the key prefix of the sessions in a namespace. For [`ALL_NAMESPACES`], returns the
/// prefix of the whole partition.
pub(crate) fn session_prefix(tenancy: &Tenancy) -> Key {
    match &*tenancy.namespace {
        ALL_NAMESPACES => Key::of(&[&tenancy.partition]),
        namespace => Key::of(&[&tenancy.partition, namespace]),
    }
}

/// Primary and secondary index keys of a session.
pub(crate) struct SessionKeys {
    pub(crate) primary: Key,
    pub(crate) by_node: Key,
    pub(crate) by_check: Vec<Key>,
}

pub(crate) fn session_keys(session: &Session) -> SessionKeys {
    let Session { id, node, partition, namespace, .. } = session;
    let id = fold_case(id);
    let node = NodeName::of(node).key();
    let check_index_key = |(check_namespace, check): (model::Str, &model::Str)| {
        Key::of(&[partition, &node, &check_namespace, &fold_case(check), namespace, &id])
    };
    SessionKeys {
        primary: session_key(&session.tenancy(), &id),
        by_node: Key::of(&[partition, &node, namespace, &id]),
        by_check: session.all_checks().map(check_index_key).collect(),
    }
}

/// Returns the `sessions_by_node` prefix of a node's sessions in one namespace. For
/// [`ALL_NAMESPACES`], the prefix covers all namespaces.
pub(crate) fn node_sessions_prefix(tenancy: &Tenancy, node: &str) -> Key {
    match &*tenancy.namespace {
        ALL_NAMESPACES => Key::of(&[&tenancy.partition, &NodeName::of(node).key()]),
        namespace => Key::of(&[&tenancy.partition, &NodeName::of(node).key(), namespace]),
    }
}

/// Converts a `sessions_by_node` key to the session's key.
pub(crate) fn session_key_from_node_index(index: &Key) -> Option<Key> {
    index.pick::<4>(&[0, 2, 3])
}

/// Returns the index prefix of the sessions that depend on a check.
pub(crate) fn check_sessions_prefix(scope: &Scope, node: &str, namespace: &str, id: &str) -> Key {
    Key::of(&[&scope.partition, &NodeName::of(node).key(), namespace, &fold_case(id)])
}

/// Converts a `sessions_by_check` key to the session's key.
pub(crate) fn session_key_from_check_index(index: &Key) -> Option<Key> {
    index.pick::<6>(&[0, 4, 5])
}

/// Returns the entry's key in the lock index, or `None` if it is not locked.
pub(crate) fn lock_key(entry: &KvEntry) -> Option<Key> {
    let KvEntry { session, key, partition, namespace, .. } = entry;
    (!session.is_empty()).then(|| Key::of(&[partition, namespace, &fold_case(session), key]))
}

/// Returns the index prefix of the locks that a session holds.
pub(crate) fn session_locks_prefix(session: &Session) -> Key {
    Key::of(&[&session.partition, &session.namespace, &fold_case(&session.id)])
}

/// Converts a key of the `locks` table to its [`session_locks_prefix`].
pub(crate) fn session_prefix_of_lock(index: &Key) -> Option<Key> {
    index.head(3)
}

/// Converts a key of the `locks` table to the key of the locked KV entry.
pub(crate) fn kv_key_from_lock_index(index: &Key) -> Option<Key> {
    index.pick::<4>(&[0, 1, 3])
}
