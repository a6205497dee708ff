//! Query execution against the local store, with caching, blocking and ACL filtering.
//!
//! Callers must already be authorized and have passed the read barrier.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use model::{
    CheckServiceNode, Str, Timestamp,
    acl::Authorizer,
    agent::ScopedId,
    mesh::{
        history::{KnownPair, PairHistory},
        proxy_status::ReportedStatus,
        traffic::{FlowEnd, Traffic},
    },
    peering::{StoredPeering, TunnelSummary},
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView, tunnels};

use super::{
    cache::ResultCache,
    delta::Patchable,
    erased::ErasedQuery,
    history::{Histories, History, Latest, Origin},
    result::{AnyResult, BlockedReaderGuard, CachedResult, Output, ResultState, ResultWatch},
};
use crate::{
    Identity, RpcError,
    peers::{ReplyCache, SharedView, StreamOverlay},
    proxy_status::ProxyStatuses,
    replica::Replica,
};

/// Consul's consistency modes for reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Consistency {
    /// Includes every write that the leader had acknowledged, as far as its lease guarantees.
    #[default]
    Default,
    /// Served by any server from its local store.
    Stale,
    /// Like `Default`, but a majority confirms the leader first.
    Consistent,
}

/// The blocking and consistency parameters of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ReadOptions {
    /// Index that the result must exceed before the query returns; 0 disables blocking.
    pub min_index: u64,
    /// Maximum time to block.
    pub wait: Duration,
    /// Consistency mode, which determines the servers that may respond.
    pub consistency: Consistency,
}

impl ReadOptions {
    /// A non-blocking read of the local store.
    pub const STALE: Self =
        Self { min_index: 0, wait: Duration::ZERO, consistency: Consistency::Stale };
}

/// The responding server's contact with the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaderContact {
    pub known_leader: bool,
    /// Age of the data: the time since the server last applied everything that the leader had
    /// committed.
    pub last_contact: Duration,
}

impl LeaderContact {
    /// The contact of a read that the leader has served or confirmed.
    pub const CURRENT: Self = Self { known_leader: true, last_contact: Duration::ZERO };
}

/// The evidence that a read has passed the read barrier.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Passed {
    /// This server leads, and the check needed no round trip.
    Leading,
    /// The store includes every write that was acknowledged before this time.
    Confirmed(Timestamp),
    /// The store may lag behind the leader's.
    Stale,
}

/// The result of a query, with the metadata that becomes Consul's response headers.
#[derive(Clone, Debug)]
pub struct WithMeta<R> {
    /// The cached result, possibly shared with other readers.
    pub result: R,
    /// Index to pass to the next blocking query; never 0. The index also increases when the
    /// caller's permissions change.
    pub index: u64,
    /// `true` if the cluster has a leader.
    pub known_leader: bool,
    /// Time since the responding server last heard from the leader.
    pub last_contact: Duration,
    /// Time of the read on the server's clock. The result includes every write committed before
    /// this time.
    pub at: Timestamp,
    /// Time of the response on the server's clock.
    pub now: Timestamp,
    /// `true` if ACLs removed anything from the result. Always `false` for anonymous callers.
    pub filtered_by_acls: bool,
}

/// The result of a query whose output is `T`.
pub type QueryResult<T> = WithMeta<Arc<CachedResult<T>>>;

impl WithMeta<AnyResult> {
    /// Restores the type of the result.
    ///
    /// # Errors
    /// See [`AnyResult::downcast`].
    pub fn downcast<T: Send + Sync + 'static>(self) -> Result<QueryResult<T>, RpcError> {
        let Self { result, index, known_leader, last_contact, at, now, filtered_by_acls } = self;
        let result = result.downcast()?;
        Ok(WithMeta { result, index, known_leader, last_contact, at, now, filtered_by_acls })
    }
}

/// The state in a server's memory that queries read besides the store.
#[derive(Debug)]
struct Overlay {
    replica: Replica,
    streams: StreamOverlay,
    replies: Arc<ReplyCache>,
    proxies: Arc<ProxyStatuses>,
    denies_calls_by_default: bool,
}

impl Overlay {
    fn tunnel_summary(&self, row: &StoredPeering) -> Option<TunnelSummary> {
        row.tunnel.and_then(|_| tunnels::summary(&Reader::new(&self.replica.store()), self, row))
    }
}

impl LeaderView for Overlay {
    fn now(&self) -> Timestamp {
        self.streams.now()
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        let mut row = self.streams.with_live_state(row);
        // Omit the gateways, because this result needs no `peering:read`.
        if let Some(summary) = self.tunnel_summary(&row) {
            let summary = TunnelSummary { gateways: Vec::new(), ..summary };
            row.live.get_or_insert_default().tunnel = Some(Box::new(summary));
        }
        row
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        let mut row = self.streams.with_stream_status(row);
        if let Some(summary) = self.tunnel_summary(&row) {
            Arc::make_mut(&mut row).live.get_or_insert_default().tunnel = Some(Box::new(summary));
        }
        row
    }

    fn denies_calls_by_default(&self) -> bool {
        self.denies_calls_by_default
    }

    fn proxy_status(&self, proxy: &CheckServiceNode) -> Option<ReportedStatus> {
        self.proxies.get(proxy)
    }

    fn proxy_traffic(&self, proxy: &CheckServiceNode) -> Option<Traffic> {
        self.proxies.traffic(proxy)
    }

    fn last_success_age(&self, source: &FlowEnd, destination: &FlowEnd) -> Option<Duration> {
        self.proxies.history.last_success_age(source, destination)
    }

    fn known_pairs(&self, partition: &str) -> Vec<KnownPair> {
        self.proxies.history.known_pairs(partition)
    }

    fn histories(&self, service: &FlowEnd) -> Vec<PairHistory> {
        self.proxies.history.of_service(service)
    }

    fn peer_reply(&self, peering_id: &Str, inquiry: &[u8]) -> Option<Arc<[u8]>> {
        self.replies.get(peering_id, inquiry)
    }

    fn withdrawn_proxies(&self, partition: &str) -> Vec<(Str, ScopedId, ReportedStatus)> {
        self.proxies.withdrawn(partition)
    }
}

/// Runs queries against the local store, with caching, blocking and ACL filtering.
#[derive(Debug)]
pub(crate) struct QueryEngine {
    replica: Replica,
    overlay: Arc<Overlay>,
    pub(crate) cache: ResultCache,
    pub(crate) histories: Histories,
    blocked_readers: AtomicU64,
}

impl QueryEngine {
    pub(crate) fn new(
        replica: Replica,
        streams: StreamOverlay,
        replies: Arc<ReplyCache>,
        proxies: Arc<ProxyStatuses>,
    ) -> Self {
        let denies_calls_by_default = replica.options().denies_calls_by_default;
        let overlay = Arc::new(Overlay {
            replica: replica.clone(),
            streams,
            replies,
            proxies,
            denies_calls_by_default,
        });
        Self {
            replica,
            overlay,
            cache: ResultCache::default(),
            histories: Histories::default(),
            blocked_readers: AtomicU64::new(0),
        }
    }

    /// Returns the number of blocking queries that are waiting.
    pub(crate) fn blocked_readers(&self) -> u64 {
        self.blocked_readers.load(Ordering::Relaxed)
    }

    /// Counts a client agent's subscription as a blocked reader until the guard is dropped.
    pub(crate) fn count_blocked_reader(&self) -> impl Send {
        BlockedReaderGuard::new(&self.blocked_readers)
    }

    /// Returns the number of distinct rows and ranges watched for blocked readers and cached
    /// results.
    pub(crate) fn watched_keys(&self) -> usize {
        self.replica.consensus().watchers().watched_keys()
    }

    pub(crate) fn leader_view(&self) -> Arc<dyn SharedView> {
        self.overlay.clone()
    }

    /// Returns the current, unfiltered result, shared with all readers of an equal query.
    pub(crate) fn cached_result(&self, query: &dyn ErasedQuery) -> AnyResult {
        let run = |previous: Option<&dyn Output>| {
            let streams = query.reads_streams().then(|| self.overlay.streams.watch());
            let (value, index, registration) = self
                .replica
                .read_and_watch(|reader| query.refresh(previous, reader, &*self.overlay));
            (value, ResultWatch::new(index, registration, streams))
        };
        self.cache.get(query, |budget| {
            if !query.is_incremental() {
                let (value, watch) = run(None);
                return value.into_result(ResultState::shared(watch, budget));
            }
            self.histories.with(query, None, |history| {
                let (value, watch) = run(history.latest.as_ref().map(|it| it.output.output()));
                let origin = Origin::Unrestricted;
                history.latest = Patchable::of(&*value).map(|output| Latest { output, origin });
                let derived = Some(Arc::clone(&history.derived));
                let state = ResultState::shared(watch, budget).with_derived(derived);
                history.follow(&state);
                value.into_result(state)
            })
        })
    }

    /// Waits until the index of the query's result exceeds `options.min_index`, or `options.wait`
    /// has passed, and leaves the last result seen in `polled`. Returns `false` if there was no
    /// need to wait.
    pub(crate) async fn wait(
        &self,
        query: &dyn ErasedQuery,
        options: ReadOptions,
        polled: &mut Option<AnyResult>,
    ) -> bool {
        self.replica.metrics().count("rpc.query");
        if options.min_index == 0 {
            return false;
        }
        let deadline = rt::now() + options.wait;
        let mut has_waited = false;
        loop {
            let result = polled.insert(self.cached_result(query));
            if result.state().index > options.min_index {
                return has_waited;
            }
            has_waited = true;
            let gate = self.replica.gate();
            if !(gate.is_open() || options.consistency == Consistency::Stale && gate.is_readable())
                || self.replica.consensus().is_quarantined()
            {
                return true;
            }
            let _blocked = BlockedReaderGuard::new(&self.blocked_readers);
            // Check the deadline explicitly too: if every result is outdated immediately,
            // `timeout_at` never reports a timeout.
            if rt::timeout_at(deadline, result.changed()).await.is_err() || rt::now() >= deadline {
                // Reaping tombstones raises indexes without outdating cached results, so a read
                // that bypassed the cache may have given the client a higher index than this one.
                polled.take_if(|result| result.state().index < options.min_index);
                return true;
            }
        }
    }

    /// Returns the current, unfiltered result. `polled` is the last result that [`Self::wait`] saw,
    /// if any, and is reused if it is still current.
    pub(crate) fn read(
        &self,
        query: &dyn ErasedQuery,
        polled: Option<AnyResult>,
        passed: Passed,
    ) -> WithMeta<AnyResult> {
        let LeaderContact { known_leader, last_contact } = self.leader_contact(passed);
        let at = match passed {
            Passed::Confirmed(at) => at,
            Passed::Leading | Passed::Stale => {
                let age = i64::try_from(last_contact.as_nanos()).unwrap_or(i64::MAX);
                Timestamp(self.overlay.now().0.saturating_sub(age))
            }
        };
        let mut result = match polled {
            Some(polled) if polled.state().is_current() => polled,
            None if !query.is_cacheable() => {
                let store = self.replica.store();
                let reader = Reader::new(&store);
                let value = query.run(&reader, &*self.overlay);
                value.into_result(ResultState::unshared(reader.finish().0))
            }
            _ => self.cached_result(query),
        };
        let index = result.state().index;
        if let Some(live) = query.with_stream_status(result.output(), &*self.overlay) {
            result = live.into_result(ResultState::unshared(index));
        }
        WithMeta {
            result,
            index,
            known_leader,
            last_contact,
            at,
            now: self.overlay.now(),
            filtered_by_acls: false,
        }
    }

    pub(crate) fn leader_contact(&self, passed: Passed) -> LeaderContact {
        match passed {
            Passed::Leading | Passed::Confirmed(_) => LeaderContact::CURRENT,
            Passed::Stale if self.replica.consensus().has_lease() => LeaderContact::CURRENT,
            Passed::Stale => LeaderContact {
                known_leader: self.replica.consensus().has_leader(),
                last_contact: self.replica.consensus().last_contact(),
            },
        }
    }

    /// Runs a query against the local store and returns its output without an index. The output is
    /// filtered by `authorizer`, or unfiltered if that is `None`.
    pub(crate) fn read_stale(
        &self,
        query: &dyn ErasedQuery,
        authorizer: Option<&Arc<Authorizer>>,
    ) -> AnyResult {
        if query.is_cacheable() {
            let all = self.cached_result(query);
            let filtered = authorizer.and_then(|authorizer| {
                all.state().filtered_results.get_or_retain(authorizer, || {
                    self.filter_unless_visible(query, &all, authorizer).map(|(result, _)| result)
                })
            });
            return filtered.unwrap_or(all);
        }
        let value = match authorizer {
            Some(authorizer) => self.run_restricted(query, authorizer).0,
            None => query.run(&Reader::new(&self.replica.store()), &*self.overlay),
        };
        value.into_result(ResultState::unshared(0))
    }

    /// Filters a result by the ACLs of `identity`.
    pub(crate) fn filter(
        &self,
        query: &dyn ErasedQuery,
        read: WithMeta<AnyResult>,
        identity: &Identity,
    ) -> WithMeta<AnyResult> {
        let (result, is_filtered) = self.filter_for_identity(query, read.result, identity);
        let filtered_by_acls = is_filtered && identity.token().is_some();
        WithMeta { result, filtered_by_acls, ..read }
    }

    /// Filters `all` by the ACLs of `identity`, and also returns whether anything was removed.
    /// Callers that may read everything keep sharing the unfiltered result and its encodings.
    fn filter_for_identity(
        &self,
        query: &dyn ErasedQuery,
        all: AnyResult,
        identity: &Identity,
    ) -> (AnyResult, bool) {
        let Some(authorizer) = identity.authorizer().filter(|_| query.is_filtered()) else {
            return (all, false);
        };
        // The history of an incremental query already shares its filtered results.
        if query.shares_filtered_results() && !query.is_incremental() {
            return all.state().filtered_results.get_or_compute(authorizer, || {
                let (value, is_filtered) = self.run_restricted(query, authorizer);
                (all.filtered(value), is_filtered)
            });
        }
        if all.state().watch.as_ref().is_some_and(|watch| identity.is_known_unfiltered(watch)) {
            return (all, false);
        }
        if query.is_incremental() {
            if let Some(filtered) = self.filter_unless_visible(query, &all, authorizer) {
                return filtered;
            }
        } else if !query.is_fully_visible(all.output(), authorizer) {
            let (value, is_filtered) = self.run_restricted(query, authorizer);
            let value = query.with_stream_status(&*value, &*self.overlay).unwrap_or(value);
            // The filtered query may have read a newer store, from which a row of `all` that is
            // hidden from the caller has been deleted. So even if nothing was filtered, `all` is
            // safe to return only if the two values are equal.
            if is_filtered || !value.equals(all.output()) {
                return (all.filtered(value), is_filtered);
            }
        }
        if let Some(watch) = &all.state().watch {
            identity.mark_unfiltered(watch);
        }
        (all, false)
    }

    /// Returns the filtered version of `all` and whether anything was removed, or `None` if
    /// `authorizer` is known to allow reading all of it.
    fn filter_unless_visible(
        &self,
        query: &dyn ErasedQuery,
        all: &AnyResult,
        authorizer: &Arc<Authorizer>,
    ) -> Option<(AnyResult, bool)> {
        if !query.is_incremental() {
            return (!query.is_fully_visible(all.output(), authorizer)).then(|| {
                let (value, is_filtered) = self.run_restricted(query, authorizer);
                (all.filtered(value), is_filtered)
            });
        }
        self.histories.with(query, Some(authorizer), |history| {
            history.follow(all.state());
            let (value, is_filtered) = self.refresh_restricted(query, all, authorizer, history)?;
            let state = all.state().filtered().with_derived(Some(Arc::clone(&history.derived)));
            Some((value.into_result(state), is_filtered))
        })
    }

    /// Like [`Self::filter_unless_visible`], but checks only the rows that have changed since the
    /// latest result in `history`.
    fn refresh_restricted(
        &self,
        query: &dyn ErasedQuery,
        all: &AnyResult,
        authorizer: &Authorizer,
        history: &mut History,
    ) -> Option<(Box<dyn Output>, bool)> {
        let unfiltered = Patchable::of(all.output());
        let current = all.state().watch.as_ref().map(Arc::downgrade);
        let is_fully_visible = || query.is_fully_visible(all.output(), authorizer);
        let mut previous = None;
        let is_visible = match &history.latest {
            Some(Latest { output, origin: Origin::Restricted { watch, is_filtered } }) => {
                if current.as_ref().is_some_and(|current| current.ptr_eq(watch)) {
                    return Some((output.clone().into_output(), *is_filtered));
                }
                previous = Some(output.output());
                !is_filtered && is_fully_visible()
            }
            Some(Latest { output, origin: Origin::FullyVisible }) => unfiltered
                .as_ref()
                .is_some_and(|new| new.adds_only_visible_rows(output, authorizer)),
            _ => is_fully_visible(),
        };
        if is_visible {
            history.latest =
                unfiltered.map(|output| Latest { output, origin: Origin::FullyVisible });
            return None;
        }
        let store = self.replica.store();
        let reader = Reader::with_authorizer(&store, authorizer);
        let value = query.refresh(previous, &reader, &*self.overlay);
        let is_filtered = reader.filtered_by_acls();
        let origin = Origin::Restricted { watch: current.unwrap_or_default(), is_filtered };
        history.latest = Patchable::of(&*value).map(|output| Latest { output, origin });
        Some((value, is_filtered))
    }

    /// Runs a query with a token's permissions. Also returns whether ACLs removed anything.
    fn run_restricted(
        &self,
        query: &dyn ErasedQuery,
        authorizer: &Authorizer,
    ) -> (Box<dyn Output>, bool) {
        let store = self.replica.store();
        let reader = Reader::with_authorizer(&store, authorizer);
        (query.run(&reader, &*self.overlay), reader.filtered_by_acls())
    }
}
