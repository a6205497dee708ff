//! Tests of intentional differences from Consul's DNS behavior. These tests fail against a Consul
//! binary.

use product_tests::scratch::Scratch;

use super::{Resolver, catalog::Catalog};

#[test]
fn always_echoes_edns_and_rejects_unknown_versions() {
    let scratch = Scratch::new("dig-edns").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let catalog = Catalog::randomized();
    catalog.register_many(&resolver.agent, "many", 60, true);
    let expected = "version: 0, flags:; udp: 1232";
    for question in [
        // This query gets a truncated response with additional address records.
        "many.service.consul SRV +bufsize=1232 +ignore",
        "absent.service.consul A +bufsize=1232",
        "www.example A +bufsize=1232",
    ] {
        assert_eq!(resolver.dig(question).edns, expected, "{question}");
    }
    let unknown = resolver.dig("many.service.consul A +edns=1 +noednsneg");
    assert_eq!((unknown.status.as_str(), unknown.answer.len()), ("BADVERS", 0));
    let small = resolver.dig("absent.service.consul A +bufsize=100");
    assert_eq!(small.edns, "version: 0, flags:; udp: 512");
}

#[test]
fn names_and_classes_that_differ_from_consul() {
    let scratch = Scratch::new("dig-better").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "alt_domain = \"alt\"");
    let catalog = Catalog::randomized();
    catalog.register(&resolver.agent);
    resolver.assert_table(&catalog, include_str!("better.table"));
}
