//! Service records: health filtering, weights, ordering, deduplication, limits and TTLs.

use std::{collections::BTreeSet, time::Duration};

use dns::RecordType::{A, Any, Srv};

use crate::fixture::{Fixture, Instance};

fn web_instance(node: &str, address: &str) -> Instance {
    Instance::new(node, address, "web", "")
}

#[test]
fn health_filters_instances_and_sets_weights() {
    let mut fixture = Fixture::new();
    fixture.register(&web_instance("n1", "10.0.0.1").weights(10, 3));
    fixture.register(&web_instance("n2", "10.0.0.2").weights(10, 3).status("warning"));
    fixture.register(&web_instance("n3", "10.0.0.3").weights(10, 3).status("critical"));
    fixture.register(&web_instance("n4", "10.0.0.4").weights(10, 3).status("maintenance"));
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.1", "10.0.0.2"]);
    let expected = ["1 10 8080 n1.node.dc1.consul.", "1 3 8080 n2.node.dc1.consul."];
    assert_eq!(fixture.query("web.service.consul", Srv).values(), expected);
    fixture.config.only_passing = true;
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.1"]);

    let mut fixture = Fixture::new();
    fixture.register(&web_instance("n1", "10.0.0.1").status("critical"));
    assert_eq!(fixture.query("web.service.consul", A).status(), "NXDOMAIN", "no healthy instance");
}

#[test]
fn deduplicates_endpoints() {
    let mut fixture = Fixture::new();
    fixture.register(&web_instance("n1", "10.0.0.1").id("a").port(80).meta("k", "v"));
    fixture.register(&web_instance("n1", "10.0.0.1").id("b").port(81).meta("k", "v"));
    fixture.register(&web_instance("n1", "10.0.0.1").id("c").port(81).meta("k", "v"));
    assert_eq!(fixture.query("web.service.consul", A).values(), ["10.0.0.1"]);
    let reply = fixture.query("web.service.consul", Srv);
    assert_eq!(reply.values(), ["1 1 80 n1.node.dc1.consul.", "1 1 81 n1.node.dc1.consul."]);
    assert_eq!(
        reply.additionals(),
        ["n1.node.dc1.consul. 0 IN A 10.0.0.1", "n1.node.dc1.consul. 0 IN TXT \"k=v\""],
        "additional records are deduplicated"
    );
    assert_eq!(fixture.query("web.service.consul", Any).values(), ["10.0.0.1"], "no metadata");
}

#[test]
fn seed_determines_record_order() {
    let mut fixture = Fixture::new();
    for n in 1..=8 {
        fixture.register(&web_instance(&format!("n{n}"), &format!("10.0.0.{n}")));
    }
    let mut orders = BTreeSet::new();
    let mut first = BTreeSet::new();
    for seed in 0..64 {
        fixture.seed = seed;
        let order = fixture.query("web.service.consul", A).answers();
        assert_eq!(
            order,
            fixture.query("web.service.consul", A).answers(),
            "the same seed must give the same order"
        );
        first.insert(order[0].clone());
        orders.insert(order);
    }
    assert!(orders.len() > 60, "{}", orders.len());
    assert_eq!(first.len(), 8, "every instance is eventually first");
}

#[test]
fn a_record_limit_does_not_apply_to_srv() {
    let mut fixture = Fixture::new();
    fixture.config.a_record_limit = 2;
    for n in 1..=5 {
        fixture.register(&web_instance(&format!("n{n}"), &format!("10.0.0.{n}")));
    }
    assert_eq!(fixture.query("web.service.consul", A).answers().len(), 2);
    assert_eq!(fixture.query("web.service.consul", Srv).answers().len(), 5);
    fixture.register(&Instance::new("n6", "2001:db8::1", "web", ""));
    assert_eq!(
        fixture.query("web.service.consul", dns::RecordType::Aaaa).values(),
        ["2001:db8::1"],
        "addresses of the other family do not count against the limit"
    );
}

#[test]
fn service_ttl_prefers_exact_then_longest_prefix() {
    let mut fixture = Fixture::new();
    for (pattern, seconds) in [("*", 1), ("web*", 2), ("web-a*", 3), ("web-api", 4)] {
        fixture.config.service_ttl.insert(pattern.into(), Duration::from_secs(seconds));
    }
    for (service, ttl) in [("db", 1), ("web", 2), ("web-app", 3), ("web-api", 4)] {
        fixture.register(&Instance::new("n1", "10.0.0.1", service, ""));
        let reply = fixture.query(&format!("{service}.service.consul"), A);
        assert_eq!(reply.message.answers[0].ttl, ttl, "{service}");
    }
    let srv = fixture.query("web.service.consul", Srv);
    assert_eq!((srv.message.answers[0].ttl, srv.message.additionals[0].ttl), (2, 2));
    fixture.config.service_ttl.clear();
    fixture.config.service_ttl.insert("web".into(), Duration::MAX);
    assert_eq!(
        fixture.query("web.service.consul", A).message.answers[0].ttl,
        i32::MAX.cast_unsigned()
    );
}

#[test]
fn invalid_node_name_uses_addr_target() {
    let mut fixture = Fixture::new();
    let (long, empty) = ("x".repeat(64), "a..b");
    fixture.register(&web_instance(&long, "10.0.0.1").meta("k", "v"));
    fixture.register(&web_instance(empty, "10.0.0.2"));
    let reply = fixture.query("web.service.consul", Srv);
    let targets = ["1 1 8080 0a000001.addr.dc1.consul.", "1 1 8080 0a000002.addr.dc1.consul."];
    assert_eq!(reply.values(), targets);
    assert_eq!(reply.additionals().len(), 2, "no TXT records for an invalid node name");
}
