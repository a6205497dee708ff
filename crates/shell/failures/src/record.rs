//! The failures that an agent currently has.

#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, time::Duration};

use crate::{Failure, failure::Ending};

/// Maximum number of entries of one kind. It bounds memory, because other hosts can cause failures
/// with any number of subjects.
const MAX_ENTRIES: usize = 32;
const MIN_REPEATS: u32 = 3;
/// Duration up to which repeated errors are expected, as during an election.
const MIN_SPAN: Duration = Duration::from_secs(5);
/// Bounds of the time without an event after which a repeating failure has ended. The maximum
/// allows for sites that log only once a minute.
const MIN_SILENCE: Duration = Duration::from_secs(10);
const MAX_SILENCE: Duration = Duration::from_secs(150);

/// The failures of one agent. Times are those of a monotonic clock.
#[derive(Debug, Default)]
pub struct FailureRecord(BTreeMap<Failure, BTreeMap<Key, Entry>>);

/// The subject and, for a repeating failure, the words of its text.
type Key = (String, String);

#[derive(Debug, Default)]
struct Entry {
    first: Duration,
    last: Duration,
    /// The recent interval between events. The events of one burst do not shorten it.
    interval: Duration,
    count: u32,
    text: String,
}

impl Entry {
    fn has_ended(&self, ending: Ending, now: Duration) -> bool {
        let silence = now.saturating_sub(self.last);
        match ending {
            Ending::Silence if self.is_lasting(ending) => {
                silence > (self.interval * 5 / 2).clamp(MIN_SILENCE, MAX_SILENCE)
            }
            Ending::Silence => silence > MAX_SILENCE,
            Ending::After(retention) => silence > retention,
            Ending::Cleared => false,
        }
    }

    fn is_lasting(&self, ending: Ending) -> bool {
        ending != Ending::Silence || self.count >= MIN_REPEATS && self.last >= self.first + MIN_SPAN
    }
}

impl FailureRecord {
    /// Records a failure. The caller limits the lengths of `subject` and `text`.
    pub fn raise(&mut self, failure: Failure, subject: String, text: String, now: Duration) {
        let ending = failure.ending();
        let entries = self.0.entry(failure).or_default();
        entries.retain(|_, entry| !entry.has_ended(ending, now));
        // One site may log unrelated incidents. Words with digits are omitted, because addresses,
        // IDs and times vary within one incident.
        let words = text.split(' ').filter(|word| !word.contains(|it: char| it.is_ascii_digit()));
        let key = (subject, words.filter(|_| ending == Ending::Silence).collect::<String>());
        if entries.len() >= MAX_ENTRIES && !entries.contains_key(&key) {
            let oldest = entries.iter().min_by_key(|(_, it)| (it.is_lasting(ending), it.last));
            let oldest = oldest.map(|(key, _)| key.clone()).unwrap_or_default();
            entries.remove(&oldest);
        }
        let new = || Entry { first: now, last: now, count: 1, ..Entry::default() };
        let entry = entries.entry(key).or_insert_with(new);
        entry.text = text;
        // Count events less than a second apart as one, so that two isolated bursts do not reach
        // `MIN_REPEATS`.
        let gap = now.saturating_sub(entry.last);
        if gap >= Duration::from_secs(1) {
            entry.interval = gap.max(entry.interval / 2);
            entry.count = entry.count.saturating_add(1);
            entry.last = now;
        }
    }

    /// Ends the failure of one subject, or of all subjects.
    pub fn clear(&mut self, failure: Failure, subject: Option<&str>) {
        if let Some(entries) = self.0.get_mut(&failure) {
            entries.retain(|(own, _), _| subject.is_some_and(|subject| subject != own));
        }
    }

    /// Returns the age and the text of each current failure of one kind.
    pub fn current(&self, failure: Failure, now: Duration) -> Vec<(Duration, &str)> {
        let ending = failure.ending();
        let entries = self.0.get(&failure).into_iter().flat_map(BTreeMap::values);
        entries
            .filter(|entry| entry.is_lasting(ending) && !entry.has_ended(ending, now))
            .map(|entry| (now.saturating_sub(entry.last), entry.text.as_str()))
            .collect()
    }
}
