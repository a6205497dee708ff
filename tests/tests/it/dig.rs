//! Runs the real `dig` against live agents and compares its output with tables. The tables also
//! hold for Consul, selected with `CONSUL_BINARY`.

mod better;
mod catalog;
mod queries;
mod recursor;
mod settings;
mod sizes;
mod table;
mod tenancy;

use product_tests::agent::{Agent, Plan};
use product_tests::poll::{self, PATIENCE};
use product_tests::scratch::Scratch;
use product_tests::{dig, ports, tell};

use crate::consul;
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
    fn start(scratch: &Scratch, node: &str, datacenter: &str, more: &str) -> Self {
        let resolver = Self::launch(scratch, node, datacenter, more);
        let itself = |rows: &serde_json::Value| {
            rows[0]["Node"] == node && rows[0]["NodeMeta"]["rack"] == "r7"
        };
        resolver
            .agent
            .await_json("/v1/catalog/service/consul", PATIENCE, "the node is registered", itself)
            .unwrap_or_else(|why| panic!("{why}"));
        resolver
    }

    /// Starts an agent and waits for a leader.
    fn launch(scratch: &Scratch, node: &str, datacenter: &str, more: &str) -> Self {
        let mut plan = Plan::new(&consul(), node, datacenter);
        plan.more = format!("node_meta {{ rack = \"r7\" }}\n{more}");
        let port = ports::one();
        plan.dns = Some(port);
        let agent = Agent::start(scratch, plan).unwrap_or_else(|why| panic!("{why}"));
        Self { agent, port }
    }

    fn dig(&self, question: &str) -> dig::Reply {
        dig::ask(self.port, question).unwrap_or_else(|why| panic!("{why}"))
    }

    /// Asserts every row of a table.
    fn hold(&self, catalog: &Catalog, table: &str) {
        let wrong: Vec<String> = table::rows(table)
            .iter()
            .filter_map(|row| row.check(&self.dig(&row.question(catalog)), catalog).err())
            .collect();
        assert!(wrong.is_empty(), "{} rows:\n{}", wrong.len(), wrong.join("\n"));
    }
}

/// Returns `true` and prints a notice if `dig` is not installed.
fn skipped() -> bool {
    let absent = !dig::is_present();
    if absent {
        tell("skipped: no dig");
    }
    absent
}

#[test]
fn resolves_every_name_form() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-forms").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let catalog = Catalog::fresh();
    catalog.register(&resolver.agent);
    let tables = [
        include_str!("dig/services.table"),
        include_str!("dig/nodes.table"),
        include_str!("dig/absent.table"),
    ];
    resolver.hold(&catalog, &tables.join("\n"));
}

#[test]
fn resolves_imported_services_under_peer_label() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-peer").unwrap();
    let far = Resolver::start(&scratch, "far", "dc2", "");
    let near = Resolver::start(&scratch, "near", "dc1", "");
    let catalog = Catalog::fresh();
    catalog.register(&far.agent);
    let (far, near) = (
        Cluster { agent: far.agent, peer: "to-near" },
        (Cluster { agent: near.agent, peer: "cluster-b" }, near.port),
    );
    crate::peers::connect_in_the_end(&far, &near.0);
    let exported = ["web", "six", "ext", "MixedCase", "down"];
    far.export(&exported);
    for service in exported {
        let path = format!("/v1/health/service/{service}?peer=cluster-b");
        near.0
            .see(&path, "the service is imported", |rows| rows[0]["Service"]["Service"] == service);
    }
    let web = "/v1/health/service/web?peer=cluster-b";
    near.0.see(web, "all instances are imported", |rows| {
        rows.as_array().is_some_and(|rows| rows.len() == 4)
    });
    let near = Resolver { agent: near.0.agent, port: near.1 };
    near.hold(&catalog, include_str!("dig/peers.table"));
}

#[test]
fn forwards_external_names_to_recursors() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-recursors").unwrap();
    let recursor = Recursor::start();
    let silent = ports::one();
    let more = format!(
        "recursors = [\"127.0.0.1:{silent}\", \"127.0.0.1:{}\"]\ndns_config {{ recursor_timeout = \"5s\" }}",
        recursor.port()
    );
    let resolver = Resolver::start(&scratch, "server-1", "dc1", &more);
    let catalog = Catalog::fresh();
    catalog.register(&resolver.agent);
    resolver.hold(&catalog, include_str!("dig/recursors.table"));
    // Local names still resolve after the recursor stops.
    drop(recursor);
    assert_eq!(resolver.dig("www.example A").status, "SERVFAIL");
    assert_eq!(resolver.dig("web.service.consul A").answer.len(), 3);
}

#[test]
fn answers_follow_health_check_status() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-health").unwrap();
    let resolver = Resolver::start(&scratch, "server-1", "dc1", "");
    let body = r#"{ "Name": "web", "Port": 80, "Check": { "TTL": "10m", "Status": "passing" } }"#;
    resolver.agent.ask("PUT", "/v1/agent/service/register", body).unwrap();
    for (verb, status) in [("pass", "NOERROR"), ("fail", "NXDOMAIN"), ("warn", "NOERROR")] {
        resolver.agent.ask("PUT", &format!("/v1/agent/check/{verb}/service:web"), "").unwrap();
        let seen = poll::until(PATIENCE, || match resolver.dig("web.service.consul A").status {
            seen if seen == status => Ok(()),
            seen => Err(seen),
        });
        assert_eq!(seen, Ok(()), "after {verb}");
    }
}
