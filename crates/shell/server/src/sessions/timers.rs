//! Session TTL timers. Only the leader runs them, and a new leader restarts them, so no session
//! expires before its TTL.

use std::collections::{BTreeMap, BTreeSet};

use model::Session;
use parking_lot::{Mutex, MutexGuard};
use raft::rt::Instant;
use state::{Key, Store, TableId, Touched};

/// Factor applied to a session's TTL, to tolerate late renewals.
const GRACE: u32 = 2;

/// Expiry deadlines of all sessions with a TTL.
#[derive(Debug, Default)]
pub(crate) struct SessionTimers {
    timers: Mutex<Timers>,
}

#[derive(Debug, Default)]
struct Timers {
    ends: BTreeMap<Key, Instant>,
    /// The deadlines in order, earliest first.
    queue: BTreeSet<(Instant, Key)>,
    /// Sessions whose expiry is being committed. They can no longer be renewed.
    ending: BTreeSet<Key>,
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
        let gone: Vec<Key> =
            timers.ends.keys().filter(|key| store.session_at(key).is_none()).cloned().collect();
        gone.iter().for_each(|key| timers.stop(key));
        for (key, session) in store.sessions() {
            timers.begin(key, session, now);
        }
    }

    /// Like [`Self::rescan`], but only for the touched rows.
    pub(crate) fn follow(&self, store: &Store, touched: &[Touched], now: Instant) {
        for Touched { key, .. } in touched.iter().filter(|row| row.table == TableId::Sessions) {
            match store.session_at(key) {
                Some(session) => self.lock().begin(key, session, now),
                None => self.lock().stop(key),
            }
        }
    }

    /// Resets a session's timer. Returns `false` if the session is being expired.
    pub(crate) fn renew(&self, key: &Key, session: &Session, now: Instant) -> bool {
        let mut timers = self.lock();
        if timers.ending.contains(key) {
            return false;
        }
        timers.stop(key);
        timers.begin(key, session, now);
        true
    }

    /// Returns the number of running timers.
    pub(crate) fn count(&self) -> usize {
        self.lock().ends.len()
    }

    /// Returns the earliest deadline.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.lock().queue.first().map(|(end, _)| *end)
    }

    /// Takes up to `most` expired sessions. The caller must pass them to [`Self::ended`]
    /// afterwards.
    pub(crate) fn take_over(&self, most: usize, now: Instant) -> Vec<Key> {
        let mut timers = self.lock();
        let over: Vec<Key> = timers
            .queue
            .iter()
            .take_while(|(end, _)| *end <= now)
            .take(most)
            .map(|(_, key)| key.clone())
            .collect();
        for key in &over {
            timers.stop(key);
            timers.ending.insert(key.clone());
        }
        over
    }

    /// Completes an expiry attempt. If it failed, `again` is the time to retry.
    pub(crate) fn ended(&self, sessions: &[Key], again: Option<Instant>) {
        let mut timers = self.lock();
        for key in sessions {
            timers.ending.remove(key);
            if let Some(again) = again {
                timers.set(key, again);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Timers> {
        self.timers.lock()
    }
}

impl Timers {
    fn begin(&mut self, key: &Key, session: &Session, now: Instant) {
        if let Some(ttl) = session.ttl()
            && !self.ends.contains_key(key)
            && !self.ending.contains(key)
        {
            self.set(key, now + ttl * GRACE);
        }
    }

    fn set(&mut self, key: &Key, end: Instant) {
        self.stop(key);
        self.ends.insert(key.clone(), end);
        self.queue.insert((end, key.clone()));
    }

    fn stop(&mut self, key: &Key) {
        if let Some(end) = self.ends.remove(key) {
            self.queue.remove(&(end, key.clone()));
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
        timers.follow(store, &applied.touched, now);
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
        assert_eq!(timers.next(), Some(start + 2 * TTL));
        let (key, session) = store.sessions().next().unwrap();
        assert!(timers.renew(key, session, start + TTL));
        assert_eq!(timers.take_over(9, start + 2 * TTL), []);
        let end = start + 3 * TTL;
        assert_eq!(timers.take_over(9, end), std::slice::from_ref(key));
        assert!(!timers.renew(key, session, end), "it is being ended");
        timers.ended(std::slice::from_ref(key), Some(end + TTL));
        assert_eq!(timers.next(), Some(end + TTL), "the expiry is retried");
    }

    #[test]
    fn new_leader_restarts_timers() {
        let (timers, start) = (SessionTimers::default(), rt::now());
        let mut store = store(&timers, start);
        timers.rescan(&store, start + TTL);
        assert_eq!(timers.next(), Some(start + 2 * TTL), "a rescan keeps running timers");
        timers.restart(&store, start + TTL);
        assert_eq!(timers.next(), Some(start + 3 * TTL));
        let tenancy = json!({"partition": "default", "namespace": "default"});
        let destroy = json!({"SessionDestroy": {"tenancy": tenancy, "id": "a"}});
        apply(&mut store, &timers, start, destroy);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn expires_sessions_in_batches() {
        let (timers, start) = (SessionTimers::default(), rt::now());
        let mut store = store(&timers, start);
        for id in 0..9 {
            let session = json!({"ID": format!("c{id}"), "Node": "n", "TTL": "10s"});
            apply(&mut store, &timers, start, json!({"SessionCreate": session}));
        }
        let end = start + 2 * TTL;
        let taken = [4, 4, 4, 4].map(|most| timers.take_over(most, end).len());
        assert_eq!(taken, [4, 4, 2, 0]);
    }
}
