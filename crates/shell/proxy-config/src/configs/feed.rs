//! Shared values, each with the set of proxies that use it.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use mesh::{
    plan::{Endpoints, EndpointsQuery, Identity, Leaf, Plan, RemovedHosts, StreamError},
    planner::{PlanQuery, ProxyRef},
};
use metrics::CacheSize;
use model::{
    Caller, Str,
    acl::{Authorizer, fingerprint},
    intention::Service,
};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

/// Approximate size of a feed with its task, in bytes.
const FEED_BYTES: usize = 2_048;

pub(super) type FeedId = u64;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Topic {
    Plan(Box<PlanQuery>),
    Endpoints(EndpointsQuery),
    Leaf(Identity),
    /// The hosts that the proxies of a partition refuse.
    RemovedHosts(Str),
}

/// The value of the [`Topic`] variant with the same name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Plan(Result<Arc<Plan>, StreamError>),
    Endpoints(Arc<Endpoints>),
    Leaf(Option<Arc<Leaf>>),
    RemovedHosts(Arc<RemovedHosts>),
}

/// The subscribers that may share a feed, whose value is filtered by ACLs.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Audience {
    /// The fingerprint of a token.
    Token(Str),
    /// The memory address of [`Feed::authorizer`]. It is unique, because the feed keeps that
    /// allocation alive.
    Authorizer(usize),
}

type Key = (Audience, Topic);

/// All feeds that have a subscriber.
pub(super) struct Feeds {
    by_key: Mutex<HashMap<Arc<Key>, Arc<Feed>>>,
    last_id: AtomicU64,
    stopping: CancellationToken,
    start: Box<dyn Fn(Arc<Feed>) + Send + Sync>,
}

#[derive(Debug)]
pub(super) struct Feed {
    id: FeedId,
    key: Arc<Key>,
    pub(super) caller: Caller,
    /// The permissions of a feed that several tokens share. `caller` is then anonymous and unused.
    pub(super) authorizer: Option<Arc<Authorizer>>,
    /// Cancelled when the last subscriber leaves, or the agent stops.
    pub(super) stop: CancellationToken,
    value: Mutex<Option<Value>>,
    /// The reason why the feed has no value yet.
    error: Mutex<Option<String>>,
    /// Accessed only under the lock of `subscribers`, so that their inboxes agree with it.
    is_failing: AtomicBool,
    subscribers: Mutex<BTreeMap<u64, Arc<Inbox>>>,
}

/// The feeds that changed since a subscriber last looked. It holds each at most once.
#[derive(Debug, Default)]
struct Inbox {
    changed: Mutex<BTreeSet<FeedId>>,
    failing: Mutex<BTreeSet<FeedId>>,
    wake: Notify,
    /// Set if the subscriber has no proxy, and only keeps its feeds for the next one.
    is_retained: AtomicBool,
}

/// The subscriptions of one proxy. Dropping it ends them.
#[derive(Debug)]
pub(super) struct Subscriber {
    id: u64,
    feeds: Arc<Feeds>,
    caller: Caller,
    token: Str,
    /// The token's current permissions, if its endpoints may be shared with other tokens.
    authorizer: Option<Arc<Authorizer>>,
    inbox: Arc<Inbox>,
    subscribed: BTreeMap<FeedId, Arc<Feed>>,
}

impl Feeds {
    /// Creates an empty set. `start` is called for each new feed, and must keep it current until
    /// [`Feed::stop`] is cancelled.
    pub(super) fn new(
        stopping: CancellationToken,
        start: impl Fn(Arc<Feed>) + Send + Sync + 'static,
    ) -> Arc<Self> {
        let (by_key, last_id) = Default::default();
        Arc::new(Self { by_key, last_id, stopping, start: Box::new(start) })
    }

    pub(super) fn subscriber(self: &Arc<Self>, caller: Caller) -> Subscriber {
        let token = match &caller {
            Caller::Client(Some(secret)) => fingerprint(secret.expose()),
            Caller::Client(None) => "anonymous".into(),
            Caller::Recovery => "recovery".into(),
            Caller::Agent | Caller::Server | Caller::PartitionReader(_) => "internal".into(),
        };
        let id = self.next_id();
        let feeds = Arc::clone(self);
        Subscriber {
            id,
            feeds,
            caller,
            token,
            authorizer: None,
            inbox: Arc::default(),
            subscribed: BTreeMap::new(),
        }
    }

    /// Returns `true` if a proxy that is configured by flags is receiving a plan for `service`.
    pub(super) fn has_inline_plan(&self, service: &Service) -> bool {
        self.by_key.lock().values().any(|feed| {
            let Topic::Plan(query) = feed.topic() else { return false };
            let ProxyRef::Inline(sidecar) = &query.proxy else { return false };
            sidecar.tenancy == service.tenancy
                && sidecar.service.matches_ascii(&service.name)
                && matches!(feed.value(), Some(Value::Plan(Ok(_))))
                && feed.subscribers.lock().values().any(|inbox| !inbox.is_retained.load(Relaxed))
        })
    }

    /// Returns the size of the feeds without their values, which they share with other caches.
    pub(super) fn size(&self) -> CacheSize {
        let entries = self.by_key.lock().len();
        CacheSize { entries, bytes: entries * FEED_BYTES }
    }

    fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed) + 1
    }
}

impl fmt::Debug for Feeds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Feeds").finish_non_exhaustive()
    }
}

impl Feed {
    pub(super) fn topic(&self) -> &Topic {
        &self.key.1
    }

    pub(super) fn value(&self) -> Option<Value> {
        self.value.lock().clone()
    }

    /// Replaces the value, and wakes the subscribers. Returns `false` if it is unchanged.
    pub(super) fn publish(&self, value: Value) -> bool {
        if self.value().as_ref() == Some(&value) {
            return false;
        }
        *self.value.lock() = Some(value);
        for inbox in self.subscribers.lock().values() {
            inbox.changed.lock().insert(self.id);
            inbox.wake.notify_one();
        }
        true
    }

    /// Returns the last error of a feed that has no value yet.
    pub(super) fn error(&self) -> Option<String> {
        self.error.lock().clone().filter(|_| self.value.lock().is_none())
    }

    pub(super) fn set_error(&self, error: String) {
        *self.error.lock() = Some(error);
        self.subscribers.lock().values().for_each(|inbox| inbox.wake.notify_one());
    }

    /// Marks the value as possibly outdated, because it cannot be read, or as current again.
    pub(super) fn set_failing(&self, is_failing: bool) {
        let subscribers = self.subscribers.lock();
        if self.is_failing.swap(is_failing, Relaxed) == is_failing {
            return;
        }
        for inbox in subscribers.values() {
            if is_failing {
                inbox.failing.lock().insert(self.id)
            } else {
                inbox.failing.lock().remove(&self.id)
            };
            inbox.wake.notify_one();
        }
    }
}

impl Subscriber {
    pub(super) const fn id(&self) -> u64 {
        self.id
    }

    pub(super) const fn caller(&self) -> &Caller {
        &self.caller
    }

    pub(super) fn mark_retained(&self) {
        self.inbox.is_retained.store(true, Relaxed);
    }

    /// Returns a fingerprint of the token.
    pub(super) const fn token(&self) -> &Str {
        &self.token
    }

    /// Subscribes to a topic, unless it is subscribed already. A new plan counts as changed;
    /// the values of its parts are read with it.
    pub(super) fn subscribe(&mut self, topic: Topic) -> FeedId {
        // Share only endpoints between tokens. A plan or a private key is always read with the
        // proxy's own token.
        let authorizer = self.authorizer.clone().filter(|_| matches!(topic, Topic::Endpoints(_)));
        let (audience, caller) = match &authorizer {
            Some(shared) => (Audience::Authorizer(Arc::as_ptr(shared).addr()), Caller::ANONYMOUS),
            None => (Audience::Token(self.token.clone()), self.caller.clone()),
        };
        let key = Arc::new((audience, topic));
        let mut by_key = self.feeds.by_key.lock();
        let mut is_new = false;
        let feed = Arc::clone(by_key.entry(Arc::clone(&key)).or_insert_with(|| {
            is_new = true;
            Arc::new(Feed {
                id: self.feeds.next_id(),
                key,
                caller,
                authorizer,
                stop: self.feeds.stopping.child_token(),
                value: Mutex::default(),
                error: Mutex::default(),
                is_failing: AtomicBool::new(false),
                subscribers: Mutex::default(),
            })
        }));
        let mut subscribers = feed.subscribers.lock();
        let previous = subscribers.insert(self.id, Arc::clone(&self.inbox));
        if feed.is_failing.load(Relaxed) {
            self.inbox.failing.lock().insert(feed.id);
        }
        drop(subscribers);
        if previous.is_none() && matches!(feed.topic(), Topic::Plan(_)) {
            self.inbox.changed.lock().insert(feed.id);
        }
        drop(by_key);
        if is_new {
            (self.feeds.start)(Arc::clone(&feed));
        }
        let id = feed.id;
        self.subscribed.insert(id, feed);
        id
    }

    /// Subscribes to the same endpoints with other permissions. Returns the ID of each replaced
    /// feed with that of its replacement, which counts as changed.
    pub(super) fn set_authorizer(
        &mut self,
        authorizer: Option<Arc<Authorizer>>,
    ) -> Vec<(FeedId, FeedId)> {
        self.authorizer = authorizer;
        let mut replaced = Vec::new();
        for (old, feed) in self.subscribed.clone() {
            let new = self.subscribe(feed.topic().clone());
            if new != old {
                self.inbox.changed.lock().insert(new);
                replaced.push((old, new));
            }
        }
        replaced
    }

    /// Ends the subscriptions for which `is_needed` returns `false`.
    pub(super) fn retain(&mut self, is_needed: impl Fn(FeedId) -> bool) {
        for (_, feed) in self.subscribed.extract_if(.., |id, _| !is_needed(*id)) {
            let mut by_key = self.feeds.by_key.lock();
            let mut subscribers = feed.subscribers.lock();
            subscribers.remove(&self.id);
            self.inbox.failing.lock().remove(&feed.id);
            if subscribers.is_empty() {
                by_key.remove(&feed.key);
                feed.stop.cancel();
            }
        }
    }

    pub(super) fn feed(&self, id: FeedId) -> Option<&Feed> {
        self.subscribed.get(&id).map(|feed| &**feed)
    }

    pub(super) fn has_failing_feed(&self) -> bool {
        !self.inbox.failing.lock().is_empty()
    }

    pub(super) fn take_changed(&self) -> BTreeSet<FeedId> {
        std::mem::take(&mut *self.inbox.changed.lock())
    }

    /// Waits until [`Self::take_changed`] may return something, or a feed fails or recovers.
    pub(super) async fn changed(&self) {
        self.inbox.wake.notified().await;
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.retain(|_| false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_feed_affects_its_subscribers_until_it_recovers_or_they_leave() {
        let feeds = Feeds::new(CancellationToken::new(), drop);
        let topic = || Topic::Leaf(Identity::MeshGateway { partition: "default".into() });
        let mut early = feeds.subscriber(Caller::Agent);
        let mut late = feeds.subscriber(Caller::Agent);
        let id = early.subscribe(topic());
        early.feed(id).unwrap().set_failing(true);
        assert!(early.has_failing_feed() && !late.has_failing_feed());
        late.subscribe(topic());
        assert!(late.has_failing_feed());
        late.retain(|_| false);
        assert!(!late.has_failing_feed());
        early.feed(id).unwrap().set_failing(false);
        assert!(!early.has_failing_feed());
    }

    #[test]
    fn a_feed_goes_with_its_last_subscriber() {
        let feeds = Feeds::new(CancellationToken::new(), drop);
        let mut subscribers =
            Vec::from([Caller::Agent, Caller::Agent].map(|it| feeds.subscriber(it)));
        for subscriber in &mut subscribers {
            subscriber.subscribe(Topic::RemovedHosts("default".into()));
        }
        subscribers.pop();
        assert_eq!(feeds.size().entries, 1);
        subscribers.pop();
        assert_eq!(feeds.size(), CacheSize::default());
    }
}
