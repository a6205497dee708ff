//! Shared query results, with cached encodings and change notification.

mod budget;
mod filtered;

use std::{
    any::Any,
    fmt,
    hash::{DefaultHasher, Hasher},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raft::watch::Registration;

pub(crate) use self::budget::EncodingBudget;
use self::{budget::Permit, filtered::FilteredResults};
use crate::{RpcError, peers::StreamWatch};

/// Maximum number of encodings cached per result. Further encodings are not cached.
const MAX_ENCODINGS: usize = 8;
/// Maximum size of a cached encoding, in bytes.
const MAX_ENCODING_BYTES: usize = 1024 * 1024;
/// Maximum length of a cached encoding's name, in bytes.
const MAX_NAME_BYTES: usize = 1024;

/// A query result that readers can share, with its index, watch and cached encodings.
#[derive(Debug)]
pub struct CachedResult<T> {
    value: T,
    state: ResultState,
}

impl<T> CachedResult<T> {
    pub const fn value(&self) -> &T {
        &self.value
    }

    /// Returns the value, cloning it only if the result is shared.
    pub fn into_value(self: Arc<Self>) -> T
    where
        T: Clone,
    {
        Arc::try_unwrap(self).map_or_else(|shared| shared.value.clone(), |owned| owned.value)
    }

    /// Returns the index of the last change to the rows that were read; never 0.
    pub const fn index(&self) -> u64 {
        self.state.index
    }

    /// Returns the value encoded by `encode`. The encoding is cached under `name` and shared by all
    /// readers that pass the same name.
    ///
    /// # Errors
    /// Returns the error of `encode`.
    pub fn encoded<E>(
        &self,
        name: &str,
        encode: impl FnOnce(&T) -> Result<Vec<u8>, E>,
    ) -> Result<Bytes, E> {
        self.state.encodings.get_or_insert(name, || encode(&self.value))
    }

    /// Returns the cache behind [`Self::encoded`], for derived encodings such as a compressed body.
    pub const fn encodings(&self) -> &Encodings {
        &self.state.encodings
    }

    /// Returns a cache for data that readers derive from the value. It is shared with earlier and
    /// later versions of the result, so its contents must be checked against the value. Returns
    /// `None` unless the query is incremental, or if the cache has a different type.
    pub fn derived<D: Any + Default + Send + Sync>(&self) -> Option<&D> {
        self.state.derived.as_ref()?.get_or_init(|| Box::new(D::default())).downcast_ref()
    }

    /// Waits until the result may be outdated. Never completes for a result that bypassed the
    /// cache.
    pub fn changed(&self) -> impl Future<Output = ()> + Send {
        self.state.changed()
    }
}

/// The output of any query.
pub(crate) trait Output: Any + Send + Sync {
    fn equals(&self, other: &dyn Output) -> bool;
    fn into_result(self: Box<Self>, state: ResultState) -> AnyResult;
}

impl<T: PartialEq + Send + Sync + 'static> Output for T {
    fn equals(&self, other: &dyn Output) -> bool {
        other.downcast_ref::<T>().is_ok_and(|other| self == other)
    }

    fn into_result(self: Box<Self>, state: ResultState) -> AnyResult {
        AnyResult(Arc::new(CachedResult { value: *self, state }))
    }
}

impl dyn Output {
    pub(crate) fn downcast_ref<T: Any>(&self) -> Result<&T, WrongQuery> {
        (self as &dyn Any).downcast_ref().ok_or(WrongQuery)
    }
}

/// The error for a result that belongs to another type of query.
#[derive(Debug)]
pub(crate) struct WrongQuery;

impl From<WrongQuery> for RpcError {
    fn from(_: WrongQuery) -> Self {
        Self::Internal(
            "a server returned the result of another query; please report this bug".into(),
        )
    }
}

trait ErasedResult: Any + Send + Sync {
    fn output(&self) -> &dyn Output;
    fn state(&self) -> &ResultState;
}

impl<T: Output> ErasedResult for CachedResult<T> {
    fn output(&self) -> &dyn Output {
        &self.value
    }

    fn state(&self) -> &ResultState {
        &self.state
    }
}

/// A shared [`CachedResult`] of any query.
#[derive(Clone)]
pub struct AnyResult(Arc<dyn ErasedResult>);

impl AnyResult {
    /// Restores the type of the result, without copying it.
    ///
    /// # Errors
    /// [`RpcError::Internal`] if `T` is not the output of the query.
    pub fn downcast<T: Send + Sync + 'static>(self) -> Result<Arc<CachedResult<T>>, RpcError> {
        let result: Arc<dyn Any + Send + Sync> = self.0;
        result.downcast().map_err(|_| WrongQuery.into())
    }

    pub(crate) fn into_value<T: Clone + Send + Sync + 'static>(self) -> Result<T, RpcError> {
        self.downcast().map(CachedResult::into_value)
    }

    /// See [`CachedResult::changed`].
    pub fn changed(&self) -> impl Future<Output = ()> + Send {
        self.state().changed()
    }

    pub(crate) fn output(&self) -> &dyn Output {
        self.0.output()
    }

    pub(crate) fn state(&self) -> &ResultState {
        self.0.state()
    }

    /// Creates an ACL-filtered version of this result. The filtered version shares the index and
    /// the watch. It does not share the cached encodings, because they contain the hidden rows.
    pub(crate) fn filtered(&self, output: Box<dyn Output>) -> Self {
        output.into_result(self.state().filtered())
    }
}

impl fmt::Debug for AnyResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnyResult").field("index", &self.state().index).finish_non_exhaustive()
    }
}

/// See [`CachedResult::derived`].
pub(crate) type Derived = Arc<OnceLock<Box<dyn Any + Send + Sync>>>;

/// The parts of a result other than its value.
#[derive(Debug)]
pub(crate) struct ResultState {
    pub(crate) index: u64,
    /// Watch that detects changes to the result; `None` if the result bypassed the cache.
    pub(crate) watch: Option<Arc<ResultWatch>>,
    pub(crate) encodings: Encodings,
    pub(super) filtered_results: FilteredResults,
    pub(crate) derived: Option<Derived>,
}

impl ResultState {
    /// Creates the state of a result for a single reader. It is not watched and caches no
    /// encodings.
    pub(crate) fn unshared(index: u64) -> Self {
        Self {
            index,
            watch: None,
            encodings: Encodings(None),
            derived: None,
            filtered_results: FilteredResults::default(),
        }
    }

    pub(crate) fn shared(watch: ResultWatch, budget: EncodingBudget) -> Self {
        let cache = EncodingCache { budget, entries: Mutex::default(), rpc: Mutex::default() };
        Self {
            index: watch.index,
            watch: Some(Arc::new(watch)),
            encodings: Encodings(Some(Arc::new(cache))),
            derived: None,
            filtered_results: FilteredResults::default(),
        }
    }

    /// See [`AnyResult::filtered`].
    pub(super) fn filtered(&self) -> Self {
        Self { watch: self.watch.clone(), ..Self::unshared(self.index) }
    }

    pub(crate) fn with_derived(self, derived: Option<Derived>) -> Self {
        Self { derived, ..self }
    }

    pub(super) fn is_current(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.is_current())
    }

    pub(super) fn watched_keys(&self) -> usize {
        match self.watch.as_ref().map(|watch| &watch.source) {
            Some(WatchSource::Store { registration, .. }) => registration.watch_count(),
            _ => 0,
        }
    }

    async fn changed(&self) {
        match &self.watch {
            Some(watch) => watch.changed().await,
            None => std::future::pending().await,
        }
    }
}

/// A watch that detects when a cached result is outdated. Its address also identifies that version
/// of the result.
#[derive(Debug)]
pub(crate) struct ResultWatch {
    index: u64,
    source: WatchSource,
    blocked_readers: AtomicU64,
}

enum WatchSource {
    Store {
        registration: Registration,
        /// Watch on peering stream status; `None` unless the result includes that status.
        streams: Option<StreamWatch>,
    },
    /// On a client agent: a function that waits for a server to report a change.
    Remote(Box<dyn Fn() -> BoxFuture<'static, ()> + Send + Sync>),
}

impl fmt::Debug for WatchSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Remote(_)) { "Remote" } else { "Store" })
    }
}

impl ResultWatch {
    pub(crate) const fn new(
        index: u64,
        registration: Registration,
        streams: Option<StreamWatch>,
    ) -> Self {
        let source = WatchSource::Store { registration, streams };
        Self { index, source, blocked_readers: AtomicU64::new(0) }
    }

    pub(crate) fn remote(
        index: u64,
        changed: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        let source = WatchSource::Remote(Box::new(changed));
        Self { index, source, blocked_readers: AtomicU64::new(0) }
    }

    fn is_current(&self) -> bool {
        let WatchSource::Store { registration, streams } = &self.source else { return false };
        !registration.has_changed() && streams.as_ref().is_none_or(StreamWatch::is_current)
    }

    /// Returns `true` if the result is current, and a reader waits for it to change.
    pub(super) fn is_awaited(&self) -> bool {
        self.blocked_readers.load(Ordering::Relaxed) > 0 && self.is_current()
    }

    pub(crate) async fn changed(&self) {
        let _blocked = BlockedReaderGuard::new(&self.blocked_readers);
        let changed: BoxFuture<'_, ()> = match &self.source {
            WatchSource::Store { registration, streams: None } => {
                return registration.changed().await;
            }
            // Boxed to keep the future of ordinary blocking queries small.
            WatchSource::Store { registration, streams: Some(streams) } => Box::pin(async {
                tokio::select! {
                    () = registration.changed() => {}
                    () = streams.changed() => {}
                }
            }),
            WatchSource::Remote(changed) => changed(),
        };
        changed.await;
    }
}

/// Returns the digest of an encoded result. Servers of different builds may disagree on it, which
/// costs only a transfer of the result.
pub(crate) fn digest(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(bytes);
    hasher.finish()
}

/// Cache of the serialized forms of one query result, keyed by the name of the encoding. Clones
/// share the cache.
#[derive(Clone, Debug)]
pub struct Encodings(Option<Arc<EncodingCache>>);

#[derive(Debug)]
struct EncodingCache {
    budget: EncodingBudget,
    entries: Mutex<Vec<Encoding>>,
    rpc: Mutex<Option<Box<RpcEncoding>>>,
}

#[derive(Debug)]
struct RpcEncoding {
    digest: u64,
    /// `None` if it did not fit the budget.
    body: Option<(Bytes, Permit)>,
}

#[derive(Debug)]
struct Encoding {
    name: Box<str>,
    bytes: Bytes,
    _permit: Permit,
}

impl Encodings {
    /// Returns the cached encoding called `name`, or computes it with `encode`.
    ///
    /// # Errors
    /// Returns the error of `encode`.
    pub fn get_or_insert<E>(
        &self,
        name: &str,
        encode: impl FnOnce() -> Result<Vec<u8>, E>,
    ) -> Result<Bytes, E> {
        match self.get(name) {
            Some(cached) => Ok(cached),
            None => Ok(self.insert(name, encode()?)),
        }
    }

    /// Returns the digest of the encoding for client agents, and the encoding unless it was too
    /// large to keep. `encode` runs under a lock, so the agents that one change wakes share it.
    pub(crate) fn for_rpc<E>(
        &self,
        encode: &dyn Fn() -> Result<Bytes, E>,
    ) -> Result<(u64, Option<Bytes>), E> {
        let Some(cache) = &self.0 else { return encode().map(|body| (digest(&body), Some(body))) };
        let mut cached = cache.rpc.lock();
        if let Some(cached) = &*cached {
            return Ok((cached.digest, cached.body.as_ref().map(|(body, _)| body.clone())));
        }
        let body = encode()?;
        let kept = cache.budget.take(body.len()).map(|permit| (body.clone(), permit));
        let digest = digest(&body);
        *cached = Some(Box::new(RpcEncoding { digest, body: kept }));
        Ok((digest, Some(body)))
    }

    /// Returns the cached encoding called `name`, if any.
    pub fn get(&self, name: &str) -> Option<Bytes> {
        let entries = self.0.as_ref()?.entries.lock();
        entries.iter().find(|cached| *cached.name == *name).map(|cached| cached.bytes.clone())
    }

    fn insert(&self, name: &str, mut bytes: Vec<u8>) -> Bytes {
        let Some(cache) = &self.0 else { return bytes.into() };
        let fits = bytes.len() <= MAX_ENCODING_BYTES && name.len() <= MAX_NAME_BYTES;
        let permit = fits.then(|| cache.budget.take(name.len() + bytes.len())).flatten();
        let Some(permit) = permit else { return bytes.into() };
        // `Bytes` would keep the unused capacity, which the budget does not count.
        bytes.shrink_to_fit();
        let bytes = Bytes::from(bytes);
        let mut entries = cache.entries.lock();
        // Another reader may have inserted the same encoding meanwhile.
        if entries.len() < MAX_ENCODINGS && entries.iter().all(|cached| *cached.name != *name) {
            // Most results have one encoding, and `push` alone would allocate for four.
            entries.reserve_exact(1);
            entries.push(Encoding { name: name.into(), bytes: bytes.clone(), _permit: permit });
        }
        bytes
    }
}

/// A guard that counts a blocked reader and decrements the count on drop, including when the query
/// is cancelled.
pub(super) struct BlockedReaderGuard<'e>(&'e AtomicU64);

impl<'e> BlockedReaderGuard<'e> {
    pub(super) fn new(count: &'e AtomicU64) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for BlockedReaderGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
