//! Tests of the link that need its private state.

use super::*;

#[test]
fn coalesces_unsent_proof_requests() {
    let options =
        LinkOptions { role: Role::Acceptor, peer_name: "east".into(), partition: "default".into() };
    let mut link = Link::new(options, 0);
    let queued = link.control.len();
    for number in 1..=100 {
        link.handle(Event::RequestProof { number }, 1);
    }
    assert_eq!(link.control.len(), queued + 1);
    assert_eq!(link.control.back(), Some(&frame::proof_request(100)));
}

#[test]
fn partial_frame_extends_the_timeout_and_is_answered() {
    let options =
        LinkOptions { role: Role::Acceptor, peer_name: "east".into(), partition: "default".into() };
    let mut link = Link::new(options, 0);
    link.handle(Event::Frame(frame::frame(Payload::Progress(Default::default()))), 1_000);
    assert_eq!(link.status().last_frame, Some(1_000));
    assert!(link.status().proof_withheld && link.timers.take_heartbeat(1_000));
    assert!(!link.timers.poll_timeout(120_999));
    assert!(link.timers.poll_timeout(121_000));
}

#[test]
fn restart_notice_ends_the_stream_with_the_code_for_a_restart() {
    let options =
        LinkOptions { role: Role::Acceptor, peer_name: "east".into(), partition: "default".into() };
    let mut link = Link::new(options, 0);
    link.handle(Event::Frame(restart_notice()), 1);
    link.handle(Event::PeerEof, 2);
    let effect = link.poll_effect();
    assert!(matches!(effect, Some(Effect::Fail { code: Code::FailedPrecondition, .. })));
    assert_eq!(link.poll_effect(), None);
}

#[test]
fn loss_notice_fails_the_stream_with_the_reason_and_terminates_nothing() {
    let options =
        LinkOptions { role: Role::Acceptor, peer_name: "east".into(), partition: "default".into() };
    let mut link = Link::new(options, 0);
    link.handle(Event::Frame(loss_notice()), 1);
    let Some(Effect::Fail { code: Code::Unknown, message }) = link.poll_effect() else {
        panic!("expected the stream to fail")
    };
    assert!(message.contains("restored a snapshot"), "{message}");
    assert_eq!(link.poll_effect(), None);
}
