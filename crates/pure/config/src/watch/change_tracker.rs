//! Change detection for watches, and backoff after failures.

use std::time::Duration;

use serde_json::Value;

use super::WatchQuery;

/// Retry delay after the first failure. The delay grows with the square of the number of
/// consecutive failures.
const INITIAL_BACKOFF: Duration = Duration::from_secs(5);
/// Maximum delay after a failure.
const MAX_BACKOFF: Duration = Duration::from_secs(180);

/// Detects changes in a watch's results by tracking the index and result of the previous query.
#[derive(Debug, Default)]
pub struct ChangeTracker {
    /// Blocking query index; 0 makes the next query return immediately.
    index: u64,
    result: Option<Value>,
}

impl ChangeTracker {
    /// Returns the index for the next blocking query, or `None` if it must not block.
    pub fn index(&self) -> Option<u64> {
        (self.index > 0).then_some(self.index)
    }

    /// Makes the next query non-blocking, because changes may have been missed during a failure.
    pub fn reset_index(&mut self) {
        self.index = 0;
    }

    /// Records a query result, and returns it if the handler should run: when the result has
    /// changed or, for an event watch, when the index has changed.
    pub fn observe(&mut self, query: &WatchQuery, index: u64, result: Value) -> Option<Value> {
        let result = query.drop_seen_events(result, self.index);
        if !query.has_ordered_index() {
            let changed = self.index != index;
            self.index = index;
            return changed.then_some(result);
        }
        // An index that goes backwards means that the server's state was reset, so restart from
        // index 0.
        self.index = if index < self.index { 0 } else { index };
        if self.result.as_ref() == Some(&result) {
            return None;
        }
        self.result = Some(result.clone());
        Some(result)
    }
}

/// Returns the delay after `failures` consecutive failures.
pub fn backoff(failures: u32) -> Duration {
    INITIAL_BACKOFF.saturating_mul(failures.saturating_mul(failures)).min(MAX_BACKOFF)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::watch::Parameters;

    fn query(kind: &str) -> WatchQuery {
        WatchQuery::new(kind, &Parameters::default()).unwrap()
    }

    #[test]
    fn reports_only_changes_and_resets_on_lower_index() {
        let mut tracker = ChangeTracker::default();
        let nodes = query("nodes");
        assert_eq!(tracker.observe(&nodes, 5, json!(null)), Some(json!(null)));
        assert_eq!(tracker.observe(&nodes, 6, json!(null)), None);
        assert_eq!(tracker.observe(&nodes, 7, json!(1)), Some(json!(1)));
        assert_eq!(tracker.index(), Some(7));
        assert_eq!(tracker.observe(&nodes, 3, json!(1)), None);
        assert_eq!(tracker.index(), None);
        assert_eq!(tracker.observe(&nodes, 8, json!(1)), None);
        tracker.reset_index();
        assert_eq!(tracker.index(), None, "the query after a failure must not block");
    }

    #[test]
    fn reports_only_unseen_events() {
        let mut tracker = ChangeTracker::default();
        let events = query("event");
        let event = |id: &str| json!({ "ID": id });
        let old = event("00000000-0000-0003-0000-000000000005");
        let new = event("00000000-0000-0000-0000-000000000001");
        assert_eq!(tracker.observe(&events, 3 ^ 5, json!([old])), Some(json!([old])));
        assert_eq!(tracker.observe(&events, 3 ^ 5, json!([old])), None);
        // Event indexes are unordered, so a lower index also signals a change.
        assert_eq!(tracker.observe(&events, 1, json!([old, new])), Some(json!([new])));
        assert_eq!(tracker.index(), Some(1));
    }

    #[test]
    fn backoff_is_capped_at_three_minutes() {
        let seconds = |failures| backoff(failures).as_secs();
        assert_eq!([1, 2, 3].map(seconds), [5, 20, 45]);
        assert_eq!(backoff(u32::MAX), Duration::from_secs(180));
    }
}
