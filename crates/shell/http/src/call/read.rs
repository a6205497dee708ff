//! Runs queries on behalf of a request, with its blocking, consistency and caching options.
//!
//! The generic methods only erase the query's type and restore the result's. The logic is in
//! [`QueryRunner`], which is compiled once for all queries.

use std::{
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};

use server::{AnyQuery, AnyResult, CachedResult, Consistency, RpcQuery, WithMeta, query_for_api};
use state::query::MergeCentralConfig;

use crate::{
    call::Call,
    error::HttpError,
    request::read_options::ReadRequest,
    response::{cached::CacheStatus, meta::Meta},
};

/// A query result with its metadata.
pub(crate) struct ReadResult<T> {
    pub(crate) result: Arc<CachedResult<T>>,
    pub(crate) meta: Meta,
}

impl<T: Clone> ReadResult<T> {
    /// Returns the value and metadata. The value is cloned only if other readers share it.
    pub(crate) fn into_parts(self) -> (T, Meta) {
        (self.result.into_value(), self.meta)
    }
}

impl Call {
    /// Parses the request's blocking, consistency and caching options.
    pub(crate) fn read_options(&self) -> Result<ReadRequest, HttpError> {
        let limits = self.api.wait_limits();
        let request = ReadRequest::parse(&self.params, &self.headers, limits, self.datacenter())?;
        Ok(request.with_discovery_max_stale(
            self.endpoint_path,
            &self.params,
            limits.discovery_max_stale,
        ))
    }

    /// Runs a query with the request's read options.
    pub(crate) fn read<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
    ) -> impl Future<Output = Result<ReadResult<Q::Output>, HttpError>> {
        self.read_as(query.erased(), ReadMode::Plain)
    }

    /// Like [`Self::read`], for endpoints that report the effective consistency mode.
    pub(crate) fn read_with_consistency<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
    ) -> impl Future<Output = Result<ReadResult<Q::Output>, HttpError>> {
        self.read_as(query.erased(), ReadMode::WithConsistency)
    }

    /// Like [`Self::read_with_consistency`], for endpoints that support `?cached`.
    pub(crate) fn read_cacheable<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
    ) -> impl Future<Output = Result<ReadResult<Q::Output>, HttpError>> {
        self.read_as(query.erased(), ReadMode::Cacheable(None))
    }

    /// Like [`Self::read_cacheable`], but a repeated request is recognized by `key` instead of by
    /// its query.
    pub(crate) fn read_cacheable_by<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
        key: impl Hash,
    ) -> impl Future<Output = Result<ReadResult<Q::Output>, HttpError>> {
        self.read_as(query.erased(), ReadMode::Cacheable(Some(self.api.cached_queries().key(key))))
    }

    /// Like [`Self::read_cacheable`], and honours `?merge-central-config`.
    pub(crate) async fn read_with_central_config<Q: RpcQuery>(
        &self,
        query: Q,
    ) -> Result<ReadResult<Q::Output>, HttpError>
    where
        MergeCentralConfig<Q>: RpcQuery<Output = Q::Output>,
    {
        if self.merges_central_config() {
            self.read_cacheable(&MergeCentralConfig(query)).await
        } else {
            self.read_cacheable(&query).await
        }
    }

    pub(crate) fn merges_central_config(&self) -> bool {
        self.params.has("merge-central-config")
    }

    /// Runs a query without blocking, even if the request has `?index`. Used for data that
    /// supplements another result.
    pub(crate) fn read_non_blocking<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
    ) -> impl Future<Output = Result<ReadResult<Q::Output>, HttpError>> {
        self.read_as(query.erased(), ReadMode::NonBlocking)
    }

    /// Runs a query with explicit read options.
    pub(crate) fn query<'a, Q: RpcQuery>(
        &'a self,
        query: &'a Q,
        request: ReadRequest,
    ) -> impl Future<Output = Result<ReadResult<Q::Output>, HttpError>> {
        self.read_as(query.erased(), ReadMode::Explicit(request))
    }

    async fn read_as<T: Send + Sync + 'static>(
        &self,
        query: AnyQuery<'_>,
        mode: ReadMode,
    ) -> Result<ReadResult<T>, HttpError> {
        let (result, meta) = QueryRunner::run(self, query, &mode).await?;
        Ok(ReadResult { result: result.downcast()?, meta })
    }
}

/// The read options that apply to a query, and the metadata that its response reports.
enum ReadMode {
    Plain,
    NonBlocking,
    Explicit(ReadRequest),
    WithConsistency,
    /// Supports `?cached`. Holds the key that identifies a repeated request, or `None` if the query
    /// itself does.
    Cacheable(Option<u64>),
}

/// One query of any type, with its read options.
struct QueryRunner<'a> {
    call: &'a Call,
    query: AnyQuery<'a>,
    request: ReadRequest,
}

impl<'a> QueryRunner<'a> {
    async fn run(
        call: &'a Call,
        query: AnyQuery<'a>,
        mode: &ReadMode,
    ) -> Result<(AnyResult, Meta), HttpError> {
        let request = match mode {
            ReadMode::Explicit(request) => *request,
            ReadMode::NonBlocking => call.read_options()?.non_blocking(),
            ReadMode::Plain | ReadMode::WithConsistency | ReadMode::Cacheable(_) => {
                call.read_options()?
            }
        };
        let runner = Self { call, query, request };
        let (result, mut meta) = match mode {
            ReadMode::Cacheable(key) if request.cached => runner.read_cached(*key).await?,
            _ => runner.read(&runner.request).await?,
        };
        if matches!(mode, ReadMode::WithConsistency | ReadMode::Cacheable(_)) {
            meta = with_effective_consistency(meta, runner.request);
        }
        Ok((result, meta))
    }

    /// Serves the query from the local store if the same key was requested recently and the data is
    /// within the request's `max-age` (a cache hit). Otherwise runs it with the request's read
    /// options.
    async fn read_cached(&self, key: Option<u64>) -> Result<(AnyResult, Meta), HttpError> {
        self.call.cluster().keep_cached(&self.call.caller, self.query);
        let recent = self.call.api.cached_queries();
        if recent.record(key.unwrap_or_else(|| recent.key(self.query)), Instant::now()) {
            let (result, meta) = self.read(&self.request.stale()).await?;
            let age = Duration::from_millis(u64::try_from(meta.last_contact).unwrap_or(u64::MAX));
            if self.request.max_age.is_none_or(|max_age| age <= max_age) {
                return Ok((
                    result,
                    Meta { cached: Some(CacheStatus::Hit(age.as_secs())), ..meta },
                ));
            }
        }
        let (result, meta) = self.read(&self.request).await?;
        Ok((result, Meta { cached: Some(CacheStatus::Miss), ..meta }))
    }

    /// Runs the query, and repeats it through the leader if the result exceeds `max_stale`.
    async fn read(&self, request: &ReadRequest) -> Result<(AnyResult, Meta), HttpError> {
        let mut result = self.read_once(request).await?;
        let exceeded_max_stale = request.max_stale.is_some_and(|bound| result.last_contact > bound);
        if exceeded_max_stale {
            // The first read has used up the wait time of a blocking query.
            result = self.read_once(&request.on_leader().non_blocking()).await?;
        }
        let meta = Meta { exceeded_max_stale, ..Meta::from_result(&result) };
        Ok((result.result, meta))
    }

    async fn read_once(&self, request: &ReadRequest) -> Result<WithMeta<AnyResult>, HttpError> {
        let call = self.call;
        let options = request.to_read_options(rand::random());
        tokio::select! {
            biased;
            result = query_for_api(call.cluster(), &call.caller, self.query, options) => Ok(result?),
            () = call.api.stopping() => Err(HttpError::shutting_down()),
        }
    }
}

/// Records the effective consistency mode in the metadata.
pub(crate) fn with_effective_consistency(meta: Meta, request: ReadRequest) -> Meta {
    let effective =
        if meta.exceeded_max_stale { Consistency::Default } else { request.consistency };
    meta.with_consistency(effective)
}
