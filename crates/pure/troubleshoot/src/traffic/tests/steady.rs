//! Tests that a steady fault has the same verdict in every second, and that its repair shows.

use std::ops::Range;

use mesh::traffic::{Batch, Window};

use super::*;
use crate::{
    pairs::{Settings, explain},
    report::Status::{Broken, Warning},
};

/// The seconds of a run in which the fault exists.
const FAULT: Range<usize> = 100..400;
/// The part of it after the 30 s for which a deployment waits.
const SETTLED: Range<usize> = FAULT.start + 30..FAULT.end;
const END: usize = FAULT.end + 120;
const AVOIDED: &str = "10.0.0.3:21000";

/// The reports of one second.
struct Second {
    source: Batch,
    /// A gateway that passes TLS through to a peer, and so knows no source.
    gateway: Batch,
    instances: [Batch; 2],
}

/// Returns the verdict in each second of a run.
fn run(is_http: bool, mut step: impl FnMut(usize, &mut Second)) -> Vec<Assessment> {
    let hops = [Hop::Source, Hop::Gateway, Hop::Destination, Hop::Destination];
    let mut windows = hops.map(|hop| (hop, Window::default()));
    let batch = || Batch { coverage: Coverage::FULL, ..Batch::new(healthy().key, is_http) };
    let destination = Some(FlowEnd::new(&"east".into(), "default", "default", "api"));
    let relayed = FlowKey { direction: Direction::Inbound, source: None, destination, port: None };
    let verdict = |at: usize| {
        let gateway = Batch { key: relayed.clone(), is_http: false, ..batch() };
        let mut second = Second { source: batch(), gateway, instances: [batch(), batch()] };
        step(at, &mut second);
        let now = Duration::from_secs(at.try_into().unwrap());
        let batches = [second.source, second.gateway].into_iter().chain(second.instances);
        let mut flows = Vec::new();
        for ((hop, window), batch) in windows.iter_mut().zip(batches) {
            window.record([batch], now);
            flows.extend(window.traffic(now).flows.into_iter().map(|flow| (*hop, flow)));
        }
        assess(flows.iter().map(|(hop, flow)| (*hop, flow)))
    };
    (0..END).map(verdict).collect()
}

fn error(reason: Reason) -> Option<LastError> {
    flow(1, reason, 503).last_error
}

impl Second {
    /// Adds a call to the first instance, or one that fails at the second.
    fn call(&mut self, failure: Option<Reason>) {
        let effect = |it| if it == Reason::Application { Reason::ErrorResponse } else { it };
        self.source.add(1, None, failure.map(effect).and_then(error));
        self.instances[usize::from(failure.is_some())].add(1, None, failure.and_then(error));
    }
}

/// Returns a seeded generator that yields `true` with a probability of `percent`.
fn random(mut state: u64, percent: u64) -> impl FnMut() -> bool {
    move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % 100 < percent
    }
}

#[track_caller]
fn expect(all: &[Assessment], seconds: Range<usize>, allowed: &[Status], case: &str) {
    for at in seconds {
        assert!(allowed.contains(&all[at].status()), "{case}, second {at}: {:?}", all[at]);
    }
}

#[test]
fn random_errors_and_cancellations_are_broken_from_a_quarter_of_the_calls() {
    for (reason, rate, percent, allowed, recovery) in [
        (Reason::Application, 10, 100, &[Broken][..], 4),
        (Reason::Application, 10, 49, &[Broken], 4),
        (Reason::Application, 10, 35, &[Broken], 20),
        (Reason::Application, 2, 49, &[Broken], 30),
        (Reason::Application, 10, 15, &[Warning, Status::Ok], 0),
        (Reason::Application, 2, 10, &[Warning, Status::Ok], 0),
        (Reason::Canceled, 10, 35, &[Broken], 20),
        (Reason::Canceled, 10, 15, &[Warning, Status::Ok], 0),
    ] {
        for seed in 1..=3 {
            let mut fails = random(seed, percent);
            let all = run(true, |at, second| {
                for _ in 0..rate {
                    second.call((fails() && FAULT.contains(&at)).then_some(reason));
                }
            });
            let case = format!("{percent}% {reason} at {rate} a second, seed {seed}");
            expect(&all, SETTLED, allowed, &case);
            expect(&all, FAULT.end + recovery..END, &[Warning, Status::Ok], &case);
            expect(&all, END - 10..END, &[Status::Ok], &case);
        }
    }
}

#[test]
fn earlier_stray_errors_do_not_delay_an_outage() {
    for (reason, failed) in [(Reason::Application, 10), (Reason::Canceled, 10), (Reason::Reset, 2)]
    {
        let all = run(true, |at, second| {
            second.call((at % 10 == 0).then_some(Reason::Application));
            for call in 0..10 {
                second.call((call < failed && FAULT.contains(&at)).then_some(reason));
            }
        });
        expect(&all, FAULT.start + 4..FAULT.end, &[Broken], &reason.to_string());
    }
}

/// Reports [`AVOIDED`] during the fault, with `count` new failures.
fn avoid(batch: &mut Batch, at: usize, reason: Reason, count: u64) {
    if FAULT.contains(&at) {
        batch.add_failed_dial(AVOIDED.into(), reason, count);
    } else if at == FAULT.end {
        batch.reached.push(AVOIDED.into());
    }
}

fn finding(seen: &Assessment) -> Finding {
    explain(seen, &[], &Settings::default())
}

#[test]
fn instance_that_stays_ejected_is_broken_between_its_trials() {
    for (rate, interval) in [(1, 10), (10, 10), (10, 25), (100, 25)] {
        let all = run(true, |at, second| {
            let is_trial = FAULT.contains(&at) && (at - FAULT.start).is_multiple_of(interval);
            for call in 0..rate {
                second.call((is_trial && call == 0).then_some(Reason::Application));
            }
            avoid(&mut second.source, at, Reason::ErrorResponse, is_trial.into());
        });
        let case = format!("{rate} calls a second, a trial every {interval} s");
        expect(&all, FAULT.start..FAULT.start + interval, &[Warning], &case);
        expect(&all, FAULT.start + interval..FAULT.end, &[Broken], &case);
        for found in all[FAULT].iter().map(finding) {
            assert!(
                found.code == Code::TrafficEjected && found.summary.contains(AVOIDED),
                "{found:?}"
            );
        }
        expect(&all, FAULT.end..END, &[Warning, Status::Ok], &case);
        expect(&all, FAULT.end + 60..END, &[Status::Ok], &case);
    }
}

#[test]
fn avoided_endpoint_is_a_named_warning_with_the_remedy_for_its_reason() {
    for (hop, reason, advice) in [
        (Hop::Source, Reason::ConnectFailed, "a proxy listens"),
        (Hop::Source, Reason::Tls, "certificate"),
        (Hop::Source, Reason::Reset, "resets"),
        (Hop::Gateway, Reason::ConnectTimeout, "frozen"),
        (Hop::Gateway, Reason::ErrorResponse, "roll it back"),
    ] {
        let all = run(true, |at, second| {
            second.call(None);
            second.gateway.add(1, None, None);
            let batch = if hop == Hop::Source { &mut second.source } else { &mut second.gateway };
            avoid(batch, at, reason, 1);
        });
        expect(&all, FAULT, &[Warning], advice);
        expect(&all, FAULT.end..END, &[Status::Ok], advice);
        let found = finding(&all[SETTLED.start]);
        assert!(found.summary.contains(AVOIDED) && found.remedy.text.contains(advice), "{found:?}");
    }
}

#[test]
fn avoided_endpoint_hides_no_failing_calls() {
    for reason in [Reason::Application, Reason::Reset] {
        let all = run(true, |at, second| {
            second.call(Some(reason));
            avoid(&mut second.source, at, Reason::ErrorResponse, 0);
        });
        expect(&all, FAULT, &[Broken], &reason.to_string());
        assert!(finding(&all[SETTLED.start]).evidence.concat().contains(AVOIDED));
    }
}

#[test]
fn cancellations_count_while_a_dial_or_a_connection_is_late() {
    for (hop, reason) in [
        (Hop::Source, Reason::Canceled),
        (Hop::Gateway, Reason::Canceled),
        (Hop::Source, Reason::ConnectTimeout),
        (Hop::Source, Reason::Unanswered),
    ] {
        for seed in 1..=3 {
            let mut fails = random(seed, 15);
            let all = run(false, |at, second| {
                for _ in 0..10 {
                    let failure = error(reason).filter(|_| fails() && FAULT.contains(&at));
                    let failure = failure.map(|it| LastError { endpoint: AVOIDED.into(), ..it });
                    second.gateway.add(1, None, failure.clone().filter(|_| hop == Hop::Gateway));
                    second.instances[0].add(failure.is_none().into(), None, None);
                    second.source.add(1, None, failure);
                }
                let batch =
                    if hop == Hop::Source { &mut second.source } else { &mut second.gateway };
                avoid(batch, at, Reason::ConnectTimeout, 1);
            });
            let case = format!("{reason} at {hop:?}, seed {seed}");
            expect(&all, SETTLED, &[Broken], &case);
            expect(&all, FAULT.end + 30..END, &[Status::Ok], &case);
            for found in all[SETTLED].iter().map(finding).filter(|_| hop == Hop::Gateway) {
                assert_eq!(found.code, Code::LocalGatewayCannotReach);
                assert!(found.summary.contains(AVOIDED), "{found:?}");
            }
        }
    }
}

#[test]
fn cancellations_that_reach_the_application_are_not_blamed_on_a_dial() {
    let all = run(true, |at, second| {
        second.call(Some(Reason::Canceled));
        avoid(&mut second.source, at, Reason::ConnectTimeout, 1);
    });
    let found = finding(&all[SETTLED.start]);
    assert_eq!((found.status, found.code), (Broken, Code::InboundSlow));
}

#[test]
fn worker_on_an_empty_queue_is_a_warning_but_a_frozen_server_is_broken() {
    for (case, is_peers, open, gives_up, status) in [
        ("a worker", false, 1, false, Warning),
        ("a peer's workers", true, 3, false, Warning),
        ("a pool that hangs", false, 2, false, Broken),
        ("a caller that gives up", false, 1, true, Broken),
        ("a peer that gives up", true, 1, true, Broken),
    ] {
        let all = run(false, |at, Second { source, instances: [server, _], .. }| {
            if is_peers {
                server.key.source = Some(FlowEnd::new(&"west".into(), "default", "default", "web"));
            }
            for batch in [source, server].into_iter().skip(is_peers.into()) {
                if FAULT.contains(&at) {
                    batch.add_open(open, error(Reason::Unanswered));
                    if gives_up && at % 15 == 0 {
                        batch.add(1, None, error(Reason::Unanswered));
                    }
                } else {
                    // The failures before the server has started must not count against the wait.
                    batch.add(1, None, error(Reason::Reset).filter(|_| (80..90).contains(&at)));
                    batch.add_open(0, None);
                }
            }
        });
        expect(&all, if gives_up { SETTLED } else { FAULT }, &[status], case);
        expect(&all, FAULT.end + 4..END, &[Status::Ok], case);
    }
}

#[test]
fn cancellations_at_another_endpoint_are_not_blamed_on_the_avoided_one() {
    for hop in [Hop::Source, Hop::Gateway] {
        let all = run(true, |at, second| {
            for call in 0..12 {
                second.source.add(1, None, error(Reason::Canceled).filter(|_| call == 0));
            }
            second.gateway.add(1, None, None);
            let batch = if hop == Hop::Source { &mut second.source } else { &mut second.gateway };
            avoid(batch, at, Reason::ConnectTimeout, 1);
        });
        expect(&all, SETTLED, &[Warning], &format!("{hop:?}"));
    }
}

#[test]
fn wait_is_normal_only_if_a_current_flow_shows_a_worker() {
    let worker = Flow { is_http: false, ..flow(1, Reason::Unanswered, 0) };
    let found = assess([(Hop::Source, &worker)]);
    assert!(intent::may_be_normal_wait(&found, &[(Hop::Source, &worker)]));
    assert!(!intent::may_be_normal_wait(&found, &[(Hop::Source, &aged(worker, 50))]));
}
