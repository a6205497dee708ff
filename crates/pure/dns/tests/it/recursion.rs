//! Forwarding of external names, and resolution of external CNAME targets.

use std::time::Duration;

use dns::{
    DomainName, PendingAnswer, Record, RecordData,
    RecordType::{A, Aaaa, Other, Ptr, Srv},
    Resolved, Step, Transport,
    recurse::{self, RecursorQuery, ReplyKind},
};

use crate::{
    fixture::{Fixture, Instance},
    reply::{Edns, Reply, encode_query},
};

fn name(text: &str) -> DomainName {
    DomainName::parse(text).unwrap()
}

fn expect_pending_answer(
    fixture: &Fixture,
    query: &str,
    kind: dns::RecordType,
    edns: Edns,
) -> Box<PendingAnswer> {
    match fixture.step(&encode_query(query, kind, edns), Transport::Udp) {
        Step::Resolve(pending) => pending,
        other => panic!("{other:?}"),
    }
}

#[test]
fn external_names_are_refused_or_forwarded() {
    let mut fixture = Fixture::new();
    let packet = encode_query("example.com", A, Edns::None);
    let refused = fixture.query_with("example.com", A, Edns::None, Transport::Udp);
    assert_eq!((refused.status().as_str(), refused.flags().as_str()), ("REFUSED", "qr rd"));
    fixture.enable_recursors();
    let Step::Forward(request) = fixture.step(&packet, Transport::Udp) else { panic!("kept") };
    assert_eq!(request.name, name("example.com"));
    let reverse = encode_query("1.2.0.192.in-addr.arpa", Ptr, Edns::None);
    assert!(matches!(fixture.step(&reverse, Transport::Udp), Step::Forward(_)));
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", ""));
    let ds_query = encode_query("web.service.consul", Other(43), Edns::None);
    assert!(
        matches!(fixture.step(&ds_query, Transport::Udp), Step::Forward(_)),
        "DS belongs to the parent zone"
    );
    let local_reply = fixture.query("1.0.0.10.in-addr.arpa", Ptr);
    assert_eq!(
        (local_reply.values(), local_reply.flags()),
        (vec!["n1.node.dc1.consul.".into()], "qr aa rd ra".into())
    );
    assert_eq!(fixture.query("x.service.consul", A).flags(), "qr aa rd ra");
}

#[test]
fn classifies_recursor_replies() {
    let mut fixture = Fixture::new();
    fixture.enable_recursors();
    let packet = encode_query("Example.com", A, Edns::Size(1232));
    let Step::Forward(request) = fixture.step(&packet, Transport::Udp) else { panic!("kept") };
    let outgoing = RecursorQuery::forward(&packet, &request, 0x0102);
    assert_eq!(
        (outgoing.packet()[..2].to_vec(), &outgoing.packet()[2..]),
        (vec![1, 2], &packet[2..])
    );
    let mut reply = outgoing.packet().to_vec();
    assert_eq!(outgoing.classify(&reply), ReplyKind::Unrelated, "a query, not a response");
    reply[2] |= 0x80;
    assert_eq!(outgoing.classify(&reply), ReplyKind::Answer);
    reply[12 + 1] = b'e';
    assert_eq!(
        outgoing.classify(&reply),
        ReplyKind::Answer,
        "names are compared case-insensitively"
    );
    reply[12 + 1] = b'f';
    assert_eq!(outgoing.classify(&reply), ReplyKind::Unrelated, "another question");
    reply[12 + 1] = b'E';
    for (rcode, verdict) in [(3, ReplyKind::Answer), (2, ReplyKind::Failed), (5, ReplyKind::Failed)]
    {
        reply[3] = rcode;
        assert_eq!(outgoing.classify(&reply), verdict);
    }
    assert_eq!(outgoing.classify(&reply[..12]), ReplyKind::Failed, "an error without the question");
    reply[0] = 9;
    assert_eq!(outgoing.classify(&reply), ReplyKind::Unrelated, "another id");
    assert_eq!(outgoing.classify(&[]), ReplyKind::Unrelated);
}

#[test]
fn relays_replies_with_client_id() {
    let mut fixture = Fixture::new();
    fixture.enable_recursors();
    let Step::Forward(request) = fixture.step(&encode_query("x.y", A, Edns::None), Transport::Udp)
    else {
        panic!("kept")
    };
    let small = recurse::relay_reply(&request, vec![0; 512], Transport::Udp).unwrap();
    assert_eq!((small[..2].to_vec(), small.len()), (vec![0x42, 0x42], 512));
    let truncated =
        Reply::decode(&recurse::relay_reply(&request, vec![0; 513], Transport::Udp).unwrap());
    assert_eq!(
        (truncated.flags().as_str(), truncated.status().as_str()),
        ("qr tc rd ra", "NOERROR")
    );
    assert_eq!(recurse::relay_reply(&request, vec![0; 513], Transport::Tcp).unwrap().len(), 513);
    let failed = Reply::decode(&recurse::servfail(&request).unwrap());
    assert_eq!((failed.flags().as_str(), failed.status().as_str()), ("qr rd ra", "SERVFAIL"));
}

#[test]
fn completes_external_cname_with_recursor_records() {
    let mut fixture = Fixture::new();
    fixture.enable_recursors();
    fixture.config.service_ttl.insert("*".into(), Duration::from_secs(5));
    fixture.register(&Instance::new("n1", "10.0.0.1", "ext", "DB.example.com"));
    let query = "ext.service.consul";
    let pending = expect_pending_answer(&fixture, query, A, Edns::Size(1232));
    assert_eq!((pending.names.as_slice(), pending.kind), (&[name("db.example.com")][..], A));
    assert_eq!(expect_pending_answer(&fixture, query, Aaaa, Edns::None).kind, Aaaa);
    let outgoing = RecursorQuery::for_addresses(&pending.names[0], pending.kind, 7);
    assert_eq!(outgoing.packet(), {
        let mut packet = encode_query("db.example.com", A, Edns::None);
        packet[..2].copy_from_slice(&[0, 7]);
        packet
    });

    let alias = Record {
        name: name("db.example.com"),
        ttl: 60,
        data: RecordData::Cname(name("real.example.com")),
    };
    let address = |n: u8| Record {
        name: name("real.example.com"),
        ttl: 60,
        data: RecordData::Address([192, 0, 2, n].into()),
    };
    let records: Vec<Record> = std::iter::once(alias).chain((1..=6).map(address)).collect();
    let resolved = Resolved::from([(pending.names[0].clone(), records)]);
    let finish = |pending: &PendingAnswer, resolved: &Resolved| {
        let bytes = fixture
            .with_responder(|r| r.finish(&pending.request, resolved, Transport::Udp))
            .unwrap();
        Reply::decode(&bytes)
    };
    let reply = finish(&pending, &resolved);
    assert_eq!(reply.answers()[0], "ext.service.consul. 5 IN CNAME DB.example.com.");
    assert_eq!(reply.answers()[1], "db.example.com. 60 IN CNAME real.example.com.");
    assert_eq!(reply.answers().len(), 8);
    let srv = finish(&expect_pending_answer(&fixture, query, Srv, Edns::Size(1232)), &resolved);
    assert_eq!(srv.values(), ["1 1 8080 DB.example.com."]);
    assert_eq!(srv.additionals()[1], "real.example.com. 60 IN A 192.0.2.1");
    let limited = finish(&expect_pending_answer(&fixture, query, Srv, Edns::None), &resolved);
    assert_eq!(limited.additionals().len(), 5, "without EDNS");
    // If the target is unresolved, only the CNAME is returned.
    assert_eq!(finish(&pending, &Resolved::new()).answers().len(), 1);
}

#[test]
fn cname_chain_survives_record_limits() {
    let mut fixture = Fixture::new();
    fixture.enable_recursors();
    fixture.config.a_record_limit = 2;
    fixture.config.udp_answer_limit = 1;
    fixture.register(&Instance::new("n1", "10.0.0.1", "ext", "lb.example.com"));
    let pending = expect_pending_answer(&fixture, "ext.service.consul", A, Edns::None);
    let record = |owner: String, data| Record { name: name(&owner), ttl: 60, data };
    let step = |n: u8| match n {
        0 => "lb.example.com".to_owned(),
        n => format!("step-{n}.cdn.example.net"),
    };
    let mut records: Vec<Record> =
        (0..4).map(|n| record(step(n), RecordData::Cname(name(&step(n + 1))))).collect();
    records.extend((1..=4).map(|n| record(step(4), RecordData::Address([192, 0, 2, n].into()))));
    let resolved = Resolved::from([(pending.names[0].clone(), records)]);
    let finish = |transport| {
        let bytes =
            fixture.with_responder(|r| r.finish(&pending.request, &resolved, transport)).unwrap();
        Reply::decode(&bytes).answers()
    };
    let answers = finish(Transport::Udp);
    assert_eq!(answers.len(), 6, "five CNAMEs and an address: {answers:#?}");
    assert_eq!(answers[5], "step-4.cdn.example.net. 60 IN A 192.0.2.1");
}

#[test]
fn second_pass_selects_same_instance_as_first() {
    let mut fixture = Fixture::new();
    fixture.enable_recursors();
    for host in ["a.example", "b.example", "c.example"] {
        fixture.register(&Instance::new(&host.replace('.', "-"), "10.0.0.1", "ext", host));
    }
    let query = |seed| {
        let packet = encode_query("ext.service.consul", A, Edns::None);
        fixture.with_seeded_responder(seed, |responder| responder.respond(&packet, Transport::Udp))
    };
    let mut names = std::collections::BTreeSet::new();
    for seed in 0..20 {
        let Step::Resolve(pending) = query(seed) else { panic!("kept") };
        assert_eq!(pending.context.seed, seed);
        let address = RecordData::Address([192, 0, 2, 1].into());
        let record = Record { name: pending.names[0].clone(), ttl: 60, data: address };
        let resolved = Resolved::from([(pending.names[0].clone(), vec![record])]);
        let finish = |r: &dns::Responder<'_>| r.finish(&pending.request, &resolved, Transport::Udp);
        let reply =
            Reply::decode(&fixture.with_seeded_responder(pending.context.seed, finish).unwrap());
        assert_eq!(reply.answers().len(), 2, "the CNAME and its address");
        names.extend(pending.names.clone());
    }
    assert_eq!(names.len(), 3, "every host is eventually selected");
}

#[test]
fn limits_number_of_external_lookups() {
    let mut fixture = Fixture::new();
    fixture.enable_recursors();
    for n in 0..40 {
        let host = format!("h{n}.example.com");
        fixture.register(&Instance::new(&format!("n{n}"), "10.0.0.1", "ext", &host));
    }
    assert_eq!(
        expect_pending_answer(&fixture, "ext.service.consul", Srv, Edns::Size(4_096)).names.len(),
        16
    );
    let limited = expect_pending_answer(&fixture, "ext.service.consul", Srv, Edns::None);
    assert_eq!(limited.names.len(), 4, "the three records that fit, and the first that does not");
    assert_eq!(expect_pending_answer(&fixture, "ext.service.consul", A, Edns::None).names.len(), 1);
}

#[test]
fn decodes_records_from_reply() {
    let mut fixture = Fixture::new();
    fixture.register(&Instance::new("n1", "10.0.0.1", "a", "b.service.consul"));
    fixture.register(&Instance::new("n1", "10.0.0.1", "b", "2001:db8::1"));
    let Step::Reply(bytes) =
        fixture.step(&encode_query("a.service.consul", Aaaa, Edns::None), Transport::Udp)
    else {
        panic!("no reply")
    };
    let records = recurse::records(&bytes);
    assert_eq!(records[0].data, RecordData::Cname(name("b.service.consul")));
    assert_eq!(records[1].data, RecordData::Address("2001:db8::1".parse().unwrap()));
    assert_eq!(recurse::records(&bytes[..bytes.len() - 1]), []);
}
