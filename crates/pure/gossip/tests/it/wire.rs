//! The codec against packets recorded from Consul, and against damaged input.

use std::time::Duration;

use gossip::{
    Admission, Config, Output, Pool,
    codec::{DecodeError, Envelope, Framer, MAX_PACKET_LEN, Message, StreamMessage},
};
use model::member::MemberStatus;
use proptest::prelude::*;

use crate::network::Padding;

const RECORDING: &str = include_str!("../data/consul-gossip.txt");
static PLAIN: Envelope<Padding> = Envelope::new(None);

/// Returns the text and the plaintext of the entries whose title contains `transport`.
fn recorded(transport: &str) -> Vec<(&'static str, Vec<u8>)> {
    let entry = |text: &'static str| {
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        (text, hex::decode(field("plain ").or_else(|| field("hex ")).unwrap()).unwrap())
    };
    RECORDING.split("\n=== ").skip(1).filter(|text| text.contains(transport)).map(entry).collect()
}

/// Returns the server of the recording.
fn server() -> Pool {
    let address = "127.77.0.3:31301".parse().unwrap();
    let tags = [("dc".into(), "dc1".into())];
    Pool::new(Config::new("srv1".into(), address, tags.into()), 1, Duration::ZERO).unwrap()
}

#[test]
fn recorded_packets_decode_and_encode_to_the_same_bytes() {
    let packets = recorded("UDP");
    assert_eq!(packets.len(), 30);
    for (text, packet) in packets {
        let payload = PLAIN.open_packet(&packet).unwrap();
        let parts = Message::split(&payload).unwrap();
        let messages: Vec<_> = parts.iter().map(|part| Message::decode(part).unwrap()).collect();
        assert_eq!(
            Message::join(&messages.iter().map(Message::encode).collect::<Vec<_>>()),
            payload
        );
        for (line, message) in text.lines().filter(|l| l.starts_with("message ")).zip(&messages) {
            let debug = format!("{message:?}").to_lowercase();
            let kind = debug.split(['(', ' ']).next().unwrap();
            assert!(line.split(['/', ' ']).any(|layer| layer == kind), "{line}: {debug}");
        }
    }
}

#[test]
fn recorded_streams_are_framed_at_their_last_byte() {
    let streams = recorded("TCP");
    assert_eq!(streams.len(), 8);
    for (_, compressed) in streams {
        let message = PLAIN.open_stream(&compressed, true).unwrap();
        assert!(matches!(&message, StreamMessage::PushPull(state) if !state.nodes.is_empty()));
        let labeled = Envelope { label: b"pool".to_vec(), ..Envelope::new(Some(Padding)) };
        let sealed = labeled.seal_stream(&message, true).unwrap();
        assert_eq!(labeled.open_stream(&sealed, true).as_ref(), Ok(&message));
        for bytes in [compressed, message.encode(), sealed] {
            let mut framer = Framer::default();
            let end = (0..=bytes.len()).find(|len| framer.is_complete(&bytes[..*len]).unwrap());
            assert_eq!(end, Some(bytes.len()));
        }
    }
}

#[test]
fn recorded_client_joins_and_leaves() {
    let mut pool = server();
    let now = Duration::ZERO;
    let Ok(StreamMessage::PushPull(join)) = PLAIN.open_stream(&recorded("TCP")[0].1, true) else {
        panic!("not a state exchange");
    };
    assert!(matches!(pool.merge_request(&join, &[], now), Admission::Accepted(_)));
    let client = pool.member("agent1").unwrap().clone();
    assert_eq!((client.tag("role"), client.status), (Some("node"), MemberStatus::Alive));
    assert_eq!(client.address.to_string(), "127.77.0.5:31301");
    for (_, packet) in recorded("plain: client -> server, UDP") {
        pool.handle_packet(&PLAIN.open_packet(&packet).unwrap(), client.address, now).unwrap();
    }
    assert_eq!(pool.member("agent1").unwrap().status, MemberStatus::Left);
    let outputs: Vec<_> = std::iter::from_fn(|| pool.poll_output()).collect();
    assert!(
        outputs.iter().any(|o| matches!(o, Output::Event(e) if &*e.name == "consul:event:deploy"))
    );
}

#[test]
fn layers_reject_other_labels_bad_checksums_and_oversized_input() {
    let labeled = Envelope::<Padding> { label: b"a".to_vec(), ..Envelope::new(None) };
    let packet = labeled.seal_packet(vec![8, 1]).unwrap();
    assert_eq!(labeled.open_packet(&packet), Ok(vec![8, 1]));
    assert_eq!(PLAIN.open_packet(&packet), Err(DecodeError::Label));
    let mut packet = PLAIN.seal_packet(vec![8, 1]).unwrap();
    assert_eq!(labeled.open_packet(&packet), Err(DecodeError::Label));
    packet[6] ^= 1;
    assert_eq!(PLAIN.open_packet(&packet), Err(DecodeError::Checksum));

    let bomb = PLAIN.seal_packet(vec![8; 200_000]).unwrap();
    assert!(bomb.len() < MAX_PACKET_LEN);
    assert_eq!(PLAIN.open_packet(&bomb), Err(DecodeError::TooLarge));
    assert_eq!(Framer::default().is_complete(&[10, 2, 0, 0, 0]), Err(DecodeError::TooLarge));
    assert_eq!(Framer::default().is_complete(b"GET / HTTP/1.1"), Err(DecodeError::Malformed));
    let nested = [&[0, 0x81, 0xa1, b'x'][..], &[0x91; 100_000]].concat();
    assert_eq!(Message::decode(&nested), Err(DecodeError::Truncated));
}

/// Positions and the bytes to write there.
type Edits = [(u16, u8); 2];

proptest! {
    #[test]
    fn damaged_input_leaves_the_local_member_intact(
        inputs in prop::collection::vec((0_usize..38, any::<Edits>(), any::<bool>()), 1..6),
    ) {
        let mut pool = server();
        let source = "127.77.0.5:31301".parse().unwrap();
        let local = pool.member("srv1").cloned();
        let entries = recorded("");
        for (second, (index, edits, is_outermost)) in inputs.into_iter().enumerate() {
            let now = Duration::from_secs(second as u64);
            let raw = &entries[index].1;
            // Damage below the checksum and the compression reaches the inner decoders.
            let inner = PLAIN.open_packet(raw).ok().filter(|_| !is_outermost);
            let mut bytes = inner.unwrap_or_else(|| raw.clone());
            for (position, byte) in edits {
                let position = usize::from(position) % bytes.len();
                bytes[position] = byte;
            }
            if let Ok(payload) = PLAIN.open_packet(&bytes) {
                let _ = pool.handle_packet(&payload, source, now);
            }
            let _ = Framer::default().is_complete(&bytes);
            if let Ok(StreamMessage::PushPull(state)) = PLAIN.open_stream(&bytes, true) {
                pool.merge_request(&state, &[], now);
            }
            pool.tick(now);
        }
        prop_assert_eq!(pool.member("srv1").cloned(), local);
    }

    #[test]
    fn packets_survive_all_layers(payload in prop::collection::vec(0_u8..4, 1..1_300)) {
        let envelope = Envelope { label: b"pool".to_vec(), ..Envelope::new(Some(Padding)) };
        let packet = envelope.seal_packet(payload.clone()).unwrap();
        prop_assert_eq!(envelope.open_packet(&packet), Ok(payload));
    }
}
