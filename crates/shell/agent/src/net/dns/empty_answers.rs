//! The names that this agent keeps answering without an address, for `consul doctor`.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::time::Instant;

const HEADER_LEN: usize = 12;
/// The record types A and SRV. Most services rightly have no records of the other types.
const ADDRESS_TYPES: [[u8; 2]; 2] = [[0, 1], [0, 33]];
const SERVFAIL: u8 = 2;
/// The bit of a hash that is cleared while the latest reply to its question has no answer.
const IS_ANSWERED: u32 = 1;
const MAX_NAMES: usize = 64;
const ANSWERED_SLOTS: usize = 4_096;
/// Minimum number of lookups, and the time that they span, for a name to count as failing.
const MIN_LOOKUPS: u32 = 3;
const MIN_SPAN: Duration = Duration::from_secs(1);
/// Time without a lookup after which a name is forgotten.
const RETENTION: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(crate) struct EmptyAnswers {
    /// Keyed by the lowercase QNAME in DNS wire format.
    names: Mutex<BTreeMap<Vec<u8>, Lookups>>,
    /// Hashes of the questions that have had an answer. One can displace another, so that a
    /// successful lookup needs neither a lock nor memory.
    answered: Box<[AtomicU32]>,
}

#[derive(Debug)]
struct Lookups {
    count: u32,
    first: Instant,
    last: Instant,
    is_error: bool,
}

/// A name that clients keep looking up in vain.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct FailingName {
    pub(crate) labels: Vec<String>,
    pub(crate) lookups: u32,
    /// `true` if the name has had an answer since the agent started.
    pub(crate) was_answered: bool,
    /// `true` if the latest reply for a record type had no answer, although an earlier one had.
    pub(crate) has_lapsed: bool,
    /// `true` if the latest reply without an answer was SERVFAIL.
    pub(crate) is_error: bool,
}

impl EmptyAnswers {
    pub(super) fn new() -> Self {
        let answered = (0..ANSWERED_SLOTS).map(|_| AtomicU32::new(0)).collect();
        Self { names: Mutex::default(), answered }
    }

    pub(super) fn record(&self, query: &[u8], reply: &[u8], now: Instant) {
        let Some((name, kind)) = address_question(query) else { return };
        let hash = hash(name, kind);
        let Some(slot) = self.slot(hash) else { return };
        // Bytes 6 and 7 of the header count the answers.
        if reply.get(6..8).is_some_and(|count| count != [0, 0]) {
            if slot.load(Relaxed) != hash {
                slot.store(hash, Relaxed);
            }
            return;
        }
        if slot.load(Relaxed) == hash {
            slot.store(hash & !IS_ANSWERED, Relaxed);
        }
        // Skip the lookup rather than make a DNS thread wait.
        let Some(mut names) = self.names.try_lock() else { return };
        let name = name.to_ascii_lowercase();
        if names.len() >= MAX_NAMES && !names.contains_key(&name) {
            names.retain(|_, it| it.count > 1 && now < it.last + RETENTION);
            if names.len() >= MAX_NAMES {
                return;
            }
        }
        let new = || Lookups { count: 0, first: now, last: now, is_error: false };
        let lookups = names.entry(name).or_insert_with(new);
        if now >= lookups.last + RETENTION {
            *lookups = new();
        }
        lookups.count = lookups.count.saturating_add(1);
        lookups.last = now;
        lookups.is_error = reply.get(3).is_some_and(|flags| flags & 0x0f == SERVFAIL);
    }

    /// Returns the failing names: first those that used to have an answer, then by their lookups.
    pub(crate) fn failing(&self, now: Instant) -> Vec<FailingName> {
        let mut failing = Vec::new();
        for (name, it) in self.names.lock().iter() {
            if it.count >= MIN_LOOKUPS
                && it.last >= it.first + MIN_SPAN
                && now < it.last + RETENTION
            {
                let has_slot = |mask: u32| {
                    ADDRESS_TYPES.iter().any(|kind| {
                        let hash = hash(name, kind);
                        self.slot(hash).is_some_and(|slot| slot.load(Relaxed) == hash & mask)
                    })
                };
                let has_lapsed = has_slot(!IS_ANSWERED);
                failing.push(FailingName {
                    labels: labels(name),
                    lookups: it.count,
                    was_answered: has_lapsed || has_slot(u32::MAX),
                    has_lapsed,
                    is_error: it.is_error,
                });
            }
        }
        failing.sort_by_key(|it| std::cmp::Reverse((it.was_answered, it.lookups)));
        failing
    }

    fn slot(&self, hash: u32) -> Option<&AtomicU32> {
        self.answered.get(usize::try_from(hash >> 2).ok()? % ANSWERED_SLOTS)
    }
}

/// Returns the name of a question for addresses, without its final zero, and its type.
fn address_question(query: &[u8]) -> Option<(&[u8], &[u8])> {
    let question = query.get(HEADER_LEN..)?;
    let mut end = 0;
    while let length @ 1..64 = *question.get(end)? {
        end += 1 + usize::from(length);
    }
    let kind = question.get(end + 1..end + 3)?;
    question.get(..end).filter(|_| ADDRESS_TYPES.iter().any(|it| it == kind)).zip(Some(kind))
}

/// Returns the FNV-1a hash of the name in lower case and its type. The two lowest bits are set, so
/// that it differs from an empty slot also without [`IS_ANSWERED`].
fn hash(name: &[u8], kind: &[u8]) -> u32 {
    let hash = name.iter().chain(kind).fold(0x811c_9dc5, |hash: u32, byte| {
        (hash ^ u32::from(byte.to_ascii_lowercase())).wrapping_mul(0x0100_0193)
    });
    hash | 0b11
}

fn labels(mut name: &[u8]) -> Vec<String> {
    let mut labels = Vec::new();
    while let Some((length, rest)) = name.split_first()
        && let Some((label, rest)) = rest.split_at_checked(usize::from(*length))
    {
        labels.push(String::from_utf8_lossy(label).into_owned());
        name = rest;
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: [u8; 8] = [0; 8];
    const ANSWER: [u8; 8] = [0, 0, 0, 0, 0, 0, 0, 1];

    fn query(name: &str, kind: u8) -> Vec<u8> {
        let length = [u8::try_from(name.len()).unwrap()];
        [&[0; HEADER_LEN][..], &length, name.as_bytes(), b"\x06consul\0\0", &[kind, 0, 1]].concat()
    }

    #[test]
    fn only_repeated_recent_lookups_of_addresses_are_failing_despite_a_flood() {
        let answers = EmptyAnswers::new();
        let start = Instant::now();
        answers.record(&query("API", 1), &ANSWER, start);
        for second in 0..3 {
            let now = start + Duration::from_secs(second);
            for (name, kind) in [("api", 1), ("Api", 33), ("typo", 1), ("typo", 1), ("web", 28)] {
                answers.record(&query(name, kind), &EMPTY, now);
            }
            for number in 0..200 {
                answers.record(&query(&format!("x{second}-{number}"), 1), &EMPTY, now);
            }
        }
        assert!(answers.names.lock().len() <= MAX_NAMES);
        let name = |name: &str, was_answered| FailingName {
            labels: vec![name.to_owned(), "consul".to_owned()],
            lookups: 6,
            was_answered,
            has_lapsed: was_answered,
            is_error: false,
        };
        assert_eq!(answers.failing(start + RETENTION), [name("api", true), name("typo", false)]);
        assert!(answers.failing(start + RETENTION * 2).is_empty());
    }

    #[test]
    fn name_has_lapsed_only_while_a_type_that_had_answers_has_none() {
        let answers = EmptyAnswers::new();
        let start = Instant::now();
        let now = start + MIN_SPAN;
        let state = || answers.failing(now).iter().map(|it| (it.has_lapsed, it.is_error)).next();
        answers.record(&query("v6", 33), &ANSWER, start);
        for time in [start, start, now] {
            answers.record(&query("v6", 1), &EMPTY, time);
        }
        assert_eq!(state(), Some((false, false)));
        answers.record(&query("v6", 33), &[0, 0, 0, SERVFAIL, 0, 0, 0, 0], now);
        assert_eq!(state(), Some((true, true)));
        answers.record(&query("v6", 33), &ANSWER, now);
        assert_eq!(state(), Some((false, true)));
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_packets_never_panic(packet in proptest::collection::vec(0..70_u8, 0..100)) {
            EmptyAnswers::new().record(&packet, &packet, Instant::now());
            labels(&packet);
        }
    }
}
