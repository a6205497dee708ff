//! Fuzzes genuine and spoofed recursor replies (`dns::recurse`).

use dns::{
    DomainName, RecordType, Transport, codec,
    recurse::{self, RecursorQuery, ReplyKind},
};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "\x02db\x07example\x03com\0",
    "\0\x01\0\x01",
    "\0\x1c\0\x01",
    "\0\x05\0\x01",
    "\0\0\0\x05\0\x04\x0a\0\0\x01",
    "\x10",
    "\x13",
];

/// Checks that a reply is accepted only if its ID and question section match, and that a relayed
/// reply has the client's ID and fits the transport.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let name = DomainName::parse("db.example.com").expect("valid name");
    let outgoing = RecursorQuery::for_addresses(&name, RecordType::A, 0x1234);
    if outgoing.classify(data) == ReplyKind::Answer {
        assert_eq!(data.get(..2), outgoing.packet().get(..2), "accepted a reply with the wrong ID");
        let question = codec::HEADER_LEN..outgoing.packet().len();
        let sent = outgoing.packet().get(question.clone());
        let echoed = data.get(question);
        let same = sent.zip(echoed).is_some_and(|(sent, echoed)| sent.eq_ignore_ascii_case(echoed));
        assert!(same, "accepted a reply to a different query");
    }
    let records = recurse::records(data);
    assert!(records.len() <= data.len());
    for record in &records {
        assert!(record.name.wire_len() <= 255);
        invariant::assert_bounded("a name", record.name.to_string().len(), data);
    }
    let request = codec::decode(outgoing.packet()).expect("the outgoing query decodes");
    for (transport, max_len) in [(Transport::Udp, 512), (Transport::Tcp, usize::from(u16::MAX))] {
        let relayed = recurse::relay_reply(&request, data.to_vec(), transport).expect("something");
        assert!(relayed.len() <= max_len, "{}", relayed.len());
        assert!(data.len() < 2 || relayed.get(..2) == outgoing.packet().get(..2));
    }
}
