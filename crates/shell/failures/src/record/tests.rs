//! Tests of the rules by which failures begin and end.

use super::*;

fn raised(failure: Failure, times: &[u64]) -> FailureRecord {
    let mut record = FailureRecord::default();
    for time in times {
        record.raise(failure, "a".into(), "it failed".into(), Duration::from_secs(*time));
    }
    record
}

fn kinds(record: &FailureRecord, time: u64) -> Vec<Failure> {
    let now = Duration::from_secs(time);
    Failure::ALL.iter().copied().filter(|it| !record.current(*it, now).is_empty()).collect()
}

#[test]
fn logged_event_is_a_failure_while_it_repeats() {
    for (times, last_reported) in [(&[0, 2, 4, 6][..], 16), (&[0, 60, 120], 270)] {
        let record = raised(Failure::Repeated, times);
        assert_eq!(kinds(&record, last_reported), [Failure::Repeated]);
        assert!(kinds(&record, last_reported + 1).is_empty());
    }
}

#[test]
fn brief_and_isolated_events_are_no_failures() {
    for times in [&[0, 1, 2, 3][..], &[0, 0, 0, 60, 60, 60], &[0, 200, 400]] {
        assert!(kinds(&raised(Failure::Repeated, times), *times.last().unwrap()).is_empty());
    }
}

#[test]
fn failure_that_is_raised_once_lasts_until_its_subject_is_cleared() {
    let mut record = raised(Failure::Audit, &[0]);
    record.clear(Failure::Audit, Some("b"));
    assert_eq!(kinds(&record, 1_000_000), [Failure::Audit]);
    record.clear(Failure::Audit, Some("a"));
    assert!(kinds(&record, 1).is_empty());
}

#[test]
fn every_kind_ends_when_it_is_cleared() {
    for failure in Failure::ALL.iter().copied() {
        for subject in [Some("a"), None] {
            let mut record = raised(failure, &[0, 3, 6]);
            assert_eq!(kinds(&record, 6), [failure]);
            record.clear(failure, subject);
            assert!(kinds(&record, 6).is_empty(), "{failure:?}");
        }
    }
}

#[test]
fn rejected_proxy_token_outlasts_the_backoff_of_a_consul_agent() {
    let record = raised(Failure::ProxyToken, &[0]);
    assert_eq!(kinds(&record, 180), [Failure::ProxyToken]);
    assert!(kinds(&record, 181).is_empty());
}

#[test]
fn flood_of_one_kind_is_bounded_and_displaces_no_other() {
    let mut record = raised(Failure::Audit, &[0]);
    for number in 0..200 {
        record.raise(Failure::JoinRefused, number.to_string(), String::new(), Duration::ZERO);
    }
    assert_eq!(record.0[&Failure::JoinRefused].len(), MAX_ENTRIES);
    assert_eq!(kinds(&record, 90), [Failure::JoinRefused, Failure::Audit]);
    assert_eq!(kinds(&record, 91), [Failure::Audit]);
}

#[test]
fn only_the_same_message_counts_as_a_repetition() {
    for (texts, count) in [(["port 1", "port 22", "port 3"], 1), (["a", "b", "c"], 0)] {
        let mut record = FailureRecord::default();
        for (text, time) in texts.into_iter().zip([0, 3, 6]) {
            record.raise(Failure::Repeated, String::new(), text.into(), Duration::from_secs(time));
        }
        assert_eq!(kinds(&record, 6).len(), count);
    }
}
