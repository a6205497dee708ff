//! Limits how often a lasting problem is logged by a task that keeps noticing it.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use raft::rt::{self, Instant};

const REPEAT_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of distinct messages in one interval. Other agents influence the messages.
const MAX_MESSAGES: usize = 256;

/// The messages that were logged recently.
#[derive(Debug, Default)]
pub struct ThrottledLog {
    logged: Mutex<BTreeMap<String, Instant>>,
}

impl ThrottledLog {
    /// Returns `true` if `message` should be logged now.
    pub fn is_due(&self, message: &str) -> bool {
        let (mut logged, now) = (self.logged.lock(), rt::now());
        logged.retain(|_, at| now.saturating_duration_since(*at) < REPEAT_INTERVAL);
        let is_due = logged.len() < MAX_MESSAGES && !logged.contains_key(message);
        if is_due {
            logged.insert(message.to_owned(), now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeats_each_message_once_per_interval() {
        let log = ThrottledLog::default();
        assert_eq!(["a", "b", "a"].map(|message| log.is_due(message)), [true, true, false]);
        tokio::time::advance(REPEAT_INTERVAL).await;
        assert!(log.is_due("a"));
        assert_eq!((0..1000).filter(|number| log.is_due(&number.to_string())).count(), 255);
    }
}
