//! Creates and invalidates sessions. A session is invalidated by the same command that causes the
//! invalidation, so a lock never outlives its session.

use std::{collections::VecDeque, sync::Arc};

use model::{CheckStatus, HealthCheck, KvEntry, Scope, Session, Str, Tenancy, session::Behavior};

use super::{
    checks::{self, is_critical},
    kv, prepared_query, tenancy,
    transaction::Transaction,
};
use crate::{
    ApplyError, Key, Reply, Store, TableId, Touched,
    keys::{
        SessionKeys, check_key, check_sessions_prefix, kv_key_from_lock_index, node_key,
        node_sessions_prefix, session_key, session_key_from_check_index,
        session_key_from_node_index, session_keys, session_locks_prefix,
    },
};

/// Type of check whose status reflects whether a named session exists.
const SESSION_CHECK_KIND: &str = "session";

pub(super) fn create(tx: &mut Transaction<'_>, session: &Session) -> Result<Reply, ApplyError> {
    tenancy::require_tenancy(tx.store, &session.tenancy())?;
    let scope = Scope::local(&session.partition);
    if tx.store.nodes.get(&node_key(&scope, &session.node)).is_none() {
        return Err(ApplyError::MissingNode);
    }
    for (namespace, id) in session.all_checks() {
        let check = tx.store.checks.get(&check_key(&scope, &session.node, &namespace, id));
        let check = check.ok_or_else(|| ApplyError::MissingCheck(id.clone()))?;
        // A check of type `session` is critical until its session exists, so it must not prevent
        // the session from being created.
        if is_critical(check) && &*check.kind != SESSION_CHECK_KIND {
            return Err(ApplyError::CriticalCheck(id.clone()));
        }
    }
    insert_session(tx, session);
    Ok(Reply::Done)
}

/// Writes a session without validating its node or checks.
pub(super) fn insert_session(tx: &mut Transaction<'_>, session: &Session) {
    let index = tx.index();
    let SessionKeys { primary, by_node, by_check } = session_keys(session);
    tx.put_row(|store| &mut store.sessions, primary, session.clone());
    tx.put(|store| &mut store.sessions_by_node, by_node, ());
    for key in by_check {
        tx.store.sessions_by_check.put(index, key, ());
    }
    update_session_checks(tx, session, CheckStatus::Passing);
}

pub(super) fn destroy(tx: &mut Transaction<'_>, tenancy: &Tenancy, id: &str) -> Reply {
    invalidate_session(tx, &session_key(tenancy, id));
    Reply::Bool(true)
}

pub(super) fn expire(tx: &mut Transaction<'_>, sessions: &[(Tenancy, Str)]) -> Reply {
    for (tenancy, id) in sessions {
        invalidate_session(tx, &session_key(tenancy, id));
    }
    Reply::Done
}

pub(super) fn invalidate_node_sessions(tx: &mut Transaction<'_>, scope: &Scope, node: &str) {
    if scope.is_local() {
        let prefix = node_sessions_prefix(&Tenancy::all_namespaces(&scope.partition), node);
        let rows = tx.store.sessions_by_node.range(&prefix);
        let ended: Vec<Key> =
            rows.filter_map(|(key, _)| session_key_from_node_index(key)).collect();
        ended.iter().for_each(|session| invalidate_session(tx, session));
    }
}

pub(super) fn invalidate_check_sessions(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    check: &HealthCheck,
) {
    detach_from_check(tx, scope, node, check, invalidate_session);
}

/// Unlinks `check` from every session that depends on it, calling `on_session` with each session's
/// key.
fn detach_from_check(
    tx: &mut Transaction<'_>,
    scope: &Scope,
    node: &str,
    check: &HealthCheck,
    mut on_session: impl FnMut(&mut Transaction<'_>, &Key),
) {
    if scope.is_local() {
        let prefix = check_sessions_prefix(scope, node, &check.namespace, &check.check_id);
        let rows = tx.store.sessions_by_check.range(&prefix);
        let rows: Vec<Key> = rows.map(|(key, _)| key.clone()).collect();
        for row in rows {
            // Remove the `sessions_by_check` entry first, so that the session is queued for
            // invalidation only once even if the check fails again.
            tx.store.sessions_by_check.remove_untracked(&row);
            if let Some(session) = session_key_from_check_index(&row) {
                on_session(tx, &session);
            }
        }
    }
}

/// Invalidates a session, and then every session that depends on a check that fails as a result.
/// Uses a queue instead of recursion, so that a long chain of sessions cannot overflow the stack.
pub(super) fn invalidate_session(tx: &mut Transaction<'_>, key: &Key) {
    let mut queue = VecDeque::from([key.clone()]);
    while let Some(next) = queue.pop_front() {
        invalidate_one_session(tx, &next, &mut queue);
    }
}

/// Removes a session, if it still exists, and releases its locks.
fn invalidate_one_session(tx: &mut Transaction<'_>, key: &Key, queue: &mut VecDeque<Key>) {
    let Some(session) = tx.remove(|store| &mut store.sessions, key) else { return };
    let SessionKeys { by_node, by_check, .. } = session_keys(&session);
    let index = tx.index();
    let group = node_sessions_prefix(&session.tenancy(), &session.node);
    tx.store.sessions_by_node.remove_from_group(index, &by_node, &group);
    tx.touched.push(Touched { table: TableId::SessionsByNode, key: by_node });
    by_check.iter().for_each(|key| tx.store.sessions_by_check.remove_untracked(key));
    let locks = session_locks_prefix(&session);
    let rows = tx.store.locks.range(&locks);
    let held: Vec<Key> = rows.filter_map(|(key, _)| kv_key_from_lock_index(key)).collect();
    for key in &held {
        release_lock(tx, key, &session);
    }
    prepared_query::delete_session_queries(tx, &session);
    let scope = Scope::local(&session.partition);
    for check in update_session_checks(tx, &session, CheckStatus::Critical) {
        detach_from_check(tx, &scope, &session.node, &check, |_, key| queue.push_back(key.clone()));
    }
}

fn release_lock(tx: &mut Transaction<'_>, key: &Key, session: &Session) {
    match session.behavior {
        Behavior::Release => {
            if let Some(entry) = tx.store.kv.get(key).cloned() {
                kv::put_entry(tx, KvEntry { session: "".into(), ..KvEntry::clone(&entry) });
            }
        }
        Behavior::Delete => drop(kv::remove_entry(tx, key)),
    }
    let delay = u64::try_from(session.lock_delay().as_millis()).unwrap_or(u64::MAX);
    if delay > 0 {
        let index = tx.index();
        let until = tx.store.now.saturating_add(delay);
        tx.store.lock_delays.put(index, key.clone(), until);
    }
}

pub(super) fn has_expired_lock_delay(store: &Store) -> bool {
    store.lock_delays.rows.values().any(|row| *row.value <= store.now)
}

/// Removes expired lock delays.
pub(super) fn prune_lock_delays(tx: &mut Transaction<'_>) {
    let now = tx.store.now;
    let rows = tx.store.lock_delays.rows.iter();
    let expired: Vec<Key> =
        rows.filter(|(_, row)| *row.value <= now).map(|(key, _)| key.clone()).collect();
    expired.iter().for_each(|key| tx.store.lock_delays.remove_untracked(key));
}

/// Sets the status of the node's session checks that refer to this session's name. Returns the
/// checks that changed.
fn update_session_checks(
    tx: &mut Transaction<'_>,
    session: &Session,
    status: CheckStatus,
) -> Vec<Arc<HealthCheck>> {
    let scope = Scope::local(&session.partition);
    let name = |check: &HealthCheck| check.definition.get("SessionName")?.as_str().map(Str::from);
    let prefix = node_key(&scope, &session.node);
    let rows = tx.store.checks.range(&prefix);
    let matching: Vec<Arc<HealthCheck>> = rows
        .map(|(_, row)| &row.value)
        .filter(|check| {
            &*check.kind == SESSION_CHECK_KIND && name(check).as_ref() == Some(&session.name)
        })
        .cloned()
        .collect();
    let state = if status == CheckStatus::Passing { "in force" } else { "is invalid" };
    let mut changed = Vec::new();
    for check in matching {
        let check = HealthCheck {
            status: status.as_str().into(),
            output: format!("Session '{}' {state}", session.id).into(),
            ..HealthCheck::clone(&check)
        };
        // Cannot fail: a check never outlives its service instance.
        changed.extend(checks::write(tx, &scope, &session.node, check).ok().flatten());
    }
    changed
}

impl Store {
    pub fn session(&self, tenancy: &Tenancy, id: &str) -> Option<&Arc<Session>> {
        self.session_at(&session_key(tenancy, id))
    }

    /// Returns the session stored at `key`, such as a key from [`Touched`].
    pub fn session_at(&self, key: &Key) -> Option<&Arc<Session>> {
        self.sessions.get(key)
    }

    /// Returns all sessions with their keys.
    pub fn sessions(&self) -> impl Iterator<Item = (&Key, &Arc<Session>)> {
        self.sessions.rows.iter().map(|(key, row)| (key, &row.value))
    }
}
