//! Untrusted packets: rejection of malformed queries, EDNS handling, and absence of panics.

use dns::{
    RecordType::{A, Any, Srv},
    Step, Transport,
    recurse::{self, RecursorQuery},
};
use proptest::prelude::*;

use crate::{
    fixture::{Fixture, Instance},
    reply::{Edns, Reply, encode_query},
};

fn sample_catalog() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", "10.1.0.1").meta("k", "v"));
    fixture.register(&Instance::new("n2", "10.0.0.2", "web", "db.example.com"));
    fixture
}

fn reply(packet: &[u8]) -> Reply {
    match sample_catalog().step(packet, Transport::Udp) {
        Step::Reply(bytes) => Reply::decode(&bytes),
        other => panic!("{other:?}"),
    }
}

#[test]
fn invalid_packets_are_dropped_or_get_header_only_error() {
    let valid = encode_query("web.service.consul", A, Edns::None);
    let with_byte = |offset: usize, byte: u8| {
        let mut packet = valid.clone();
        packet[offset] = byte;
        packet
    };
    for dropped in [&valid[..0], &valid[..11], &with_byte(2, 0x81)] {
        assert_eq!(sample_catalog().step(dropped, Transport::Udp), Step::Ignore);
    }
    let malformed = [
        valid[..12].to_vec(),
        valid[..valid.len() - 1].to_vec(),
        with_byte(5, 0),
        with_byte(5, 2),
        with_byte(4, 255),
        with_byte(6, 255),
        with_byte(8, 1),
        with_byte(11, 3),
        // A compression pointer to itself.
        [&valid[..12], &[0xc0, 12, 0, 1, 0, 1]].concat(),
    ];
    for packet in malformed {
        let reply = reply(&packet);
        assert_eq!((reply.status().as_str(), reply.size), ("FORMERR", 12), "{packet:?}");
        assert_eq!(reply.message.metadata.id, 0x4242);
    }
    let notify = reply(&with_byte(2, 0x21));
    assert_eq!((notify.status().as_str(), notify.size), ("NOTIMP", 12));
    assert_eq!(u8::from(notify.message.metadata.op_code), 4, "the opcode is echoed");
    assert_eq!(notify.flags(), "qr rd");
    let flagged = reply(&[&with_byte(2, 0x21)[..3], &[0x30], &valid[4..]].concat());
    assert_eq!(flagged.message.metadata.id, 0x4242);
    let flags = flagged.message.metadata;
    assert!(flags.authentic_data && flags.checking_disabled, "AD and CD are echoed");
    let chaos = reply(&with_byte(valid.len() - 1, 3));
    assert_eq!(chaos.status(), "REFUSED");
    assert_eq!(reply(&[&valid[..valid.len() - 1], &[255]].concat()).status(), "NOERROR");
}

#[test]
fn edns_is_echoed() {
    let edns = |edns| sample_catalog().query_with("web.service.consul", A, edns, Transport::Udp);
    assert!(edns(Edns::None).message.edns.is_none());
    let sized = edns(Edns::Size(4_096)).message.edns.unwrap();
    assert_eq!((sized.max_payload(), sized.version()), (4_096, 0));
    assert_eq!(edns(Edns::Size(100)).message.edns.unwrap().max_payload(), 512);
    let unknown = edns(Edns::UnsupportedVersion);
    assert_eq!((unknown.status().as_str(), unknown.answers().len()), ("BADVERS", 0));
    for (ip, prefix) in [("192.0.2.0", 24), ("2001:db8::", 56)] {
        let ip = ip.parse().unwrap();
        assert_eq!(edns(Edns::Subnet(ip)).subnet(), Some((ip, prefix, 0)));
    }
}

#[test]
fn echoes_rd_and_cd_flags() {
    let mut packet = encode_query("web.service.consul", A, Edns::None);
    packet[2] = 0;
    packet[3] = 0x30;
    let flags = reply(&packet).message.metadata;
    assert!(!flags.recursion_desired && flags.checking_disabled && !flags.authentic_data);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(512))]

    #[test]
    fn random_packets_never_panic(packet in prop::collection::vec(any::<u8>(), 0..300), tcp: bool) {
        let transport = if tcp { Transport::Tcp } else { Transport::Udp };
        let _ = sample_catalog().step(&packet, transport);
        let _ = recurse::records(&packet);
    }

    /// Corrupted valid queries reach deeper code paths than random bytes.
    #[test]
    fn corrupted_queries_never_panic(
        name in prop_oneof![
            "[a-z_]{1,9}(\\.(service|node|web|n1|addr|virtual|peer|_tcp|consul)){1,5}",
            "[0-9]{1,3}(\\.[0-9]{1,3}){3}\\.in-addr\\.arpa",
        ],
        kind in prop::sample::select(vec![A, Any, Srv]),
        subnet: [u8; 4],
        mutations in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        length in any::<prop::sample::Index>(),
        truncate: bool,
    ) {
        let mut packet = encode_query(&name, kind, Edns::Subnet(subnet.into()));
        for (offset, byte) in mutations {
            let offset = offset.index(packet.len());
            packet[offset] = byte;
        }
        if truncate {
            packet.truncate(length.index(packet.len()));
        }
        let mut fixture = sample_catalog();
        fixture.enable_recursors();
        match fixture.step(&packet, Transport::Udp) {
            Step::Reply(bytes) => prop_assert!(bytes.len() >= 12),
            Step::Ignore => {}
            Step::Forward(request) => {
                let outgoing = RecursorQuery::forward(&packet, &request, 1);
                let _ = outgoing.classify(&packet);
                prop_assert!(recurse::servfail(&request).is_some());
            }
            Step::Resolve(pending) => {
                let finish = |r: &dns::Responder<'_>| {
                    r.finish(&pending.request, &dns::Resolved::new(), Transport::Udp)
                };
                prop_assert!(fixture.with_responder(finish).is_some());
            }
        }
    }
}
