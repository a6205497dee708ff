//! Sessions with the locks that they hold.

use std::sync::Arc;

use model::{
    Session, Str, Tenancy,
    acl::{Access, Permission, Resource},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::permissions::describe_missing;

/// Maximum number of locked keys that are named for one session.
const MAX_LISTED_LOCKS: usize = 10;

/// A session, its locks, and the caller's permission to end it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    pub session: Arc<Session>,
    /// The first locked keys that the caller can read.
    pub locks: Vec<Str>,
    /// Number of locked keys that the caller can read.
    pub lock_count: usize,
    /// `true` if the caller cannot read every possible key, so the session may hold more locks.
    pub may_hide_locks: bool,
    /// The permission needed to end the session, if the caller lacks it.
    pub missing_permission: Option<Str>,
}

impl SessionRow {
    /// Returns the readable sessions by node, then by name.
    pub(super) fn list(reader: &Reader<'_>, tenancy: &Tenancy) -> Vec<Self> {
        let mut sessions = reader.query(&query::SessionList { tenancy: tenancy.clone() });
        sessions.sort_by(|a, b| (&a.node, &a.name).cmp(&(&b.node, &b.name)));
        sessions.into_iter().map(|session| Self::read(reader, session)).collect()
    }

    pub(super) fn read(reader: &Reader<'_>, session: Arc<Session>) -> Self {
        let tenancy = session.tenancy();
        let read_all = Permission::prefixed(Resource::Key, Access::Read, &tenancy, &"".into());
        let end =
            Permission::named(Resource::Session, Access::Write, &tenancy, session.node.as_shared());
        let locked = reader.query(&query::SessionLocks { tenancy, id: session.id.clone() });
        Self {
            session,
            locks: locked.iter().take(MAX_LISTED_LOCKS).cloned().collect(),
            lock_count: locked.len(),
            may_hide_locks: reader.missing_permission(&read_all).is_some(),
            missing_permission: reader.missing_permission(&end).map(describe_missing),
        }
    }
}
