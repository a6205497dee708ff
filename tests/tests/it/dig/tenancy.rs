//! DNS names with partitions and namespaces. These tests do not apply to Consul CE.

use product_tests::agent::Agent;
use product_tests::poll::{self, PATIENCE};
use product_tests::scratch::Scratch;

use super::{Resolver, catalog::Catalog, skipped};

/// Creates the partition `team` and a `dev` namespace in both partitions, and registers `web` in
/// all four tenancies.
fn furnish(agent: &Agent) -> Catalog {
    for (path, body) in [
        ("/v1/partition", r#"{ "Name": "team" }"#),
        ("/v1/namespace?partition=default", r#"{ "Name": "dev" }"#),
        ("/v1/namespace?partition=team", r#"{ "Name": "dev" }"#),
    ] {
        agent.ask("PUT", path, body).unwrap();
    }
    let catalog = Catalog::fresh();
    let places = [["default", "default"], ["default", "dev"], ["team", "default"], ["team", "dev"]];
    for (place, (node, number)) in
        places.into_iter().zip([("n1", 1), ("n2", 2), ("n3", 3), ("n4", 4)])
    {
        catalog.register_in(agent, place, node, number);
    }
    catalog
}

#[test]
fn resolves_partition_and_namespace_labels() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-tenancy").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let catalog = furnish(&resolver.agent);
    resolver.hold(&catalog, include_str!("tenancy.table"));
    // A deleted namespace no longer resolves.
    resolver.agent.ask("DELETE", "/v1/namespace/dev?partition=team", "").unwrap();
    let seen = poll::until(PATIENCE, || {
        match resolver.dig("web.virtual.dev.ns.team.ap.consul A").status {
            seen if seen == "NXDOMAIN" => Ok(()),
            seen => Err(seen),
        }
    });
    assert_eq!(seen, Ok(()));
    assert_eq!(resolver.dig("web.service.dev.ns.consul A").status, "NOERROR", "another's");
}

#[test]
fn defaults_to_the_agents_partition() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-partition").unwrap();
    let resolver = Resolver::launch(&scratch, "server-1", "dc1", "partition = \"team\"");
    let catalog = furnish(&resolver.agent);
    let seen = poll::until(PATIENCE, || match resolver.dig("server-1.node.consul A").status {
        seen if seen == "NOERROR" => Ok(()),
        seen => Err(seen),
    });
    assert_eq!(seen, Ok(()), "the agent is in its partition");
    resolver.hold(&catalog, include_str!("partition.table"));
}
