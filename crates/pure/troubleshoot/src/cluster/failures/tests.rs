//! Tests of the rules by which log events become findings.

use super::*;

fn logged(target: &str, code: Option<&str>, times: &[u64]) -> FailureLog {
    let mut log = FailureLog::default();
    for time in times {
        let event = Logged { target, code, subject: "a", text: "it failed" };
        log.record(event, Duration::from_secs(*time));
    }
    log
}

fn codes(log: &FailureLog, time: u64) -> Vec<String> {
    log.findings("c1", Duration::from_secs(time))
        .into_iter()
        .map(|it| it.code.to_string())
        .collect()
}

#[test]
fn unknown_log_site_is_a_finding_while_it_repeats() {
    for (times, last_reported) in [(&[0, 2, 4, 6][..], 16), (&[0, 60, 120], 270)] {
        let log = logged("new::module", None, times);
        assert_eq!(codes(&log, last_reported), ["failure.repeated"]);
        assert!(codes(&log, last_reported + 1).is_empty());
    }
}

#[test]
fn brief_isolated_and_ignored_events_are_no_findings() {
    for times in [&[0, 1, 2, 3][..], &[0, 0, 0, 60, 60, 60], &[0, 200, 400]] {
        assert!(codes(&logged("new", None, times), *times.last().unwrap()).is_empty());
    }
    assert!(codes(&logged("new", Some("none"), &[0, 3, 6]), 6).is_empty());
    assert!(codes(&logged("agent::local::status_log", None, &[0, 3, 6]), 6).is_empty());
}

#[test]
fn failure_that_is_logged_once_lasts_until_its_subject_recovers() {
    let mut log = logged("any", Some("failure.audit"), &[0]);
    log.recover("failure.audit", Some("b"));
    assert_eq!(codes(&log, 1_000_000), ["failure.audit"]);
    log.recover("failure.audit", Some("a"));
    assert!(codes(&log, 1).is_empty());
}

#[test]
fn rejected_proxy_token_outlasts_the_backoff_of_a_consul_agent() {
    let log = logged("any", Some("failure.proxy-token"), &[0]);
    assert_eq!(codes(&log, 180), ["failure.proxy-token"]);
    assert!(codes(&log, 181).is_empty());
}

#[test]
fn flood_of_one_kind_is_bounded_and_displaces_no_other() {
    let mut log = logged("any", Some("failure.audit"), &[0]);
    let text = &"\u{1b}é".repeat(5_000);
    for subject in (0..200).map(|number| number.to_string()) {
        let event = Logged { target: "serf", code: Some("join.refused"), subject: &subject, text };
        log.record(event, Duration::ZERO);
    }
    assert_eq!(log.0["join.refused"].len(), MAX_ENTRIES);
    let details = log.findings("c1", Duration::ZERO)[0].details.concat();
    assert!(details.len() < 8_000 && !details.contains('\u{1b}'));
    assert_eq!(codes(&log, 90), ["join.refused", "failure.audit"]);
    assert_eq!(codes(&log, 91), ["failure.audit"]);
}

#[test]
fn one_refused_join_is_one_finding() {
    let log = logged("serf", Some("join.refused"), &[0]);
    let mut findings = log.findings("s1", Duration::ZERO);
    findings.extend(log.findings("s2", Duration::from_secs(3)));
    drop_consequences(&mut findings);
    assert_eq!(findings.len(), 1);
    assert!(findings[0].details.last().unwrap().starts_with("Likewise, s2 refuses"));
}

#[test]
fn only_the_same_message_counts_as_a_repetition() {
    for (texts, count) in [(["port 1", "port 22", "port 3"], 1), (["a", "b", "c"], 0)] {
        let mut log = FailureLog::default();
        for (text, time) in texts.into_iter().zip([0, 3, 6]) {
            log.record(Logged { text, ..Logged::default() }, Duration::from_secs(time));
        }
        assert_eq!(codes(&log, 6).len(), count);
    }
}
