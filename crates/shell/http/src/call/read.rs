//! Asking the query door on behalf of a request.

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

/// An answer of the query door, with its metadata.
pub(crate) struct Read<T> {
    pub(crate) answer: Arc<CachedResult<T>>,
    pub(crate) meta: Meta,
}

impl<T: Clone> Read<T> {
    /// Takes the value, which is cloned only if other readers share it.
    pub(crate) fn into_parts(self) -> (T, Meta) {
        (self.answer.into_value(), self.meta)
    }
}

impl Call {
    /// The options of the request that say how a read is to be answered.
    pub(crate) fn read_request(&self) -> Result<ReadRequest, Failure> {
        ReadRequest::parse(&self.params, &self.headers, self.api.waits(), self.datacenter())
    }

    /// Answers a query as the request wants it.
    pub(crate) async fn read<Q: RpcQuery>(&self, query: &Q) -> Result<Read<Q::Output>, Failure> {
        self.ask(query, self.read_request()?).await
    }

    /// Like [`Self::read`], for endpoints that tell how the answer was made.
    pub(crate) async fn read_telling<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<Read<Q::Output>, Failure> {
        let request = self.read_request()?;
        let Read { answer, meta } = self.ask(query, request).await?;
        Ok(Read { answer, meta: telling(meta, request) })
    }

    /// Like [`Self::read`], for endpoints that know `?cached`.
    pub(crate) async fn read_cacheable<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<Read<Q::Output>, Failure> {
        if !self.read_request()?.cached {
            return self.read_telling(query).await;
        }
        self.read_cached(query, (TypeId::of::<Q>(), query)).await
    }

    /// Answers a query from the store if this question was asked before, else as the request wants
    /// it.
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

    /// Answers a query at once, even if the request asks to wait: for rows that complete another
    /// answer.
    pub(crate) async fn read_now<Q: RpcQuery>(
        &self,
        query: &Q,
    ) -> Result<Read<Q::Output>, Failure> {
        self.ask(query, self.read_request()?.at_once()).await
    }

    /// Answers a question with these options.
    pub(crate) async fn ask<Q: RpcQuery>(
        &self,
        question: &Q,
        request: ReadRequest,
    ) -> Result<Read<Q::Output>, Failure> {
        self.ask_as(&self.caller, question, request).await
    }

    /// Like [`Self::ask`], with the rights of another caller: the agent may look up rows that
    /// complete an answer, even if the client may not ask for them.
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
    /// 200 with the JSON that `print` makes of an answer, narrowed down and laid out as the request
    /// wants it. It is made once for all who ask for the same; `shape` names what `print` does.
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

    /// Like [`Self::shared`], where printing may wait for a filter. `print` is only awaited if no
    /// other reader has left its result.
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

/// Adds to the metadata how the answer was made.
pub(crate) fn telling(meta: Meta, request: ReadRequest) -> Meta {
    let fallen_back = request.max_stale.is_some_and(|bound| meta.last_contact > bound.as_millis());
    let made = if fallen_back { Consistency::Default } else { request.consistency };
    meta.made(made)
}
