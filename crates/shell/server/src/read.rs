//! Answering: one loop that waits until the index has risen or the time is up.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use model::{Caller, Timestamp, peering::StoredPeering, rights::Authorizer};
use state::{Answer as Rows, Executed, NoQuery, Query, Reader};

use crate::{
    Answer, CachedAnswer, Identity, Question, RpcError,
    answer_cache::AnswerCache,
    peers::StreamOverlay,
    question::Leader,
    replica::{Replica, tracked},
    rt,
};

/// Which server may answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Consistency {
    /// The leader, within the time in which no other can be elected.
    #[default]
    Default,
    /// Any server, from the data that it has.
    Stale,
    /// The leader, after it has made sure that it still leads.
    Consistent,
}

/// How a question is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ReadOptions {
    /// Wait until the answer's index is above this; 0 answers at once.
    pub min_index: u64,
    /// The longest time to wait.
    pub wait: Duration,
    /// Which server may answer.
    pub consistency: Consistency,
}

impl ReadOptions {
    /// Any server answers at once, from the data that it has.
    pub const AT_HAND: Self =
        Self { min_index: 0, wait: Duration::ZERO, consistency: Consistency::Stale };
}

/// An answer, with facts about it for its reader.
#[derive(Clone, Debug)]
pub struct ReadAnswer {
    /// The answer.
    pub answer: Arc<CachedAnswer>,
    /// Its index, never 0.
    pub index: u64,
    /// Whether the cluster has a leader.
    pub known_leader: bool,
    /// Time since the answering server last heard from the leader.
    pub last_contact: Duration,
    /// Everything committed before this time is in the answer. The time is by the clock of the
    /// server that answered, which does not follow changes of the wall clock.
    pub at: Timestamp,
    /// When the server answered, by the same clock.
    pub now: Timestamp,
    /// Whether something was left out that the caller may not see.
    pub is_cut: bool,
}

/// Runs queries against the local store, blocking and sharing results where requested.
#[derive(Debug)]
pub(crate) struct QueryEngine {
    replica: Replica,
    overlay: StreamOverlay,
    answers: AnswerCache,
    /// How many readers wait for a change.
    waiting: AtomicU64,
}

impl QueryEngine {
    pub(crate) fn new(replica: Replica, overlay: StreamOverlay) -> Self {
        Self { answers: AnswerCache::default(), waiting: AtomicU64::default(), replica, overlay }
    }

    /// Answers a question.
    ///
    /// # Errors
    /// [`RpcError::NoLeader`] when there is no leader within [`crate::ServerOptions::hold`], but
    /// never with [`Consistency::Stale`].
    pub(crate) async fn read(
        &self,
        question: &Question,
        options: ReadOptions,
    ) -> Result<ReadAnswer, RpcError> {
        self.replica.metrics().count("rpc.query");
        if options.consistency != Consistency::Stale {
            self.replica.ready_soon().await?;
        }
        if options.min_index == 0 && !question.is_worth_sharing() {
            let at = self.replica.now();
            let (answer, index, _) =
                tracked(&self.replica.store(), |reader| question.answer(reader, self));
            return Ok(self.read_answer(CachedAnswer::own(answer, index), at));
        }
        let deadline = rt::now() + options.wait;
        loop {
            let at = self.replica.now();
            let answer = self.newest(question);
            if options.min_index == 0 || answer.index() > options.min_index {
                return Ok(self.read_answer(answer, at));
            }
            let waiting = self.reader_waits();
            let changed = rt::timeout_at(deadline, answer.changed()).await;
            drop(waiting);
            // An answer that is outdated at once never lets the wait time out.
            if changed.is_err() || rt::now() >= deadline {
                let at = self.replica.now();
                return Ok(self.read_answer(self.newest(question), at));
            }
        }
    }

    /// The newest answer to a question. Readers who ask the same share it.
    pub(crate) fn newest(&self, question: &Question) -> Arc<CachedAnswer> {
        self.answers.get(question, || self.watched_answer(question))
    }

    /// Number of different rows and ranges that are watched, for readers and for kept answers.
    pub(crate) fn watched_keys(&self) -> usize {
        self.replica.consensus().watchers().watched_keys()
    }

    fn watched_answer(&self, question: &Question) -> Arc<CachedAnswer> {
        let streams = question.is_about_streams().then(|| self.overlay.seen());
        let (answer, index, registration) =
            self.replica.watched(|reader| question.answer(reader, self));
        self.answers.shared(answer, index, registration, streams)
    }

    /// What somebody sees of an answer. Who sees all of it shares it with all others who do.
    pub(crate) fn seen(
        &self,
        question: &Question,
        whole: Arc<CachedAnswer>,
        identity: &Identity,
    ) -> (Arc<CachedAnswer>, bool) {
        let Some(rights) = identity.rights().filter(|_| question.is_cut_by_rights()) else {
            return (whole, false);
        };
        if matches!(question, Question::Page(_)) {
            return whole.filtered_pages().get(rights, || {
                let store = self.replica.store();
                let reader = Reader::with_rights(&store, rights);
                let page = question.answer(&reader, self);
                (CachedAnswer::part(page, Arc::clone(&whole)), reader.is_cut())
            });
        }
        if identity.sees_whole(&whole) {
            return (whole, false);
        }
        if question.is_seen_whole(whole.answer(), rights) {
            identity.saw_whole(&whole);
            return (whole, false);
        }
        let store = self.replica.store();
        let reader = Reader::with_rights(&store, rights);
        let part = match question.answer(&reader, self) {
            Answer::One(rows) => Answer::One(self.overlay.with_live_streams(rows)),
            part => part,
        };
        let is_cut = reader.is_cut();
        // The store may have changed since: what was hidden then may be gone now. So the answer is
        // shown whole only if it is equal to what may be seen.
        if !is_cut && part == *whole.answer() {
            identity.saw_whole(&whole);
            return (whole, false);
        }
        (CachedAnswer::part(part, whole), is_cut)
    }

    /// Answers a query at once, from the data that this server has; `None` for somebody who sees
    /// all.
    pub(crate) fn rows_at_hand(&self, query: &Query, rights: Option<&Arc<Authorizer>>) -> Rows {
        if let Some(rights) = rights {
            return Reader::with_rights(&self.replica.store(), rights).answer(query);
        }
        let question = Question::Store(query.clone());
        if question.is_worth_sharing()
            && let Answer::One(rows) = self.newest(&question).into_answer()
        {
            return rows;
        }
        self.replica.store().answer(query).0
    }

    /// Whose rights an execution has in place of the caller's: those of the token in the query.
    pub(crate) fn executes_as(&self, question: &Question) -> Option<Caller> {
        let Question::Execute(wanted) = question else { return None };
        let token = self.replica.store().token_of_query(&wanted.partition, &wanted.query)?;
        Some(Caller::Client(Some(token)))
    }

    /// Executes a prepared query from the data that this server has; `None` for somebody who sees
    /// all.
    pub(crate) fn executed_at_hand(
        &self,
        question: &Question,
        rights: Option<&Arc<Authorizer>>,
    ) -> Result<Executed, NoQuery> {
        let store = self.replica.store();
        let reader = match rights {
            Some(rights) => Reader::with_rights(&store, rights),
            None => Reader::new(&store),
        };
        match question.answer(&reader, self) {
            Answer::Executed(executed) => *executed,
            _ => Err(NoQuery::Unknown),
        }
    }

    fn read_answer(&self, answer: Arc<CachedAnswer>, at: Timestamp) -> ReadAnswer {
        let index = answer.index();
        let answer = match answer.answer() {
            Answer::One(rows @ (Rows::Peering(_) | Rows::Peerings(_))) => {
                let live = self.overlay.with_live_streams(rows.clone());
                CachedAnswer::own(Answer::One(live), index)
            }
            _ => answer,
        };
        ReadAnswer {
            answer,
            index,
            known_leader: self.replica.consensus().knows_leader(),
            last_contact: Duration::ZERO,
            at,
            now: self.replica.now(),
            is_cut: false,
        }
    }

    /// How many readers wait for a change.
    pub(crate) fn waiting_readers(&self) -> u64 {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Counts a reader as waiting until the result is dropped.
    fn reader_waits(&self) -> Waiting<'_> {
        self.waiting.fetch_add(1, Ordering::Relaxed);
        Waiting(&self.waiting)
    }
}

impl Leader for QueryEngine {
    fn with_live_streams(&self, rows: Rows) -> Rows {
        self.overlay.with_live_streams(rows)
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        self.overlay.live_state(row).0
    }

    fn now(&self) -> Timestamp {
        self.replica.now()
    }
}

/// A reader that waits, and counts as long as this is there.
struct Waiting<'s>(&'s AtomicU64);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}
