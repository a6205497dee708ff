//! When sessions end that nobody renews. Only the leader counts, and a new one begins anew, so that
//! no session ends earlier than its time to live says.

use std::collections::{BTreeMap, BTreeSet};

use model::Session;
use parking_lot::{Mutex, MutexGuard};
use raft::rt::Instant;
use state::{Key, Store, TableId, Touched};

/// How many times its time to live a session lasts: a renewal may be late by as much.
const GRACE: u32 = 2;

/// The ends of all sessions with a time to live.
#[derive(Debug, Default)]
pub(crate) struct SessionTimers {
    timers: Mutex<Timers>,
}

#[derive(Debug, Default)]
struct Timers {
    ends: BTreeMap<Key, Instant>,
    /// The same, the next first.
    queue: BTreeSet<(Instant, Key)>,
    /// Sessions that are being ended: nobody can renew them any more.
    ending: BTreeSet<Key>,
}

impl SessionTimers {
    /// Gives every session its whole time.
    pub(crate) fn restart(&self, store: &Store, now: Instant) {
        *self.lock() = Timers::default();
        self.rescan(store, now);
    }

    /// Forgets sessions that are gone, and begins to count for those that are new.
    pub(crate) fn rescan(&self, store: &Store, now: Instant) {
        let mut timers = self.lock();
        let gone: Vec<Key> =
            timers.ends.keys().filter(|key| store.session_at(key).is_none()).cloned().collect();
        gone.iter().for_each(|key| timers.stop(key));
        for (key, session) in store.sessions() {
            timers.begin(key, session, now);
        }
    }

    /// The same for rows that were touched.
    pub(crate) fn follow(&self, store: &Store, touched: &[Touched], now: Instant) {
        for Touched { key, .. } in touched.iter().filter(|row| row.table == TableId::Sessions) {
            match store.session_at(key) {
                Some(session) => self.lock().begin(key, session, now),
                None => self.lock().stop(key),
            }
        }
    }

    /// Gives a session its whole time again. False if it is at its end.
    pub(crate) fn renew(&self, key: &Key, session: &Session, now: Instant) -> bool {
        let mut timers = self.lock();
        if timers.ending.contains(key) {
            return false;
        }
        timers.stop(key);
        timers.begin(key, session, now);
        true
    }

    /// How many sessions are counted for.
    pub(crate) fn count(&self) -> usize {
        self.lock().ends.len()
    }

    /// When the next session ends.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.lock().queue.first().map(|(end, _)| *end)
    }

    /// Takes up to `most` sessions whose time is over. They are to be given back to
    /// [`Self::ended`].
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

    /// What became of sessions whose time was over. `again`: they could not be ended, which is to
    /// be tried then.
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

    /// Applies a command, and tells the timers of it.
    fn apply(store: &mut Store, timers: &SessionTimers, now: Instant, command: serde_json::Value) {
        let command: Command = serde_json::from_value(command).unwrap();
        let index = store.index() + 1;
        let request_id = RequestId(index, 1);
        let envelope = Envelope { format: FORMAT, now: 1, request_id, command };
        let applied = store.apply(index, &envelope);
        timers.follow(store, &applied.touched, now);
    }

    /// A store with one session of ten seconds and one without an end.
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
    fn a_session_lasts_twice_its_time_to_live_from_its_last_renewal() {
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
        assert_eq!(timers.next(), Some(end + TTL), "it is tried again");
    }

    #[test]
    fn a_new_leader_gives_every_session_its_whole_time() {
        let (timers, start) = (SessionTimers::default(), rt::now());
        let mut store = store(&timers, start);
        timers.rescan(&store, start + TTL);
        assert_eq!(timers.next(), Some(start + 2 * TTL), "the same leader goes on counting");
        timers.restart(&store, start + TTL);
        assert_eq!(timers.next(), Some(start + 3 * TTL));
        let tenancy = json!({"partition": "default", "namespace": "default"});
        let destroy = json!({"SessionDestroy": {"tenancy": tenancy, "id": "a"}});
        apply(&mut store, &timers, start, destroy);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn sessions_that_end_together_are_taken_in_parts() {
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
