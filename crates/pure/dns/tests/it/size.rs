//! Truncation of large answers.

use dns::{
    RecordType::{self, A, Any, Ns, Srv, Txt},
    Step, Transport,
};
use proptest::prelude::*;

use crate::{
    fixture::{Fixture, Instance},
    reply::{Edns, Reply, encode_query},
};

fn fixture_with_instances(count: u16, meta: usize) -> Fixture {
    let mut fixture = Fixture::new();
    for n in 0..count {
        let [high, low] = n.to_be_bytes();
        let mut instance =
            Instance::new(&format!("node-{n}"), &format!("10.0.{high}.{low}"), "web", "");
        for key in 0..meta {
            instance = instance.meta(&format!("key-{key}"), "value");
        }
        fixture.register(&instance);
    }
    fixture
}

fn query_udp(fixture: &Fixture, kind: RecordType, edns: Edns) -> Reply {
    fixture.query_with("web.service.consul", kind, edns, Transport::Udp)
}

#[test]
fn udp_answer_limit_applies_without_edns() {
    let mut fixture = fixture_with_instances(20, 0);
    assert_eq!(query_udp(&fixture, A, Edns::None).answers().len(), 3);
    assert_eq!(
        query_udp(&fixture, A, Edns::Size(512)).answers().len(),
        3,
        "512 bytes is the same as no EDNS"
    );
    fixture.config.udp_answer_limit = 5;
    assert_eq!(query_udp(&fixture, A, Edns::None).answers().len(), 5);
    fixture.config.udp_answer_limit = 100;
    let reply = query_udp(&fixture, A, Edns::None);
    assert_eq!((reply.answers().len(), reply.flags().as_str()), (8, "qr aa rd"));
    fixture.config.enable_truncate = true;
    assert_eq!(query_udp(&fixture, A, Edns::None).flags(), "qr aa tc rd");
    assert_eq!(query_udp(&fixture_with_instances(2, 0), A, Edns::None).answers().len(), 2);
    // The TC flag is set even with `enable_truncate` off, because an empty answer without it would
    // look like NODATA.
    fixture.config.enable_truncate = false;
    fixture.config.udp_answer_limit = 0;
    let empty_reply = query_udp(&fixture, A, Edns::None);
    assert_eq!((empty_reply.answers().len(), empty_reply.flags().as_str()), (0, "qr aa tc rd"));
}

#[test]
fn limited_answer_is_measured_uncompressed() {
    let mut fixture = fixture_with_instances(20, 0);
    fixture.config.udp_answer_limit = 8;
    let reply = query_udp(&fixture, Srv, Edns::None);
    let returned = reply.answers().len();
    assert_eq!(reply.additionals().len(), returned, "each SRV record has its glue record");
    assert!((4..8).contains(&returned), "{returned}");
    fixture.config.disable_compression = true;
    let plain = query_udp(&fixture, Srv, Edns::None);
    assert_eq!(
        plain.answers().len(),
        returned,
        "the same number of answers fits without compression"
    );
    assert!(plain.size > reply.size && plain.size <= 512);
}

#[test]
fn fills_advertised_edns_size() {
    let mut fixture = fixture_with_instances(200, 0);
    let reply = query_udp(&fixture, A, Edns::Size(1_232));
    assert_eq!(reply.answers().len(), (1_232 - 8 - 12 - 24 - 11) / 16);
    let all = query_udp(&fixture, A, Edns::Size(65_535));
    assert_eq!((all.answers().len(), all.flags().as_str()), (200, "qr aa rd"));
    fixture.config.enable_truncate = true;
    assert_eq!(query_udp(&fixture, A, Edns::Size(1_232)).flags(), "qr aa tc rd");
    assert_eq!(query_udp(&fixture, A, Edns::Size(65_535)).flags(), "qr aa rd");
}

#[test]
fn drops_additional_records_before_answers() {
    let fixture = fixture_with_instances(6, 10);
    let reply = query_udp(&fixture, Srv, Edns::Size(1_232));
    assert_eq!(reply.answers().len(), 6);
    let additionals = reply.additionals();
    assert!(additionals.iter().all(|line| line.contains(" IN A ")), "{additionals:?}");
    assert_eq!(additionals.len(), 6);
    assert!(query_udp(&fixture, Srv, Edns::Size(4_096)).additionals().len() > 60);
    // Each remaining answer keeps its glue record.
    let truncated = query_udp(&fixture_with_instances(40, 10), Srv, Edns::Size(1_232));
    for record in &truncated.message.answers {
        let target = record.data.to_string();
        let target = target.rsplit(' ').next().unwrap();
        assert!(truncated.additionals().iter().any(|line| line.starts_with(target)), "{target}");
    }
    assert_eq!(truncated.answers().len(), truncated.additionals().len());
}

#[test]
fn record_too_large_for_udp_sets_tc() {
    let mut fixture = fixture_with_instances(1, 0);
    let mut node = Instance::new("node-0", "10.0.0.0", "web", "");
    for key in 0..3 {
        node = node.meta(&format!("key-{key}"), &"x".repeat(600));
    }
    fixture.register(&node);
    let query_txt =
        |edns, transport| fixture.query_with("node-0.node.consul", Txt, edns, transport);
    let empty_reply = query_txt(Edns::None, Transport::Udp);
    assert_eq!((empty_reply.answers().len(), empty_reply.flags().as_str()), (0, "qr aa tc rd"));
    assert!(empty_reply.size <= 512);
    assert_eq!(query_txt(Edns::None, Transport::Tcp).answers().len(), 3);
    let address = fixture.query_with("node-0.node.consul", A, Edns::None, Transport::Udp);
    assert_eq!((address.answers().len(), address.additionals().len()), (1, 0));
    let negative =
        fixture.query_with("node-0.node.consul", RecordType::Aaaa, Edns::None, Transport::Udp);
    assert_eq!((negative.additionals().len(), negative.flags().as_str()), (0, "qr aa rd"));
}

#[test]
fn enforces_tcp_size_and_record_limits() {
    let fixture = fixture_with_instances(5_000, 0);
    let tcp = |kind| fixture.query_with("web.service.consul", kind, Edns::None, Transport::Tcp);
    let reply = tcp(A);
    assert!(reply.size <= 65_523);
    assert!((4_090..=4_096).contains(&reply.answers().len()), "{}", reply.answers().len());
    let services = tcp(Srv);
    assert!(services.size <= 65_523 && services.answers().len() <= 1_024);
    assert!(services.answers().len() > 500, "{}", services.answers().len());
    let max_udp_reply = query_udp(&fixture, A, Edns::Size(65_535));
    assert!(max_udp_reply.size <= 65_535 - 68);
}

#[test]
fn tcp_response_holds_500_srv_records() {
    let mut fixture = Fixture::new();
    for n in 0..500_u16 {
        let [high, low] = n.to_be_bytes();
        let node = format!("a-rather-long-name-of-an-application-server-{n:03}");
        fixture.register(&Instance::new(&node, &format!("10.1.{high}.{low}"), "api", ""));
    }
    let reply = fixture.query_with("api.service.consul", Srv, Edns::None, Transport::Tcp);
    assert_eq!((reply.answers().len(), reply.flags().as_str()), (500, "qr aa rd"));
    assert_eq!(reply.additionals().len(), 500, "each SRV record has its glue record");
    // TC is set when answers are dropped.
    let truncated = fixture_with_instances(5_000, 0).query_with(
        "web.service.consul",
        Srv,
        Edns::None,
        Transport::Tcp,
    );
    assert_eq!(truncated.flags(), "qr aa tc rd");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn responses_never_exceed_udp_size(
        count in 0_u16..60,
        meta in 0_usize..12,
        long_domain: bool,
        kind in prop::sample::select(vec![A, Any, Srv, Txt, Ns]),
        size in prop_oneof![Just(None), (0_u16..6_000).prop_map(Some)],
        limit in 0_usize..12,
        truncate: bool,
        plain: bool,
        node: bool,
    ) {
        let mut fixture = fixture_with_instances(count, meta);
        if long_domain {
            let label = "d".repeat(60);
            fixture.config.domain = format!("{label}.{label}.{label}.");
        }
        fixture.config.udp_answer_limit = limit;
        fixture.config.enable_truncate = truncate;
        fixture.config.disable_compression = plain;
        let edns = size.map_or(Edns::None, Edns::Size);
        let max_size = usize::from(size.unwrap_or(0)).max(512);
        let name = if node { "node-0.node" } else { "web.service" };
        let name = format!("{name}.{}", fixture.config.domain);
        let packet = encode_query(&name, kind, edns);
        let Step::Reply(bytes) = fixture.step(&packet, Transport::Udp) else {
            return Err(TestCaseError::fail("no reply"));
        };
        prop_assert!(bytes.len() <= max_size, "{} > {max_size}", bytes.len());
        let reply = Reply::decode(&bytes);
        let Step::Reply(bytes) = fixture.step(&packet, Transport::Tcp) else {
            return Err(TestCaseError::fail("no reply"));
        };
        let full = Reply::decode(&bytes);
        prop_assert_eq!(reply.status(), full.status());
        let (returned, all) = (reply.answers().len(), full.answers().len());
        let has_tc = reply.message.metadata.truncation;
        prop_assert_eq!(has_tc, returned < all && (truncate || returned == 0));
        // Answer records are dropped from the end, so the truncated answer is a prefix of the full
        // answer.
        prop_assert_eq!(&full.answers()[..returned], &reply.answers()[..]);
    }
}
