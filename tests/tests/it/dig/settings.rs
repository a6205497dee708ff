//! Tests for `dns_config`, `domain` and `alt_domain`.

use product_tests::scratch::Scratch;

use super::{Resolver, catalog::Catalog};

#[test]
fn honors_domain_ttl_soa_and_health_settings() {
    let scratch = Scratch::new("dig-settings").unwrap();
    let settings = r#"
domain = "Corp.Example"
alt_domain = "alt."
translate_wan_addrs = true
dns_config {
  node_ttl = "8s"
  service_ttl { "web" = "5s", "s*" = "6s", "six-*" = "7s", "*" = "9s" }
  soa { refresh = 1, retry = 2, expire = 3, min_ttl = 4 }
  only_passing = true
  enable_additional_node_meta_txt = false
  allow_stale = false
  max_stale = "10s"
  use_cache = true
  cache_max_age = "1s"
}
"#;
    let resolver = Resolver::start(&scratch, "server-1", "dc1", settings);
    let catalog = Catalog::randomized();
    catalog.register(&resolver.agent);
    resolver.assert_table(&catalog, include_str!("alternative.table"));
    // This query is omitted from the table of expected responses because it times out against
    // Consul.
    assert_eq!(resolver.dig("web.service.dc2.alt A").status, "NXDOMAIN");
}

#[test]
fn a_record_limit_caps_shuffled_addresses() {
    let scratch = Scratch::new("dig-limit").unwrap();
    let extra_hcl = "dns_config { a_record_limit = 2 }";
    let resolver = Resolver::start(&scratch, "server-1", "dc1", extra_hcl);
    Catalog::randomized().register_many(&resolver.agent, "many", 20, true);
    let mut addresses = std::collections::BTreeSet::new();
    for _ in 0..20 {
        let reply = resolver.dig("many.service.consul A +tcp");
        assert_eq!((reply.answer.len(), reply.flags.as_str()), (2, "qr aa rd"));
        addresses.extend(reply.answer);
    }
    assert!(addresses.len() > 4, "the answers are not shuffled: {addresses:?}");
    assert_eq!(
        resolver.dig("many.service.consul SRV +tcp").answer.len(),
        20,
        "the limit applies only to address records"
    );
}
