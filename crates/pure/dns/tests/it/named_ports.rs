//! Named port lookups (`<service>.service.<port>.port`) for multi-port services.

use dns::RecordType::{A, Srv};
use model::catalog::ServicePort;

use crate::fixture::{Fixture, Instance};

/// Builds an instance of the service `shop`. The first of `ports` is the default port.
fn shop_instance(node: &str, address: &str, ports: &[(&str, u16)]) -> Instance {
    let mut instance = Instance::new(node, address, "shop", "").tags(&["v1"]).port(ports[0].1);
    let to_service_port = |&(name, port): &(&str, u16)| ServicePort {
        name: name.into(),
        port,
        default: name == ports[0].0,
    };
    instance.service.ports = ports.iter().map(to_service_port).collect();
    instance
}

#[test]
fn port_name_selects_instances_and_srv_port() {
    let mut fixture = Fixture::new();
    fixture.register(&shop_instance(
        "n1",
        "10.0.0.1",
        &[("http", 80), ("metrics", 9102), ("query", 7)],
    ));
    fixture.register(&shop_instance("n2", "10.0.0.2", &[("http", 81)]));
    let default = ["1 1 80 n1.node.dc1.consul.", "1 1 81 n2.node.dc1.consul."];
    assert_eq!(fixture.query("shop.service.consul", Srv).values(), default);
    assert_eq!(fixture.query("shop.service.http.port.consul", Srv).values(), default);
    for name in [
        "shop.service.metrics.port.consul",
        "v1.shop.service.Metrics.PORT.consul",
        "_shop._tcp.service.metrics.port.consul",
        "shop.service.metrics.port.dc1.consul",
        "shop.service.metrics.port.default.ns.dc1.dc.consul",
        "shop.service.dc1.dc.metrics.port.consul",
    ] {
        assert_eq!(fixture.query(name, Srv).values(), ["1 1 9102 n1.node.dc1.consul."], "{name}");
    }
    assert_eq!(fixture.query("shop.service.metrics.port.consul", A).values(), ["10.0.0.1"]);
    let keyword_port = fixture.query("shop.service.query.port.consul", Srv);
    assert_eq!(keyword_port.values(), ["1 1 7 n1.node.dc1.consul."]);
    for name in [
        "shop.service.grpc.port.consul",
        "shop.service.http.port.http.port.consul",
        "n1.node.http.port.consul",
    ] {
        assert_eq!(fixture.query(name, A).status(), "NXDOMAIN", "{name}");
    }
}

#[test]
fn wan_address_translates_only_default_port() {
    let mut fixture = Fixture::new();
    fixture.translate_wan = true;
    let instance = shop_instance("n1", "10.0.0.1", &[("http", 80), ("metrics", 9102)]);
    fixture.import("east", "shop", &[instance.with_tagged_address("wan", "192.0.2.1", 8443)]);
    for (name, port) in [("http", 8443), ("metrics", 9102)] {
        let records =
            fixture.query(&format!("shop.service.{name}.port.east.peer.consul"), Srv).values();
        assert!(records[0].starts_with(&format!("1 1 {port} ")), "{records:?}");
    }
}
