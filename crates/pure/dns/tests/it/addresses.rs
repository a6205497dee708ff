//! Address selection: IP families, tagged and WAN addresses, and host names.

use std::time::Duration;

use dns::RecordType::{A, Aaaa, Any, Cname, Srv};

use crate::fixture::{Fixture, Instance};

#[test]
fn selects_address_by_ip_family() {
    let mut fixture = Fixture::new();
    fixture.register(
        &Instance::new("n1", "10.0.0.1", "web", "")
            .with_node_tagged_address("lan", "10.0.0.1")
            .with_node_tagged_address("lan_ipv4", "10.0.0.1")
            .with_node_tagged_address("lan_ipv6", "2001:db8::1"),
    );
    fixture.register(&Instance::new("n2", "10.0.0.2", "web", "10.1.0.2").with_tagged_address(
        "lan_ipv6",
        "2001:db8::2",
        0,
    ));
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.1", "10.1.0.2"]);
    assert_eq!(fixture.query("web.service.consul", Aaaa).values(), ["2001:db8::1", "2001:db8::2"]);
    assert_eq!(fixture.query("n1.node.consul", A).values(), ["10.0.0.1"]);
    assert_eq!(fixture.query("n1.node.consul", Aaaa).values(), ["2001:db8::1"]);
}

#[test]
fn translates_wan_addresses_only_for_peers() {
    let mut fixture = Fixture::new();
    let mut remote = Instance::new("far", "10.0.0.1", "web", "10.0.0.2")
        .with_node_tagged_address("lan_ipv4", "10.0.0.1")
        .with_node_tagged_address("wan", "198.51.100.1")
        .with_node_tagged_address("wan_ipv4", "198.51.100.1")
        .with_tagged_address("lan_ipv4", "10.0.0.2", 8080)
        .with_tagged_address("wan", "198.51.100.2", 443)
        .with_tagged_address("wan_ipv4", "198.51.100.2", 443);
    remote.node.datacenter = "dc9".into();
    fixture.import("east", "web", &[remote.clone()]);
    remote.node.datacenter = "dc1".into();
    fixture.register(&remote);
    let name = "web.service.east.peer.consul";
    assert_eq!(fixture.query(name, A).values(), ["10.0.0.2"]);
    assert_eq!(fixture.query(name, Srv).values(), ["1 1 8080 0a000002.addr.consul."]);
    fixture.translate_wan = true;
    assert_eq!(fixture.query(name, A).values(), ["198.51.100.2"]);
    assert_eq!(fixture.query(name, Srv).values(), ["1 1 443 c6336402.addr.consul."]);
    assert_eq!(fixture.query("far.node.east.peer.consul", A).values(), ["198.51.100.1"]);
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.2"], "ours");
    assert_eq!(fixture.query("far.node.consul", A).values(), ["10.0.0.1"], "ours");
}

#[test]
fn host_name_addresses_become_cnames() {
    let mut fixture = Fixture::new();
    fixture.config.service_ttl.insert("*".into(), Duration::from_secs(5));
    fixture.register(&Instance::new("n1", "10.0.0.1", "ext", "db.example.com"));
    let name = "ext.service.consul";
    for kind in [A, Aaaa, Any, Cname] {
        assert_eq!(
            fixture.query(name, kind).answers(),
            ["ext.service.consul. 5 IN CNAME db.example.com."]
        );
    }
    let srv = fixture.query(name, Srv);
    assert_eq!(srv.values(), ["1 1 8080 db.example.com."]);
    assert!(srv.additionals().is_empty(), "no recursors are configured");
    // A CNAME must be the only record, so it is omitted if there are IP addresses.
    fixture.register(&Instance::new("n2", "10.0.0.2", "ext", ""));
    assert_eq!(fixture.query(name, A).values(), ["10.0.0.2"]);
    // A node's address may be a host name too.
    fixture.register(&Instance::new("n3", "host.example.com", "far", ""));
    assert_eq!(
        fixture.query("n3.node.consul", A).answers(),
        ["n3.node.consul. 0 IN CNAME host.example.com."]
    );
    assert_eq!(fixture.query("far.service.consul", A).values(), ["host.example.com."]);
}

#[test]
fn follows_cnames_within_served_zone() {
    let mut fixture = Fixture::new();
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", "10.0.0.9").meta("k", "v"));
    fixture.register(&Instance::new("n1", "10.0.0.1", "front", "web.service.consul."));
    fixture.register(&Instance::new("n2", "n1.node.consul", "back", ""));
    let reply = fixture.query("front.service.consul", A);
    let expected = [
        "front.service.consul. 0 IN CNAME web.service.consul.",
        "web.service.consul. 0 IN A 10.0.0.9",
    ];
    assert_eq!(reply.answers(), expected);
    let srv = fixture.query("front.service.consul", Srv);
    assert_eq!(srv.values(), ["1 1 8080 web.service.consul."]);
    assert_eq!(srv.additionals()[0], "web.service.consul. 0 IN A 10.0.0.9");
    let expected =
        ["n2.node.consul. 0 IN CNAME n1.node.consul.", "n1.node.consul. 0 IN A 10.0.0.1"];
    assert_eq!(fixture.query("n2.node.consul", A).answers(), expected);
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", "10.0.0.9").meta("k", "v"));
    let answers = fixture.query("n2.node.consul", A).answers();
    assert_eq!(
        answers[2..],
        ["n1.node.consul. 0 IN TXT \"k=v\""],
        "node lookups include TXT records"
    );
    assert_eq!(
        fixture.query("back.service.consul", A).answers().len(),
        2,
        "service lookups omit TXT records"
    );
}

#[test]
fn handles_cname_loops_and_invalid_targets() {
    let mut fixture = Fixture::new();
    // A self-reference falls back to the node's address.
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", "web.service.consul"));
    assert_eq!(fixture.query("Web.service.consul", A).values(), ["10.0.0.1"]);
    let srv = fixture.query("web.service.consul", Srv);
    assert_eq!(srv.values(), ["1 1 8080 n1.node.dc1.consul."]);
    // Two services that are CNAMEs of each other.
    fixture.register(&Instance::new("n1", "10.0.0.1", "a", "b.service.consul"));
    fixture.register(&Instance::new("n1", "10.0.0.1", "b", "a.service.consul"));
    assert!(fixture.query("a.service.consul", A).answers().len() <= 4);
    // An address that is not a valid host name yields no records.
    fixture.register(&Instance::new("n1", "10.0.0.1", "bad", "not a..name"));
    let reply = fixture.query("bad.service.consul", A);
    assert_eq!((reply.status().as_str(), reply.answers().len()), ("NOERROR", 0));
}
