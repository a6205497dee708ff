//! Runs the real `dig` against live agents and compares its output with tables of expected
//! responses. Except where noted, Consul also passes these tests. Set `CONSUL_BINARY` to run them
//! against Consul.

mod better;
mod catalog;
mod queries;
mod recursor;
mod settings;
mod sizes;
mod table;
mod tenancy;

use product_tests::agent::{Agent, AgentSpec};
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use product_tests::{dig, ports, prerequisite};

use crate::consul_binary;
use crate::peers::Cluster;
use catalog::Catalog;
use recursor::Recursor;

/// An agent with DNS enabled.
struct Resolver {
    agent: Agent,
    port: u16,
}

impl Resolver {
    /// Starts an agent and waits until its node and metadata are in the catalog.
    fn start(scratch: &Scratch, node: &str, datacenter: &str, extra_hcl: &str) -> Self {
        let resolver = Self::launch(scratch, node, datacenter, extra_hcl);
        let is_registered = |rows: &serde_json::Value| {
            rows[0]["Node"] == node && rows[0]["NodeMeta"]["rack"] == "r7"
        };
        resolver.agent.wait_for(
            "/v1/catalog/service/consul",
            "the node is registered",
            is_registered,
        );
        resolver
    }

    /// Starts an agent and waits for a leader.
    fn launch(scratch: &Scratch, node: &str, datacenter: &str, extra_hcl: &str) -> Self {
        prerequisite::program("dig");
        let mut spec = AgentSpec::new(&consul_binary(), node, datacenter);
        spec.extra_hcl = format!("node_meta {{ rack = \"r7\" }}\n{extra_hcl}");
        let port = ports::free_port();
        spec.dns_port = Some(port);
        let agent = Agent::start(scratch, spec).unwrap_or_else(|error| panic!("{error}"));
        Self { agent, port }
    }

    fn dig(&self, question: &str) -> dig::Reply {
        dig::query(self.port, question).unwrap_or_else(|error| panic!("{error}"))
    }

    /// Runs every query in a table and asserts that it gets the expected response.
    fn assert_table(&self, catalog: &Catalog, table: &str) {
        let failures: Vec<String> = table::parse_rows(table)
            .iter()
            .filter_map(|row| row.check(&self.dig(&row.question(catalog)), catalog).err())
            .collect();
        assert!(failures.is_empty(), "{} queries failed:\n{}", failures.len(), failures.join("\n"));
    }
}

#[test]
fn resolves_every_name_form() {
    let scratch = Scratch::new("dig-forms").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let catalog = Catalog::randomized();
    catalog.register(&resolver.agent);
    let tables = [
        include_str!("dig/services.table"),
        include_str!("dig/nodes.table"),
        include_str!("dig/absent.table"),
    ];
    resolver.assert_table(&catalog, &tables.join("\n"));
}

#[test]
fn resolves_imported_services_under_peer_label() {
    let scratch = Scratch::new("dig-peer").unwrap();
    let remote = Resolver::start(&scratch, "far", "dc2", "");
    let local = Resolver::start(&scratch, "near", "dc1", "");
    let catalog = Catalog::randomized();
    catalog.register(&remote.agent);
    let (remote, local) = (
        Cluster { agent: remote.agent, peer: "to-near" },
        (Cluster { agent: local.agent, peer: "cluster-b" }, local.port),
    );
    crate::peers::connect_with_retry(&remote, &local.0);
    let exported = ["web", "six", "ext", "MixedCase", "down"];
    remote.export(&exported);
    for service in exported {
        let path = format!("/v1/health/service/{service}?peer=cluster-b");
        local.0.wait_for(&path, "the service is imported", |rows| {
            rows[0]["Service"]["Service"] == service
        });
    }
    let web = "/v1/health/service/web?peer=cluster-b";
    local.0.wait_for(web, "all instances are imported", |rows| {
        rows.as_array().is_some_and(|rows| rows.len() == 4)
    });
    let local = Resolver { agent: local.0.agent, port: local.1 };
    local.assert_table(&catalog, include_str!("dig/peers.table"));
}

#[test]
fn forwards_external_names_to_recursors() {
    let scratch = Scratch::new("dig-recursors").unwrap();
    let recursor = Recursor::start();
    let dead_port = ports::free_port();
    let extra_hcl = format!(
        "recursors = [\"127.0.0.1:{dead_port}\", \"127.0.0.1:{}\"]\ndns_config {{ recursor_timeout = \"5s\" }}",
        recursor.port()
    );
    let resolver = Resolver::start(&scratch, "server-1", "dc1", &extra_hcl);
    let catalog = Catalog::randomized();
    catalog.register(&resolver.agent);
    resolver.assert_table(&catalog, include_str!("dig/recursors.table"));
    // Local names still resolve after the recursor stops.
    drop(recursor);
    assert_eq!(resolver.dig("www.example A").status, "SERVFAIL");
    assert_eq!(resolver.dig("web.service.consul A").answer.len(), 3);
}

#[test]
fn answers_follow_health_check_status() {
    let scratch = Scratch::new("dig-health").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let body = r#"{ "Name": "web", "Port": 80, "Check": { "TTL": "10m", "Status": "passing" } }"#;
    resolver.agent.request_json("PUT", "/v1/agent/service/register", body).unwrap();
    for (verb, status) in [("pass", "NOERROR"), ("fail", "NXDOMAIN"), ("warn", "NOERROR")] {
        resolver
            .agent
            .request_json("PUT", &format!("/v1/agent/check/{verb}/service:web"), "")
            .unwrap();
        let result =
            poll::until(WAIT_TIMEOUT, || match resolver.dig("web.service.consul A").status {
                result if result == status => Ok(()),
                result => Err(result),
            });
        assert_eq!(result, Ok(()), "after {verb}");
    }
}
