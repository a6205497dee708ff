//! Change detection for watches, and backoff after failures.

use std::time::Duration;

use serde_json::Value;

use super::Question;

/// Delay after the first failure. It grows with the square of the number of consecutive failures.
const PAUSE: Duration = Duration::from_secs(5);
/// Maximum delay after a failure.
const LONGEST_PAUSE: Duration = Duration::from_secs(180);

/// The index and result of a watch's previous query.
#[derive(Debug, Default)]
pub struct Seen {
    /// Blocking query index; 0 makes the next query return immediately.
    index: u64,
    answer: Option<Value>,
}

impl Seen {
    /// Returns the index for the next blocking query, or `None` if it must not block.
    pub fn index(&self) -> Option<u64> {
        (self.index > 0).then_some(self.index)
    }

    /// Makes the next query non-blocking, because changes may have been missed during a failure.
    pub fn has_failed(&mut self) {
        self.index = 0;
    }

    /// Records a query result and returns it if it differs from the previous one.
    pub fn news(&mut self, question: &Question, index: u64, answer: Value) -> Option<Value> {
        let answer = question.newer(answer, self.index);
        if !question.is_ordered() {
            let is_another = self.index != index;
            self.index = index;
            return is_another.then_some(answer);
        }
        // An index that goes backwards indicates a state reset, so start over.
        self.index = if index < self.index { 0 } else { index };
        if self.answer.as_ref() == Some(&answer) {
            return None;
        }
        self.answer = Some(answer.clone());
        Some(answer)
    }
}

/// Returns the delay after `failures` consecutive failures.
pub fn pause(failures: u32) -> Duration {
    PAUSE.saturating_mul(failures.saturating_mul(failures)).min(LONGEST_PAUSE)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::watch::Parameters;

    fn question(kind: &str) -> Question {
        Question::new(kind, &Parameters::default()).unwrap()
    }

    #[test]
    fn reports_only_changes_and_resets_on_lower_index() {
        let (mut seen, nodes) = (Seen::default(), question("nodes"));
        assert_eq!(seen.news(&nodes, 5, json!(null)), Some(json!(null)));
        assert_eq!(seen.news(&nodes, 6, json!(null)), None);
        assert_eq!(seen.news(&nodes, 7, json!(1)), Some(json!(1)));
        assert_eq!(seen.index(), Some(7));
        assert_eq!(seen.news(&nodes, 3, json!(1)), None);
        assert_eq!(seen.index(), None);
        assert_eq!(seen.news(&nodes, 8, json!(1)), None);
        seen.has_failed();
        assert_eq!(seen.index(), None, "the query after a failure must not block");
    }

    #[test]
    fn reports_only_unseen_events() {
        let (mut seen, events) = (Seen::default(), question("event"));
        let event = |id: &str| json!({ "ID": id });
        let old = event("00000000-0000-0003-0000-000000000005");
        let new = event("00000000-0000-0000-0000-000000000001");
        assert_eq!(seen.news(&events, 3 ^ 5, json!([old])), Some(json!([old])));
        assert_eq!(seen.news(&events, 3 ^ 5, json!([old])), None);
        // Event indexes are unordered, so a lower one also signals a change.
        assert_eq!(seen.news(&events, 1, json!([old, new])), Some(json!([new])));
        assert_eq!(seen.index(), Some(1));
    }

    #[test]
    fn backoff_is_capped_at_three_minutes() {
        let seconds = |failures| pause(failures).as_secs();
        assert_eq!([1, 2, 3].map(seconds), [5, 20, 45]);
        assert_eq!(pause(u32::MAX), Duration::from_secs(180));
    }
}
