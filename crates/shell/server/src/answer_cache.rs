//! Answers that readers share. Equal questions get the same answer, made once, for as long as
//! nothing that it depends on has changed. Blocked readers of one question wait on one
//! registration.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use crate::{
    Answer, CachedAnswer, Question,
    peers::Seen,
    rt::{self, Instant, channel::Semaphore},
    watch::Registration,
};

/// Rows that kept answers may watch and hold, all together. A watched row takes some 200 bytes.
const MAX_WATCHED: usize = 200_000;
/// Fixed cost of a kept answer, in units of one watched row.
const ROWS_OF_EACH: usize = 8;
/// How long an answer is kept. Most questions about names that do not exist are asked once, and
/// nothing ever changes their answers. A question that is asked again and again costs one more
/// answer.
const KEPT_FOR: Duration = Duration::from_secs(60);
/// Total size of the encoded forms that are kept, in bytes. Further forms are made anew for each
/// reader.
const FORMS_BYTES: usize = 128 * 1024 * 1024;

/// The kept answers, by question.
#[derive(Debug)]
pub(crate) struct AnswerCache {
    kept: Mutex<Kept>,
    /// Room for encoded forms: one permit a byte.
    room: Arc<Semaphore>,
}

impl Default for AnswerCache {
    fn default() -> Self {
        Self { kept: Mutex::default(), room: Arc::new(Semaphore::new(FORMS_BYTES)) }
    }
}

#[derive(Debug, Default)]
struct Kept {
    slots: HashMap<Question, Cost>,
    /// The questions, oldest first, with the time when each was first answered.
    order: VecDeque<(Instant, Question)>,
    watched: usize,
}

/// A slot, and its part of [`Kept::watched`].
#[derive(Debug, Default)]
struct Cost {
    slot: Arc<Slot>,
    watched: usize,
}

/// The answer to one question. It is made under the lock, so that readers who ask meanwhile wait
/// for it instead of making another.
#[derive(Debug, Default)]
struct Slot {
    answer: Mutex<Option<Arc<CachedAnswer>>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // A panic while the lock was held leaves the values usable.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AnswerCache {
    /// An answer to share between readers until `registration` fires, or what it says of streams
    /// is out of date.
    pub(crate) fn shared(
        &self,
        answer: Answer,
        index: u64,
        registration: Registration,
        streams: Option<Seen>,
    ) -> Arc<CachedAnswer> {
        CachedAnswer::shared(answer, index, registration, streams, self.room.clone())
    }

    /// The kept answer, if nothing that it depends on has changed; else the one from `make`.
    pub(crate) fn get(
        &self,
        question: &Question,
        make: impl FnOnce() -> Arc<CachedAnswer>,
    ) -> Arc<CachedAnswer> {
        let slot = self.slot(question);
        let mut kept = locked(&slot.answer);
        if let Some(current) = kept.as_ref().filter(|answer| answer.is_current()) {
            return current.clone();
        }
        let made = make();
        let before = kept.replace(made.clone());
        drop(kept);
        drop(before);
        self.book(question, &slot, made.watched() + made.answer().rows());
        made
    }

    fn slot(&self, question: &Question) -> Arc<Slot> {
        let mut kept = locked(&self.kept);
        if let Some(cost) = kept.slots.get(question) {
            return cost.slot.clone();
        }
        let cost = Cost::default();
        let slot = cost.slot.clone();
        kept.slots.insert(question.clone(), cost);
        kept.order.push_back((rt::now(), question.clone()));
        slot
    }

    /// Counts the rows that a new answer watches. Drops answers that were kept for too long, and
    /// the oldest ones while too many rows are watched. Readers who wait keep their own reference.
    fn book(&self, question: &Question, slot: &Arc<Slot>, watched: usize) {
        let mut kept = locked(&self.kept);
        let cost = kept.slots.get_mut(question).filter(|cost| Arc::ptr_eq(&cost.slot, slot));
        let Some(cost) = cost else { return };
        let before = std::mem::replace(&mut cost.watched, watched + ROWS_OF_EACH);
        kept.watched = kept.watched + watched + ROWS_OF_EACH - before;
        // Dropped after the lock is released, because unregistering their many rows takes time.
        let mut gone = Vec::new();
        let now = rt::now();
        while kept.order.len() > 1
            && let Some((since, _)) = kept.order.front()
            && (kept.watched > MAX_WATCHED || now.duration_since(*since) >= KEPT_FOR)
        {
            let oldest = kept.order.pop_front();
            let Some(cost) = oldest.and_then(|(_, question)| kept.slots.remove(&question)) else {
                break;
            };
            kept.watched -= cost.watched;
            gone.push(cost);
        }
        drop(kept);
    }
}

#[cfg(test)]
mod tests {
    use state::{Answer as Rows, Query};

    use super::*;
    use crate::watch::Watchers;

    fn ask(answers: &AnswerCache, name: &str) -> Arc<CachedAnswer> {
        let question = Query::Peerings { partition: name.into() }.into();
        let registration = Watchers::default().register(&[]);
        let answer = Answer::One(Rows::Peerings(Vec::new()));
        answers.get(&question, || answers.shared(answer, 1, registration, None))
    }

    #[tokio::test]
    async fn encoded_forms_take_no_more_than_their_room() {
        let answers = AnswerCache { room: Arc::new(Semaphore::new(10)), ..Default::default() };
        let encode = |answer: &CachedAnswer, bytes: &'static str| {
            answer.encoded("json", |_| Ok::<_, ()>(bytes.into())).unwrap()
        };
        let (first, second) = (ask(&answers, "first"), ask(&answers, "second"));
        assert_eq!(encode(&first, "12345678"), "12345678");
        assert_eq!(encode(&first, "anew"), "12345678", "it was kept");
        assert_eq!(encode(&second, "1234"), "1234");
        assert_eq!(encode(&second, "anew"), "anew", "there was no room");
        drop((first, answers.kept.lock().unwrap().slots.clear()));
        assert_eq!(encode(&second, "1234"), "1234");
        assert_eq!(encode(&second, "anew"), "1234");
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_nobody_asked_for_again_is_let_go_of() {
        let answers = AnswerCache::default();
        let first = ask(&answers, "nobody-0");
        for number in 0..100 {
            ask(&answers, &format!("nobody-{number}"));
        }
        assert!(Arc::ptr_eq(&first, &ask(&answers, "nobody-0")), "it is shared meanwhile");
        assert_eq!(locked(&answers.kept).slots.len(), 100);
        tokio::time::advance(KEPT_FOR).await;
        ask(&answers, "somebody");
        let kept = locked(&answers.kept);
        assert_eq!((kept.slots.len(), kept.order.len(), kept.watched), (1, 1, ROWS_OF_EACH));
        drop(kept);
        assert!(first.is_current(), "who holds it may go on waiting for its end");
    }
}
