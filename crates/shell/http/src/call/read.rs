//! Runs queries on behalf of a request, with its blocking, consistency and caching options.

use std::{
    any::TypeId,
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};

use server::{CachedResult, Consistency, Encodings, QueryResult, RpcQuery};
use state::query::MergeCentralConfig;

use crate::{
    call::Call,
    error::HttpError,
    request::read_options::ReadRequest,
    response::{cached::CacheStatus, meta::Meta, reply::Reply},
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
    pub(crate) async fn read<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<ReadResult<Q::Output>, HttpError> {
        self.query(query, self.read_options()?).await
    }

    /// Like [`Self::read`], for endpoints that report the effective consistency mode.
    pub(crate) async fn read_with_consistency<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<ReadResult<Q::Output>, HttpError> {
        let request = self.read_options()?;
        let ReadResult { result, meta } = self.query(query, request).await?;
        Ok(ReadResult { result, meta: with_effective_consistency(meta, request) })
    }

    /// Like [`Self::read`], for endpoints that support `?cached`.
    pub(crate) async fn read_cacheable<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<ReadResult<Q::Output>, HttpError> {
        if !self.read_options()?.cached {
            return self.read_with_consistency(query).await;
        }
        self.read_cached(query, (TypeId::of::<Q>(), query)).await
    }

    /// Serves a query from the local store if the same key was requested recently and the data is
    /// within the request's `max-age` (a cache hit). Otherwise runs it with the request's read
    /// options.
    pub(crate) async fn read_cached<Q: RpcQuery>(
        &self,
        query: &Q,
        cache_key: impl Hash,
    ) -> Result<ReadResult<Q::Output>, HttpError> {
        let request = self.read_options()?;
        self.cluster().keep_cached(&self.caller, query);
        if self.api.cached_queries().record(cache_key, Instant::now()) {
            let ReadResult { result, meta } = self.query(query, request.stale()).await?;
            let age = Duration::from_millis(u64::try_from(meta.last_contact).unwrap_or(u64::MAX));
            if request.max_age.is_none_or(|max_age| age <= max_age) {
                let cached = Some(CacheStatus::Hit(age.as_secs()));
                return Ok(ReadResult {
                    result,
                    meta: Meta { cached, ..with_effective_consistency(meta, request) },
                });
            }
        }
        let ReadResult { result, meta } = self.read_with_consistency(query).await?;
        Ok(ReadResult { result, meta: Meta { cached: Some(CacheStatus::Miss), ..meta } })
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
    pub(crate) async fn read_non_blocking<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<ReadResult<Q::Output>, HttpError> {
        self.query(query, self.read_options()?.non_blocking()).await
    }

    /// Runs a query with explicit read options.
    pub(crate) async fn query<Q: RpcQuery>(
        &self,
        query: &Q,
        request: ReadRequest,
    ) -> Result<ReadResult<Q::Output>, HttpError> {
        let mut result = self.query_once(query, request).await?;
        let exceeded_max_stale = request.max_stale.is_some_and(|bound| result.last_contact > bound);
        if exceeded_max_stale {
            // The first read has used up the wait time of a blocking query.
            result = self.query_once(query, request.on_leader().non_blocking()).await?;
        }
        let meta = Meta { exceeded_max_stale, ..Meta::from_result(&result) };
        Ok(ReadResult { result: result.result, meta })
    }

    async fn query_once<Q: RpcQuery>(
        &self,
        query: &Q,
        request: ReadRequest,
    ) -> Result<QueryResult<Q::Output>, HttpError> {
        let options = request.to_read_options(rand::random());
        tokio::select! {
            biased;
            result = self.cluster().query(&self.caller, query, options) => Ok(result?),
            () = self.api.stopping() => Err(HttpError::shutting_down()),
        }
    }
}

impl Call {
    /// Returns a 200 response with the JSON that `serialize` produces.
    ///
    /// The body is cached with the query result. The cache key consists of `shape`, a name that
    /// identifies the serializer, and the request's filter and format parameters.
    pub(crate) fn cached_json<T>(
        &self,
        result: &CachedResult<T>,
        shape: &'static str,
        serialize: impl FnOnce(&T) -> Result<Vec<u8>, HttpError>,
    ) -> Result<Reply, HttpError> {
        let cache_key = format!("{shape}{}", self.format_cache_key());
        let body = result.encoded(&cache_key, serialize)?;
        Ok(Reply::cached(body, result.encodings().clone(), cache_key))
    }

    /// Like [`Self::cached_json`], but `serialize` is a future, because evaluating `?filter=` may
    /// have to wait. The future is awaited only on a cache miss.
    pub(crate) async fn cached_json_filtered(
        &self,
        encodings: &Encodings,
        shape: &'static str,
        serialize: impl Future<Output = Result<Vec<u8>, HttpError>>,
    ) -> Result<Reply, HttpError> {
        let cache_key = format!("{shape}{}", self.format_cache_key());
        let body = match encodings.get(&cache_key) {
            Some(cached) => cached,
            None => {
                let serialized = serialize.await;
                encodings.get_or_insert(&cache_key, || serialized)?
            }
        };
        Ok(Reply::cached(body, encodings.clone(), cache_key))
    }
}

/// Records the effective consistency mode in the metadata.
pub(crate) fn with_effective_consistency(meta: Meta, request: ReadRequest) -> Meta {
    let effective =
        if meta.exceeded_max_stale { Consistency::Default } else { request.consistency };
    meta.with_consistency(effective)
}
