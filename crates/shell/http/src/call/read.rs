//! Asking the query door on behalf of a request.

use std::{
    hash::Hash,
    sync::Arc,
    time::{Duration, Instant},
};

use model::Caller;
use server::{Answer, CachedAnswer, Consistency, Question, ReadAnswer};
use state::{Answer as Rows, Query};

use crate::{
    call::Call,
    error::Failure,
    request::read_options::ReadRequest,
    response::{cached::Cached, meta::Meta, reply::Reply},
};

/// An answer of the query door, with its metadata.
pub(crate) struct Read {
    pub(crate) answer: Arc<CachedAnswer>,
    pub(crate) meta: Meta,
}

/// Takes the rows out of a [`Read`], and returns from the function if they are of another kind than
/// expected.
macro_rules! rows {
    ($read:expr, $kind:ident) => {{
        let $crate::call::read::Read { answer, meta } = $read;
        match answer.into_answer() {
            server::Answer::One(state::Answer::$kind(rows)) => (rows, meta),
            _ => return Err($crate::error::Failure::mismatch()),
        }
    }};
}
pub(crate) use rows;

impl Call {
    /// The options of the request that say how a read is to be answered.
    pub(crate) fn read_request(&self) -> Result<ReadRequest, Failure> {
        ReadRequest::parse(&self.params, &self.headers, self.api.waits(), self.datacenter())
    }

    /// Answers a query as the request wants it.
    pub(crate) async fn read(&self, query: &Query) -> Result<Read, Failure> {
        self.ask(&query.clone().into(), self.read_request()?).await
    }

    /// Like [`Self::read`], for endpoints that tell how the answer was made.
    pub(crate) async fn read_telling(&self, query: &Query) -> Result<Read, Failure> {
        let request = self.read_request()?;
        let Read { answer, meta } = self.ask(&query.clone().into(), request).await?;
        Ok(Read { answer, meta: telling(meta, request) })
    }

    /// Like [`Self::read`], for endpoints that know `?cached`.
    pub(crate) async fn read_cacheable(&self, query: &Query) -> Result<Read, Failure> {
        if !self.read_request()?.cached {
            return self.read_telling(query).await;
        }
        self.read_cached(query, query).await
    }

    /// Answers a query from the store if this question was asked before, else as the request wants
    /// it.
    pub(crate) async fn read_cached(
        &self,
        query: &Query,
        question: impl Hash,
    ) -> Result<Read, Failure> {
        let request = self.read_request()?;
        if self.api.questions().ask(question, Instant::now()) {
            let Read { answer, meta } = self.ask(&query.clone().into(), request.by_store()).await?;
            let age = Duration::from_millis(u64::try_from(meta.last_contact).unwrap_or(u64::MAX));
            if request.max_age.is_none_or(|most| age <= most) {
                let cached = Some(Cached::Hit(age.as_secs()));
                return Ok(Read { answer, meta: Meta { cached, ..telling(meta, request) } });
            }
        }
        let Read { answer, meta } = self.read_telling(query).await?;
        Ok(Read { answer, meta: Meta { cached: Some(Cached::Miss), ..meta } })
    }

    /// The query; with `?merge-central-config`, the one for proxies with all their settings.
    pub(crate) fn configured(&self, query: Query) -> Query {
        match self.params.has("merge-central-config") {
            true => Query::Configured(Box::new(query)),
            false => query,
        }
    }

    /// Answers a query at once, even if the request asks to wait: for rows that complete another
    /// answer.
    pub(crate) async fn read_now(&self, query: &Query) -> Result<Read, Failure> {
        self.ask(&query.clone().into(), self.read_request()?.at_once()).await
    }

    /// Answers a question with these options.
    pub(crate) async fn ask(
        &self,
        question: &Question,
        request: ReadRequest,
    ) -> Result<Read, Failure> {
        self.ask_as(&self.caller, question, request).await
    }

    /// Like [`Self::ask`], with the rights of another caller: the agent may look up rows that
    /// complete an answer, even if the client may not ask for them.
    pub(crate) async fn ask_as(
        &self,
        caller: &Caller,
        question: &Question,
        request: ReadRequest,
    ) -> Result<Read, Failure> {
        let mut answer = self.answered(caller, question, request).await?;
        if request.max_stale.is_some_and(|bound| answer.last_contact > bound) {
            answer = self.answered(caller, question, request.by_leader()).await?;
        }
        let meta = Meta::of(&answer);
        Ok(Read { answer: answer.answer, meta })
    }

    /// Answers a question that consists of several, as the request wants it. Returns the rows of
    /// each, in their order.
    pub(crate) async fn read_rows(
        &self,
        question: impl Into<Question>,
        request: ReadRequest,
    ) -> Result<(Vec<Rows>, Meta), Failure> {
        let Read { answer, meta } = self.ask(&question.into(), request).await?;
        match answer.into_answer() {
            Answer::Several(rows) => Ok((rows, meta)),
            Answer::One(rows) => Ok((vec![rows], meta)),
            Answer::Executed(_)
            | Answer::Plan(_)
            | Answer::Callers(_)
            | Answer::PeerState(_)
            | Answer::Page(_) => Err(Failure::mismatch()),
        }
    }

    async fn answered(
        &self,
        caller: &Caller,
        question: &Question,
        request: ReadRequest,
    ) -> Result<ReadAnswer, Failure> {
        let options = request.options(rand::random());
        tokio::select! {
            biased;
            answer = self.door().ask(caller, question, options) => Ok(answer?),
            () = self.api.stopping() => Err(Failure::shutting_down()),
        }
    }
}

impl Call {
    /// 200 with the JSON that `print` makes of an answer, narrowed down and laid out as the request
    /// wants it. It is made once for all who ask for the same; `shape` names what `print` does.
    pub(crate) fn shared(
        &self,
        answer: Arc<CachedAnswer>,
        shape: &'static str,
        print: impl FnOnce(&Answer) -> Result<Vec<u8>, Failure>,
    ) -> Result<Reply, Failure> {
        let form = format!("{shape}{}", self.form());
        let body = answer.encoded(&form, print)?;
        Ok(Reply::kept(body, answer, form))
    }

    /// Like [`Self::shared`], where printing may wait for a filter. `print` is only awaited if no
    /// other reader has left its result.
    pub(crate) async fn shared_filtered(
        &self,
        answer: &Arc<CachedAnswer>,
        shape: &'static str,
        print: impl Future<Output = Result<Vec<u8>, Failure>>,
    ) -> Result<Reply, Failure> {
        let form = format!("{shape}{}", self.form());
        let body = match answer.encoded(&form, |_| Err(())) {
            Ok(cached) => cached,
            Err(()) => {
                let printed = print.await;
                answer.encoded(&form, |_| printed)?
            }
        };
        Ok(Reply::kept(body, Arc::clone(answer), form))
    }
}

/// Adds to the metadata how the answer was made.
pub(crate) fn telling(meta: Meta, request: ReadRequest) -> Meta {
    let fallen_back = request.max_stale.is_some_and(|bound| meta.last_contact > bound.as_millis());
    let made = if fallen_back { Consistency::Default } else { request.consistency };
    meta.made(made)
}
