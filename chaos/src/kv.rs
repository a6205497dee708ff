//! The KV load of one cluster: writes of unique values and consistent reads through every agent.
//!
//! All workers use the same key, which changes every few seconds to keep the search for a
//! linearization small. An old key is read once more, which exposes a write that a later fault has
//! lost, and is then deleted, which keeps the live data constant.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use product_tests::random::Random;

use crate::history::{Action, History, Record};
use crate::load::{Stop, Tally, Worker};
use crate::node::{Cluster, Node};
use crate::testbed::Testbed;

const KEY_SECONDS: u64 = 3;

/// Number of keys that are kept: a minute's worth.
const LIVE_KEYS: u64 = 20;

/// Maximum pause of a worker between two requests, in milliseconds.
const MAX_PAUSE_MS: u64 = 400;

#[derive(Debug)]
pub(crate) struct KvLoad<'a> {
    testbed: &'a Testbed,
    pub(crate) cluster: Cluster,
    start: Instant,
    next_value: AtomicU64,
    /// Keys below this one may be deleted. Deletions are not part of the history.
    first_live_key: AtomicU64,
    history: Mutex<History>,
}

impl<'a> KvLoad<'a> {
    pub(crate) fn new(testbed: &'a Testbed, cluster: Cluster) -> Self {
        let (next_value, first_live_key, history) = Default::default();
        Self { testbed, cluster, start: Instant::now(), next_value, first_live_key, history }
    }

    /// Returns one worker for each agent, and one that deletes the old keys.
    pub(crate) fn workers<'w>(&'w self, tally: &'w Tally, seeds: &mut Random) -> Vec<Worker<'w>> {
        let cleanup: Worker<'w> = Box::new(move |stop: &Stop| self.run_cleanup(stop));
        let mut workers = vec![cleanup];
        for node in self.cluster.nodes() {
            let random = Random::seeded(seeds.next_u64());
            workers.push(Box::new(move |stop: &Stop| self.run_worker(node, random, tally, stop)));
        }
        workers
    }

    fn run_worker(&self, node: Node, mut random: Random, tally: &Tally, stop: &Stop) {
        while !stop.is_set() {
            let key = self.current_key();
            match random.below(2) {
                0 => tally.record(&format!("KV writes: {node}"), self.write(node, key)),
                // A failed read has no effect, so the history omits it.
                _ => tally.record(&format!("KV reads: {node}"), self.read(node, key)),
            }
            stop.pause(self.testbed.settings.pause(random.below(MAX_PAUSE_MS)));
        }
    }

    /// Reads and deletes the old keys, retrying through faults.
    fn run_cleanup(&self, stop: &Stop) {
        let client = self.cluster.client();
        let mut key = 0;
        while !stop.is_set() {
            let is_retired = self.first_live_key.load(Ordering::SeqCst) > key;
            if is_retired && self.testbed.send(client, "DELETE", &path(key), "").is_ok() {
                key += 1;
            } else if !is_retired
                && key + LIVE_KEYS < self.current_key()
                && self.read(client, key).is_ok()
            {
                self.first_live_key.store(key + 1, Ordering::SeqCst);
            } else {
                stop.pause(Duration::from_millis(500));
            }
        }
    }

    /// Reads every remaining key through every agent.
    pub(crate) fn read_live_keys(&self) -> Result<(), String> {
        (self.first_live_key.load(Ordering::SeqCst)..=self.current_key()).try_for_each(|key| {
            self.cluster.nodes().into_iter().try_for_each(|node| self.read(node, key))
        })
    }

    pub(crate) fn into_history(self) -> History {
        self.history.into_inner().unwrap_or_else(PoisonError::into_inner)
    }

    fn current_key(&self) -> u64 {
        self.start.elapsed().as_secs() / KEY_SECONDS
    }

    fn write(&self, node: Node, key: u64) -> Result<(), String> {
        let value = self.next_value.fetch_add(1, Ordering::Relaxed).to_string();
        let start = self.start.elapsed();
        let outcome = match self.testbed.send(node, "PUT", &path(key), &value) {
            Ok(result) if result == true => Ok(()),
            Ok(result) => Err(format!("{node} key {key}: the write returned {result}")),
            Err(error) => Err(error),
        };
        let action =
            if outcome.is_ok() { Action::Write(value) } else { Action::UnconfirmedWrite(value) };
        self.record(key, node, start, action);
        outcome
    }

    fn read(&self, node: Node, key: u64) -> Result<(), String> {
        let start = self.start.elapsed();
        let query = format!("{}?consistent&raw", path(key));
        let reply = self.testbed.request(node, "GET", &query, "")?;
        let value = match reply.status {
            200 => Some(reply.body),
            404 => None,
            status => return Err(format!("{node} key {key}: {status} {}", reply.body.trim())),
        };
        if key >= self.first_live_key.load(Ordering::SeqCst) {
            self.record(key, node, start, Action::Read(value));
        }
        Ok(())
    }

    fn record(&self, key: u64, node: Node, start: Duration, action: Action) {
        let record = Record { node, start, end: self.start.elapsed(), action };
        self.history.lock().unwrap_or_else(PoisonError::into_inner).push(key, record);
    }
}

fn path(key: u64) -> String {
    format!("/v1/kv/chaos/{key}")
}
