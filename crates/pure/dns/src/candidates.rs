//! The instances from which an answer is drawn.
//!
//! Finding them takes a pass over the whole service, so they are cached with the query result. An
//! answer then costs only the records that it draws, even if most instances are unhealthy or have
//! an address of the other family.

use std::{borrow::Cow, collections::BTreeMap, sync::OnceLock};

use model::shuffle::SplitMix64;

use crate::{DomainName, RecordType};

/// Maximum number of questions whose candidates are cached for one query result. Further questions
/// scan the result each time.
const MAX_QUESTIONS: usize = 12;

/// Position of an instance in a query result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// Position of the sameness group's member; 0 in a lookup without a group.
    pub(crate) member: usize,
    pub(crate) instance: usize,
}

/// The healthy instances that yield a record for a question.
#[derive(Clone, Debug)]
pub(crate) struct Candidates {
    pub(crate) positions: Vec<Position>,
    /// Number of distinct records that they yield.
    pub(crate) distinct_records: usize,
    /// `true` if they have host names instead of addresses, so that one of them becomes a CNAME.
    pub(crate) are_aliases: bool,
}

impl Candidates {
    /// Iterates in uniformly random order. This is a Fisher-Yates shuffle that stores only the
    /// displaced elements, so its cost depends on the number of elements taken.
    pub(crate) fn shuffled(&self, seed: u64) -> impl Iterator<Item = Position> {
        let mut random = SplitMix64::new(seed);
        let mut displaced = BTreeMap::new();
        (0..self.positions.len()).rev().filter_map(move |last| {
            let chosen = random.next_below(last + 1);
            let tail = displaced.remove(&last).unwrap_or(last);
            let drawn = if chosen == last {
                tail
            } else {
                displaced.insert(chosen, tail).unwrap_or(chosen)
            };
            self.positions.get(drawn).copied()
        })
    }
}

/// The inputs that determine the candidates, besides the query result and the queried name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Criteria {
    pub(crate) kind: RecordType,
    pub(crate) only_passing: bool,
    pub(crate) translate_wan: bool,
}

#[derive(Debug)]
struct Entry {
    name: DomainName,
    criteria: Criteria,
    candidates: Option<Candidates>,
}

/// The candidates of the questions that were answered from one query result.
#[derive(Debug, Default)]
pub struct CandidateCache([OnceLock<Box<Entry>>; MAX_QUESTIONS]);

impl CandidateCache {
    /// Returns the cached outcome of `scan`, which is `None` if no instance is healthy.
    pub(crate) fn get_or_scan(
        &self,
        name: &DomainName,
        criteria: Criteria,
        scan: impl Fn() -> Option<Candidates>,
    ) -> Option<Cow<'_, Candidates>> {
        for slot in &self.0 {
            let entry = slot.get_or_init(|| {
                Box::new(Entry { name: name.clone(), criteria, candidates: scan() })
            });
            if entry.criteria == criteria && entry.name.eq_ignore_case(name) {
                return entry.candidates.as_ref().map(Cow::Borrowed);
            }
        }
        scan().map(Cow::Owned)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn candidates(count: usize) -> Candidates {
        let positions = (0..count).map(|instance| Position { member: 0, instance }).collect();
        Candidates { positions, distinct_records: count, are_aliases: false }
    }

    #[test]
    fn every_order_is_equally_likely() {
        let candidates = candidates(4);
        let mut counts: BTreeMap<Vec<usize>, u32> = BTreeMap::new();
        for seed in 0..24_000 {
            let order = candidates.shuffled(seed).map(|position| position.instance).collect();
            *counts.entry(order).or_default() += 1;
        }
        assert_eq!(counts.len(), 24);
        for (mut order, count) in counts {
            assert!((850..1_150).contains(&count), "{order:?}: {count}");
            order.sort_unstable();
            assert_eq!(order, [0, 1, 2, 3]);
        }
    }

    #[test]
    fn scans_once_for_each_question_up_to_the_limit() {
        let cache = CandidateCache::default();
        let scans = Cell::new(0);
        let criteria = Criteria { kind: RecordType::A, only_passing: false, translate_wan: false };
        for prefix in ["web", "WEB"] {
            for number in 0..=MAX_QUESTIONS {
                let name = DomainName::parse(&format!("{prefix}{number}")).unwrap();
                let found = cache.get_or_scan(&name, criteria, || {
                    scans.set(scans.get() + 1);
                    Some(candidates(number))
                });
                assert_eq!(found.unwrap().distinct_records, number);
            }
        }
        assert_eq!(scans.get(), MAX_QUESTIONS + 2);
    }
}
