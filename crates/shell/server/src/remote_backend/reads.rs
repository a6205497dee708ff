//! The reads of a client agent.
//!
//! - A non-blocking read names the version that is cached, and gets no body if it is unchanged.
//!   Readers that arrive while one is in flight share the next.
//! - Blocked readers with the same query, token and consistency mode share one subscription, which
//!   moves from server to server while they stay blocked.
//! - A stale read is answered from a held subscription, even if no server is reachable.
//! - A delta patches the version that its request named. If the outcome is not the server's result,
//!   the whole result is read.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::FutureExt;
use metrics::CacheSize;
use model::Secret;
use parking_lot::Mutex;
use raft::rt::{self, channel::watch};

use super::{
    cache::Cache,
    entry::{Entry, Held, Snapshot, Status},
    upstream::{Fetched, SILENCE, Upstream, random_part},
    view::View,
};
use crate::{
    Consistency, ReadOptions, RpcError,
    forward::{Route, decode, encode},
    read::{
        delta::Patchable,
        message::{Payload, Target, Version},
        result::{EncodingBudget, Output, ResultState, ResultWatch},
        rpc_query::DecodeOutput,
    },
    tasks::Tasks,
};

/// Time for which a result stays subscribed after a stale read that found it cached.
const STALE_HOLD: Duration = Duration::from_secs(60);
/// Maximum wait for a read in flight, after which a reader sends its own.
const SHARE_TIMEOUT: Duration = Duration::from_millis(250);
/// Maximum wait for a server if a held result can be served instead. It allows for a second server.
const HELD_TIMEOUT: Duration = Duration::from_millis(1_500);
/// After a change of server, subscriptions resume at about 2,000 per second, within 5 s.
const SPREAD_PER_SUBSCRIPTION: Duration = Duration::from_micros(500);
const MAX_SPREAD: Duration = Duration::from_secs(5);
/// Minimum duration of a watch on an unchanged result.
const WATCH_TIME: Duration = Duration::from_secs(300);
/// Minimum interval between two replies of a watch that leave the index as it is.
const SAME_INDEX_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum total size of the cached HTTP encodings of results, in bytes.
const MAX_ENCODED_BYTES: usize = 32 << 20;

#[derive(Debug)]
pub(super) struct Reads {
    upstream: Arc<Upstream>,
    view: Arc<View>,
    tasks: Tasks,
    cache: Mutex<Cache>,
    pub(super) budget: EncodingBudget,
    subscriptions: AtomicU32,
}

impl Reads {
    pub(super) fn new(upstream: Arc<Upstream>, view: Arc<View>, tasks: Tasks) -> Arc<Self> {
        let (cache, subscriptions) = Default::default();
        let budget = EncodingBudget::new(MAX_ENCODED_BYTES);
        Arc::new(Self { upstream, view, tasks, cache, budget, subscriptions })
    }

    /// Drops the expired results, and those that were read with a token that `is_rejected`.
    pub(super) fn sweep(&self, is_rejected: &dyn Fn(&Secret<String>) -> bool) {
        let mut cache = self.cache.lock();
        cache.remove_unread(|target| target.credentials.client_token().is_some_and(is_rejected));
        cache.sweep();
    }

    pub(super) fn size(&self) -> CacheSize {
        self.cache.lock().size()
    }

    pub(super) fn find(&self, target: &Target) -> Result<Option<Arc<Entry>>, RpcError> {
        let key = encode(target)?;
        Ok(self.cache.lock().get(&key))
    }

    pub(super) fn entry(
        &self,
        target: Target,
        decode: DecodeOutput,
    ) -> Result<Arc<Entry>, RpcError> {
        let key = encode(&target)?;
        let mut cache = self.cache.lock();
        Ok(cache.get(&key).unwrap_or_else(|| cache.insert(&key, Entry::new(target, decode))))
    }

    /// Keeps the entry's result up to date for `duration`.
    pub(super) fn hold(self: &Arc<Self>, entry: &Arc<Entry>, duration: Duration) {
        entry.extend_hold(duration);
        self.subscribe(entry, Consistency::Stale);
    }

    /// Runs a query. `may_outlast` tells if a held result may be served without a server.
    pub(super) async fn query(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        options: ReadOptions,
        may_outlast: &(dyn Fn() -> bool + Sync),
    ) -> Result<Snapshot, RpcError> {
        let is_blocking = options.min_index > 0 && !options.wait.is_zero();
        if is_blocking {
            self.upstream.admit()?;
            return self.block(entry, options, may_outlast).await;
        }
        if options.consistency == Consistency::Stale {
            if entry.latest().is_some() {
                self.hold(entry, STALE_HOLD);
            }
            if let Some(current) = self.current(entry) {
                return Ok(current);
            }
        }
        self.upstream.admit()?;
        Box::pin(self.read_or_held(entry, options.consistency, may_outlast)).await
    }

    /// Returns the held result if it is as good as the reply to a stale read.
    fn current(&self, entry: &Entry) -> Option<Snapshot> {
        let Held { snapshot, interrupted_for: None } = entry.held()? else { return None };
        let is_current = snapshot.meta.known_leader
            && !snapshot.meta.is_volatile
            && self.view.is_server_current()
            && self.includes_own_writes(&snapshot);
        is_current.then_some(snapshot)
    }

    fn includes_own_writes(&self, snapshot: &Snapshot) -> bool {
        let position = self.upstream.servers.position();
        snapshot.epoch == position.epoch && snapshot.meta.covers >= position.written
    }

    async fn block(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        options: ReadOptions,
        may_outlast: &(dyn Fn() -> bool + Sync),
    ) -> Result<Snapshot, RpcError> {
        let ReadOptions { min_index, wait, consistency } = options;
        let deadline = rt::now() + wait;
        let read = || Box::pin(self.read_or_held(entry, consistency, may_outlast));
        let is_newer = |snapshot: &Snapshot| snapshot.meta.version.index > min_index;
        let mut status = self.subscribe(entry, consistency);
        // A result that was there before the reader may be outdated, and so may a failure.
        let must_read = match &*status.borrow_and_update() {
            Status::Live(snapshot) => is_newer(snapshot),
            Status::Failed(_) => true,
            Status::Starting | Status::Resuming => entry.latest().is_some_and(|one| is_newer(&one)),
        };
        if must_read && let Some(snapshot) = Some(read().await?).filter(is_newer) {
            return Ok(snapshot);
        }
        while let Ok(Ok(())) = rt::timeout_at(deadline, status.changed()).await {
            let current = status.borrow_and_update().clone();
            match current {
                Status::Live(snapshot) if is_newer(&snapshot) => {
                    // The reply may have been on its way since before this reader arrived, and
                    // then lack a write that was acknowledged meanwhile.
                    if consistency != Consistency::Stale || !self.includes_own_writes(&snapshot) {
                        break;
                    }
                    return Ok(snapshot);
                }
                Status::Failed(error) => {
                    let is_stale = consistency == Consistency::Stale;
                    if !(is_stale
                        && error.is_retry_safe()
                        && entry.held().is_some()
                        && may_outlast())
                    {
                        return Err(error);
                    }
                }
                _ => {}
            }
        }
        match self.current(entry).filter(|_| consistency == Consistency::Stale) {
            Some(current) => Ok(current),
            None => read().await,
        }
    }

    /// Reads from a server. If none answers, a stale read gets the held result with its age.
    async fn read_or_held(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        consistency: Consistency,
        may_outlast: &(dyn Fn() -> bool + Sync),
    ) -> Result<Snapshot, RpcError> {
        let held = || entry.held().filter(|_| consistency == Consistency::Stale && may_outlast());
        if held().is_none() {
            return self.read(entry, consistency).await;
        }
        let has_failed = matches!(*entry.mode(consistency).status.borrow(), Status::Failed(_));
        if !has_failed {
            match rt::timeout_at(rt::now() + HELD_TIMEOUT, self.read(entry, consistency)).await {
                Ok(Err(error)) if error.is_retry_safe() => {}
                Ok(result) => return result,
                Err(_) => {}
            }
        }
        let Held { mut snapshot, interrupted_for } = held().ok_or(RpcError::NoServers)?;
        let age = interrupted_for.filter(|_| !snapshot.meta.is_volatile);
        snapshot.meta.last_contact += age.unwrap_or_else(|| rt::now() - snapshot.received_at);
        snapshot.meta.known_leader = false;
        Ok(snapshot)
    }

    /// Returns the reply to a non-blocking read that was sent after this call.
    async fn read(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        consistency: Consistency,
    ) -> Result<Snapshot, RpcError> {
        let (arrival, mode) = (entry.reads_begun(), entry.mode(consistency));
        let mut turn = rt::timeout_at(rt::now() + SHARE_TIMEOUT, mode.last_read.lock()).await.ok();
        if let Some(Some((number, result))) = turn.as_deref()
            && *number > arrival
        {
            return result.clone();
        }
        let number = entry.begin_read();
        let result = self.fetch(entry, &entry.target, consistency).await;
        if let Some(turn) = &mut turn {
            **turn = Some((number, result.clone()));
        }
        result
    }

    /// Reads `target` from a server, and stores the result in `entry`.
    pub(super) async fn fetch(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        target: &Target,
        consistency: Consistency,
    ) -> Result<Snapshot, RpcError> {
        let known = entry.latest();
        let version = known.as_ref().map(|known| known.meta.version);
        let fetched = Box::pin(self.upstream.read(target, consistency, version)).await;
        // A read without a cached entry may have raced with one that created it. That entry must
        // get the reply, or it could later serve an older result than this reader saw.
        let cached = if known.is_none() { self.find(&entry.target)? } else { None };
        self.store_or_reread(cached.as_ref().unwrap_or(entry), consistency, known, fetched).await
    }

    /// Stores a reply, or reads the whole result if the reply cannot be applied.
    async fn store_or_reread(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        consistency: Consistency,
        known: Option<Snapshot>,
        fetched: Result<Fetched, RpcError>,
    ) -> Result<Snapshot, RpcError> {
        if let Some(snapshot) = self.store(entry, known.as_ref(), fetched)? {
            return Ok(snapshot);
        }
        self.upstream.metrics.count("client.rpc.delta_mismatch");
        let whole = Box::pin(self.upstream.read(&entry.target, consistency, None)).await;
        self.store(entry, None, whole)?.ok_or_else(|| {
            let message = "a server omitted a result that is not cached; please report this bug";
            RpcError::Internal(message.into())
        })
    }

    /// Turns a reply into the entry's result. `known` is the result that the request named. Returns
    /// `None` if the reply does not apply to it.
    fn store(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        known: Option<&Snapshot>,
        fetched: Result<Fetched, RpcError>,
    ) -> Result<Option<Snapshot>, RpcError> {
        let Fetched { meta, body, delta, epoch } = fetched.inspect_err(|error| {
            if !error.is_retry_safe() {
                entry.forget();
            }
        })?;
        let latest = entry.latest();
        let new_state = || {
            let derived = latest.as_ref().and_then(|latest| latest.result.state().derived.clone());
            ResultState::shared(self.result_watch(entry, meta.version), self.budget.clone())
                .with_derived(entry.target.accepts_delta.then(|| derived.unwrap_or_default()))
        };
        // Reusing a result also reuses its HTTP encodings.
        let same = latest.iter().chain(known).find(|one| one.meta.version == meta.version);
        let (result, size) = if let Some(same) = same {
            (same.result.clone(), same.size)
        } else if let Some(body) = body {
            ((entry.decode)(&body.0)?.into_result(new_state()), body.0.len())
        } else if let Some((known, delta)) = known.zip(delta)
            && let Some((output, size)) = patch(known, &delta, meta.version)
        {
            self.upstream.metrics.count("client.rpc.delta");
            (output.into_result(new_state()), size)
        } else {
            return Ok(None);
        };
        let growth = size.saturating_sub(entry.size());
        let snapshot = entry.accept(Snapshot { result, meta, epoch, received_at: rt::now(), size });
        if growth > 0 {
            self.cache.lock().charge(growth);
        }
        Ok(Some(snapshot))
    }

    /// Returns the watch behind [`crate::CachedResult::changed`], which subscribes when it is used.
    fn result_watch(self: &Arc<Self>, entry: &Arc<Entry>, version: Version) -> ResultWatch {
        let (reads, entry, created_at) = (Arc::downgrade(self), Arc::downgrade(entry), rt::now());
        ResultWatch::remote(version.index, move || {
            // The result of an evicted entry counts as changed.
            let subscribed = Weak::upgrade(&reads).zip(entry.upgrade());
            let status =
                subscribed.map(|(reads, entry)| reads.subscribe(&entry, Consistency::Default));
            async move {
                let Some(mut status) = status else { return };
                let has_changed = |status: &Status| match status {
                    // The subscription's result can be older than this one. A page includes the
                    // time of its read, so the two may never be equal.
                    Status::Live(Snapshot { meta, received_at, .. }) => {
                        meta.version.index > version.index
                            || meta.version != version && *received_at >= created_at
                    }
                    Status::Failed(_) => true,
                    Status::Starting | Status::Resuming => false,
                };
                drop(status.wait_for(has_changed).await);
            }
            .boxed()
        })
    }

    fn subscribe(
        self: &Arc<Self>,
        entry: &Arc<Entry>,
        consistency: Consistency,
    ) -> watch::Receiver<Status> {
        let (status, is_new) = entry.subscribe(consistency);
        if is_new {
            let (reads, entry) = (Arc::clone(self), Arc::clone(entry));
            self.tasks.spawn(async move {
                reads.subscriptions.fetch_add(1, Relaxed);
                tokio::select! {
                    biased;
                    () = reads.tasks.stopping() => {
                        entry.end(consistency, RpcError::Unavailable("the agent is shutting down".into()));
                    }
                    () = entry.end_when_unused(consistency) => {}
                    error = reads.follow(&entry, consistency) => entry.end(consistency, error),
                }
                reads.subscriptions.fetch_sub(1, Relaxed);
            });
        }
        status
    }

    /// Runs a subscription until a server rejects its query. At each server it begins with a
    /// non-blocking read, which finds a server that answers.
    async fn follow(self: &Arc<Self>, entry: &Arc<Entry>, consistency: Consistency) -> RpcError {
        let spread =
            || (SPREAD_PER_SUBSCRIPTION * self.subscriptions.load(Relaxed)).min(MAX_SPREAD);
        loop {
            let mut result = Some(self.fetch(entry, &entry.target, consistency).await);
            while let Some(Ok(snapshot)) = result {
                entry.publish(consistency, Status::Live(snapshot.clone()));
                // Compute the result's digest now, while waiting. It is cached, so verifying the
                // first delta then hashes only the changed rows.
                if entry.target.accepts_delta
                    && let Some(output) = Patchable::of(snapshot.result.output())
                {
                    output.digest();
                }
                let (version, start) = (snapshot.meta.version, rt::now());
                let fetched = self
                    .upstream
                    .watch(&entry.target, consistency, version, WATCH_TIME, spread)
                    .await;
                result = match fetched {
                    Some(fetched) => Some(
                        self.store_or_reread(entry, consistency, Some(snapshot), fetched).await,
                    ),
                    None => None,
                };
                if matches!(&result, Some(Ok(next)) if next.meta.version.index == version.index) {
                    rt::sleep_until(start + SAME_INDEX_INTERVAL).await;
                }
            }
            match result {
                Some(Err(error)) if !error.is_retry_safe() => return error,
                Some(Err(error)) => {
                    entry.publish(consistency, Status::Failed(error));
                    let servers = &self.upstream.servers;
                    match servers.target() {
                        Some(_) => rt::sleep(SILENCE).await,
                        None => servers.replaced(None).await,
                    }
                }
                _ => entry.publish(consistency, Status::Resuming),
            }
            rt::sleep(random_part(spread())).await;
        }
    }
}

/// Applies a delta to `known`. Returns the output and its estimated size if it is `version`.
fn patch(known: &Snapshot, delta: &Payload, version: Version) -> Option<(Box<dyn Output>, usize)> {
    let old = Patchable::of(known.result.output())?;
    if rt::PlantedBug::LostAgentDelta.is_planted() {
        return Some((old.into_output(), known.size));
    }
    let new = old.patched(decode(&delta.0).ok()?, version.digest)?;
    let size = (known.size / old.row_count().max(1)).saturating_mul(new.row_count());
    Some((new.into_output(), size.max(delta.0.len())))
}
