//! A multi-holder lock. Each contender acquires a key of its own, and the holders are listed in a
//! coordination key that is updated by check-and-set.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::contention::{DistributedLock, next_wait};
use super::entry::{Entry, KeySelector, LOCK_KEY, ReadOptions, api_path, join_key, read};
use crate::client::Client;
use crate::report::{Failure, ResultExt};

/// KV flags value that marks semaphore keys; Consul's clients check for it.
const SEMAPHORE_FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

pub(super) struct Semaphore {
    prefix: String,
    limit: u64,
}

/// The semaphore's state, stored in the coordination key in the same format as Consul's clients
/// use.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct SemaphoreState {
    limit: u64,
    /// Session IDs of the holders.
    holders: BTreeMap<String, bool>,
}

impl Semaphore {
    pub(super) fn new(prefix: &str, limit: u64) -> Self {
        Self { prefix: prefix.to_owned(), limit }
    }

    fn lock_key(&self) -> String {
        join_key(&self.prefix, LOCK_KEY)
    }

    /// Returns the semaphore's state and its key's modify index (0 if absent). Holders whose
    /// session has ended are pruned.
    fn decode_state(&self, entries: &[Entry]) -> Result<(SemaphoreState, u64), Failure> {
        let key = self.lock_key();
        let Some(entry) = entries.iter().find(|entry| entry.key == key) else {
            return Ok((SemaphoreState { limit: self.limit, holders: BTreeMap::new() }, 0));
        };
        if entry.flags != SEMAPHORE_FLAGS {
            return Err(Failure::new("Existing key does not match semaphore use"));
        }
        let mut state: SemaphoreState =
            serde_json::from_slice(&entry.value()).context("lock decoding failed")?;
        let alive: BTreeSet<&str> = entries.iter().map(|entry| entry.session.as_str()).collect();
        state.holders.retain(|session, _| alive.contains(session.as_str()));
        Ok((state, entry.modify_index))
    }

    async fn read(&self, client: &Client, wait: ReadOptions) -> Result<(Vec<Entry>, u64), Failure> {
        read(client, &self.watched_keys(), wait).await.context("failed to read prefix")
    }

    /// Writes the state by check-and-set. Returns `false` on a conflict.
    async fn write(
        &self,
        client: &Client,
        state: &SemaphoreState,
        index: u64,
    ) -> Result<bool, Failure> {
        let value = serde_json::to_vec(state).context("lock encoding failed")?;
        let request =
            client.put(&api_path(&self.lock_key())).query("flags", SEMAPHORE_FLAGS.to_string());
        let request = request.query("cas", index.to_string()).bytes(value);
        request.fetch().await.context("failed to update lock")
    }
}

impl DistributedLock for Semaphore {
    fn session_behavior(&self) -> &'static str {
        "delete"
    }

    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure> {
        let context = "failed to make contender entry";
        let request = client.put(&api_path(&join_key(&self.prefix, session)));
        let request = request.query("flags", SEMAPHORE_FLAGS.to_string()).query("acquire", session);
        if !request.fetch::<bool>().await.context(context)? {
            return Err(Failure::new(context));
        }
        let mut index = 0;
        while let Some(max_wait) = next_wait(deadline) {
            let wait = ReadOptions { index, max_wait: Some(max_wait), consistent: false };
            let (entries, last_index) = self.read(client, wait).await?;
            let (mut state, modify_index) = self.decode_state(&entries)?;
            if state.limit != self.limit {
                return Err(Failure::new(format!(
                    "semaphore limit conflict (lock: {}, local: {})",
                    state.limit, self.limit
                )));
            }
            if state.holders.len() as u64 >= state.limit {
                index = last_index;
                continue;
            }
            state.holders.insert(session.to_owned(), true);
            if self.write(client, &state, modify_index).await? {
                return Ok(true);
            }
            index = 0;
        }
        Ok(false)
    }

    fn watched_keys(&self) -> KeySelector {
        KeySelector { key: self.prefix.clone(), recurse: true }
    }

    fn is_held(&self, entries: &[Entry], session: &str) -> bool {
        self.decode_state(entries).is_ok_and(|(state, _)| state.holders.contains_key(session))
    }

    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure> {
        let was_held = loop {
            let (entries, _) = self.read(client, ReadOptions::default()).await?;
            let (mut state, modify_index) = self.decode_state(&entries)?;
            if state.holders.remove(session).is_none()
                || self.write(client, &state, modify_index).await?
            {
                break self.is_held(&entries, session);
            }
        };
        let request = client.delete(&api_path(&join_key(&self.prefix, session)));
        request.send_ok().await.context("failed to remove contender entry")?;
        Ok(was_held)
    }

    async fn clean_up(&self, client: &Client) -> Result<bool, Failure> {
        let (entries, _) = self.read(client, ReadOptions::default()).await?;
        let (state, modify_index) = self.decode_state(&entries)?;
        if modify_index == 0 || !state.holders.is_empty() {
            return Ok(modify_index == 0);
        }
        let request =
            client.delete(&api_path(&self.lock_key())).query("cas", modify_index.to_string());
        request.fetch().await.context("failed to remove semaphore")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prunes_holders_with_expired_sessions() {
        let semaphore = Semaphore::new("jobs", 2);
        // Base64 encoding of `{"Limit":2,"Holders":{"a":true,"b":true}}`.
        let value = "eyJMaW1pdCI6MiwiSG9sZGVycyI6eyJhIjp0cnVlLCJiIjp0cnVlfX0=";
        let rows = json!([
            {"Key": "jobs/.lock", "Flags": SEMAPHORE_FLAGS, "Value": value, "ModifyIndex": 7},
            {"Key": "jobs/b", "Flags": SEMAPHORE_FLAGS, "Session": "b", "ModifyIndex": 5},
        ]);
        let entries: Vec<Entry> = serde_json::from_value(rows).unwrap();
        let (state, modify_index) = semaphore.decode_state(&entries).unwrap();
        let holders: Vec<&str> = state.holders.keys().map(String::as_str).collect();
        assert_eq!((holders, modify_index), (vec!["b"], 7));
        assert!(semaphore.is_held(&entries, "b") && !semaphore.is_held(&entries, "a"));
    }
}
