//! Session TTL timers. Only the leader runs them, and a new leader restarts them, so no session
//! expires before its TTL.

use std::collections::{BTreeMap, BTreeSet};

use model::Session;
use parking_lot::{Mutex, MutexGuard};
use raft::rt::Instant;
use state::{Key, Store, TableId, Touched};

/// Factor applied to a session's TTL, to tolerate late renewals.
const TTL_MULTIPLIER: u32 = 2;

/// Expiry deadlines of all sessions with a TTL.
#[derive(Debug, Default)]
pub(crate) struct SessionTimers {
    timers: Mutex<Timers>,
}

#[derive(Debug, Default)]
struct Timers {
    deadlines: BTreeMap<Key, Instant>,
    /// The deadlines in order, earliest first.
    queue: BTreeSet<(Instant, Key)>,
    /// Sessions whose expiry is being committed. They can no longer be renewed.
    expiring: BTreeSet<Key>,
}

impl SessionTimers {
    /// Restarts every timer with its full TTL.
    pub(crate) fn restart(&self, store: &Store, now: Instant) {
        *self.lock() = Timers::default();
        self.rescan(store, now);
    }

    /// Stops the timers of deleted sessions and starts timers for new ones.
    pub(crate) fn rescan(&self, store: &Store, now: Instant) {
        let mut timers = self.lock();
        let removed: Vec<Key> = timers
            .deadlines
            .keys()
            .filter(|key| store.session_at(key).is_none())
            .cloned()
            .collect();
        removed.iter().for_each(|key| timers.stop(key));
        for (key, session) in store.sessions() {
            timers.start_if_absent(key, session, now);
        }
    }

    /// Starts or stops the timers of the sessions in `touched`. This is the incremental form of
    /// [`Self::rescan`].
    pub(crate) fn apply_changes(&self, store: &Store, touched: &[Touched], now: Instant) {
        for Touched { key, .. } in touched.iter().filter(|row| row.table == TableId::Sessions) {
            match store.session_at(key) {
                Some(session) => self.lock().start_if_absent(key, session, now),
                None => self.lock().stop(key),
            }
        }
    }

    /// Resets a session's timer. Returns `false` if the session is being expired.
    pub(crate) fn renew(&self, key: &Key, session: &Session, now: Instant) -> bool {
        let mut timers = self.lock();
        if timers.expiring.contains(key) {
            return false;
        }
        timers.stop(key);
        timers.start_if_absent(key, session, now);
        true
    }

    /// Returns the number of running timers.
    pub(crate) fn count(&self) -> usize {
        self.lock().deadlines.len()
    }

    /// Returns the earliest deadline.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.lock().queue.first().map(|(deadline, _)| *deadline)
    }

    /// Takes up to `limit` expired sessions. The caller must pass them to [`Self::finish_expiry`]
    /// afterwards.
    pub(crate) fn take_expired(&self, limit: usize, now: Instant) -> Vec<Key> {
        let mut timers = self.lock();
        let expired: Vec<Key> = timers
            .queue
            .iter()
            .take_while(|(deadline, _)| *deadline <= now)
            .take(limit)
            .map(|(_, key)| key.clone())
            .collect();
        for key in &expired {
            timers.stop(key);
            timers.expiring.insert(key.clone());
        }
        expired
    }

    /// Completes an attempt to expire `sessions`. If the attempt failed, `retry_at` is the time of
    /// the next attempt.
    pub(crate) fn finish_expiry(&self, sessions: &[Key], retry_at: Option<Instant>) {
        let mut timers = self.lock();
        for key in sessions {
            timers.expiring.remove(key);
            if let Some(retry_at) = retry_at {
                timers.set(key, retry_at);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Timers> {
        self.timers.lock()
    }
}

impl Timers {
    fn start_if_absent(&mut self, key: &Key, session: &Session, now: Instant) {
        if let Some(ttl) = session.ttl()
            && !self.deadlines.contains_key(key)
            && !self.expiring.contains(key)
        {
            self.set(key, now + ttl * TTL_MULTIPLIER);
        }
    }

    fn set(&mut self, key: &Key, deadline: Instant) {
        self.stop(key);
        self.deadlines.insert(key.clone(), deadline);
        self.queue.insert((deadline, key.clone()));
    }

    fn stop(&mut self, key: &Key) {
        if let Some(deadline) = self.deadlines.remove(key) {
            self.queue.remove(&(deadline, key.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;
    use state::{Command, Envelope, FORMAT, RequestId};

    use super::*;
    use raft::rt;

    const TTL: Duration = Duration::from_secs(10);

    /// Applies a command and updates the timers.
    fn apply(store: &mut Store, timers: &SessionTimers, now: Instant, command: serde_json::Value) {
        let command: Command = serde_json::from_value(command).unwrap();
        let index = store.index() + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: 1, request_id, command };
        let applied = store.apply(index, &envelope);
        timers.apply_changes(store, &applied.touched, now);
    }

    /// Returns a store with one session with a 10 s TTL and one without a TTL.
    fn store(timers: &SessionTimers, now: Instant) -> Store {
        let mut store = Store::default();
        let scope = json!({"partition": "default", "peer": ""});
        let node = json!({"Node": "n", "Address": "10.0.0.1"});
        apply(&mut store, timers, now, json!({"Register": {"scope": scope, "node": node}}));
        for (id, ttl) in [("a", "10s"), ("b", "")] {
            let session = json!({"ID": id, "Node": "n", "TTL": ttl});
            apply(&mut store, timers, now, json!({"SessionCreate": session}));
        }
        store
    }

    #[test]
    fn session_expires_two_ttls_after_last_renewal() {
        let (timers, start) = (SessionTimers::default(), rt::now());
        let store = store(&timers, start);
        assert_eq!(timers.next_deadline(), Some(start + 2 * TTL));
        let (key, session) = store.sessions().next().unwrap();
        assert!(timers.renew(key, session, start + TTL));
        assert_eq!(timers.take_expired(9, start + 2 * TTL), []);
        let deadline = start + 3 * TTL;
        assert_eq!(timers.take_expired(9, deadline), std::slice::from_ref(key));
        assert!(!timers.renew(key, session, deadline), "an expiring session must not be renewable");
        timers.finish_expiry(std::slice::from_ref(key), Some(deadline + TTL));
        assert_eq!(timers.next_deadline(), Some(deadline + TTL), "the expiry is retried");
    }

    #[test]
    fn new_leader_restarts_timers() {
        let (timers, start) = (SessionTimers::default(), rt::now());
        let mut store = store(&timers, start);
        timers.rescan(&store, start + TTL);
        assert_eq!(timers.next_deadline(), Some(start + 2 * TTL), "a rescan keeps running timers");
        timers.restart(&store, start + TTL);
        assert_eq!(timers.next_deadline(), Some(start + 3 * TTL));
        let tenancy = json!({"partition": "default", "namespace": "default"});
        let destroy = json!({"SessionDestroy": {"tenancy": tenancy, "id": "a"}});
        apply(&mut store, &timers, start, destroy);
        assert_eq!(timers.next_deadline(), None);
    }

    #[test]
    fn expires_sessions_in_batches() {
        let (timers, start) = (SessionTimers::default(), rt::now());
        let mut store = store(&timers, start);
        for id in 0..9 {
            let session = json!({"ID": format!("c{id}"), "Node": "n", "TTL": "10s"});
            apply(&mut store, &timers, start, json!({"SessionCreate": session}));
        }
        let deadline = start + 2 * TTL;
        let taken = [4, 4, 4, 4].map(|limit| timers.take_expired(limit, deadline).len());
        assert_eq!(taken, [4, 4, 2, 0]);
    }
}
