//! A single-holder lock: a key acquired by the holder's session.

use std::time::Duration;

use tokio::time::Instant;

use super::contention::{Contest, next_wait};
use super::entry::{Entry, Place, SHARED_KEY, Wait, join, path, read};
use crate::client::Client;
use crate::report::{Doing, Failure};

/// KV flags value that marks a lock key; Consul's clients check for it.
const FLAGS: u64 = 0x2ddc_cbc0_58a5_0c18;
/// Delay between attempts while the key's lock-delay is in effect.
const DELAYED: Duration = Duration::from_secs(5);

pub(super) struct Mutex {
    key: String,
}

impl Mutex {
    pub(super) fn new(prefix: &str) -> Self {
        Self { key: join(prefix, SHARED_KEY) }
    }

    /// Reads the lock key, if it exists.
    async fn read(&self, client: &Client, wait: Wait) -> Result<(Option<Entry>, u64), Failure> {
        let reading = "failed to read lock";
        let (entries, index) = read(client, &self.place(), wait).await.doing(reading)?;
        let entry = entries.into_iter().next();
        if entry.as_ref().is_some_and(|entry| entry.flags != FLAGS) {
            return Err(Failure::new("Existing key does not match lock use"));
        }
        Ok((entry, index))
    }

    async fn put(
        &self,
        client: &Client,
        verb: &'static str,
        session: &str,
    ) -> Result<bool, Failure> {
        let request = client.put(&path(&self.key)).query("flags", FLAGS.to_string());
        request.query(verb, session).fetch().await.doing(&format!("failed to {verb} lock"))
    }
}

impl Contest for Mutex {
    fn behavior(&self) -> &'static str {
        "release"
    }

    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure> {
        let mut index = 0;
        while let Some(span) = next_wait(deadline) {
            let wait = Wait { index, span: Some(span), consistent: false };
            let (entry, seen) = self.read(client, wait).await?;
            match entry {
                Some(entry) if entry.session == session => return Ok(true),
                Some(entry) if !entry.session.is_empty() => {
                    index = seen;
                    continue;
                }
                _ => {}
            }
            if self.put(client, "acquire", session).await? {
                return Ok(true);
            }
            // Either another session won, and the next query blocks, or the lock-delay is in
            // effect.
            index = 0;
            let (entry, _) = self.read(client, Wait::default()).await?;
            if entry.is_none_or(|entry| entry.session.is_empty()) {
                tokio::time::sleep(DELAYED.min(span)).await;
            }
        }
        Ok(false)
    }

    fn place(&self) -> Place {
        Place { key: self.key.clone(), recurse: false }
    }

    fn is_held(&self, entries: &[Entry], session: &str) -> bool {
        entries.iter().any(|entry| entry.session == session)
    }

    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure> {
        self.put(client, "release", session).await
    }

    async fn clean_up(&self, client: &Client) -> Result<bool, Failure> {
        let Some(entry) = self.read(client, Wait::default()).await?.0 else { return Ok(true) };
        if !entry.session.is_empty() {
            return Ok(false);
        }
        let request = client.delete(&path(&self.key));
        let request = request.query("cas", entry.modify_index.to_string());
        request.fetch().await.doing("failed to remove lock")
    }
}
