//! End-to-end tests of every lookup form.

use std::time::Duration;

use dns::{
    RecordType::{A, Aaaa, Any, Other, Ptr, Soa, Srv, Txt},
    Transport,
};
use state::{APPLY_VERSION, Command};

use crate::{
    fixture::{Fixture, Instance},
    reply::Edns,
};

const SOA: &str = "consul. 0 IN SOA ns.consul. hostmaster.consul. 1795381589 3600 600 86400 0";

fn sample_catalog() -> Fixture {
    let mut fixture = Fixture::new();
    fixture.register(&Instance::new("n1", "10.0.0.1", "web", "10.1.0.1").tags(&["v1", "v1.2"]));
    fixture.register(&Instance::new("n2.rack", "10.0.0.2", "web", "").port(81).tags(&["V2"]));
    let east = Instance::new("far", "10.9.0.1", "web", "10.9.0.2").tags(&["v1"]).port(90);
    fixture.import("east", "web", &[east]);
    fixture
}

#[test]
fn resolves_local_services() {
    let fixture = sample_catalog();
    for name in [
        "web.service.consul",
        "web.service.dc1.consul",
        "web.service.DC1.consul",
        "web.service.dc1.dc.consul",
        "WEB.Service.Consul",
        "_web._tcp.service.consul",
    ] {
        let reply = fixture.query(name, A);
        assert_eq!((reply.status().as_str(), reply.flags().as_str()), ("NOERROR", "qr aa rd"));
        assert_eq!(reply.values(), ["10.0.0.2", "10.1.0.1"], "{name}");
        // The answer preserves the client's letter case.
        assert!(reply.answers().iter().all(|line| line.starts_with(&format!("{name}. "))));
    }
    for name in ["_web._tcp.consul", "_web._tcp.dc1.consul", "_web._tcp.service.consul"] {
        let expected = ["1 1 8080 0a010001.addr.dc1.consul.", "1 1 81 n2.rack.node.dc1.consul."];
        assert_eq!(fixture.query(name, Srv).values(), expected, "{name}");
    }
}

#[test]
fn tag_filter_is_case_insensitive() {
    let fixture = sample_catalog();
    for name in ["v1.web.service.consul", "v1.2.web.service.consul", "_web._v1.service.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.1.0.1"], "{name}");
    }
    assert_eq!(fixture.query("v2.web.service.consul", A).values(), ["10.0.0.2"]);
    assert_eq!(fixture.query("_web._v2.consul", Srv).values(), ["1 1 81 n2.rack.node.dc1.consul."]);
    assert_eq!(fixture.query("v3.web.service.consul", A).status(), "NXDOMAIN");
}

#[test]
fn resolves_imported_services_and_nodes() {
    let fixture = sample_catalog();
    for name in ["web.service.east.peer.consul", "v1.web.service.EAST.peer.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.9.0.2"], "{name}");
    }
    let reply = fixture.query("_web._tcp.east.peer.consul", Srv);
    assert_eq!(
        reply.values(),
        ["1 1 90 0a090002.addr.consul."],
        "the target omits the local datacenter"
    );
    assert_eq!(reply.additionals(), ["0a090002.addr.consul. 0 IN A 10.9.0.2"]);
    assert_eq!(fixture.query("far.node.east.peer.consul", A).values(), ["10.9.0.1"]);
    // A bare label after `service` names a datacenter, not a peer. Imported nodes and services
    // never appear in local lookups.
    assert_eq!(fixture.query("web.service.east.consul", A).status(), "NXDOMAIN");
    assert_eq!(fixture.query("far.node.consul", A).status(), "NXDOMAIN");
    assert_eq!(fixture.query("web.service.west.peer.consul", A).status(), "NXDOMAIN");
}

#[test]
fn unknown_names_are_nxdomain() {
    let fixture = sample_catalog();
    for name in [
        "absent.service.consul",
        "web.service.dc2.consul",
        "web.service.dc1.dc.east.peer.consul",
        "web.service.group.sg.consul",
        "web.service.ns1.ns.consul",
        "web.service.dev.ns.group.sg.consul",
        "web.consul",
        "service.consul",
        "web.ingress.consul",
        "report.query.consul",
        "zz.addr.consul",
        "w\u{e9}b.service.consul",
    ] {
        let reply = fixture.query(name, A);
        assert_eq!((reply.status().as_str(), reply.flags().as_str()), ("NXDOMAIN", "qr aa rd"));
        assert_eq!(reply.authorities(), [SOA], "{name}");
        assert_eq!(reply.answers().len() + reply.additionals().len(), 0);
    }
}

#[test]
fn node_lookup_returns_address_and_metadata() {
    let mut fixture = sample_catalog();
    fixture.config.node_ttl = Duration::from_secs(7);
    fixture.register(
        &Instance::new("meta", "10.0.0.3", "db", "")
            .meta("rfc1035-note", "as = is")
            .meta("long", &"x".repeat(300)),
    );
    assert_eq!(fixture.query("n1.node.consul", A).answers(), ["n1.node.consul. 7 IN A 10.0.0.1"]);
    assert_eq!(fixture.query("n2.rack.node.dc1.consul", A).values(), ["10.0.0.2"]);
    let text = format!("\"long={}\" \"{}\"", "x".repeat(250), "x".repeat(50));
    let texts = [
        format!("meta.node.consul. 7 IN TXT {text}"),
        "meta.node.consul. 7 IN TXT \"as = is\"".into(),
    ];
    assert_eq!(fixture.query("meta.node.consul", A).additionals(), texts);
    assert_eq!(fixture.query("meta.node.consul", Txt).answers(), texts);
    let any = fixture.query("meta.node.consul", Any);
    assert_eq!(any.answers()[0], "meta.node.consul. 7 IN A 10.0.0.3");
    assert_eq!(any.answers()[1..], texts);
    fixture.config.node_meta_txt = false;
    assert_eq!(fixture.query("meta.node.consul", A).additionals(), [""; 0]);
    assert_eq!(
        fixture.query("meta.node.consul", Txt).answers(),
        texts,
        "explicit TXT queries are still answered"
    );
}

#[test]
fn unsupported_record_type_is_nodata() {
    let fixture = sample_catalog();
    for (name, kind) in [
        ("web.service.consul", Aaaa),
        ("web.service.consul", Other(15)),
        ("web.service.consul", Ptr),
    ] {
        let reply = fixture.query(name, kind);
        assert_eq!((reply.status().as_str(), reply.answers().len()), ("NOERROR", 0), "{name}");
        assert_eq!(reply.authorities(), [SOA], "{name}");
    }
}

#[test]
fn node_nodata_has_no_soa() {
    let fixture = sample_catalog();
    for (name, kind) in [
        ("n1.node.consul", Aaaa),
        ("n1.node.consul", Txt),
        ("n1.node.consul", Srv),
        ("n1.node.consul", Other(15)),
        // Nodes never have these record types, so the answer is empty even for a node that does not
        // exist.
        ("absent.node.consul", Srv),
        ("n1.node.dc2.consul", Other(15)),
    ] {
        let reply = fixture.query(name, kind);
        assert_eq!((reply.status().as_str(), reply.answers().len()), ("NOERROR", 0), "{name}");
        assert!(reply.authorities().is_empty(), "{name}");
    }
    assert_eq!(fixture.query("absent.node.consul", Txt).status(), "NXDOMAIN");
    assert_eq!(fixture.query("n1.node.a.b.consul", Srv).status(), "NXDOMAIN", "invalid name form");
}

#[test]
fn service_txt_query_returns_addresses() {
    assert_eq!(
        sample_catalog().query("web.service.consul", Txt).values(),
        ["10.0.0.2", "10.1.0.1"]
    );
}

#[test]
fn lookups_are_case_insensitive() {
    let mut fixture = Fixture::new();
    fixture.register(&Instance::new("Big-Node", "10.0.0.1", "Web", ""));
    for name in ["Web.service.consul", "web.service.consul", "WEB.Service.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.0.0.1"], "{name}");
    }
    for name in ["Big-Node.node.consul", "big-node.node.consul", "BIG-NODE.node.dc1.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.0.0.1"], "{name}");
    }
    let target = "1 1 8080 Big-Node.node.dc1.CONSUL.";
    assert_eq!(
        fixture.query("web.service.CONSUL", Srv).values(),
        [target],
        "the node name keeps its registered case"
    );
}

#[test]
fn connect_lookup_returns_proxies() {
    let mut fixture = sample_catalog();
    let proxy =
        Instance::new("n1", "10.0.0.1", "web-sidecar-proxy", "").port(21000).proxy_for("web");
    fixture.register(&proxy);
    for name in ["web.connect.consul", "web.connect.dc1.consul", "web.connect.east.peer.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["10.0.0.1"], "{name}");
    }
    let srv = fixture.query("web.connect.consul", Srv);
    assert_eq!(srv.values(), ["1 1 21000 n1.node.dc1.consul."]);
    assert_eq!(fixture.query("db.connect.consul", A).status(), "NXDOMAIN");
    assert_eq!(fixture.query("web.connect.dc2.consul", A).status(), "NXDOMAIN");
}

#[test]
fn virtual_lookup_has_no_address_for_another_port() {
    let mut fixture = sample_catalog();
    fixture.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
    let ports = |other: &str| -> Vec<_> {
        let port = |name: &str, default| model::catalog::ServicePort {
            name: name.into(),
            port: 8080,
            default,
        };
        vec![port("http", true), port(other, false)]
    };
    let proxy = || Instance::new("n1", "10.0.0.1", "api-sidecar-proxy", "").proxy_for("api");
    let mut local = proxy();
    local.service.proxy.local_service_ports = ports("grpc");
    let mut application = Instance::new("n1", "10.0.0.1", "api", "");
    application.service.ports = ports("metrics");
    let mut imported = proxy();
    imported.service.meta.insert(model::mesh::port::PORTS_META.into(), "grpc,http".into());
    fixture.register(&local);
    fixture.register(&application);
    fixture.import("east", "api-sidecar-proxy", &[imported]);
    for (name, has_address) in [
        ("api.virtual", true),
        ("http.api.virtual", true),
        ("unlisted.api.virtual", true),
        ("GRPC.api.virtual", false),
        ("metrics.api.virtual", false),
        ("api.virtual.east", true),
        ("grpc.api.virtual.east", false),
    ] {
        let reply = fixture.query(&format!("{name}.consul"), A);
        let expected = if has_address { ("NOERROR", 1) } else { ("NXDOMAIN", 0) };
        assert_eq!((reply.status().as_str(), reply.answers().len()), expected, "{name}");
    }
}

/// Covers mesh/E-18.
#[test]
fn virtual_lookup_returns_virtual_ip() {
    let mut fixture = sample_catalog();
    fixture.apply(Command::RaiseApplyVersion { version: APPLY_VERSION });
    fixture.config.node_ttl = Duration::from_secs(9);
    let proxy = |node, service: &str| {
        let name = format!("{service}-sidecar-proxy");
        Instance::new(node, "10.0.0.1", &name, "").proxy_for(service)
    };
    fixture.register(&proxy("n1", "web").status("critical"));
    fixture.import("east", "web-sidecar-proxy", &[proxy("far", "web")]);
    assert_eq!(
        fixture.query("web.virtual.consul", A).answers(),
        ["web.virtual.consul. 9 IN A 240.0.0.1"],
        "the virtual IP is returned regardless of health"
    );
    for name in ["web.virtual.east.consul", "web.virtual.east.peer.consul"] {
        assert_eq!(fixture.query(name, A).values(), ["240.0.0.2"], "{name}");
    }
    let other = fixture.query("web.virtual.consul", Aaaa);
    assert_eq!(
        other.answers(),
        ["web.virtual.consul. 9 IN A 240.0.0.1"],
        "the A record is returned for any query type"
    );
    assert_eq!(
        fixture.query("WEB.Virtual.CONSUL", A).answers()[0].split(' ').next(),
        Some("web.virtual.CONSUL.")
    );
    for name in ["absent.virtual.consul", "web.virtual.west.consul", "web.virtual.west.peer.consul"]
    {
        let reply = fixture.query(name, A);
        assert_eq!((reply.status().as_str(), reply.flags().as_str()), ("NOERROR", "qr aa rd"));
        assert_eq!(reply.answers().len() + reply.authorities().len(), 0, "{name}");
    }
}

#[test]
fn addr_lookup_decodes_hex_address() {
    let mut fixture = Fixture::new();
    fixture.config.node_ttl = Duration::from_secs(3);
    let ipv4_name = "0a00002a.addr.dc1.consul";
    assert_eq!(fixture.query(ipv4_name, A).answers(), [format!("{ipv4_name}. 3 IN A 10.0.0.42")]);
    assert_eq!(fixture.query(ipv4_name, Any).values(), ["10.0.0.42"]);
    let other = fixture.query(ipv4_name, Aaaa);
    assert_eq!((other.status().as_str(), other.answers().len()), ("NOERROR", 0));
    assert_eq!(other.additionals(), [format!("{ipv4_name}. 3 IN A 10.0.0.42")]);
    let ipv6_name = "20010db8000000000000000000000001.addr.consul";
    assert_eq!(fixture.query(ipv6_name, Aaaa).values(), ["2001:db8::1"]);
    let upper = fixture.query("0A00002A.ADDR.Consul", A);
    assert_eq!(upper.answers(), ["0a00002a.addr.Consul. 3 IN A 10.0.0.42"]);
}

#[test]
fn reverse_lookup_returns_ptr() {
    let mut fixture = sample_catalog();
    let ptr = |fixture: &Fixture, name: &str| fixture.query(name, Ptr);
    let node = ptr(&fixture, "1.0.0.10.in-addr.arpa");
    assert_eq!(node.answers(), ["1.0.0.10.in-addr.arpa. 0 IN PTR n1.node.dc1.consul."]);
    assert_eq!(node.flags(), "qr aa rd");
    assert_eq!(ptr(&fixture, "1.0.1.10.IN-ADDR.arpa").values(), ["web.service.dc1.consul."]);
    fixture.register(&Instance::new("n6", "2001:db8::1", "six", ""));
    let ipv6_name = format!("1.{}8.b.d.0.1.0.0.2.ip6.arpa", "0.".repeat(23));
    assert_eq!(ptr(&fixture, &ipv6_name).values(), ["n6.node.dc1.consul."]);
    assert_eq!(
        fixture.query("1.0.0.10.in-addr.arpa", A).values(),
        ["n1.node.dc1.consul."],
        "the PTR record is returned for any query type"
    );
    let soa = fixture.query("1.0.0.10.in-addr.arpa", Soa);
    assert_eq!((soa.answers().len(), soa.authorities()), (1, vec![SOA.into()]));
    let absent = fixture.query("99.0.0.10.in-addr.arpa", Soa);
    assert_eq!((absent.status().as_str(), absent.authorities().len()), ("NXDOMAIN", 1), "once");
    for name in ["99.0.0.10.in-addr.arpa", "1.0.9.10.in-addr.arpa", "arpa", "x.arpa"] {
        let reply = ptr(&fixture, name);
        assert_eq!((reply.status().as_str(), reply.authorities()), ("NXDOMAIN", vec![SOA.into()]));
    }
}

#[test]
fn nxdomain_hints_at_similar_service_name() {
    let mut fixture = Fixture::new();
    fixture.import("cluster-a", "web", &[Instance::new("far", "10.9.0.1", "web", "")]);
    fixture.register(&Instance::new("n1", "10.0.0.1", "db", "").status("critical"));
    fixture.register(&Instance::new("n2", "10.0.0.2", "api", ""));
    let hint = |name: &str| {
        let reply = fixture.query_with(name, A, Edns::Size(1232), Transport::Udp);
        assert_eq!(reply.status(), "NXDOMAIN", "{name}");
        reply.hint()
    };
    for guess in [
        "web.cluster-a.consul",
        "web.service.cluster-a.consul",
        "Web.cluster-a.peer.consul",
        "web.peer.cluster-a.consul",
        "cluster-a.web.service.consul",
    ] {
        let expected = "did you mean web.service.cluster-a.peer.consul?";
        assert_eq!(hint(guess).as_deref(), Some(expected), "{guess}");
    }
    assert_eq!(hint("api.consul").as_deref(), Some("did you mean api.service.consul?"));
    assert_eq!(hint("db.service.consul").as_deref(), Some("no instance of db is healthy"));
    for unrelated in ["web.consul", "x.cluster-a.consul", "a.b.c.d.consul", "service.consul"] {
        assert_eq!(hint(unrelated), None, "{unrelated}");
    }
    let plain = fixture.query_with("web.cluster-a.consul", A, Edns::None, Transport::Udp);
    assert!(plain.message.edns.is_none());
}
