//! Limits on repeated log messages, so that neither a remote host nor a lasting problem can fill
//! the disk.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

const KEY_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of distinct keys in one interval. It bounds memory and log volume, because remote
/// hosts can influence the keys.
const MAX_KEYS: usize = 256;

/// A limit of `BURST` messages in an interval of `SECONDS`, which starts with its first message.
#[derive(Debug, Default)]
pub struct LogThrottle<const SECONDS: u64, const BURST: u32 = 1> {
    interval: Mutex<Interval>,
}

#[derive(Debug, Default)]
struct Interval {
    end: Option<Instant>,
    admitted: u32,
    suppressed: u64,
}

impl<const SECONDS: u64, const BURST: u32> LogThrottle<SECONDS, BURST> {
    /// Counts a message. If it should be logged, returns the number of messages that were
    /// suppressed since the previous one.
    pub fn admit(&self, now: impl Into<Instant>) -> Option<u64> {
        let now = now.into();
        let mut interval = self.interval.lock();
        if interval.end.is_none_or(|end| now >= end) {
            interval.end = Some(now + Duration::from_secs(SECONDS));
            interval.admitted = 0;
        }
        if interval.admitted >= BURST {
            interval.suppressed += 1;
            return None;
        }
        interval.admitted += 1;
        Some(std::mem::take(&mut interval.suppressed))
    }
}

/// A limit of one message per minute for each key, for a task that keeps finding the same problems.
#[derive(Debug, Default)]
pub struct KeyedLogThrottle {
    logged_at: Mutex<BTreeMap<String, Instant>>,
}

impl KeyedLogThrottle {
    /// Returns `true` if the message for `key` should be logged now.
    pub fn is_due(&self, key: &str, now: impl Into<Instant>) -> bool {
        let now = now.into();
        let mut logged_at = self.logged_at.lock();
        logged_at.retain(|_, at| now.saturating_duration_since(*at) < KEY_INTERVAL);
        let is_due = logged_at.len() < MAX_KEYS && !logged_at.contains_key(key);
        if is_due {
            logged_at.insert(key.to_owned(), now);
        }
        is_due
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an Instant has no other constructor")]
mod tests {
    use super::*;

    #[test]
    fn admits_one_message_per_interval() {
        let log = LogThrottle::<10>::default();
        let start = Instant::now();
        let results = [0, 1, 9, 10, 11].map(|s| log.admit(start + Duration::from_secs(s)));
        assert_eq!(results, [Some(0), None, None, Some(2), None]);
    }

    #[test]
    fn admits_a_burst_and_reports_suppressed_messages_once() {
        let log = LogThrottle::<1, 2>::default();
        let start = Instant::now();
        assert_eq!([start; 2].map(|now| log.admit(now)), [Some(0), Some(0)]);
        assert!((0..100).all(|_| log.admit(start).is_none()));
        let later = start + Duration::from_secs(1);
        assert_eq!([later; 3].map(|now| log.admit(now)), [Some(100), Some(0), None]);
    }

    #[test]
    fn repeats_each_of_a_bounded_number_of_keys_once_per_interval() {
        let log = KeyedLogThrottle::default();
        let start = Instant::now();
        assert_eq!(["a", "b", "a"].map(|key| log.is_due(key, start)), [true, true, false]);
        let later = start + KEY_INTERVAL;
        assert!(log.is_due("a", later));
        assert_eq!((0..1000).filter(|key| log.is_due(&key.to_string(), later)).count(), 255);
    }
}
