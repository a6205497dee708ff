//! A multi-holder lock. Each contender acquires a key of its own, and the holders are listed in a
//! coordination key that is updated by check-and-set.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::contention::{Contest, next_wait};
use super::entry::{Entry, Place, SHARED_KEY, Wait, join, path, read};
use crate::client::Client;
use crate::report::{Doing, Failure};

/// KV flags value that marks semaphore keys; Consul's clients check for it.
const FLAGS: u64 = 0xe0f6_9a2b_aa41_4de0;

pub(super) struct Semaphore {
    prefix: String,
    limit: u64,
}

/// Value of the coordination key, in the format of Consul's clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Shared {
    limit: u64,
    /// Session IDs of the holders.
    holders: BTreeMap<String, bool>,
}

impl Semaphore {
    pub(super) fn new(prefix: &str, limit: u64) -> Self {
        Self { prefix: prefix.to_owned(), limit }
    }

    fn shared_key(&self) -> String {
        join(&self.prefix, SHARED_KEY)
    }

    /// Returns the semaphore's state and its key's modify index (0 if absent). Holders whose
    /// session has ended are pruned.
    fn shared(&self, entries: &[Entry]) -> Result<(Shared, u64), Failure> {
        let key = self.shared_key();
        let Some(entry) = entries.iter().find(|entry| entry.key == key) else {
            return Ok((Shared { limit: self.limit, holders: BTreeMap::new() }, 0));
        };
        if entry.flags != FLAGS {
            return Err(Failure::new("Existing key does not match semaphore use"));
        }
        let mut shared: Shared =
            serde_json::from_slice(&entry.value()).doing("lock decoding failed")?;
        let alive: BTreeSet<&str> = entries.iter().map(|entry| entry.session.as_str()).collect();
        shared.holders.retain(|session, _| alive.contains(session.as_str()));
        Ok((shared, entry.modify_index))
    }

    async fn read(&self, client: &Client, wait: Wait) -> Result<(Vec<Entry>, u64), Failure> {
        read(client, &self.place(), wait).await.doing("failed to read prefix")
    }

    /// Writes the state by check-and-set. Returns `false` on a conflict.
    async fn write(&self, client: &Client, shared: &Shared, index: u64) -> Result<bool, Failure> {
        let value = serde_json::to_vec(shared).doing("lock encoding failed")?;
        let request = client.put(&path(&self.shared_key())).query("flags", FLAGS.to_string());
        let request = request.query("cas", index.to_string()).bytes(value);
        request.fetch().await.doing("failed to update lock")
    }
}

impl Contest for Semaphore {
    fn behavior(&self) -> &'static str {
        "delete"
    }

    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure> {
        let making = "failed to make contender entry";
        let request = client.put(&path(&join(&self.prefix, session)));
        let request = request.query("flags", FLAGS.to_string()).query("acquire", session);
        if !request.fetch::<bool>().await.doing(making)? {
            return Err(Failure::new(making));
        }
        let mut index = 0;
        while let Some(span) = next_wait(deadline) {
            let wait = Wait { index, span: Some(span), consistent: false };
            let (entries, seen) = self.read(client, wait).await?;
            let (mut shared, version) = self.shared(&entries)?;
            if shared.limit != self.limit {
                return Err(Failure::new(format!(
                    "semaphore limit conflict (lock: {}, local: {})",
                    shared.limit, self.limit
                )));
            }
            if shared.holders.len() as u64 >= shared.limit {
                index = seen;
                continue;
            }
            shared.holders.insert(session.to_owned(), true);
            if self.write(client, &shared, version).await? {
                return Ok(true);
            }
            index = 0;
        }
        Ok(false)
    }

    fn place(&self) -> Place {
        Place { key: self.prefix.clone(), recurse: true }
    }

    fn is_held(&self, entries: &[Entry], session: &str) -> bool {
        self.shared(entries).is_ok_and(|(shared, _)| shared.holders.contains_key(session))
    }

    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure> {
        let was_held = loop {
            let (entries, _) = self.read(client, Wait::default()).await?;
            let (mut shared, version) = self.shared(&entries)?;
            if shared.holders.remove(session).is_none()
                || self.write(client, &shared, version).await?
            {
                break self.is_held(&entries, session);
            }
        };
        let request = client.delete(&path(&join(&self.prefix, session)));
        request.send_ok().await.doing("failed to remove contender entry")?;
        Ok(was_held)
    }

    async fn clean_up(&self, client: &Client) -> Result<bool, Failure> {
        let (entries, _) = self.read(client, Wait::default()).await?;
        let (shared, version) = self.shared(&entries)?;
        if version == 0 || !shared.holders.is_empty() {
            return Ok(version == 0);
        }
        let request = client.delete(&path(&self.shared_key())).query("cas", version.to_string());
        request.fetch().await.doing("failed to remove semaphore")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prunes_holders_with_expired_sessions() {
        let semaphore = Semaphore::new("jobs", 2);
        // {"Limit":2,"Holders":{"a":true,"b":true}}
        let value = "eyJMaW1pdCI6MiwiSG9sZGVycyI6eyJhIjp0cnVlLCJiIjp0cnVlfX0=";
        let rows = json!([
            {"Key": "jobs/.lock", "Flags": FLAGS, "Value": value, "ModifyIndex": 7},
            {"Key": "jobs/b", "Flags": FLAGS, "Session": "b", "ModifyIndex": 5},
        ]);
        let entries: Vec<Entry> = serde_json::from_value(rows).unwrap();
        let (shared, version) = semaphore.shared(&entries).unwrap();
        let holders: Vec<&str> = shared.holders.keys().map(String::as_str).collect();
        assert_eq!((holders, version), (vec!["b"], 7));
        assert!(semaphore.is_held(&entries, "b") && !semaphore.is_held(&entries, "a"));
    }
}
