//! Tests of the verdict on the flows of a pair.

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
    Flow {
        key: FlowKey {
            direction: Direction::Outbound,
            source: end("web"),
            destination: end("api"),
        },
        is_http: true,
        recent: counts.clone(),
        period: Duration::from_secs(10),
        latest: counts,
        last_call_age: Duration::ZERO,
        latency: None,
        last_error: (failed > 0).then(|| LastError {
            reason,
            age: Duration::ZERO,
            http_status: Some(status),
            endpoint: "10.0.0.2:21000".into(),
            detail: "its own words".into(),
        }),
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
        (100, Reason::Denied, 403, Status::Broken),
        (20, Reason::RequestTimeout, 504, Status::Broken),
        (20, Reason::Application, 500, Status::Warning),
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
