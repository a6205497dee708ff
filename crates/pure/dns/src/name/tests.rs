//! Tests for every name form that Consul supports, and for invalid names.

use proptest::prelude::*;

use super::*;
use crate::location::Cluster;

fn parse_name(name: &str, srv: bool) -> Option<ParsedName> {
    parse(&name.split('.').collect::<Vec<_>>(), srv)
}

fn service(name: &str, tag: Option<&str>, location: Location) -> Option<ParsedName> {
    Some(ParsedName::Service { name: name.into(), tag: tag.map(Into::into), port: None, location })
}

fn node(name: &str, location: Location) -> Option<ParsedName> {
    Some(ParsedName::Node { name: name.into(), location })
}

fn local() -> Location {
    Location::default()
}

fn in_cluster(cluster: Cluster) -> Location {
    Location { cluster, ..local() }
}

fn dc(name: &str) -> Location {
    in_cluster(Cluster::Datacenter(name.into()))
}

fn peer(name: &str) -> Location {
    in_cluster(Cluster::Peer(name.into()))
}

/// Sets the location's namespace to `dev` and its partition to `team`.
fn with_dev_team_tenancy(location: Location) -> Location {
    Location { partition: Some("team".into()), namespace: Some("dev".into()), ..location }
}

fn with_team_partition(location: Location) -> Location {
    Location { partition: Some("team".into()), ..location }
}

#[test]
fn parses_service_with_tag_and_location() {
    assert_eq!(parse_name("web.service", false), service("web", None, local()));
    assert_eq!(parse_name("web.service.dc2", false), service("web", None, dc("dc2")));
    assert_eq!(parse_name("web.service.dc2.dc", false), service("web", None, dc("dc2")));
    assert_eq!(parse_name("web.service.east.peer", false), service("web", None, peer("east")));
    assert_eq!(parse_name("v1.web.service", false), service("web", Some("v1"), local()));
    assert_eq!(parse_name("v1.2.web.service", true), service("web", Some("v1.2"), local()));
    assert_eq!(
        parse_name("V1.Web.SERVICE.East.PEER", false),
        service("Web", Some("V1"), peer("East"))
    );
}

#[test]
fn parses_rfc_2782_names() {
    assert_eq!(parse_name("_web._tcp.service", true), service("web", None, local()));
    assert_eq!(parse_name("_web._TCP.service", false), service("web", None, local()));
    assert_eq!(parse_name("_web._v1.service.dc2", true), service("web", Some("v1"), dc("dc2")));
    assert_eq!(parse_name("_web._tcp", true), service("web", None, local()));
    assert_eq!(parse_name("_web._v1.east.peer", true), service("web", Some("v1"), peer("east")));
    assert_eq!(parse_name("_web._tcp.dc2", true), service("web", None, dc("dc2")));
    // The `service` keyword is optional only for SRV questions.
    assert_eq!(parse_name("_web._tcp", false), None);
    // The RFC 2782 form requires an underscore on both labels. Otherwise the labels are a tag and a
    // service name.
    assert_eq!(parse_name("_a.web.service", true), service("web", Some("_a"), local()));
}

#[test]
fn connect_and_ingress_ignore_peers() {
    let connect = |location| Some(ParsedName::Connect { name: "web".into(), location });
    assert_eq!(parse_name("web.connect", false), connect(local()));
    assert_eq!(parse_name("web.connect.dc2", false), connect(dc("dc2")));
    assert_eq!(parse_name("web.connect.east.peer", false), connect(local()));
    let ingress = Some(ParsedName::Ingress { name: "web".into(), location: local() });
    assert_eq!(parse_name("web.ingress.east.peer", false), ingress);
}

#[test]
fn bare_label_after_virtual_is_a_peer() {
    let virtual_lookup =
        |location| Some(ParsedName::Virtual { name: "web".into(), port: None, location });
    assert_eq!(parse_name("web.virtual", false), virtual_lookup(local()));
    assert_eq!(parse_name("web.virtual.east", false), virtual_lookup(peer("east")));
    assert_eq!(parse_name("web.virtual.east.peer", false), virtual_lookup(peer("east")));
    assert_eq!(parse_name("web.virtual.dc2.dc", false), virtual_lookup(local()));
    assert_eq!(
        parse_name("web.virtual.dev.ns.team.ap.dc2.dc", false),
        virtual_lookup(with_dev_team_tenancy(local()))
    );
    let imported = with_dev_team_tenancy(peer("east"));
    assert_eq!(parse_name("web.virtual.east.peer.dev.ns.team.ap", false), virtual_lookup(imported));
}

#[test]
fn parses_partitions_and_namespaces() {
    let dev = |tag, location| service("web", tag, with_dev_team_tenancy(location));
    assert_eq!(parse_name("web.service.dev.ns.team.ap", false), dev(None, local()));
    assert_eq!(parse_name("v1.web.service.team.ap.dev.ns", false), dev(Some("v1"), local()));
    assert_eq!(parse_name("web.service.dev.ns.team.ap.dc1.dc", false), dev(None, dc("dc1")));
    assert_eq!(parse_name("web.service.dev.NS.east.PEER.team.AP", false), dev(None, peer("east")));
    assert_eq!(parse_name("_web._tcp.service.dev.ns.team.ap", true), dev(None, local()));
    assert_eq!(parse_name("_web._v1.dev.ns.team.ap.dc1.dc", true), dev(Some("v1"), dc("dc1")));
    let connect = |location| Some(ParsedName::Connect { name: "web".into(), location });
    assert_eq!(
        parse_name("web.connect.dev.ns.team.ap.east.peer", false),
        connect(with_dev_team_tenancy(local()))
    );
    let ingress = Some(ParsedName::Ingress {
        name: "web".into(),
        location: with_dev_team_tenancy(dc("dc1")),
    });
    assert_eq!(parse_name("web.ingress.dc1.dc.dev.ns.team.ap", false), ingress);
    assert_eq!(
        parse_name("n1.rack.node.team.ap.dc1.dc", false),
        node("n1.rack", with_team_partition(dc("dc1")))
    );
    assert_eq!(
        parse_name("n1.node.team.ap.east.peer", false),
        node("n1", with_team_partition(peer("east")))
    );
}

#[test]
fn two_bare_labels_are_a_namespace_and_a_datacenter() {
    let team = Location { namespace: Some("team".into()), ..dc("dc1") };
    assert_eq!(parse_name("db.service.team.dc1", false), service("db", None, team));
    assert_eq!(parse_name("db.service.node.dc1", false), node("db.service", dc("dc1")));
    for bad in ["db.service.peer.east", "db.virtual.team.dc1", "n1.node.default.dc1"] {
        assert_eq!(parse_name(bad, false), None, "{bad}");
    }
}

#[test]
fn nodes_are_in_the_default_namespace() {
    let default = Location { namespace: Some("Default".into()), ..local() };
    assert_eq!(parse_name("n1.node.Default.ns", false), node("n1", default));
    assert_eq!(parse_name("n1.node.dev.ns.team.ap", false), None);
}

#[test]
fn locations_may_be_named_like_keywords() {
    let partition = |name: &str, location| Location { partition: Some(name.into()), ..location };
    assert_eq!(parse_name("n1.node.node.ap", false), node("n1", partition("node", local())));
    let node_ap = partition("node", dc("dc1"));
    assert_eq!(parse_name("n1.node.node.ap.dc1.dc", false), node("n1", node_ap));
    assert_eq!(parse_name("n1.node.node.peer", false), node("n1", peer("node")));
    let namespace = Location { namespace: Some("connect".into()), ..local() };
    assert_eq!(parse_name("web.service.connect.ns", false), service("web", None, namespace));
    let query = partition("query", local());
    assert_eq!(parse_name("_web._tcp.query.ap", true), service("web", None, query));
    // A datacenter may be named like a suffix keyword if no other parse is possible.
    assert_eq!(parse_name("web.service.peer", false), service("web", None, dc("peer")));
    assert_eq!(parse_name("_web._tcp.dc", true), service("web", None, dc("dc")));
    assert_eq!(parse_name("_web._tcp.service.dc", true), service("web", None, dc("dc")));
    assert_eq!(
        parse_name("web.service.node.web.service.dc2", false),
        service("web", Some("web.service.node"), dc("dc2"))
    );
}

#[test]
fn nodes_and_prepared_queries_may_have_dots() {
    assert_eq!(parse_name("n1.node", false), node("n1", local()));
    assert_eq!(parse_name("n1.rack.node.dc1", false), node("n1.rack", dc("dc1")));
    assert_eq!(parse_name("n1.node.east.peer", false), node("n1", peer("east")));
    let query =
        |location: Location| Some(ParsedName::PreparedQuery { name: "geo.db".into(), location });
    assert_eq!(parse_name("geo.db.query", false), query(local()));
    assert_eq!(parse_name("_geo.db._tcp.query.dc1", true), query(dc("dc1")));
    for bad in ["geo.query.east.peer", "geo.query.dev.ns"] {
        assert_eq!(parse_name(bad, false), None, "{bad}");
    }
}

#[test]
fn parses_hex_addresses() {
    let address = |text: &str| Some(ParsedName::Address(text.parse().unwrap()));
    assert_eq!(parse_name("7f000001.addr", false), address("127.0.0.1"));
    assert_eq!(parse_name("0A00002a.addr.dc1", false), address("10.0.0.42"));
    assert_eq!(parse_name("20010db8000000000000000000000001.addr", false), address("2001:db8::1"));
    for bad in ["7f00001.addr", "7f0000011.addr", "+f000001.addr", "a.7f000001.addr", "addr"] {
        assert_eq!(parse_name(bad, false), None, "{bad}");
    }
    for ip in ["10.0.0.42", "2001:db8::1"] {
        let hex = to_hex(ip.parse().unwrap());
        assert_eq!(parse_name(&format!("{hex}.addr"), false), address(ip));
    }
}

#[test]
fn rejects_invalid_names() {
    for bad in [
        "",
        "web",
        "service",
        "node.dc1",
        "query",
        "virtual",
        "web.service.x.sg.east.peer",
        "web.service.x.sg.y.sg-all",
        "web.connect.x.sg",
        "web.virtual.x.sg",
        "n1.node.x.sg",
        "geo.query.x.sg-all",
        "web.service.a.dc.b.peer",
        "web.service.a.ns.b.ns",
        "web.service.dev.ns.dc1",
        "web.service.a.b.c",
        "n1.node.x.y",
    ] {
        assert_eq!(parse_name(bad, false), None, "{bad}");
    }
}

proptest! {
    #[test]
    fn parsing_never_panics(
        labels in prop::collection::vec(
            prop_oneof!["[a-zA-Z0-9_.é-]{0,5}", "service|node|addr|query|virtual|_tcp|peer|dc|ns|ap|sg|sg-all"], 0..9),
        srv: bool,
    ) {
        let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
        let _ = parse(&labels, srv);
    }
}
