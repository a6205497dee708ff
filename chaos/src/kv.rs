//! The KV load of one cluster: writes of unique values and consistent reads through every agent.
//!
//! All workers use the same key, which changes every few seconds to keep the search for a
//! linearization small. An old key is read once more, which exposes a write that a later fault has
//! lost, and is then deleted, which keeps the live data constant.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use product_tests::random::Random;

use crate::history::{Action, History, Record};
use crate::node::{Cluster, Node};

const KEY_SECONDS: u64 = 3;

/// Number of keys that are kept: a minute's worth.
const LIVE_KEYS: u64 = 20;

/// Maximum pause of a worker between two requests, in milliseconds.
const MAX_PAUSE_MS: u64 = 400;

#[derive(Debug)]
pub(crate) struct KvLoad {
    pub(crate) cluster: Cluster,
    start: Instant,
    next_value: AtomicU64,
    /// Keys below this one may be deleted. Deletions are not part of the history.
    first_live_key: AtomicU64,
    history: Mutex<History>,
}

impl KvLoad {
    pub(crate) fn new(cluster: Cluster, start: Instant) -> Self {
        let (next_value, first_live_key, history) = Default::default();
        Self { cluster, start, next_value, first_live_key, history }
    }

    pub(crate) fn run_worker(&self, node: Node, mut random: Random, stop: &AtomicBool) {
        while !stop.load(Ordering::Relaxed) {
            match random.below(2) {
                0 => self.write(node, self.current_key()),
                // A failed read has no effect, so the history omits it.
                _ => drop(self.read(node, self.current_key())),
            }
            std::thread::sleep(Duration::from_millis(random.below(MAX_PAUSE_MS)));
        }
    }

    /// Reads and deletes the old keys, retrying through faults.
    pub(crate) fn run_cleanup(&self, stop: &AtomicBool) {
        let client = self.cluster.client();
        let mut key = 0;
        while !stop.load(Ordering::Relaxed) {
            let is_retired = self.first_live_key.load(Ordering::SeqCst) > key;
            if is_retired && client.send("DELETE", &path(key), "").is_ok() {
                key += 1;
            } else if !is_retired
                && key + LIVE_KEYS < self.current_key()
                && self.read(client, key).is_ok()
            {
                self.first_live_key.store(key + 1, Ordering::SeqCst);
            } else {
                std::thread::sleep(Duration::from_millis(500));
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

    fn write(&self, node: Node, key: u64) {
        let value = self.next_value.fetch_add(1, Ordering::Relaxed).to_string();
        let start = self.start.elapsed();
        let action = match node.send("PUT", &path(key), &value) {
            Ok(result) if result == true => Action::Write(value),
            _ => Action::UnconfirmedWrite(value),
        };
        self.record(key, node, start, action);
    }

    fn read(&self, node: Node, key: u64) -> Result<(), String> {
        let start = self.start.elapsed();
        let reply = node.request("GET", &format!("{}?consistent&raw", path(key)), "")?;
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
