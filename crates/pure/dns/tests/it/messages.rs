//! Property test: `hickory_proto` decodes every message that the encoder writes.

use std::net::IpAddr;

use dns::{
    Authority, DomainName, Draft, Edns, Rcode, Record, RecordData, RecordType, Request, Service,
    Subnet,
    codec::{Compression, Header, encode},
};
use hickory_proto::{op::Message, rr};
use proptest::{collection::vec, prelude::*};

use crate::reply::Reply;

const HEADER: Header = Header { truncated: false, recursion_available: true };

/// Generates names with many shared suffixes, to exercise compression.
fn name_strategy() -> impl Strategy<Value = DomainName> {
    let label = prop::sample::select(vec!["a", "A", "b", "node", "consul", "web-1.node"]);
    vec(label, 0..6).prop_map(|labels| DomainName::parse(&labels.join(".")).unwrap())
}

fn data_strategy() -> impl Strategy<Value = RecordData> {
    let service = (any::<u16>(), any::<u16>(), name_strategy())
        .prop_map(|(weight, port, target)| RecordData::Srv(Service { weight, port, target }));
    let authority = (name_strategy(), name_strategy(), any::<[u16; 5]>()).prop_map(
        |(server, mailbox, numbers)| {
            let [serial, refresh, retry, expire, min_ttl] = numbers.map(u32::from);
            let times = config::Soa { refresh, retry, expire, min_ttl };
            RecordData::Soa(Authority { server, mailbox, serial, times })
        },
    );
    prop_oneof![
        1 => any::<IpAddr>().prop_map(RecordData::Address),
        1 => name_strategy().prop_map(RecordData::Cname),
        1 => name_strategy().prop_map(RecordData::NameServer),
        1 => name_strategy().prop_map(RecordData::Ptr),
        1 => authority,
        4 => service,
        1 => "[ -~]{0,700}".prop_map(RecordData::Txt),
    ]
}

fn records(max: usize) -> impl Strategy<Value = Vec<Record>> {
    let record = (name_strategy(), any::<u32>(), data_strategy());
    vec(record.prop_map(|(name, ttl, data)| Record { name, ttl, data }), 0..max)
}

fn draft(max: usize) -> impl Strategy<Value = Draft> {
    let sections = (records(max), records(4), records(max));
    (any::<bool>(), sections).prop_map(|(authoritative, (answers, authorities, additionals))| {
        Draft {
            rcode: Rcode::NoError,
            authoritative,
            answers,
            authorities,
            additionals,
            client_specific: false,
            hint: None,
        }
    })
}

fn request() -> impl Strategy<Value = Request> {
    let subnet = prop_oneof![
        (any::<[u8; 4]>(), 0_u8..=32).prop_map(|(ip, bits)| (IpAddr::from(ip), bits)),
        (any::<[u8; 16]>(), 0_u8..=128).prop_map(|(ip, bits)| (IpAddr::from(ip), bits)),
    ]
    .prop_map(|(address, source_prefix)| Subnet { address, source_prefix });
    let edns = (any::<u16>(), prop::option::of(subnet)).prop_map(|(udp_size, subnet)| Edns {
        version: 0,
        udp_size,
        subnet,
    });
    (any::<u16>(), name_strategy(), prop::option::of(edns)).prop_map(|(id, name, edns)| Request {
        id,
        recursion_desired: true,
        checking_disabled: false,
        name,
        kind: RecordType::Srv,
        class: 1,
        edns,
    })
}

/// Converts a record to its `hickory_proto` equivalent.
fn to_hickory(record: &Record) -> rr::Record {
    let name = |name: &DomainName| rr::Name::from_labels(name.labels()).unwrap();
    let data = match &record.data {
        RecordData::Address(IpAddr::V4(ip)) => rr::RData::A((*ip).into()),
        RecordData::Address(IpAddr::V6(ip)) => rr::RData::AAAA((*ip).into()),
        RecordData::Cname(alias) => rr::RData::CNAME(rr::rdata::CNAME(name(alias))),
        RecordData::NameServer(server) => rr::RData::NS(rr::rdata::NS(name(server))),
        RecordData::Ptr(pointer) => rr::RData::PTR(rr::rdata::PTR(name(pointer))),
        RecordData::Srv(service) => {
            let target = name(&service.target);
            rr::RData::SRV(rr::rdata::SRV::new(1, service.weight, service.port, target))
        }
        RecordData::Soa(soa) => rr::RData::SOA(rr::rdata::SOA::new(
            name(&soa.server),
            name(&soa.mailbox),
            soa.serial,
            soa.times.refresh.cast_signed(),
            soa.times.retry.cast_signed(),
            soa.times.expire.cast_signed(),
            soa.times.min_ttl,
        )),
        RecordData::Txt(text) => {
            let strings = match text.as_bytes() {
                [] => vec![&[][..]],
                bytes => bytes.chunks(255).collect(),
            };
            rr::RData::TXT(rr::rdata::TXT::try_new(strings.into_iter()).unwrap())
        }
    };
    rr::Record::from_rdata(name(&record.name), record.ttl, data)
}

fn to_hickory_records(records: &[Record]) -> Vec<rr::Record> {
    records.iter().map(to_hickory).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn hickory_decodes_encoded_messages(request in request(), draft in draft(60)) {
        let encode_with = |compression| encode(&request, HEADER, &draft, compression);
        let (Some(compressed), Some(uncompressed)) = (encode_with(Compression::On), encode_with(Compression::Off))
        else {
            return Ok(());
        };
        prop_assert!(compressed.len() <= uncompressed.len());
        for bytes in [compressed, uncompressed] {
            let message = Message::from_vec(&bytes).unwrap();
            prop_assert_eq!(message.metadata.id, request.id);
            prop_assert_eq!(&message.answers, &to_hickory_records(&draft.answers));
            prop_assert_eq!(&message.authorities, &to_hickory_records(&draft.authorities));
            prop_assert_eq!(&message.additionals, &to_hickory_records(&draft.additionals));
            let size = message.edns.as_ref().map(|edns| edns.max_payload());
            prop_assert_eq!(size, request.edns.map(|edns| edns.udp_size.max(512)));
            let subnet = request.edns.and_then(|edns| edns.subnet);
            let prefixes = Reply::decode(&bytes).subnet().map(|(_, source, scope)| (source, scope));
            prop_assert_eq!(prefixes, subnet.map(|subnet| (subnet.source_prefix, 0)));
        }
    }
}
