//! The next deadline of each check, ordered so that the timer visits only the checks that are due.

use std::collections::{BTreeMap, BTreeSet};

use model::agent::ScopedId;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct Deadlines {
    by_check: BTreeMap<ScopedId, Instant>,
    by_time: BTreeSet<(Instant, ScopedId)>,
    /// `true` if the first deadline has become earlier since the timer was last notified.
    pub(crate) moved: bool,
}

impl Deadlines {
    pub(crate) fn set(&mut self, check: &ScopedId, deadline: Option<Instant>) {
        let first = self.first();
        if let Some((check, previous)) = self.by_check.remove_entry(check) {
            self.by_time.remove(&(previous, check));
        }
        if let Some(deadline) = deadline {
            self.by_check.insert(check.clone(), deadline);
            self.by_time.insert((deadline, check.clone()));
            self.moved |= first.is_none_or(|first| deadline < first);
        }
    }

    pub(crate) fn first(&self) -> Option<Instant> {
        self.by_time.first().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn due(&self, now: Instant) -> Vec<ScopedId> {
        let due = self.by_time.iter().take_while(|(deadline, _)| *deadline <= now);
        due.map(|(_, check)| check.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_an_earlier_first_deadline_wakes_the_timer() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut deadlines = Deadlines::default();
        for (check, seconds, first, moved) in [
            ("a", Some(10), 10, true),
            ("b", Some(20), 10, false),
            ("a", Some(30), 20, false),
            ("c", Some(5), 5, true),
            ("c", None, 20, false),
        ] {
            deadlines.set(&ScopedId::in_default_namespace(check), seconds.map(at));
            assert_eq!(deadlines.first(), Some(at(first)));
            assert_eq!(std::mem::take(&mut deadlines.moved), moved);
        }
        assert_eq!(deadlines.due(at(20)), [ScopedId::in_default_namespace("b")]);
    }
}
