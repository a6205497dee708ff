//! The rules that tell a call that hangs from a pool, a stream or a one-way protocol.

use std::time::Duration;

use mesh::traffic::{Baseline, BodyKind, Dialogue};

const fn at(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn prompt() -> Baseline {
    let mut baseline = Baseline::default();
    (0..50).for_each(|_| baseline.end(at(5), at(0)));
    baseline
}

/// Plays events of the form `>400` (the caller sends after 400 ms) and `<2` (the server sends).
/// Returns whether the connection is stalled 11 s after the last one, and whether a close after 2 s
/// is a failure.
fn play(script: &str) -> [bool; 2] {
    let mut baseline = Baseline::default();
    let mut dialogue = Dialogue::new(at(0));
    let mut now = at(0);
    for event in script.split_whitespace() {
        let (sender, delay) = event.split_at(1);
        now += at(delay.parse().unwrap());
        match sender {
            ">" => dialogue.sent(40, now),
            _ => dialogue.received(now).into_iter().for_each(|wait| baseline.end(wait, now)),
        }
    }
    [
        dialogue.is_stalled(&baseline, now + at(11_000)),
        dialogue.is_abandoned(&baseline, now + at(2_000)),
    ]
}

#[test]
fn unanswered_data_fails_only_on_a_connection_of_requests_and_responses() {
    let queries = ">400 <2 ".repeat(30);
    let busy = ">1 <2 ".repeat(400);
    let acknowledged = ">400 <2 >1 ".repeat(30);
    let handshake = ">1 <1 >60 <1 >60 <1 >60 <1 >60 <1 >60 <1";
    for (name, script, expected) in [
        ("hung database", format!("{queries} >400"), [true, true]),
        ("forgotten idle connection", format!("{queries} >900000"), [true, true]),
        ("busy caller that asks again", format!("{busy} >1 >2000 >2000"), [true, true]),
        ("second hang", format!("{queries} >400 >20000 <2 {queries} >400 >2000"), [true, true]),
        ("idle pool", queries.clone(), [false, false]),
        ("idle HTTP/2", acknowledged.clone(), [false, false]),
        ("late acknowledgement", format!("{acknowledged} >400 <2 >90"), [false, false]),
        ("one-way", ">400 ".repeat(30), [false, false]),
        ("one-way after a handshake", format!("{handshake} >900 >900 >900"), [false, false]),
        ("one-way with heartbeats", ">900 >900 >900 <2 ".repeat(30) + ">900 >900", [false, false]),
        ("subscription", format!("{queries} <5000 {queries} >400 >400"), [false, false]),
        ("blocking command", format!("{queries} >400 <30000 {queries} >400"), [false, true]),
    ] {
        assert_eq!(play(&script), expected, "{name}");
    }
}

#[test]
fn new_connection_inherits_what_its_flow_has_learned_about_one_way_data() {
    let publish = |baseline: &Baseline, start: u64| {
        let mut dialogue = Dialogue::new(at(start));
        dialogue.received(at(start));
        dialogue.sent(40, at(start + 1_000));
        dialogue.sent(40, at(start + 2_000));
        let now = at(start + 20_000);
        (dialogue, [dialogue.is_stalled(baseline, now), dialogue.is_abandoned(baseline, now)])
    };
    let mut baseline = prompt();
    let (mut first, found) = publish(&baseline, 0);
    assert_eq!(found, [true; 2]);
    first.sent(2, at(60_000));
    baseline.end(first.received(at(60_001)).unwrap(), at(60_001));
    assert_eq!(publish(&baseline, 70_000).1, [false; 2]);
}

#[test]
fn upload_waits_from_its_last_data() {
    let baseline = prompt();
    let mut dialogue = Dialogue::new(at(0));
    dialogue.received(at(0));
    for second in 1..60 {
        dialogue.sent(1 << 20, at(second * 1_000));
        assert!(!dialogue.is_stalled(&baseline, at(second * 1_000 + 999)));
    }
    assert!(dialogue.is_stalled(&baseline, at(70_000)));
}

#[test]
fn wait_is_overdue_only_in_a_prompt_flow_that_has_stopped() {
    let is_overdue = |baseline: Baseline| baseline.is_overdue(at(100_000), at(111_000));
    assert!(is_overdue(prompt()));
    assert!(!prompt().is_overdue(at(100_000), at(109_000)));
    assert!(!is_overdue(Baseline::default()));

    let mut working = prompt();
    working.end(at(5), at(101_000));
    assert!(!is_overdue(working));

    let mut polling = prompt();
    polling.end(at(30_000), at(90_000));
    assert!(!is_overdue(polling));
    assert!(polling.is_overdue(at(100_000), at(161_000)));
    assert!(polling.is_overdue(at(400_000), at(411_000)));

    let mut repaired = prompt();
    repaired.abandon(at(70_000));
    repaired.end(at(30_000), at(90_000));
    assert!(is_overdue(repaired));
}

#[test]
fn silent_body_fails_unless_it_may_be_a_stream() {
    for (has_length, content_type, baseline, expected) in [
        (true, "application/octet-stream", Baseline::default(), true),
        (false, "application/json", prompt(), true),
        (false, "application/json", Baseline::default(), false),
        (false, "text/event-stream", prompt(), false),
        (false, "application/grpc+proto", prompt(), false),
    ] {
        let kind = BodyKind::of(has_length, content_type);
        let evaluate = |silence| {
            [BodyKind::is_stalled, BodyKind::is_abandoned]
                .map(|rule| rule(kind, at(silence), at(1_000), &baseline, at(60_000)))
        };
        assert_eq!(evaluate(11_000), [expected; 2], "{content_type}");
        assert_eq!(evaluate(2_000), [false, expected], "{content_type}");
        assert_eq!(evaluate(10), [false; 2], "{content_type}");
    }
}
