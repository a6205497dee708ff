//! Tests of DNS names with partitions and namespaces. They do not apply to Consul CE.

use product_tests::agent::Agent;
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;

use super::{Resolver, catalog::Catalog};

/// Creates the partition `team`, and a namespace `dev` in both `default` and `team`. Registers
/// `web` in all four combinations of partition and namespace.
fn seed_tenancies(agent: &Agent) -> Catalog {
    for (path, body) in [
        ("/v1/partition", r#"{ "Name": "team" }"#),
        ("/v1/namespace?partition=default", r#"{ "Name": "dev" }"#),
        ("/v1/namespace?partition=team", r#"{ "Name": "dev" }"#),
    ] {
        agent.request_json("PUT", path, body).unwrap();
    }
    let catalog = Catalog::randomized();
    let tenancies =
        [["default", "default"], ["default", "dev"], ["team", "default"], ["team", "dev"]];
    for (tenancy, (node, number)) in
        tenancies.into_iter().zip([("n1", 1), ("n2", 2), ("n3", 3), ("n4", 4)])
    {
        catalog.register_in(agent, tenancy, node, number);
    }
    catalog
}

#[test]
fn resolves_partition_and_namespace_labels() {
    let scratch = Scratch::new("dig-tenancy").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let catalog = seed_tenancies(&resolver.agent);
    resolver.assert_table(&catalog, include_str!("tenancy.table"));
    // A deleted namespace no longer resolves.
    resolver.agent.request_json("DELETE", "/v1/namespace/dev?partition=team", "").unwrap();
    let result = poll::until(WAIT_TIMEOUT, || {
        match resolver.dig("web.virtual.dev.ns.team.ap.consul A").status {
            result if result == "NXDOMAIN" => Ok(()),
            result => Err(result),
        }
    });
    assert_eq!(result, Ok(()));
    assert_eq!(resolver.dig("web.service.dev.ns.consul A").status, "NOERROR", "another's");
}

#[test]
fn defaults_to_the_agents_partition() {
    let scratch = Scratch::new("dig-partition").unwrap();
    let resolver = Resolver::launch(&scratch, "server-1", "dc1", "partition = \"team\"");
    let catalog = seed_tenancies(&resolver.agent);
    let result =
        poll::until(WAIT_TIMEOUT, || match resolver.dig("server-1.node.consul A").status {
            result if result == "NOERROR" => Ok(()),
            result => Err(result),
        });
    assert_eq!(result, Ok(()), "the agent's node should resolve in its own partition");
    resolver.assert_table(&catalog, include_str!("partition.table"));
}
