//! A single-holder lock: a key acquired by the holder's session.

use std::time::Duration;

use tokio::time::Instant;

use super::contention::{DistributedLock, next_wait};
use super::entry::{Entry, KeySelector, LOCK_KEY, ReadOptions, api_path, join_key, read};
use crate::client::Client;
use crate::report::{Failure, ResultExt};

/// KV flags value that marks a lock key; Consul's clients check for it.
const LOCK_FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// Delay between attempts while the key's lock-delay is in effect.
const LOCK_DELAY_RETRY_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Mutex {
    key: String,
}

impl Mutex {
    pub(super) fn new(prefix: &str) -> Self {
        Self { key: join_key(prefix, LOCK_KEY) }
    }

    /// Reads the lock key, if it exists.
    async fn read(
        &self,
        client: &Client,
        options: ReadOptions,
    ) -> Result<(Option<Entry>, u64), Failure> {
        let context = "failed to read lock";
        let (entries, index) =
            read(client, &self.watched_keys(), options).await.context(context)?;
        let entry = entries.into_iter().next();
        if entry.as_ref().is_some_and(|entry| entry.flags != LOCK_FLAGS) {
            return Err(Failure::new("Existing key does not match lock use"));
        }
        Ok((entry, index))
    }

    async fn put(
        &self,
        client: &Client,
        operation: &'static str,
        session: &str,
    ) -> Result<bool, Failure> {
        let request = client.put(&api_path(&self.key)).query("flags", LOCK_FLAGS.to_string());
        request
            .query(operation, session)
            .fetch()
            .await
            .context(&format!("failed to {operation} lock"))
    }
}

impl DistributedLock for Mutex {
    fn session_behavior(&self) -> &'static str {
        "release"
    }

    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure> {
        let mut index = 0;
        while let Some(max_wait) = next_wait(deadline) {
            let options = ReadOptions { index, max_wait: Some(max_wait), consistent: false };
            let (entry, last_index) = self.read(client, options).await?;
            match entry {
                Some(entry) if entry.session == session => return Ok(true),
                Some(entry) if !entry.session.is_empty() => {
                    index = last_index;
                    continue;
                }
                _ => {}
            }
            if self.put(client, "acquire", session).await? {
                return Ok(true);
            }
            // The acquisition failed. If another session now holds the lock, the loop waits for its
            // release. Otherwise the lock-delay is in effect, so sleep before retrying.
            index = 0;
            let (entry, _) = self.read(client, ReadOptions::default()).await?;
            if entry.is_none_or(|entry| entry.session.is_empty()) {
                tokio::time::sleep(LOCK_DELAY_RETRY_INTERVAL.min(max_wait)).await;
            }
        }
        Ok(false)
    }

    fn watched_keys(&self) -> KeySelector {
        KeySelector { key: self.key.clone(), recurse: false }
    }

    fn is_held(&self, entries: &[Entry], session: &str) -> bool {
        entries.iter().any(|entry| entry.session == session)
    }

    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure> {
        self.put(client, "release", session).await
    }

    async fn clean_up(&self, client: &Client) -> Result<bool, Failure> {
        let Some(entry) = self.read(client, ReadOptions::default()).await?.0 else {
            return Ok(true);
        };
        if !entry.session.is_empty() {
            return Ok(false);
        }
        let request = client.delete(&api_path(&self.key));
        let request = request.query("cas", entry.modify_index.to_string());
        request.fetch().await.context("failed to remove lock")
    }
}
