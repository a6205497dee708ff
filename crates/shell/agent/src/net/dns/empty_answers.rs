//! The names that this agent keeps answering without an address, for `consul doctor`.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use dns::{RecordData, codec};
use parking_lot::Mutex;
use tokio::time::Instant;

const HEADER_LEN: usize = 12;
/// The record types A and SRV. Most services rightly have no records of the other types.
const ADDRESS_TYPES: [[u8; 2]; 2] = [[0, 1], [0, 33]];
const TYPE_A: [u8; 2] = [0, 1];
const TYPE_CNAME: [u8; 2] = [0, 5];
const SERVFAIL: u8 = 2;
const REFUSED: u8 = 5;
/// The bit of a hash that is cleared while the latest reply to its question has no answer.
const IS_ANSWERED: u32 = 1;
const MAX_NAMES: usize = 64;
const ANSWERED_SLOTS: usize = 4_096;
/// Minimum number of lookups, and the time that they span, for a name to count as failing.
const MIN_LOOKUPS: u32 = 3;
const MIN_SPAN: Duration = Duration::from_secs(1);
/// Age up to which a lookup shows that the name still fails.
const CURRENT_AGE: Duration = Duration::from_secs(4);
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
    rcode: u8,
    alias: Option<String>,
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
    /// `true` if that reply was REFUSED.
    pub(crate) is_refused: bool,
    /// The target of that reply's CNAME record, for which it had no address.
    pub(crate) alias: Option<String>,
    /// `true` if that reply is only a few seconds old.
    pub(crate) is_current: bool,
}

impl EmptyAnswers {
    pub(super) fn new() -> Self {
        let answered = (0..ANSWERED_SLOTS).map(|_| AtomicU32::new(0)).collect();
        Self { names: Mutex::default(), answered }
    }

    pub(super) fn record(&self, query: &[u8], reply: &[u8], now: Instant) {
        self.count(query, reply, rcode(reply) == REFUSED, now);
    }

    /// Like [`Self::record`], for a name outside the agent's domains.
    pub(super) fn record_external(&self, query: &[u8], reply: &[u8], now: Instant) {
        self.count(query, reply, true, now);
    }

    fn count(&self, query: &[u8], reply: &[u8], is_external: bool, now: Instant) {
        let Some((name, kind)) = address_question(query) else { return };
        let hash = hash(name, kind);
        let Some(slot) = self.slot(hash) else { return };
        // Bytes 6 and 7 of the header count the answers.
        let has_records = reply.get(6..8).is_some_and(|count| count != [0, 0]);
        let may_dangle = has_records && !is_external && kind == TYPE_A;
        let alias = may_dangle.then(|| dangling_alias(reply, name)).flatten();
        if has_records && alias.is_none() {
            if slot.load(Relaxed) != hash {
                slot.store(hash, Relaxed);
            }
            return;
        }
        if slot.load(Relaxed) | IS_ANSWERED == hash {
            slot.store(hash & !IS_ANSWERED, Relaxed);
        } else if is_external && !name.to_ascii_lowercase().ends_with(b"\x06consul") {
            // Search domains produce enough such names to displace the others.
            return;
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
        let new = || Lookups { count: 0, first: now, last: now, rcode: 0, alias: None };
        let lookups = names.entry(name).or_insert_with(new);
        if now >= lookups.last + RETENTION {
            *lookups = new();
        }
        lookups.count = lookups.count.saturating_add(1);
        lookups.last = now;
        lookups.rcode = rcode(reply);
        lookups.alias = alias;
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
                    is_error: it.rcode == SERVFAIL,
                    is_refused: it.rcode == REFUSED,
                    alias: it.alias.clone(),
                    is_current: now < it.last + CURRENT_AGE,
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

fn rcode(reply: &[u8]) -> u8 {
    reply.get(3).map_or(0, |flags| flags & 0x0f)
}

/// Returns the last CNAME target of a reply for `name` that has no address.
fn dangling_alias(reply: &[u8], name: &[u8]) -> Option<String> {
    // Fast path: decode the reply only if it begins with a CNAME. The question ends with a zero,
    // a type and a class, and the record repeats its name either in full or as a pointer.
    let record = reply.get(HEADER_LEN + name.len() + 5..)?;
    let owner = if *record.first()? >= 0xc0 { 2 } else { name.len() + 1 };
    if record.get(owner..owner + 2)? != TYPE_CNAME {
        return None;
    }
    let mut alias = None;
    for record in codec::decode_records(reply) {
        let RecordData::Cname(target) = record.data else { return None };
        alias = Some(target.to_string().trim_end_matches('.').to_ascii_lowercase());
    }
    alias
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
            is_refused: false,
            alias: None,
            is_current: false,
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

    #[test]
    fn alias_without_an_address_is_no_answer() {
        let answers = EmptyAnswers::new();
        let start = Instant::now();
        let now = start + MIN_SPAN;
        let query = query("ldap", 1);
        let reply = |records: &[&[u8]]| {
            let header = [0, 0, 0x80, 0, 0, 1, 0, u8::try_from(records.len()).unwrap(), 0, 0, 0, 0];
            [&header[..], &query[HEADER_LEN..], &records.concat()[..]].concat()
        };
        let alias: &[u8] = b"\xc0\x0c\0\x05\0\x01\0\0\0\0\0\x05\x03old\0";
        let address: &[u8] = b"\x03old\0\0\x01\0\x01\0\0\0\0\0\x04\x0a\0\0\x01";
        let state = || answers.failing(now).pop().map(|it| (it.has_lapsed, it.alias));
        answers.record(&query, &reply(&[alias, address]), start);
        for time in [start, start, now] {
            answers.record(&query, &reply(&[alias]), time);
        }
        assert_eq!(state(), Some((true, Some("old".to_owned()))));
        answers.record(&query, &reply(&[alias, address]), now);
        assert_eq!(state().map(|it| it.0), Some(false));
    }

    #[test]
    fn external_name_is_tracked_only_after_an_answer() {
        let answers = EmptyAnswers::new();
        let start = Instant::now();
        let query = |name: &[u8]| [&[0; HEADER_LEN][..], name, b"\0\0\x01\0\x01"].concat();
        answers.record_external(&query(b"\x03old"), &ANSWER, start);
        for time in [start, start, start + MIN_SPAN] {
            for name in [b"\x03old", b"\x03new"] {
                answers.record(&query(name), &[0, 0, 0, REFUSED, 0, 0, 0, 0], time);
            }
        }
        let failing = answers.failing(start + MIN_SPAN);
        let failing: Vec<_> = failing.iter().map(|it| (&*it.labels[0], it.is_refused)).collect();
        assert_eq!(failing, [("old", true)]);
    }

    proptest::proptest! {
        #[test]
        fn arbitrary_packets_never_panic(packet in proptest::collection::vec(0..70_u8, 0..100)) {
            EmptyAnswers::new().record(&packet, &packet, Instant::now());
            labels(&packet);
        }
    }
}
