//! Tests of the verdict on the flows of a pair.

mod steady;

use model::{
    PeerName,
    mesh::traffic::{Direction, FlowEnd, FlowKey, LastError},
};

use super::*;

/// Returns 100 requests of the last 10 seconds, of which `failed` got `status` for `reason`.
pub(crate) fn flow(failed: u64, reason: Reason, status: u16) -> Flow {
    let end = |name| Some(FlowEnd::new(&PeerName::local(), "default", "default", name));
    let mut counts = Counts { calls: 100, ..Counts::default() };
    counts.failures.extend((failed > 0).then_some((reason, failed)));
    let key = FlowKey {
        direction: Direction::Outbound,
        source: end("web"),
        destination: end("api"),
        port: None,
    };
    Flow {
        recent: counts.clone(),
        period: Duration::from_secs(10),
        latest: counts,
        last_error: (failed > 0).then(|| LastError {
            reason,
            age: Duration::ZERO,
            http_status: Some(status),
            endpoint: "10.0.0.2:21000".into(),
            detail: "its own words".into(),
        }),
        ..Flow::new(key, true)
    }
}

pub(crate) fn healthy() -> Flow {
    flow(0, Reason::Other, 200)
}

pub(crate) fn aged(flow: Flow, seconds: u64) -> Flow {
    Flow { last_call_age: Duration::from_secs(seconds), ..flow }
}

fn verdict(source: &Flow, destination: &Flow) -> (Status, Option<(Hop, Reason)>) {
    let seen = assess([(Hop::Source, source), (Hop::Destination, destination)]);
    (seen.status(), seen.cause.map(|cause| (cause.hop, cause.reason)))
}

#[test]
fn destination_shows_who_sent_an_error_response() {
    for (failed, reason, code, status) in [
        (100, Reason::KeySet, 403, Status::Broken),
        (20, Reason::RequestTimeout, 504, Status::Broken),
        (20, Reason::Application, 500, Status::Warning),
        (25, Reason::Application, 500, Status::Broken),
        (100, Reason::Application, 500, Status::Broken),
    ] {
        let found =
            verdict(&flow(failed, Reason::ErrorResponse, code), &flow(failed, reason, code));
        assert_eq!(found, (status, Some((Hop::Destination, reason))));
    }
    let forbidden = flow(100, Reason::ErrorResponse, 403);
    let mut answered = healthy();
    answered.latest.client_errors = 100;
    assert_eq!(verdict(&forbidden, &answered), (Status::Warning, None));
    assert_eq!(verdict(&flow(30, Reason::ErrorResponse, 401), &answered), (Status::Ok, None));
    assert_eq!(verdict(&forbidden, &healthy()).0, Status::Unknown);
    assert_eq!(assess([(Hop::Source, &forbidden)]).status(), Status::Unknown);
    assert_eq!(verdict(&flow(100, Reason::ErrorResponse, 503), &healthy()).0, Status::Broken);
}

#[test]
fn timeout_of_the_source_is_not_blamed_on_the_destination() {
    let found = verdict(&flow(100, Reason::RequestTimeout, 504), &flow(100, Reason::Canceled, 0));
    assert_eq!(found, (Status::Broken, Some((Hop::Source, Reason::RequestTimeout))));
}

#[test]
fn failures_that_the_source_does_not_see_are_retries_only_for_http() {
    let failing = flow(50, Reason::ConnectFailed, 503);
    assert_eq!(verdict(&healthy(), &failing).0, Status::Warning);
    assert_eq!(verdict(&Flow { is_http: false, ..healthy() }, &failing).0, Status::Broken);
    assert_eq!(verdict(&healthy(), &aged(failing, 9)).0, Status::Ok);
    assert_eq!(verdict(&healthy(), &flow(100, Reason::InvalidRequest, 400)).0, Status::Broken);
}

#[test]
fn calls_of_unknown_callers_only_explain() {
    let mut limited = flow(100, Reason::ConnectionLimit, 0);
    limited.key.source = None;
    assert_eq!(verdict(&healthy(), &limited), (Status::Ok, None));
    let cause = verdict(&flow(100, Reason::Reset, 503), &limited).1;
    assert_eq!(cause, Some((Hop::Destination, Reason::ConnectionLimit)));
}

#[test]
fn sums_the_first_hop_alone() {
    let failing = flow(100, Reason::Other, 503);
    let seen =
        assess([(Hop::Gateway, &healthy()), (Hop::Source, &healthy()), (Hop::Source, &failing)]);
    assert_eq!((seen.rate, seen.success()), (20.0, Some(0.5)));
    assert_eq!(seen.cause.unwrap().flow, 2);
}

#[test]
fn hanging_calls_count_before_the_source_reports_them_and_probes_do_not() {
    let source = aged(Flow { is_http: false, ..healthy() }, 12);
    assert_eq!(verdict(&source, &flow(100, Reason::Canceled, 0)).0, Status::Broken);
    assert_eq!(verdict(&source, &flow(100, Reason::Denied, 0)).0, Status::Ok);
}

#[test]
fn one_caller_that_is_cut_off_is_broken_and_a_few_cancellations_are_not() {
    let mut flows = vec![healthy(); 20];
    flows.push(flow(100, Reason::ConnectTimeout, 503));
    assert_eq!(assess(flows.iter().map(|it| (Hop::Source, it))).status(), Status::Broken);
    assert_eq!(verdict(&flow(20, Reason::Canceled, 0), &healthy()).0, Status::Warning);
}

/// Returns the flow with the 500 successes that preceded its latest calls, and as many of its
/// failures again.
fn after_successes(mut flow: Flow) -> Flow {
    flow.recent.add(&flow.latest.clone());
    flow.recent.calls += 500;
    flow
}

fn denials(count: u64, prepare: fn(Flow) -> Flow, context: Context) -> Assessment {
    let source = prepare(flow(count, Reason::ErrorResponse, 403));
    let destination = prepare(flow(count, Reason::Denied, 403));
    assess_with([(Hop::Source, &source), (Hop::Destination, &destination)], &context)
}

#[test]
fn denied_peer_is_a_warning_at_the_cluster_that_it_calls() {
    let context = Context { denied_by: DeniedBy::Other, ..Context::default() };
    for (reason, expected) in [
        (Reason::Denied, Status::Warning),
        (Reason::InvalidRequest, Status::Warning),
        (Reason::Canceled, Status::Warning),
        (Reason::Application, Status::Warning),
        (Reason::HostRemoved, Status::Warning),
        (Reason::ConnectFailed, Status::Broken),
    ] {
        let mut calls = flow(100, reason, 403);
        calls.key.source = Some(FlowEnd::new(&"west".into(), "default", "default", "web"));
        assert_eq!(assess_with([(Hop::Destination, &calls)], &context).status(), expected);
        let other = Flow { key: calls.key.clone(), ..flow(50, Reason::Reset, 503) };
        let both = [(Hop::Destination, &calls), (Hop::Destination, &other)];
        assert_eq!(assess_with(both, &context).status(), Status::Broken, "{reason}");
        calls.latest.failures = [(reason, 70), (Reason::Reset, 30)].into();
        assert_eq!(assess_with([(Hop::Destination, &calls)], &context).status(), Status::Broken);
    }
}

#[test]
fn denial_of_all_calls_is_broken_unless_a_rule_names_the_caller() {
    let unknown = Context { denied_by: DeniedBy::Other, ..Context::default() };
    let working = Context { should_succeed: true, ..unknown };
    let named = Context { denied_by: DeniedBy::NamedRule, ..unknown };
    assert_eq!(denials(100, |it| it, named).status(), Status::Ok);
    assert_eq!(denials(100, after_successes, named).status(), Status::Warning);
    assert_eq!(denials(100, |it| it, unknown).status(), Status::Broken);
    assert_eq!(denials(100, |it| it, working).status(), Status::Broken);
    assert_eq!(denials(100, after_successes, unknown).status(), Status::Broken);
    let traced = Context { is_traced: true, ..unknown };
    assert_eq!(denials(100, |it| it, traced).status(), Status::Broken);

    let half = denials(50, after_successes, working);
    assert_eq!((half.status(), half.is_succeeding_now()), (Status::Ok, true));
    assert_eq!(half.recent.failed_for(Reason::Denied), 100);
    let forbidden = Context { is_forbidden: true, ..working };
    assert_eq!(denials(50, |it| it, forbidden).status(), Status::Broken);

    let burst = |mut flow: Flow| {
        flow.recent.calls += 500;
        flow
    };
    assert_eq!(denials(100, burst, working).status(), Status::Ok);
}

#[test]
fn deliberate_denials_hide_no_other_failure() {
    let mut destination = flow(50, Reason::Denied, 403);
    destination.latest.failures.insert(Reason::RequestTimeout, 30);
    assert_eq!(
        verdict(&flow(80, Reason::ErrorResponse, 403), &destination),
        (Status::Broken, Some((Hop::Destination, Reason::RequestTimeout)))
    );
}

#[test]
fn only_client_errors_after_successes_are_a_failure() {
    let mut missing = healthy();
    missing.latest.client_errors = 100;
    missing.recent.client_errors = 100;
    let status = |flow: &Flow| assess([(Hop::Source, flow)]).status();
    assert_eq!(status(&missing), Status::Warning);
    assert_eq!(status(&after_successes(missing.clone())), Status::Broken);
    missing.latest = Counts { calls: 1, client_errors: 1, ..Counts::default() };
    missing.recent = missing.latest.clone();
    assert_eq!(status(&missing), Status::Ok);
}

#[test]
fn unrouted_requests_count_by_their_share() {
    let calls = |count, flow: Flow| {
        let failures = flow.latest.failures.keys().map(|reason| (*reason, count)).collect();
        let counts = Counts { calls: count, failures, ..Counts::default() };
        Flow { recent: counts.clone(), latest: counts, ..flow }
    };
    for (unrouted, age, routed, expected) in [
        (1, 0, 0, Status::Ok),
        (10, 0, 100, Status::Ok),
        (50, 0, 100, Status::Warning),
        (100, 0, 0, Status::Broken),
        // The request of a trace is no repair, but clients' requests are.
        (100, 6, 1, Status::Broken),
        (100, 6, 2, Status::Ok),
    ] {
        let strays = aged(calls(unrouted, flow(1, Reason::NoRoute, 404)), age);
        let seen = assess([(Hop::Source, &strays)]).among([calls(routed, healthy())].iter());
        assert_eq!(seen.status(), expected, "{unrouted} of {routed}, {age} s ago");
    }
}

#[test]
fn stall_at_one_instance_is_not_hidden_by_the_source() {
    let stalled = flow(100, Reason::Unanswered, 0);
    let expected = (Status::Broken, Some((Hop::Destination, Reason::Unanswered)));
    assert_eq!(verdict(&healthy(), &stalled), expected);
    assert_eq!(verdict(&flow(100, Reason::Stalled, 200), &stalled), expected);
}

#[test]
fn failed_dials_and_slow_responses_are_warnings() {
    let dial =
        FailedDial { endpoint: "10.0.0.3:1".into(), reason: Reason::ConnectTimeout, count: 2 };
    let slowdown = Some(Slowdown { usual: 10_000, current: 2_500_000 });
    for (flow, summary) in [
        (
            Flow { failed_dials: vec![dial], ..healthy() },
            "dials to 10.0.0.3:1 (connect-timeout) fail",
        ),
        (Flow { slowdown, ..healthy() }, "responses take 2.5s instead of 10.0ms"),
    ] {
        let seen = assess([(Hop::Source, &healthy()), (Hop::Source, &flow)]);
        assert_eq!((seen.status(), &*seen.summary()), (Status::Warning, summary));
    }
}

#[test]
fn summary_names_the_status_of_the_applications_client_errors() {
    let limited = flow(100, Reason::ErrorResponse, 429);
    let mut answered = healthy();
    answered.latest.client_errors = 100;
    let summary = assess([(Hop::Source, &limited), (Hop::Destination, &answered)]).summary();
    assert!(summary.ends_with("with a 4xx status, most recently 429"), "{summary}");
    assert!(assess([(Hop::Destination, &answered)]).summary().ends_with("with a 4xx status"));
}

#[test]
fn failures_of_a_paused_caller_are_dated() {
    let failed = |age| aged(flow(100, Reason::NoHealthyEndpoint, 503), age);
    for (flows, status, expected) in [
        (vec![failed(0)], Status::Broken, "All of the latest calls failed."),
        (vec![failed(12)], Status::Broken, "All of the latest calls failed 12s ago."),
        (vec![failed(21)], Status::Warning, "All of the latest calls failed 21s ago."),
        (vec![failed(9), healthy()], Status::Broken, "50% of the latest calls failed 9s ago."),
    ] {
        let seen = assess(flows.iter().map(|it| (Hop::Source, it)));
        assert_eq!((seen.status(), seen.count_failures().as_deref()), (status, Some(expected)));
    }
}

#[test]
fn effect_has_the_count_and_the_start_of_the_failures() {
    let failures =
        Some(Failures { count: 84, start_age: Duration::from_secs(50), is_intermittent: false });
    let latest = Counts { calls: 4, failures: [(Reason::Reset, 4)].into(), ..Counts::default() };
    let seen = Assessment { latest, failures, ..Assessment::default() };
    let finding = seen.with_effect(Code::TrafficFailing.into(), Timestamp::from_millis(60_000));
    let expected =
        "All of the latest calls failed. This has affected 84 calls since 1970-01-01T00:00:10Z.";
    assert_eq!(finding.details()[0], expected);
}
