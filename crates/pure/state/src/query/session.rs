//! Session queries.

use std::sync::Arc;

use model::{
    NodeName, Session, Str, Tenancy,
    acl::{Access, Permission, Required, Resource},
};
use serde::{Deserialize, Serialize};

use super::{AclVisible, Filter, KeyListPolicy, StoreQuery};
use crate::{
    Reader,
    keys::{
        kv_key_from_lock_index, node_sessions_prefix, session_key, session_key_from_node_index,
        session_locks_prefix, session_prefix,
    },
};

/// Query for a session by ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SessionGet {
    pub tenancy: Tenancy,
    pub id: Str,
}

impl StoreQuery for SessionGet {
    type Rows = Option<Arc<Session>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.get(&reader.store.sessions, &session_key(&self.tenancy, &self.id)).cloned()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain_one(rows, |row| row.is_visible_to(acl.authorizer))
        })
    }
}

/// Query for all sessions.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SessionList {
    pub tenancy: Tenancy,
}

impl StoreQuery for SessionList {
    type Rows = Vec<Arc<Session>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let rows = reader.range(&reader.store.sessions, &session_prefix(&self.tenancy));
        rows.into_iter().map(|(_, session)| session.clone()).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// Query for the names of the keys that a session has locked, in order. It depends only on the
/// session's locks, so other KV writes do not wake it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SessionLocks {
    pub tenancy: Tenancy,
    pub id: Str,
}

impl StoreQuery for SessionLocks {
    type Rows = Vec<Str>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let session = reader.get(&reader.store.sessions, &session_key(&self.tenancy, &self.id));
        let Some(session) = session else { return Vec::new() };
        let rows = reader.range(&reader.store.locks, &session_locks_prefix(session));
        let keys = rows.into_iter().filter_map(|(key, _)| kv_key_from_lock_index(key));
        keys.filter_map(|key| Some(reader.store.kv.get(&key)?.key.clone())).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|query, keys, acl| {
            acl.retain(keys, |key| {
                acl.allows(&Permission::named(Resource::Key, Access::Read, &query.tenancy, key))
            })
        })
    }
}

/// Query for the sessions of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct NodeSessions {
    pub tenancy: Tenancy,
    pub node: NodeName,
}

impl StoreQuery for NodeSessions {
    type Rows = Vec<Arc<Session>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let prefix = node_sessions_prefix(&self.tenancy, &self.node);
        let rows = reader.range(&reader.store.sessions_by_node, &prefix);
        // Sessions are immutable, so the dependency on `sessions_by_node` is sufficient and the
        // sessions can be read untracked.
        let sessions = rows.into_iter().filter_map(|(key, _)| session_key_from_node_index(key));
        sessions.filter_map(|key| reader.store.sessions.get(&key).cloned()).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}
