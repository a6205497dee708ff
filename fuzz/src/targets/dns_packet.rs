//! Fuzzes untrusted DNS queries (`dns::Responder`).

use std::sync::{Arc, LazyLock};

use config::{AgentConfig, DnsConfig, Environment, assemble, parse_args};
use dns::{
    AnswerContext, Resolved, Responder, Step, Transport, Zone, codec,
    recurse::{self, RecursorQuery},
};

use super::store;
use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "\x03web",
    "\x02db",
    "\x04many",
    "\x07service",
    "\x04node",
    "\x06consul",
    "\x05query",
    "\x07virtual",
    "\x04addr",
    "\x07connect",
    "\x07ingress",
    "\x04peer",
    "\x02dc",
    "\x03dc1",
    "\x02ap",
    "\x02ns",
    "\x04_web",
    "\x04_tcp",
    "\x04beta",
    "\x07default",
    "\x06node-1",
    "\x03inv",
    "\x07in-addr",
    "\x03ip6",
    "\x04arpa",
    "\x080a000001",
    "\0\0\x01\0\x01",
    "\0\0\x1c\0\x01",
    "\0\0\x21\0\x01",
    "\0\0\x06\0\x01",
    "\0\0\x02\0\x01",
    "\0\0\x0c\0\x01",
    "\0\0\x10\0\x01",
    "\0\0\x2b\0\x01",
    "\x01*",
    "\x041.2.",
];

/// Maximum size of a UDP message without EDNS, in bytes (RFC 1035 section 4.2.1).
const MAX_PLAIN_UDP_BYTES: usize = 512;

/// The DNS configurations under test: the defaults, and one with every relevant option set.
static SETTINGS: LazyLock<[Arc<DnsConfig>; 2]> = LazyLock::new(|| {
    let fragments = [
        "",
        "recursors = [\"192.0.2.1\"] alt_domain = \"alt.test.\" dns_config { enable_truncate = true a_record_limit = 5 \
         only_passing = true service_ttl { \"*\" = \"7s\" \"w*\" = \"1s\" } node_ttl = \"3s\" udp_answer_limit = 9 \
         disable_compression = true soa { min_ttl = 5 } }",
    ];
    fragments.map(|hcl| {
        let args = parse_args(&["-dev", "-hcl", hcl]).expect("flags");
        let (settings, _) = assemble(&args, &[]).expect("settings");
        let environment = Environment { hostname: "node".to_owned(), ..Environment::default() };
        Arc::new(AgentConfig::build(settings, &environment).expect("valid configuration").0.dns)
    })
});

/// Checks that a reply matches its query, fits the transport's size limit and can be decoded. Also
/// checks that a query forwarded to a recursor keeps its length. The first input byte selects the
/// transport and DNS settings.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some((first, packet)) = data.split_first() else { return };
    let transport = if first & 1 == 0 { Transport::Udp } else { Transport::Tcp };
    let settings = Arc::clone(&SETTINGS[usize::from(first >> 1 & 1)]);
    let zone = Zone::new(settings, "dc1", "default", first & 4 != 0).expect("valid zone");
    let store = store::store();

    let context = AnswerContext { unix_seconds: 1_795_381_589, seed: u64::from(first >> 3) };
    let responder = Responder::new(&zone, &store, context);
    match responder.respond(packet, transport) {
        Step::Reply(reply) => check_reply(&reply, packet, transport),
        Step::Ignore => {}
        Step::Forward(request) => {
            let outgoing = RecursorQuery::forward(packet, &request, 7);
            assert_eq!(outgoing.packet().len(), packet.len());
            let _ = outgoing.classify(packet);
            check_reply(
                &recurse::servfail(&request).expect("a failure reply encodes"),
                packet,
                transport,
            );
        }
        Step::Resolve(pending) => {
            let repeated = responder.respond(packet, transport);
            assert_eq!(
                repeated,
                Step::Resolve(pending.clone()),
                "the same seed must yield the same result"
            );
            for name in &pending.names {
                let outgoing = RecursorQuery::for_addresses(name, pending.kind, 9);
                assert!(outgoing.packet().len() > codec::HEADER_LEN, "{name}");
            }
            let reply = responder.finish(&pending.request, &Resolved::new(), transport);
            check_reply(
                &reply.expect("a reply without recursor results encodes"),
                packet,
                transport,
            );
        }
    }
}

fn check_reply(reply: &[u8], packet: &[u8], transport: Transport) {
    assert!(reply.len() >= codec::HEADER_LEN, "{reply:?}");
    assert_eq!(reply.get(..2), packet.get(..2), "the reply ID must match the query");
    assert!(reply[2] & 0x80 != 0, "the QR bit must be set");
    assert_eq!(
        codec::decode(reply),
        Err(codec::PacketRejection::Drop),
        "a reply must not be accepted as a query"
    );
    let max_len = match (transport, codec::decode(packet)) {
        (Transport::Tcp, _) => usize::from(u16::MAX),
        (Transport::Udp, Ok(request)) => request.edns.map_or(MAX_PLAIN_UDP_BYTES, |edns| {
            usize::from(edns.udp_size).max(MAX_PLAIN_UDP_BYTES)
        }),
        (Transport::Udp, Err(_)) => codec::HEADER_LEN,
    };
    assert!(reply.len() <= max_len, "{} bytes exceed the limit of {max_len}", reply.len());
    invariant::assert_bounded("records", codec::decode_records(reply).len(), reply);
}
