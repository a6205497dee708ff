//! The stalls and failed dials that follow from a sequence of Envoy's entries.

use std::time::Duration;

use mesh::{
    plan::Plan,
    traffic::{Batch, Window},
};
use model::mesh::traffic::{Flow, FlowState, Reason};
use xds::traffic::{Decoder, Sampler};

use crate::{
    fixture,
    traffic::{entry, report},
};

/// A decoder and the window of its batches.
struct Agent {
    plan: Plan,
    decoder: Decoder,
    window: Window,
    seconds: u64,
}

impl Agent {
    fn new(is_http: bool) -> Self {
        let mut plan = Plan { destinations: Some(Default::default()), ..fixture::plan() };
        if is_http {
            fixture::chain(&mut plan).forwarding = fixture::http(Vec::new());
        }
        Self { plan, decoder: Decoder::default(), window: Window::default(), seconds: 0 }
    }

    /// Receives the entries of the next two seconds, and returns the flow if there is one.
    fn receive(&mut self, entries: &[String]) -> Option<Flow> {
        self.seconds += 2;
        let now = Duration::from_secs(self.seconds);
        let report = report(&entries.iter().map(|it| entry(it)).collect::<Vec<_>>());
        let decoded = self.decoder.decode(&report, &self.plan, 1, &mut Sampler::default(), now);
        let mut batches: Vec<Batch> = decoded.unwrap().batches;
        batches.extend(self.decoder.count_open_calls(now));
        self.window.record(batches, now);
        self.window.traffic(now).flows.pop()
    }

    fn reason(&mut self, entries: &[String]) -> Option<Reason> {
        self.receive(entries)?.latest.main_reason()
    }
}

/// Plays a connection with one sign for each period: `>` is data of the caller, `<` data of the
/// server, `=` both, `,` a few bytes of the caller, and `.` none. Returns a `!` for each period in
/// which it is stalled.
fn play(periods: &str) -> String {
    let mut agent = Agent::new(false);
    let mut sent = 0;
    let mut received = 0;
    let verdicts = periods.chars().map(|period| {
        sent += u64::from(matches!(period, '>' | '=')) * 100 + u64::from(period == ',');
        received += u64::from(matches!(period, '<' | '=')) * 40;
        let millis = (agent.seconds + 2) * 1_000;
        let reason = agent.reason(&[format!("o;;;;;;;h;;{millis};;{sent};{received};7")]);
        if reason == Some(Reason::Unanswered) { '!' } else { '.' }
    });
    verdicts.collect()
}

#[test]
fn unanswered_data_is_a_stall_until_it_is_answered() {
    assert_eq!(play("==>>>>>>>=="), ".......!!..");
    assert_eq!(play("==,,,,,,,"), ".......!!");
    assert_eq!(play("===>......<"), "........!!.");
    assert_eq!(play("===<..>....."), "...........!");
}

#[test]
fn idle_pools_and_one_way_protocols_are_not_stalled() {
    for periods in [
        "====............",
        "====,...........",
        ">>>>>>>>>>>>>>>>",
        "=>>>>>>>>>>>>>>>",
        "=>>>>>>>=>>>>>>>",
        "===..<..>>>>>>>>",
        "<<<<<<<<........",
    ] {
        assert!(!play(periods).contains('!'), "{periods}");
    }
}

#[test]
fn caller_that_closes_an_unanswered_connection_has_failed() {
    for (last_sent, reason) in [(220, Some(Reason::Unanswered)), (120, None)] {
        let mut agent = Agent::new(false);
        for (millis, sent) in [(2_000, 40), (4_000, 80), (6_000, 120), (8_000, last_sent)] {
            agent.receive(&[format!("o;;;;;;;h;;{millis};;{sent};{};7", sent.min(120))]);
        }
        assert_eq!(agent.reason(&["c;;;;;;;h;;9000;End;225;120;7".into()]), reason);
    }
}

fn complete_requests() -> Vec<String> {
    vec!["r;+abcd;200;;-;via_upstream;;h;900;1;;;4;1;4;text/plain".into(); 5]
}

#[test]
fn open_request_is_stalled_unless_it_is_a_stream_an_upload_or_a_long_poll() {
    for (status, rest, others_succeed, reason) in [
        (0, "0;9;;;0", false, Some(Reason::Unanswered)),
        (0, "0;9;;;0", true, None),
        (0, "0;9;;;-", false, None),
        (200, "2;9;4;text/plain;0", false, Some(Reason::Stalled)),
        (200, "2;9;;text/event-stream;0", false, None),
        (200, "2000000;9;4000000;text/plain;0", false, None),
    ] {
        let mut agent = Agent::new(true);
        agent.receive(&complete_requests());
        let reasons = [2, 4, 6, 8, 10, 12].map(|seconds| {
            let mut entries = if others_succeed { complete_requests() } else { Vec::new() };
            entries.push(format!("q;;{status};;;;;h;900;{seconds}000;;;{rest}"));
            agent.reason(&entries)
        });
        assert_eq!((reasons[3], reasons[5]), (None, reason), "{status};{rest}");
        let end = "r;+abcd;200;;-;via_upstream;;h;900;12500;;;4;9;4;text/plain".into();
        assert_eq!(agent.receive(&[end]).unwrap().state(), FlowState::Succeeding);
    }
}

#[test]
fn response_that_the_caller_leaves_fails_only_if_it_had_stalled() {
    for (rest, reason) in [
        ("1500;;;2;9;4;text/plain", Some(Reason::Stalled)),
        ("3;;;2;9;4;text/plain", None),
        ("1500;;;4;9;4;text/plain", None),
        ("1500;;;900000;9;999999;text/plain", None),
        ("1500;;;2;9;;text/event-stream", None),
    ] {
        let entries = ["r", "R"].map(|kind| format!("{kind};+abcd;200;;DC;down;;h;900;{rest}"));
        let flow = Agent::new(true).receive(&entries).unwrap();
        assert_eq!((flow.latest.calls, flow.latest.main_reason()), (1, reason), "{rest}");
    }
}

#[test]
fn address_is_unreachable_until_a_call_to_it_succeeds() {
    let mut agent = Agent::new(false);
    agent.plan.listeners[0].direction = mesh::plan::Direction::Outbound;
    let success = |address: &str| format!("c;;;;-;-;-;{address};500;3;End;5;5;1");
    agent.receive(&["C;;;;UF,URX;-;refused;10.0.0.2:1;;3".into()]);
    let flow = agent.receive(&[success("10.0.0.1:1")]).unwrap();
    assert_eq!(&*flow.failed_dials[0].endpoint, "10.0.0.2:1");
    assert_eq!(agent.receive(&[success("10.0.0.2:1")]).unwrap().failed_dials, []);
}

#[test]
fn dials_that_fail_together_with_a_timeout_are_not_resets() {
    let mut agent = Agent::new(false);
    agent.plan.listeners[0].direction = mesh::plan::Direction::Outbound;
    let dials = [("a:1", 3), ("a:1", 3_000), ("a:1", 3), ("b:1", 3)];
    let dials = dials.map(|(address, millis)| format!("C;;;;UF,URX;-;-;{address};;{millis}"));
    let failures = agent.receive(&dials).unwrap().latest.failures;
    assert_eq!(failures, [(Reason::ConnectTimeout, 2), (Reason::Reset, 2)].into());
}

#[test]
fn too_many_open_calls_are_dropped_and_the_flow_says_so() {
    let mut agent = Agent::new(true);
    assert!(agent.receive(&complete_requests()).unwrap().coverage.open_calls);
    let open: Vec<_> = (0..4_097).map(|id| format!("q;;0;;;;;h;;2000;;;0;{id}")).collect();
    agent.receive(&open[1..]);
    assert!(!agent.decoder.is_overloaded());
    agent.receive(&open[..1]);
    assert!(agent.decoder.is_overloaded());
    agent.decoder.ignore_open_calls(true);
    agent.receive(&open[..1]);
    assert!(!agent.decoder.has_open_calls());
    assert!(!agent.receive(&complete_requests()).unwrap().coverage.open_calls);
}

#[test]
fn flow_is_forgotten_once_its_past_has_no_use() {
    let succeeded = ["c;;;;-;-;-;h;500;3;End;5;5".to_owned()];
    let mut agent = Agent::new(false);
    agent.receive(&succeeded);
    agent.receive(&[]);
    assert!(agent.decoder.bytes() > 0);
    agent.seconds += 3_600;
    agent.receive(&[]);
    assert_eq!(agent.decoder.bytes(), 0);

    agent.decoder.ignore_open_calls(true);
    assert_eq!(agent.receive(&succeeded).unwrap().state(), FlowState::Succeeding);
    assert_eq!(agent.decoder.bytes(), 0);
}

#[test]
fn releasing_memory_also_frees_the_flows_of_a_paused_decoder() {
    let mut agent = Agent::new(true);
    for covers_open_calls in [true, false] {
        let flow = agent.receive(&complete_requests()).unwrap();
        assert_eq!(flow.coverage.open_calls, covers_open_calls);
        assert!(agent.decoder.bytes() > 0);
        agent.decoder.release_memory();
        assert_eq!(agent.decoder.bytes(), 0);
    }
}

const NO_ENDPOINT: &str = "C;;;;UH";
const ONE_WAY: &str = "c;;;;;;;h;;3;End;5;0";

/// Returns `true` if two `failure`s are still reported two minutes later. `later` arrives 10 s
/// after them.
fn outlasts(mut agent: Agent, failure: &str, later: &[&str]) -> bool {
    agent.receive(&[failure.to_owned(), failure.to_owned()]).unwrap();
    agent.seconds += 8;
    let later: Vec<String> = later.iter().copied().map(str::to_owned).collect();
    let flow = agent.receive(&later).unwrap();
    assert_eq!(flow.latest.calls, flow.latest.failed());
    agent.seconds += 120;
    agent.receive(&[]).is_some()
}

#[test]
fn later_connection_without_a_response_resolves_failures_to_connect() {
    for later in [ONE_WAY, "c;;;;;;;h;;2000;TcpPeriodic;5;0", "o;;;;;;;h;;10000;;5;0;7"] {
        assert!(!outlasts(Agent::new(false), NO_ENDPOINT, &[later]), "{later}");
        assert_eq!(Agent::new(false).receive(&[later.to_owned()]), None);
    }
}

#[test]
fn connection_without_a_response_hides_no_fault() {
    let older = "o;;;;;;;h;;60000;;5;0;7";
    let denied = "c;;;;;rbac_access_denied;;h;;3;End;5;0";
    for later in [older, denied, "c;;;;;;;h;;3;End;0;0"] {
        assert!(outlasts(Agent::new(false), NO_ENDPOINT, &[later]), "{later}");
    }
    assert!(outlasts(Agent::new(false), NO_ENDPOINT, &[NO_ENDPOINT, ONE_WAY]));
    let canceled = "c;;;;;;;h;;4000;End;5;0";
    assert!(outlasts(Agent::new(false), canceled, &["c;;;;;;;h;;2000;TcpPeriodic;5;0"]));
    assert!(!outlasts(Agent::new(false), canceled, &[ONE_WAY]));

    // The decoder of a new stream does not know that the flow has had responses.
    let mut agent = Agent::new(false);
    agent.receive(&["c;;;;;;;h;;3;End;5;5".to_owned()]);
    agent.decoder = Decoder::default();
    agent.seconds += 10;
    assert!(outlasts(agent, NO_ENDPOINT, &[ONE_WAY]));
}

#[test]
fn recurring_failures_between_one_way_connections_are_reported_until_they_stop() {
    let mut agent = Agent::new(false);
    let step = |period: u64| {
        let fails = [0, 50, 100, 150, 200].contains(&period);
        agent.receive(&[String::from(if fails { NO_ENDPOINT } else { ONE_WAY })]).is_some()
    };
    let reported: Vec<bool> = (0..320).map(step).collect();
    assert!(!reported[150..300].contains(&false));
    assert!(!reported[300..].contains(&true));
}
