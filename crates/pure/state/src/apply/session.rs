//! Sessions begin, and end with whatever they depend on: in the same command, so that nobody sees a
//! lock whose holder is gone.

use std::{collections::VecDeque, sync::Arc};

use model::{CheckStatus, HealthCheck, KvEntry, Scope, Session, Str, Tenancy, session::Behavior};

use super::Transaction;
use crate::{
    Key, Refusal, Reply, Store, TableId, Touched,
    keys::{
        SessionKeys, check_key, locked_key, locks_of, node_key, session_key, session_keys,
        session_of_check_index, session_of_node_index, sessions_of_check, sessions_of_node,
    },
};

/// The kind of checks that tell whether there is a session of some name.
const OF_SESSION: &str = "session";

impl Transaction<'_> {
    pub(super) fn session_create(&mut self, session: &Session) -> Result<Reply, Refusal> {
        self.require_tenancy(&session.tenancy())?;
        let scope = Scope::local(&session.partition);
        if self.store.nodes.get(&node_key(&scope, &session.node)).is_none() {
            return Err(Refusal::MissingNode);
        }
        for (namespace, id) in session.all_checks() {
            let check = self.store.checks.get(&check_key(&scope, &session.node, &namespace, id));
            let check = check.ok_or_else(|| Refusal::MissingCheck(id.clone()))?;
            // A check that waits for this session does not stand in its way.
            if is_critical(check) && &*check.kind != OF_SESSION {
                return Err(Refusal::CriticalCheck(id.clone()));
            }
        }
        self.begin_session(session);
        Ok(Reply::Done)
    }

    /// Writes a session, whatever it depends on.
    pub(super) fn begin_session(&mut self, session: &Session) {
        let index = self.index();
        let SessionKeys { own, of_node, of_checks } = session_keys(session);
        self.put_row(|store| &mut store.sessions, own, session.clone());
        self.put(|store| &mut store.sessions_by_node, of_node, ());
        for key in of_checks {
            self.store.sessions_by_check.put(index, key, ());
        }
        self.tell_checks(session, CheckStatus::Passing);
    }

    pub(super) fn session_destroy(&mut self, tenancy: &Tenancy, id: &str) -> Reply {
        self.end_session(&session_key(tenancy, id));
        Reply::Bool(true)
    }

    pub(super) fn sessions_expire(&mut self, sessions: &[(Tenancy, Str)]) -> Reply {
        for (tenancy, id) in sessions {
            self.end_session(&session_key(tenancy, id));
        }
        Reply::Done
    }

    pub(super) fn end_sessions_of_node(&mut self, scope: &Scope, node: &str) {
        if scope.is_local() {
            let of_node = sessions_of_node(&Tenancy::everywhere(&scope.partition), node);
            let rows = self.store.sessions_by_node.range(&of_node);
            let ended: Vec<Key> = rows.filter_map(|(key, _)| session_of_node_index(key)).collect();
            ended.iter().for_each(|session| self.end_session(session));
        }
    }

    pub(super) fn end_sessions_of_check(&mut self, scope: &Scope, node: &str, check: &HealthCheck) {
        if scope.is_local() {
            let of_check = sessions_of_check(scope, node, &check.namespace, &check.check_id);
            let rows = self.store.sessions_by_check.range(&of_check);
            let rows: Vec<Key> = rows.map(|(key, _)| key.clone()).collect();
            for row in rows {
                // Without its row, a session waits for its end once, however often the check fails
                // until then.
                self.store.sessions_by_check.forget(&row);
                if let Some(session) = session_of_check_index(&row) {
                    self.end_session(&session);
                }
            }
        }
    }

    /// Ends a session and all that end with it. They stand in a queue, because a chain of them may
    /// be longer than the stack is deep: the end of a session can make a check fail on which others
    /// depend.
    pub(super) fn end_session(&mut self, key: &Key) {
        if let Some(ending) = &mut self.ending {
            ending.push_back(key.clone());
            return;
        }
        self.ending = Some(VecDeque::from([key.clone()]));
        while let Some(next) = self.ending.as_mut().and_then(VecDeque::pop_front) {
            self.end_one_session(&next);
        }
        self.ending = None;
    }

    /// Removes a session, unless it is gone already, and gives up its locks.
    fn end_one_session(&mut self, key: &Key) {
        let Some(session) = self.remove(|store| &mut store.sessions, key) else { return };
        let SessionKeys { of_node, of_checks, .. } = session_keys(&session);
        let (index, group) = (self.index(), sessions_of_node(&session.tenancy(), &session.node));
        self.store.sessions_by_node.remove_from_group(index, &of_node, &group);
        self.touched.push(Touched { table: TableId::SessionsByNode, key: of_node });
        of_checks.iter().for_each(|key| self.store.sessions_by_check.forget(key));
        let locks = locks_of(&session);
        let rows = self.store.locks.range(&locks);
        let held: Vec<Key> = rows.filter_map(|(key, _)| locked_key(key)).collect();
        for key in &held {
            self.give_up(key, &session);
        }
        self.end_queries_of_session(&session);
        self.tell_checks(&session, CheckStatus::Critical);
    }

    fn give_up(&mut self, key: &Key, session: &Session) {
        match session.behavior {
            Behavior::Release => {
                if let Some(entry) = self.store.kv.get(key).cloned() {
                    self.put_entry(KvEntry { session: "".into(), ..KvEntry::clone(&entry) });
                }
            }
            Behavior::Delete => drop(self.remove_entry(key)),
        }
        let delay = u64::try_from(session.lock_delay().as_millis()).unwrap_or(u64::MAX);
        if delay > 0 {
            let (index, until) = (self.index(), self.store.now.saturating_add(delay));
            self.store.lock_delays.put(index, key.clone(), until);
        }
    }

    /// Forgets until when keys could not be locked, where that is over.
    pub(super) fn forget_lock_delays(&mut self) {
        let now = self.store.now;
        let rows = self.store.lock_delays.rows.iter();
        let over: Vec<Key> =
            rows.filter(|(_, row)| *row.value <= now).map(|(key, _)| key.clone()).collect();
        over.iter().for_each(|key| self.store.lock_delays.forget(key));
    }

    /// Sets the checks of the node that tell whether there is a session of this name.
    fn tell_checks(&mut self, session: &Session, status: CheckStatus) {
        let scope = Scope::local(&session.partition);
        let name =
            |check: &HealthCheck| check.definition.get("SessionName")?.as_str().map(Str::from);
        let of_node = node_key(&scope, &session.node);
        let rows = self.store.checks.range(&of_node);
        let told: Vec<Arc<HealthCheck>> = rows
            .map(|(_, row)| &row.value)
            .filter(|check| {
                &*check.kind == OF_SESSION && name(check).as_ref() == Some(&session.name)
            })
            .cloned()
            .collect();
        let state = if status == CheckStatus::Passing { "in force" } else { "is invalid" };
        for check in told {
            let check = HealthCheck {
                status: status.as_str().into(),
                output: format!("Session '{}' {state}", session.id).into(),
                ..HealthCheck::clone(&check)
            };
            // Cannot be refused: the instance of a check is there as long as the check.
            let _ = self.put_check(&scope, &session.node, check);
        }
    }
}

/// Whether a check fails, which ends the sessions that depend on it.
pub(super) fn is_critical(check: &HealthCheck) -> bool {
    &*check.status == CheckStatus::Critical.as_str()
}

impl Store {
    /// A session by its id.
    pub fn session(&self, tenancy: &Tenancy, id: &str) -> Option<&Arc<Session>> {
        self.session_at(&session_key(tenancy, id))
    }

    /// The key of a session's row.
    pub fn session_key(tenancy: &Tenancy, id: &str) -> Key {
        session_key(tenancy, id)
    }

    /// The session of this key, which commands tell when they touch it.
    pub fn session_at(&self, key: &Key) -> Option<&Arc<Session>> {
        self.sessions.get(key)
    }

    /// All sessions, with their keys.
    pub fn sessions(&self) -> impl Iterator<Item = (&Key, &Arc<Session>)> {
        self.sessions.rows.iter().map(|(key, row)| (key, &row.value))
    }
}
