//! Runs queries on behalf of a request, with its blocking, consistency and caching options.

use std::{
    any::TypeId,
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};

use model::Caller;
use server::{CachedResult, Consistency, Encodings, QueryResult, RpcQuery};
use state::query::MergeCentralConfig;

use crate::{
    call::Call,
    error::Failure,
    request::read_options::ReadRequest,
    response::{cached::Cached, meta::Meta, reply::Reply},
};

/// A query result with its metadata.
pub(crate) struct Read<T> {
    pub(crate) answer: Arc<CachedResult<T>>,
    pub(crate) meta: Meta,
}

impl<T: Clone> Read<T> {
    /// Returns the value and metadata. The value is cloned only if other readers share it.
    pub(crate) fn into_parts(self) -> (T, Meta) {
        (self.answer.into_value(), self.meta)
    }
}

impl Call {
    /// Parses the request's blocking, consistency and caching options.
    pub(crate) fn read_request(&self) -> Result<ReadRequest, Failure> {
        ReadRequest::parse(&self.params, &self.headers, self.api.waits(), self.datacenter())
    }

    /// Runs a query with the request's read options.
    pub(crate) async fn read<Q: RpcQuery>(&self, query: &Q) -> Result<Read<Q::Output>, Failure> {
        self.ask(query, self.read_request()?).await
    }

    /// Like [`Self::read`], for endpoints that report the effective consistency mode.
    pub(crate) async fn read_telling<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<Read<Q::Output>, Failure> {
        let request = self.read_request()?;
        let Read { answer, meta } = self.ask(query, request).await?;
        Ok(Read { answer, meta: telling(meta, request) })
    }

    /// Like [`Self::read`], for endpoints that support `?cached`.
    pub(crate) async fn read_cacheable<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<Read<Q::Output>, Failure> {
        if !self.read_request()?.cached {
            return self.read_telling(query).await;
        }
        self.read_cached(query, (TypeId::of::<Q>(), query)).await
    }

    /// Serves a query from the local store if the same key was requested recently (a cache hit),
    /// and otherwise with the request's read options.
    pub(crate) async fn read_cached<Q: RpcQuery>(
        &self,
        query: &Q,
        question: impl Hash,
    ) -> Result<Read<Q::Output>, Failure> {
        let request = self.read_request()?;
        if self.api.questions().ask(question, Instant::now()) {
            let Read { answer, meta } = self.ask(query, request.by_store()).await?;
            let age = Duration::from_millis(u64::try_from(meta.last_contact).unwrap_or(u64::MAX));
            if request.max_age.is_none_or(|most| age <= most) {
                let cached = Some(Cached::Hit(age.as_secs()));
                return Ok(Read { answer, meta: Meta { cached, ..telling(meta, request) } });
            }
        }
        let Read { answer, meta } = self.read_telling(query).await?;
        Ok(Read { answer, meta: Meta { cached: Some(Cached::Miss), ..meta } })
    }

    /// Like [`Self::read_cacheable`], and honours `?merge-central-config`.
    pub(crate) async fn read_merged<Q: RpcQuery>(
        &self,
        query: Q,
    ) -> Result<Read<Q::Output>, Failure>
    where
        MergeCentralConfig<Q>: RpcQuery<Output = Q::Output>,
    {
        match self.merges_central_config() {
            true => self.read_cacheable(&MergeCentralConfig(query)).await,
            false => self.read_cacheable(&query).await,
        }
    }

    pub(crate) fn merges_central_config(&self) -> bool {
        self.params.has("merge-central-config")
    }

    /// Runs a query without blocking, even if the request has `?index`. Used for data that
    /// supplements another result.
    pub(crate) async fn read_now<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<Read<Q::Output>, Failure> {
        self.ask(query, self.read_request()?.at_once()).await
    }

    /// Runs a query with explicit read options.
    pub(crate) async fn ask<Q: RpcQuery>(
        &self,
        question: &Q,
        request: ReadRequest,
    ) -> Result<Read<Q::Output>, Failure> {
        self.ask_as(&self.caller, question, request).await
    }

    /// Like [`Self::ask`], as another caller. Lets the agent look up supplementary data that the
    /// client could not query itself.
    pub(crate) async fn ask_as<Q: RpcQuery>(
        &self,
        caller: &Caller,
        question: &Q,
        request: ReadRequest,
    ) -> Result<Read<Q::Output>, Failure> {
        let mut answer = self.answered(caller, question, request).await?;
        if request.max_stale.is_some_and(|bound| answer.last_contact > bound) {
            answer = self.answered(caller, question, request.by_leader()).await?;
        }
        let meta = Meta::of(&answer);
        Ok(Read { answer: answer.result, meta })
    }

    async fn answered<Q: RpcQuery>(
        &self,
        caller: &Caller,
        question: &Q,
        request: ReadRequest,
    ) -> Result<QueryResult<Q::Output>, Failure> {
        let options = request.options(rand::random());
        tokio::select! {
            biased;
            answer = self.cluster().query(caller, question, options) => Ok(answer?),
            () = self.api.stopping() => Err(Failure::shutting_down()),
        }
    }
}

impl Call {
    /// Returns a 200 response with the JSON that `serialize` produces. The body is cached with the
    /// result, keyed by `shape` (which identifies the serializer) and the request's filter and
    /// format parameters.
    pub(crate) fn shared<T>(
        &self,
        answer: &CachedResult<T>,
        shape: &'static str,
        print: impl FnOnce(&T) -> Result<Vec<u8>, Failure>,
    ) -> Result<Reply, Failure> {
        let form = format!("{shape}{}", self.form());
        let body = answer.encoded(&form, print)?;
        Ok(Reply::kept(body, answer.encodings().clone(), form))
    }

    /// Like [`Self::shared`], for serialization that may wait for a filter. The future is awaited
    /// only on a cache miss.
    pub(crate) async fn shared_filtered(
        &self,
        encodings: &Encodings,
        shape: &'static str,
        print: impl Future<Output = Result<Vec<u8>, Failure>>,
    ) -> Result<Reply, Failure> {
        let form = format!("{shape}{}", self.form());
        let body = match encodings.get(&form) {
            Some(cached) => cached,
            None => {
                let printed = print.await;
                encodings.get_or_insert(&form, || printed)?
            }
        };
        Ok(Reply::kept(body, encodings.clone(), form))
    }
}

/// Records the effective consistency mode in the metadata.
pub(crate) fn telling(meta: Meta, request: ReadRequest) -> Meta {
    let fallen_back = request.max_stale.is_some_and(|bound| meta.last_contact > bound.as_millis());
    let made = if fallen_back { Consistency::Default } else { request.consistency };
    meta.made(made)
}
