//! Partitions and namespaces in queried names and in answers.

use dns::RecordType::{A, Aaaa, Ns, Other, Ptr, Srv, Txt};
use state::{APPLY_VERSION, Command};

use crate::{
    fixture::{Fixture, Instance},
    reply::Reply,
};

const SOA: &str = "consul. 0 IN SOA ns.consul. hostmaster.consul. 1795381589 3600 600 86400 0";

/// Registers `web` in two namespaces of each of two partitions. The last octet of the address
/// identifies each instance.
fn multi_tenant_fixture() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.partition("team");
    fixture.namespace("default", "dev");
    fixture.namespace("team", "dev");
    let web = |node, address| Instance::new(node, address, "web", "").tags(&["v1"]);
    fixture.register(&web("n1", "10.0.0.1"));
    fixture.register_in("default", "dev", &web("n2", "10.0.0.2"));
    fixture.register_in("team", "default", &web("n3", "10.0.0.3"));
    fixture.register_in("team", "dev", &web("n4", "10.0.0.4").meta("k", "v"));
    fixture
}

/// Asserts that each target in the reply resolves to the address in its glue record.
fn assert_targets_resolve(fixture: &Fixture, reply: &Reply) {
    let mut targets: Vec<String> = reply.values();
    targets.sort();
    for target in targets.iter().map(|value| value.rsplit(' ').next().unwrap()) {
        let glue: Vec<String> = reply
            .additionals()
            .iter()
            .filter_map(|line| line.strip_prefix(&format!("{target} 0 IN A ")).map(String::from))
            .collect();
        assert_eq!(glue.len(), 1, "{target} has one glue record");
        assert_eq!(fixture.query(target, A).values(), glue, "{target}");
    }
}

fn assert_nxdomain(fixture: &Fixture, name: &str) {
    for kind in [A, Aaaa, Srv, Other(15)] {
        let reply = fixture.query(name, kind);
        assert_eq!((reply.status().as_str(), reply.flags().as_str()), ("NXDOMAIN", "qr aa rd"));
        assert_eq!(reply.authorities(), [SOA], "{name}");
        assert_eq!(reply.answers().len() + reply.additionals().len(), 0, "{name}");
    }
}

#[test]
fn resolves_services_in_named_tenancy() {
    let fixture = multi_tenant_fixture();
    for (suffix, expected) in [
        ("", "10.0.0.1"),
        (".default.ns", "10.0.0.1"),
        (".default.ap", "10.0.0.1"),
        (".default.ns.default.ap.dc1.dc", "10.0.0.1"),
        (".dc1", "10.0.0.1"),
        (".dev.ns", "10.0.0.2"),
        (".dc1.dc.DEV.NS", "10.0.0.2"),
        (".dev.dc1", "10.0.0.2"),
        (".dev.ns.default.ap", "10.0.0.2"),
        (".team.ap", "10.0.0.3"),
        (".Team.Ap.dc1.dc", "10.0.0.3"),
        (".dev.ns.team.ap", "10.0.0.4"),
        (".team.ap.dc1.dc.dev.ns", "10.0.0.4"),
    ] {
        for name in ["web.service", "v1.web.service", "_web._tcp.service", "_web._v1.service"] {
            let name = format!("{name}{suffix}.consul");
            let reply = fixture.query(&name, A);
            assert_eq!(reply.answers(), [format!("{name}. 0 IN A {expected}")]);
            assert_eq!(reply.flags(), "qr aa rd");
        }
        let implicit = fixture.query(&format!("_web._tcp{suffix}.consul"), Srv);
        let address = implicit.additionals().remove(0);
        assert!(address.ends_with(&format!(" IN A {expected}")), "{suffix}: {address}");
    }
    for name in ["v2.web.service.dev.ns.team.ap.consul", "web.service.team.ap.dc2.dc.consul"] {
        assert_eq!(fixture.query(name, A).status(), "NXDOMAIN", "{name}");
    }
}

#[test]
fn resolves_nodes_in_named_partition() {
    let fixture = multi_tenant_fixture();
    for (name, expected) in [
        ("n1.node.consul", "10.0.0.1"),
        ("n2.node.default.ns.default.ap.consul", "10.0.0.2"),
        ("n3.node.team.ap.consul", "10.0.0.3"),
        ("N4.node.TEAM.ap.dc1.dc.consul", "10.0.0.4"),
    ] {
        assert_eq!(fixture.query(name, A).values(), [expected], "{name}");
    }
    assert_eq!(fixture.query("n4.node.team.ap.consul", Txt).values(), ["\"k=v\""]);
    for name in ["n3.node.consul", "n1.node.team.ap.consul", "n3.node.team.ap.dc2.dc.consul"] {
        assert_eq!(fixture.query(name, A).status(), "NXDOMAIN", "{name}");
    }
    // Nodes are never in a non-default namespace, even one that exists.
    assert_nxdomain(&fixture, "n2.node.dev.ns.consul");
}

#[test]
fn unknown_partition_or_namespace_is_nxdomain() {
    let fixture = multi_tenant_fixture();
    for suffix in ["absent.ap", "absent.ns", "absent.ns.team.ap", "dev.ns.absent.ap", "group.sg"] {
        for name in
            ["web.service", "web.connect", "web.virtual", "web.ingress", "_web._tcp.service"]
        {
            assert_nxdomain(&fixture, &format!("{name}.{suffix}.consul"));
        }
    }
    assert_nxdomain(&fixture, "n1.node.absent.ap.consul");
    assert_nxdomain(&fixture, "n1.node.absent.ap.dc1.dc.consul");
    assert_nxdomain(&fixture, "web.virtual.absent.ap.east.peer.consul");
    // The tenancy exists, but the service is not registered in it.
    assert_nxdomain(&fixture, "absent.service.dev.ns.team.ap.consul");
}

#[test]
fn srv_targets_include_partition_and_resolve() {
    let mut fixture = multi_tenant_fixture();
    for (name, target) in [
        ("web.service.consul", "n1.node.dc1.consul."),
        ("web.service.dev.ns.consul", "n2.node.dc1.consul."),
        ("web.service.team.ap.consul", "n3.node.team.ap.dc1.dc.consul."),
        ("web.service.dev.ns.team.ap.CONSUL", "n4.node.team.ap.dc1.dc.CONSUL."),
    ] {
        let reply = fixture.query(name, Srv);
        assert_eq!(reply.values(), [format!("1 1 8080 {target}")]);
        assert_targets_resolve(&fixture, &reply);
    }
    let texts = fixture.query("web.service.dev.ns.team.ap.consul", Srv).additionals();
    assert_eq!(texts[1], "n4.node.team.ap.dc1.dc.consul. 0 IN TXT \"k=v\"");
    // An SRV target of the form `<hex>.addr…` does not include the partition.
    fixture.register_in("team", "default", &Instance::new("n3", "10.0.0.3", "own", "10.1.0.3"));
    let with_address = fixture.query("own.service.team.ap.consul", Srv);
    assert_eq!(with_address.values(), ["1 1 8080 0a010003.addr.dc1.consul."]);
    assert_targets_resolve(&fixture, &with_address);
}

#[test]
fn partition_defaults_to_agent_partition() {
    let mut fixture = multi_tenant_fixture();
    fixture.register(&Instance::new("s1", "10.0.0.9", "consul", ""));
    fixture.partition = "team";
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.3"]);
    assert_eq!(fixture.query("web.service.dc1.consul", A).values(), ["10.0.0.3"]);
    assert_eq!(fixture.query("web.service.dev.ns.consul", A).values(), ["10.0.0.4"]);
    assert_eq!(fixture.query("web.service.default.ap.consul", A).values(), ["10.0.0.1"]);
    assert_eq!(fixture.query("n3.node.consul", A).values(), ["10.0.0.3"]);
    assert_eq!(fixture.query("n1.node.consul", A).status(), "NXDOMAIN");
    for (name, target) in [
        ("web.service.consul", "n3.node.team.ap.dc1.dc.consul."),
        ("web.service.default.ap.consul", "n1.node.default.ap.dc1.dc.consul."),
    ] {
        let reply = fixture.query(name, Srv);
        assert_eq!(reply.values(), [format!("1 1 8080 {target}")]);
        assert_targets_resolve(&fixture, &reply);
    }
    // Servers are in the default partition.
    let servers = fixture.query("consul", Ns);
    assert_eq!(servers.values(), ["s1.node.default.ap.dc1.dc.consul."]);
    assert_targets_resolve(&fixture, &servers);
}

#[test]
fn reverse_lookups_use_agent_partition() {
    let mut fixture = multi_tenant_fixture();
    let with_address = Instance::new("n4", "10.0.0.4", "own", "10.1.0.4");
    fixture.register_in("team", "dev", &with_address);
    fixture.register_in("default", "dev", &Instance::new("n2", "10.0.0.2", "own", "10.1.0.2"));
    let pointers =
        |fixture: &Fixture, last: &str| fixture.query(&format!("{last}.in-addr.arpa"), Ptr);
    assert_eq!(pointers(&fixture, "2.0.0.10").values(), ["n2.node.dc1.consul."]);
    assert_eq!(pointers(&fixture, "2.0.1.10").values(), ["own.service.dev.ns.dc1.dc.consul."]);
    for other in ["3.0.0.10", "4.0.1.10"] {
        assert_eq!(pointers(&fixture, other).status(), "NXDOMAIN", "{other}");
    }
    fixture.partition = "team";
    for (last, pointer, address) in [
        ("3.0.0.10", "n3.node.team.ap.dc1.dc.consul.", "10.0.0.3"),
        ("4.0.1.10", "own.service.dev.ns.team.ap.dc1.dc.consul.", "10.1.0.4"),
    ] {
        assert_eq!(pointers(&fixture, last).values(), [pointer]);
        assert_eq!(fixture.query(pointer, A).values(), [address]);
    }
    assert_eq!(pointers(&fixture, "2.0.0.10").status(), "NXDOMAIN");
}

#[test]
fn peers_are_scoped_to_partition() {
    let mut fixture = multi_tenant_fixture();
    let remote = |node, address| Instance::new(node, address, "web", "");
    fixture.import_into("team", "default", "east", "web", &[remote("far", "10.9.0.1")]);
    // The peer's namespaces need not exist locally.
    fixture.import_into("team", "sales", "west", "web", &[remote("far", "10.9.0.2").port(90)]);
    for name in ["web.service.east.peer.team.ap.consul", "web.service.team.ap.east.peer.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.9.0.1"], "{name}");
    }
    assert_nxdomain(&fixture, "web.service.east.peer.consul");
    assert_nxdomain(&fixture, "web.service.west.peer.team.ap.consul");
    let reply = fixture.query("_web._tcp.sales.ns.west.peer.team.ap.consul", Srv);
    assert_eq!(reply.values(), ["1 1 90 far.node.team.ap.west.peer.consul."]);
    assert_targets_resolve(&fixture, &reply);
    fixture.partition = "team";
    assert_eq!(fixture.query("web.service.east.peer.consul", A).values(), ["10.9.0.1"]);
    assert_eq!(fixture.query("web.service.sales.ns.west.peer.consul", A).values(), ["10.9.0.2"]);
    assert_eq!(fixture.query("web.service.east.peer.default.ap.consul", A).status(), "NXDOMAIN");
}

#[test]
fn connect_and_virtual_lookups_respect_tenancy() {
    let mut fixture = multi_tenant_fixture();
    fixture.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
    let proxy =
        |node, address| Instance::new(node, address, "web-sidecar-proxy", "").proxy_for("web");
    let (local, dev) = (proxy("n1", "10.0.0.1"), proxy("n4", "10.0.0.4"));
    fixture.register(&local);
    fixture.register_in("team", "dev", &dev);
    assert_eq!(fixture.query("web.connect.consul", A).values(), ["10.0.0.1"]);
    assert_eq!(fixture.query("web.connect.dev.ns.team.ap.consul", A).values(), ["10.0.0.4"]);
    assert_eq!(fixture.query("web.connect.team.ap.consul", A).status(), "NXDOMAIN");
    assert_eq!(fixture.query("web.virtual.consul", A).values(), ["240.0.0.1"]);
    assert_eq!(fixture.query("web.virtual.dev.ns.team.ap.consul", A).values(), ["240.0.0.2"]);
    // The tenancy exists, but the service has no virtual IP in it.
    let empty_reply = fixture.query("web.virtual.team.ap.consul", A);
    assert_eq!((empty_reply.status().as_str(), empty_reply.answers().len()), ("NOERROR", 0));
}

#[test]
fn targets_resolve_when_tenancy_is_named_like_keyword() {
    let mut fixture = Fixture::new();
    fixture.partition("node");
    fixture.namespace("node", "service");
    let web = Instance::new("n1", "10.0.0.1", "web", "");
    fixture.register_in("node", "service", &web);
    let reply = fixture.query("web.service.service.ns.node.ap.consul", Srv);
    assert_eq!(reply.values(), ["1 1 8080 n1.node.node.ap.dc1.dc.consul."]);
    assert_targets_resolve(&fixture, &reply);
    fixture.import("node", "web", &[Instance::new("far", "10.9.0.1", "web", "")]);
    let reply = fixture.query("web.service.node.peer.consul", Srv);
    assert_eq!(reply.values(), ["1 1 8080 far.node.node.peer.consul."]);
    assert_targets_resolve(&fixture, &reply);
}

#[test]
fn follows_cnames_across_partitions() {
    let mut fixture = multi_tenant_fixture();
    let host = "web.service.dev.ns.team.ap.consul";
    fixture.register(&Instance::new("n1", "10.0.0.1", "front", host));
    let expected =
        [format!("front.service.consul. 0 IN CNAME {host}."), format!("{host}. 0 IN A 10.0.0.4")];
    assert_eq!(fixture.query("front.service.consul", A).answers(), expected);
}

#[test]
fn workload_has_its_own_defaults_and_another_resolver() {
    let mut fixture = multi_tenant_fixture();
    fixture.register_in("team", "default", &Instance::new("n3", "10.0.0.3", "db", "10.1.0.1"));
    fixture.workload = Some(model::Tenancy { partition: "team".into(), namespace: "dev".into() });
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.4"]);
    assert_eq!(fixture.query("web.service.default.ns.consul", A).values(), ["10.0.0.3"]);
    assert_targets_resolve(&fixture, &fixture.query("web.service.consul", Srv));
    let names = fixture.query("1.0.1.10.in-addr.arpa", Ptr).values();
    assert_eq!(names, ["db.service.default.ns.team.ap.dc1.dc.consul."]);
    assert_eq!(fixture.query("9.9.9.10.in-addr.arpa", Ptr).status(), "REFUSED");
    assert_eq!(fixture.query("db.default.svc.cluster.local", A).status(), "REFUSED");
}
