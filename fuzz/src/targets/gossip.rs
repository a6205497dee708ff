//! Fuzzes gossip packets and streams (`gossip::codec`, `gossip::Pool`).

use std::time::Duration;

use gossip::{
    Config, Output, Pool,
    codec::{Cipher, Envelope, Framer, MAX_PACKET_LEN, Message, StreamMessage},
};
use model::member::MemberStatus;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] =
    &["srv1", "agent1", "LTime", "Incarnation", "Node", "Prune", "Sender", "_serf_conflict", "dc1"];

/// Input with a wrong tag never gets past decryption, so the target runs without it.
#[derive(Debug)]
enum NoCipher {}

impl Cipher for NoCipher {
    fn seal(&self, _: Vec<u8>, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn open(&self, _: &[u8], _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

/// Checks that no packet or stream removes a member from its own list, stalls its timers, or makes
/// it send a packet that is oversized or undecodable.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let address = ([127, 77, 0, 3], 31_301).into();
    let source = ([127, 77, 0, 5], 31_301).into();
    let config = Config::new("srv1".into(), address, [("dc".into(), "dc1".into())].into());
    let mut pool = Pool::new(config, 1, Duration::ZERO).expect("valid settings");
    let envelope = Envelope::<NoCipher>::new(None);
    if let Ok(payload) = envelope.open_packet(data) {
        let _ = pool.handle_packet(&payload, source, Duration::ZERO);
    }
    if Framer::default().is_complete(data) == Ok(true)
        && let Ok(StreamMessage::PushPull(state)) = envelope.open_stream(data, true)
    {
        pool.merge_request(&state, &[], Duration::ZERO);
    }
    for now in [1, 2, 4, 60].map(Duration::from_secs) {
        pool.tick(now);
        assert!(pool.next_deadline().is_none_or(|deadline| deadline >= now), "a timer is stuck");
    }
    let local = pool.member("srv1").expect("the local member is listed");
    assert_eq!((local.status, local.address), (MemberStatus::Alive, address));
    while let Some(output) = pool.poll_output() {
        let Output::Send { payload, .. } = output else { continue };
        assert!(payload.len() <= MAX_PACKET_LEN, "{}", payload.len());
        for part in Message::split(&payload).expect("the compound is valid") {
            Message::decode(part).expect("the message is valid");
        }
    }
}
