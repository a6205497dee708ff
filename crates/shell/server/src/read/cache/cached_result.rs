//! Shared query results, with cached encodings and change notification.

use std::{
    fmt,
    hash::{DefaultHasher, Hasher},
    sync::Arc,
};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raft::{
    rt::channel::{OwnedSemaphorePermit, Semaphore},
    watch::Registration,
};

use super::filtered_results::FilteredResults;
use crate::peers::StreamWatch;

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
    index: u64,
    /// Watch that detects changes to the result; `None` if the result bypassed the cache.
    watch: Option<Arc<ResultWatch>>,
    encodings: Encodings,
    filtered_results: FilteredResults<Self>,
}

impl<T> CachedResult<T> {
    /// Creates a result for a single reader. It is not watched and caches no encodings.
    pub(crate) fn unshared(value: T, index: u64) -> Arc<Self> {
        Self::new(value, index, None, Encodings(None))
    }

    pub(crate) fn from_parts(value: T, ResultParts { watch, budget }: ResultParts) -> Arc<Self> {
        let (entries, rpc) = Default::default();
        let encodings = Encodings(Some(Arc::new(EncodingCache { budget, entries, rpc })));
        Self::new(value, watch.index, Some(Arc::new(watch)), encodings)
    }

    /// Creates an ACL-filtered version of this result. The filtered version shares the index and
    /// the watch. It does not share the cached encodings, because they contain the hidden rows.
    pub(crate) fn filtered(&self, value: T) -> Arc<Self> {
        Self::new(value, self.index, self.watch.clone(), Encodings(None))
    }

    fn new(
        value: T,
        index: u64,
        watch: Option<Arc<ResultWatch>>,
        encodings: Encodings,
    ) -> Arc<Self> {
        let filtered_results = FilteredResults::default();
        Arc::new(Self { value, index, watch, encodings, filtered_results })
    }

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
        self.index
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
        self.encodings.get_or_insert(name, || encode(&self.value))
    }

    /// Returns the cache behind [`Self::encoded`], for derived encodings such as a compressed body.
    pub const fn encodings(&self) -> &Encodings {
        &self.encodings
    }

    /// Waits until the result may be outdated. Never completes for a result that bypassed the
    /// cache.
    pub async fn changed(&self) {
        match &self.watch {
            Some(watch) => watch.changed().await,
            None => std::future::pending().await,
        }
    }

    pub(crate) const fn watch(&self) -> Option<&Arc<ResultWatch>> {
        self.watch.as_ref()
    }

    pub(crate) const fn filtered_results(&self) -> &FilteredResults<Self> {
        &self.filtered_results
    }

    pub(crate) fn is_current(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.is_current())
    }

    pub(super) fn watched_keys(&self) -> usize {
        match self.watch.as_ref().map(|watch| &watch.source) {
            Some(WatchSource::Store { registration, .. }) => registration.watch_count(),
            _ => 0,
        }
    }
}

/// The parts of a shared result other than its value.
pub(crate) struct ResultParts {
    pub(crate) watch: ResultWatch,
    pub(crate) budget: EncodingBudget,
}

/// The memory that the cached encodings of all results may take, with one permit per byte. Clones
/// share it.
#[derive(Clone, Debug)]
pub(crate) struct EncodingBudget(Arc<Semaphore>);

impl EncodingBudget {
    pub(crate) fn new(bytes: usize) -> Self {
        Self(Arc::new(Semaphore::new(bytes)))
    }

    fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()
    }
}

/// A watch that detects when a cached result is outdated. Its address also identifies that version
/// of the result.
#[derive(Debug)]
pub(crate) struct ResultWatch {
    index: u64,
    source: WatchSource,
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
        Self { index, source: WatchSource::Store { registration, streams } }
    }

    pub(crate) fn remote(
        index: u64,
        changed: impl Fn() -> BoxFuture<'static, ()> + Send + Sync + 'static,
    ) -> Self {
        Self { index, source: WatchSource::Remote(Box::new(changed)) }
    }

    pub(crate) const fn index(&self) -> u64 {
        self.index
    }

    fn is_current(&self) -> bool {
        let WatchSource::Store { registration, streams } = &self.source else { return false };
        !registration.has_changed() && streams.as_ref().is_none_or(StreamWatch::is_current)
    }

    pub(crate) async fn changed(&self) {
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
    body: Option<(Bytes, OwnedSemaphorePermit)>,
}

#[derive(Debug)]
struct Encoding {
    name: Box<str>,
    bytes: Bytes,
    _permit: OwnedSemaphorePermit,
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

    fn insert(&self, name: &str, bytes: Vec<u8>) -> Bytes {
        let bytes = Bytes::from(bytes);
        if let Some(cache) = &self.0
            && bytes.len() <= MAX_ENCODING_BYTES
            && name.len() <= MAX_NAME_BYTES
            && let Some(permit) = cache.budget.take(bytes.len())
        {
            let mut entries = cache.entries.lock();
            // Another reader may have inserted the same encoding meanwhile.
            if entries.len() < MAX_ENCODINGS && entries.iter().all(|cached| *cached.name != *name) {
                entries.push(Encoding { name: name.into(), bytes: bytes.clone(), _permit: permit });
            }
        }
        bytes
    }
}
