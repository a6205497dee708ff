//! Peers' replies to the inquiries that queries depend on.
//!
//! A query cannot wait for a peer. It reads the last reply, which marks the inquiry as wanted, and
//! the server repeats wanted inquiries in turn. Nothing is sent while no reader wants a reply.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use metrics::CacheSize;
use model::Str;
use parking_lot::Mutex;
use raft::rt::{self, Instant, channel::Notify};
use troubleshoot::destination::{Facts, Inquiry, Unchecked};

/// Method by which a follower has the leader send an inquiry.
pub(crate) const INQUIRE_METHOD: &str = "peering.inquire";

const MAX_ENTRIES: usize = 8_192;
const MAX_BYTES: usize = 8 << 20;
/// Minimum time between two inquiries to one peer. Traces need the rest of the peer's rate limit.
const TICK: Duration = Duration::from_millis(250);
const REFRESH_INTERVAL: Duration = Duration::from_secs(3);
/// The interval while the diagnosis that fetched the reply is running. Both its duration and the
/// rate of refreshes grow with the number of peers, so refreshes would make its cost quadratic.
const HELD_REFRESH_INTERVAL: Duration = Duration::from_secs(8);
/// Maximum age of a reply that a diagnosis reuses. Reuse keeps a polled diagnosis from using up the
/// peer's rate limit, which traces need too.
const MAX_REUSED_AGE: Duration = Duration::from_secs(2);
/// Time for which an inquiry is repeated after a read. A live page reads every 5 s.
const WANTED_FOR: Duration = Duration::from_secs(12);
const MAX_AGE: Duration = Duration::from_secs(30);
/// Time for which a request waits for the first result of an inquiry.
const FIRST_RESULT_TIMEOUT: Duration = Duration::from_secs(3);

/// A peering's ID and an encoded inquiry.
type Key = (Str, Vec<u8>);

/// Keeps the replies that a diagnosis has fetched in the cache, until it is dropped.
#[derive(Debug, Default)]
pub(super) struct Hold(Arc<()>);

#[derive(Debug)]
struct Entry {
    read_at: Instant,
    asked_at: Option<Instant>,
    reply: Option<(Instant, Arc<[u8]>)>,
    /// The reason why the last inquiry got no reply.
    error: Option<Unchecked>,
    /// The [`Hold`] of the last diagnosis that needed the reply.
    hold: Weak<()>,
}

impl Entry {
    fn is_held(&self) -> bool {
        self.hold.strong_count() > 0
    }

    fn is_due(&self, now: Instant) -> bool {
        let can_wait = self.is_held() && self.reply.is_some();
        let interval = if can_wait { HELD_REFRESH_INTERVAL } else { REFRESH_INTERVAL };
        self.asked_at.is_none_or(|at| now >= at + interval)
    }

    fn reply_bytes(&self) -> usize {
        self.reply.as_ref().map_or(0, |(_, reply)| reply.len())
    }
}

#[derive(Debug, Default)]
pub(crate) struct ReplyCache {
    entries: Mutex<BTreeMap<Key, Entry>>,
    /// Total size of the replies. It changes only while `entries` is locked.
    bytes: AtomicUsize,
    added: Notify,
}

impl ReplyCache {
    pub(crate) fn get(&self, id: &Str, inquiry: &[u8]) -> Option<Arc<[u8]>> {
        let key = (id.clone(), inquiry.to_vec());
        let (at, reply) = self.with_wanted(&key, |entry| entry.reply.clone()).flatten()?;
        let age = rt::now().saturating_duration_since(at);
        if age >= MAX_AGE {
            return None;
        }
        Some(Facts::from_reply(&reply)?.aged(age).to_reply().into())
    }

    /// Returns the last result of the passive form of `inquiry`, or waits for the first one.
    pub(super) async fn wait(&self, id: &Str, inquiry: &Inquiry) -> Result<Facts, Unchecked> {
        // Other spellings of the names must not add entries.
        let source = inquiry.source.case_folded();
        let destination = inquiry.destination.case_folded();
        let port = inquiry.port.clone();
        let key = (id.clone(), Inquiry { source, destination, port, is_passive: true }.encode());
        let deadline = rt::now() + FIRST_RESULT_TIMEOUT;
        while rt::now() < deadline {
            if let Some(reply) = self.get(id, &key.1) {
                return Facts::from_reply(&reply).ok_or(Unchecked::Invalid);
            }
            let error =
                self.with_wanted(&key, |entry| entry.error).ok_or(Unchecked::RateLimited)?;
            if let Some(error) = error {
                return Err(error);
            }
            rt::sleep(TICK / 5).await;
        }
        Err(Unchecked::Timeout)
    }

    /// Returns `true` if the diagnosis must send the inquiry and [record](Self::record) the result.
    /// The cache then does not send it too. A full cache could not keep the reply.
    pub(super) fn reserve(&self, key: &Key, hold: &Hold) -> bool {
        let now = rt::now();
        let reserve = |entry: &mut Entry| {
            entry.hold = Arc::downgrade(&hold.0);
            let is_old = entry.reply.as_ref().is_none_or(|(at, _)| now >= *at + MAX_REUSED_AGE);
            if is_old {
                entry.asked_at = Some(now);
            }
            is_old
        };
        self.with_wanted(key, reserve).unwrap_or(false)
    }

    /// Marks an inquiry as wanted. Returns `None` if it is invalid or the cache is full.
    fn with_wanted<T>(&self, key: &Key, visit: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        let now = rt::now();
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get_mut(key) {
            entry.read_at = now;
            return Some(visit(entry));
        }
        if entries.len() >= MAX_ENTRIES || Inquiry::decode(&key.1).is_none() {
            return None;
        }
        self.added.notify_one();
        let entry =
            Entry { read_at: now, asked_at: None, reply: None, error: None, hold: Weak::new() };
        Some(visit(entries.entry(key.clone()).or_insert(entry)))
    }

    /// Returns `true` if the reply differs from the previous one.
    pub(super) fn record(&self, key: &Key, result: Result<Facts, Unchecked>) -> bool {
        let mut entries = self.entries.lock();
        let Some(entry) = entries.get_mut(key) else { return false };
        entry.asked_at = Some(rt::now());
        entry.error = result.as_ref().err().copied();
        if result == Err(Unchecked::RateLimited) {
            return false;
        }
        let bytes = self.bytes.load(Relaxed).saturating_sub(entry.reply_bytes());
        let reply = result.ok().filter(|_| bytes < MAX_BYTES).map(|it| Arc::from(it.to_reply()));
        let previous = std::mem::replace(&mut entry.reply, reply.clone().map(|it| (rt::now(), it)));
        self.bytes.store(bytes + entry.reply_bytes(), Relaxed);
        previous.map(|(_, it)| it) != reply
    }

    pub(super) fn size(&self) -> CacheSize {
        let entries = self.entries.lock();
        let bytes = entries.iter().map(|((_, inquiry), entry)| {
            size_of::<(Key, Entry)>() + inquiry.len() + entry.reply_bytes()
        });
        CacheSize { entries: entries.len(), bytes: bytes.sum() }
    }

    /// Returns, for each peering, the due inquiry that has waited longest.
    fn take_due(&self) -> Vec<Key> {
        let now = rt::now();
        let mut entries = self.entries.lock();
        entries.retain(|_, entry| entry.is_held() || now < entry.read_at + WANTED_FOR);
        self.bytes.store(entries.values().map(Entry::reply_bytes).sum(), Relaxed);
        let mut due: Vec<_> = entries.iter_mut().filter(|(_, entry)| entry.is_due(now)).collect();
        due.sort_by_key(|(key, entry)| (key.0.clone(), entry.asked_at));
        due.dedup_by_key(|(key, _)| key.0.clone());
        for (_, entry) in &mut due {
            entry.asked_at = Some(now);
        }
        due.into_iter().map(|(key, _)| key.clone()).collect()
    }

    /// Repeats the wanted inquiries through `ask`, and calls `notify` at most once a second if a
    /// reply has changed. Never returns.
    pub(super) async fn run<F: Future<Output = Result<Facts, Unchecked>>>(
        &self,
        ask: impl Fn(Key) -> F,
        notify: impl Fn(),
    ) {
        let mut open = FuturesUnordered::new();
        let mut has_changed = false;
        let mut notify_at = rt::now();
        loop {
            if open.is_empty() && self.entries.lock().is_empty() {
                self.added.notified().await;
            }
            for key in self.take_due() {
                let asking = ask(key.clone());
                open.push(async move { self.record(&key, asking.await) });
            }
            let next_tick = rt::now() + TICK;
            while let Ok(Some(is_new)) = rt::timeout_at(next_tick, open.next()).await {
                has_changed |= is_new;
            }
            if rt::now() >= notify_at && std::mem::take(&mut has_changed) {
                notify();
                notify_at = rt::now() + 4 * TICK;
            }
            rt::sleep(next_tick.saturating_duration_since(rt::now())).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use model::QualifiedName;

    use super::*;

    #[test]
    fn inquiries_keep_their_released_format() {
        use crate::test_recordings::check_method;

        check_method::<(Str, Inquiry), Result<Facts, Unchecked>>(INQUIRE_METHOD);
    }

    #[tokio::test(start_paused = true)]
    async fn running_diagnosis_keeps_its_replies_and_defers_their_refresh() {
        let cache = ReplyCache::default();
        let name = QualifiedName::in_default_namespace("api");
        let inquiry =
            Inquiry { source: name.clone(), destination: name, port: None, is_passive: true };
        let key: Key = ("id".into(), inquiry.encode());
        let hold = Hold::default();
        assert!(cache.reserve(&key, &hold));
        assert!(cache.take_due().is_empty());
        cache.record(&key, Ok(Facts::default()));
        assert!(!cache.reserve(&key, &hold));
        tokio::time::advance(REFRESH_INTERVAL).await;
        assert!(cache.take_due().is_empty());
        tokio::time::advance(WANTED_FOR).await;
        assert_eq!(cache.take_due().len(), 1);
        assert!(cache.get(&key.0, &key.1).is_some());
        drop(hold);
        tokio::time::advance(REFRESH_INTERVAL).await;
        assert_eq!(cache.take_due(), [key]);
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_requests_send_one_passive_inquiry() {
        let cache = ReplyCache::default();
        let asked = Mutex::new(Vec::new());
        let ask = |key: Key| {
            asked.lock().push(Inquiry::decode(&key.1).unwrap().is_passive);
            std::future::ready(Err(Unchecked::Unsupported))
        };
        let requests = async {
            for name in ["api", "API"].repeat(50) {
                let name = QualifiedName::in_default_namespace(name);
                let inquiry = Inquiry {
                    source: name.clone(),
                    destination: name,
                    port: None,
                    is_passive: false,
                };
                assert_eq!(cache.wait(&"id".into(), &inquiry).await, Err(Unchecked::Unsupported));
            }
        };
        tokio::select! {
            biased;
            () = requests => {}
            () = cache.run(ask, || ()) => {}
        }
        assert_eq!(asked.into_inner(), [true]);
    }

    #[tokio::test(start_paused = true)]
    async fn asks_in_turn_at_a_limited_rate_and_only_while_a_reader_wants_it() {
        let cache = ReplyCache::default();
        for number in 0..100 {
            let name = QualifiedName::in_default_namespace(&format!("s{number}"));
            let inquiry =
                Inquiry { source: name.clone(), destination: name, port: None, is_passive: true };
            assert_eq!(cache.get(&"id".into(), &inquiry.encode()), None);
        }
        let asked = Mutex::new(Vec::new());
        let ask = |key| {
            asked.lock().push(key);
            std::future::ready(Err(Unchecked::Unsupported))
        };
        drop(rt::timeout_at(rt::now() + 10 * WANTED_FOR, cache.run(ask, || panic!())).await);
        let asked = asked.into_inner();
        assert_eq!(asked.len(), 48);
        assert_eq!(std::collections::BTreeSet::from_iter(asked).len(), 48);
        assert!(cache.entries.lock().is_empty());
    }
}
