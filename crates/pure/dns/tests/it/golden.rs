//! Golden test that checks lookups of imported services, including response sizes, against a `dig`
//! transcript recorded from Consul 1.22.

use dns::{RecordType, Transport};

use crate::{
    fixture::{Fixture, Instance},
    reply::{Edns, Reply},
};

const TRANSCRIPT: &str = include_str!("../data/dig-of-imported-services.txt");

/// One query in the transcript, with its recorded response.
struct RecordedQuery<'t> {
    name: &'t str,
    kind: RecordType,
    transport: Transport,
    status: &'t str,
    flags: &'t str,
    answers: Vec<String>,
    authorities: Vec<String>,
    additionals: Vec<String>,
    size: usize,
}

fn text_between<'t>(text: &'t str, start: &str, end: &str) -> &'t str {
    let (_, rest) = text.split_once(start).unwrap_or_else(|| panic!("no {start:?} in {text}"));
    rest.split_once(end).unwrap_or_else(|| panic!("no {end:?} after {start:?}")).0
}

/// Returns the records of a section, with whitespace normalized.
fn section(text: &str, title: &str) -> Vec<String> {
    let Some((_, rest)) = text.split_once(&format!(";; {title} SECTION:\n")) else {
        return Vec::new();
    };
    let lines = rest.lines().take_while(|line| !line.is_empty());
    lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

fn parse_dig_output(text: &'static str) -> RecordedQuery<'static> {
    let (question, rest) = text.split_once('\n').unwrap();
    let (name, kind) = question.split_once(' ').unwrap();
    let kind = match kind {
        "A" => RecordType::A,
        "SRV" => RecordType::Srv,
        "ANY" => RecordType::Any,
        other => panic!("{other}"),
    };
    RecordedQuery {
        name,
        kind,
        transport: if rest.contains("(TCP)") { Transport::Tcp } else { Transport::Udp },
        status: text_between(rest, "status: ", ","),
        flags: text_between(rest, ";; flags: ", ";"),
        answers: section(rest, "ANSWER"),
        authorities: section(rest, "AUTHORITY"),
        additionals: section(rest, "ADDITIONAL"),
        size: text_between(rest, "rcvd: ", "\n").parse().unwrap(),
    }
}

/// Builds the importing cluster of the recording, with its server, one local service, and one
/// service imported from the peer `cluster-01`.
fn importing_cluster() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.datacenter = "dc2";
    let with_version_meta = |instance: Instance| {
        instance.meta("consul-network-segment", "").meta("consul-version", "1.22.0")
    };
    let local = |service, address| {
        with_version_meta(Instance::new("beta-node", "127.0.0.1", service, address))
    };
    fixture.register(&local("consul", "").id("consul").port(28300));
    fixture.register(&local("frontend-service", "127.0.0.1"));
    let backend =
        with_version_meta(Instance::new("alpha-node", "127.0.0.1", "backend-service", "127.0.0.1"))
            .port(9001)
            .tags(&["v1", "primary"])
            .with_tagged_address("lan_ipv4", "127.0.0.1", 9001)
            .with_tagged_address("wan_ipv4", "127.0.0.1", 9001)
            .with_node_tagged_address("lan", "127.0.0.1")
            .with_node_tagged_address("lan_ipv4", "127.0.0.1")
            .with_node_tagged_address("wan", "127.0.0.1")
            .with_node_tagged_address("wan_ipv4", "127.0.0.1");
    fixture.import("cluster-01", "backend-service", &[backend]);
    fixture
}

/// Sorts lines, because Consul returns TXT records in arbitrary order.
fn sorted(mut lines: Vec<String>) -> Vec<String> {
    lines.sort();
    lines
}

#[test]
fn matches_recorded_consul_responses() {
    let fixture = importing_cluster();
    let digs: Vec<RecordedQuery<'_>> =
        TRANSCRIPT.split(">>> beta $ dig ").skip(1).map(parse_dig_output).collect();
    assert_eq!(digs.len(), 10);
    for dig in digs {
        let reply: Reply = fixture.query_with(dig.name, dig.kind, Edns::Size(1232), dig.transport);
        let name = dig.name;
        assert_eq!(reply.status(), dig.status, "{name}");
        assert_eq!(reply.flags(), dig.flags, "{name}");
        assert_eq!(reply.answers(), dig.answers, "{name}");
        assert_eq!(reply.authorities(), dig.authorities, "{name}");
        assert_eq!(sorted(reply.additionals()), sorted(dig.additionals), "{name}");
        assert_eq!(reply.message.edns.as_ref().map(|edns| edns.max_payload()), Some(1232));
        assert_eq!(reply.size, dig.size, "{name}");
    }
}
