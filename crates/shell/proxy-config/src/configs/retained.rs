//! Limits the configurations that the agent keeps following after their streams have ended.
//!
//! A proxy that restarts during an outage of the servers finds the feeds of such a configuration.
//! Feeds are keyed by token, so no other token does. They stay current while a server responds, so
//! a revocation before the outage is not missed.

use std::{collections::VecDeque, time::Duration};

use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};

const LIFETIME: Duration = Duration::from_secs(15 * 60);
const MAX_ENTRIES: usize = 256;

/// The proxies whose configuration is retained, oldest first.
#[derive(Debug)]
pub(super) struct Retained<K>(Mutex<VecDeque<(K, DropGuard)>>);

impl<K: PartialEq> Retained<K> {
    pub(super) fn new() -> Self {
        Self(Mutex::default())
    }

    /// Returns a future that runs `following` until it expires, or is released or displaced.
    /// Expendable entries are displaced first.
    pub(super) fn insert<F: Future<Output = ()>>(
        &self,
        proxy: K,
        is_expendable: fn(&K) -> bool,
        following: F,
    ) -> impl Future<Output = ()> + use<K, F> {
        let released = CancellationToken::new();
        let mut entries = self.0.lock();
        entries.retain(|(key, guard)| *key != proxy && !guard.token().is_cancelled());
        if entries.len() >= MAX_ENTRIES {
            let oldest = entries.iter().position(|(key, _)| is_expendable(key));
            entries.remove(oldest.unwrap_or(0));
        }
        entries.push_back((proxy, released.clone().drop_guard()));
        async move {
            let _ = timeout(LIFETIME, released.run_until_cancelled(following)).await;
            released.cancel();
        }
    }

    pub(super) fn release(&self, proxy: &K) {
        self.0.lock().retain(|(key, _)| key != proxy);
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn entry_lasts_until_it_is_displaced_replaced_released_or_expired() {
        let retained = Retained::new();
        let entries = Vec::from_iter(
            (0..=MAX_ENTRIES).map(|key| retained.insert(key, |it| *it == 2, pending())),
        );
        let _replacement = retained.insert(1, |_| false, pending());
        retained.release(&3);
        let start = Instant::now();
        for (entry, lifetimes) in entries.into_iter().take(4).rev().zip([0, 0, 0, 1]) {
            entry.await;
            assert_eq!(Instant::now() - start, LIFETIME * lifetimes);
        }
    }
}
