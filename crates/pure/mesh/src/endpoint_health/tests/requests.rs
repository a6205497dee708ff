//! HTTP errors and balancing, at ten requests a second.

use http::{HeaderMap, StatusCode};
use serde_json::{Value, json};

use super::*;
use RequestOutcome::{ClientError, Denied, ServerError, Success, Unavailable};

/// An instance's outcome, and its response time in milliseconds.
type Instance = (RequestOutcome, u64);

const GOOD: Instance = (Success, 10);
const BAD: Instance = (Unavailable, 10);

impl Fixture {
    /// Returns the number of requests that each instance gets.
    fn run<const N: usize>(&mut self, seconds: u64, instances: [Instance; N]) -> [u64; N] {
        let mut counts = [0; N];
        let mut open = Vec::new();
        let end = self.now + ms(seconds * 1_000);
        while self.now < end || !open.is_empty() {
            if self.now < end {
                let Pick::Endpoint(to) = self.pick(Choice::default()) else { panic!("failover") };
                let (outcome, millis) = instances[usize::from(to.port)];
                counts[usize::from(to.port)] += 1;
                self.health.begin_request(&to);
                open.push((self.now + ms(millis), self.now, to, outcome));
            }
            self.now += ms(100);
            for (ended_at, sent_at, to, outcome) in open.extract_if(.., |it| it.0 <= self.now) {
                self.health.record_outcome(&to, outcome, sent_at, ended_at, || 50);
                self.health.end_request(&to);
            }
        }
        counts
    }
}

fn check(settings: Value) -> impl FnOnce(&mut Cluster) {
    |cluster| cluster.passive_health_check = Some(serde_json::from_value(settings).unwrap())
}

#[test]
fn unavailable_instance_gets_only_trial_calls_until_one_succeeds() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.run(2, [GOOD, GOOD]);
    assert_eq!(it.run(60, [BAD, GOOD]), [8, 592]);
    assert_eq!(it.ejected(), [(Reason::ErrorResponse, 4)]);
    // Neither a dial, an earlier request, a denial nor another error shows that it works.
    it.dial(0, DialEvent::Succeeded, 5);
    it.health.record_outcome(&at(0), Success, ms(0), it.now, || 0);
    for outcome in [Denied, ServerError] {
        assert!(it.run(3_600, [(outcome, 10), GOOD])[0] <= 3_600 / 25);
    }
    it.run(27, [GOOD, GOOD]);
    assert_eq!(it.effects(), [Effect::Ejected(Reason::ErrorResponse), Effect::Restored]);
}

#[test]
fn ejection_is_not_reported_while_its_trial_is_overdue() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.run(5, [BAD, GOOD]);
    it.now += ms(70_000);
    assert_eq!(it.ejected(), []);
    assert_eq!(it.run(5, [BAD, GOOD])[0], 1);
    assert_eq!(it.ejected(), [(Reason::ErrorResponse, 2)]);
}

#[test]
fn late_dial_is_not_raced_against_an_instance_whose_requests_fail() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    it.run(5, [BAD, GOOD]);
    let dials = &[it.dial(1, DialEvent::Late, 500)];
    assert_eq!(it.pick(Choice { dials, ..Choice::default() }), Pick::Wait);
}

#[test]
fn default_rule_needs_a_working_instance_and_ejects_at_most_half() {
    let mut it = Fixture::new(&[1; 4], |_| {});
    it.run(60, [BAD; 4]);
    assert_eq!(it.ejected(), []);
    it.run(60, [BAD, BAD, BAD, GOOD]);
    assert_eq!(it.ejected().len(), 2);
}

#[test]
fn default_rule_spares_gateways_hashes_and_other_errors() {
    let clusters = [
        (Fixture::new(&[1, 1], import), Unavailable),
        (Fixture::new(&[1, 1], |it| it.has_terminating_gateway = true), Unavailable),
        (Fixture::new(&[1, 1], balance("ring_hash")), Unavailable),
    ];
    let errors = [Denied, ClientError, ServerError].map(|it| (Fixture::new(&[1, 1], |_| {}), it));
    for (mut it, outcome) in clusters.into_iter().chain(errors) {
        it.run(60, [(outcome, 10), GOOD]);
        assert_eq!(it.effects(), []);
    }
}

#[test]
fn passive_health_check_replaces_the_default_rule() {
    const MINUTE: u64 = 60_000_000_000;
    for (settings, outcome, requests) in [
        (json!({"MaxFailures": 2}), ServerError, 4..5),
        (json!({"BaseEjectionTime": MINUTE}), ServerError, 5..6),
        (json!({"Interval": MINUTE}), ServerError, 5..6),
        (json!({"EnforcingConsecutive5xx": 51}), Unavailable, 7..8),
        (json!({"EnforcingConsecutive5xx": 0}), Unavailable, 150..250),
        (json!({"MaxEjectionPercent": 0}), Unavailable, 150..250),
        (json!({"MaxEjectionPercent": 49}), Unavailable, 150..250),
        (json!({"MaxFailures": 1}), Denied, 150..250),
    ] {
        let [got, _] = Fixture::new(&[1, 1], check(settings.clone())).run(40, [(outcome, 1), GOOD]);
        assert!(requests.contains(&got), "{settings}: {got}");
    }
}

#[test]
fn statuses_cause_no_failover_even_if_they_eject_every_instance() {
    let mut it = Fixture::new(&[1, 1], check(json!({"MaxEjectionPercent": 100})));
    it.run(5, [BAD; 2]);
    assert_eq!((it.ejected().len(), it.used()), (2, vec![0, 1]));
}

#[test]
fn slow_instance_gets_few_requests_unless_the_policy_or_a_weight_says_otherwise() {
    for (policy, weights, percent) in [
        ("", [1, 1], 3..6),
        ("least_request", [1, 1], 3..6),
        ("least_request", [3, 1], 3..6),
        ("random", [1, 1], 47..53),
        ("", [3, 1], 72..78),
    ] {
        let [slow, _] = Fixture::new(&weights, balance(policy)).run(500, [(Success, 2_000), GOOD]);
        assert!(percent.contains(&(slow / 50)), "{policy} {weights:?}: {slow}");
    }
}

#[test]
fn instance_that_fails_at_once_gets_no_more_than_its_random_share() {
    for outcome in [ServerError, ClientError, Denied] {
        let [random, others @ ..] = ["random", "", "least_request"].map(|policy| {
            let mut it = Fixture::new(&[1, 1], balance(policy));
            it.health.record_outcome(&at(0), outcome, it.now, it.now, || 0);
            it.run(600, [(outcome, 1), (Success, 200)])[0]
        });
        assert!(others.iter().all(|it| *it <= random), "{others:?} > {random}");
    }
}

#[test]
fn retry_prefers_another_instance_but_does_not_fail_over() {
    let mut it = Fixture::new(&[1, 1], |_| {});
    assert_eq!(it.chosen(Choice { retried: &[at(0)], ..Choice::default() }), [1]);
    assert_eq!(it.chosen(Choice { retried: &[at(0), at(1)], ..Choice::default() }), [0, 1]);
}

#[test]
fn classifies_statuses() {
    for (status, fields, expected) in [
        (204, "", Success),
        (404, "", ClientError),
        (403, "", Denied),
        (429, "", Denied),
        (500, "", ServerError),
        (502, "", Unavailable),
        (504, "", Unavailable),
        (503, "retry-after=1", ServerError),
        (200, "grpc-status=0", Success),
        (200, "grpc-status=5", ClientError),
        (200, "grpc-status=14", ServerError),
        (200, "grpc-status=14;grpc-message=local_rate_limited", Denied),
        (200, "grpc-status=14;grpc-message=upstream connect error or", Unavailable),
    ] {
        let pairs = fields.split(';').filter_map(|it| it.split_once('='));
        let headers: HeaderMap =
            pairs.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        let found = RequestOutcome::of(StatusCode::from_u16(status).unwrap(), &headers);
        assert_eq!(found, expected, "{status} {fields}");
    }
}
