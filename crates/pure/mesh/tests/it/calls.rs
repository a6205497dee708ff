//! Runs the cases in `calls.json` against the plan of the destination's proxy.

use mesh::DefaultPolicy;
use serde_json::{Value, json};

use crate::cluster::{Cluster, plan_query};

const CASES_JSON: &str = include_str!("../data/calls.json");

fn policy(group: &Value) -> DefaultPolicy {
    match group["policy"].as_str() {
        Some("allow") => DefaultPolicy::Explicit(true),
        Some(_) => DefaultPolicy::Explicit(false),
        None => DefaultPolicy::Implied(true),
    }
}

#[test]
fn decisions_match_call_table() {
    let table: Value = serde_json::from_str(CASES_JSON).unwrap();
    for group in table["groups"].as_array().unwrap() {
        let mut cluster = Cluster::new();
        cluster.add_peer("east", "east.consul");
        cluster.add_peer("west", "west.consul");
        cluster.export_db_to("east");
        let proxy = json!({
            "ID": "db-sidecar-proxy", "Service": "db-sidecar-proxy", "Kind": "connect-proxy", "Port": 21000,
            "Proxy": {"DestinationServiceName": "db", "LocalServicePort": 5432},
        });
        cluster.register("node-1", &proxy, "passing");
        for entry in group["entries"].as_array().unwrap() {
            cluster.write_config_entry(entry);
        }
        let mut query = plan_query("db-sidecar-proxy");
        query.default = policy(group);
        let plan = mesh::planner::plan(&cluster.reader(), &query).unwrap();
        let rules = &plan.listeners[0].filter_chains[0].authorization.as_ref().unwrap().rules;
        for call in group["calls"].as_array().unwrap() {
            let mut uri = call["caller"].as_str().unwrap().to_owned();
            for name in ["home", "east", "west", "nowhere"] {
                uri = uri.replace(&format!("{{{name}}}"), &format!("{name}.consul"));
            }
            let decision = mesh::authorize(rules, &uri, &plan.trust, query.default);
            let context = format!("{}: {call}: {decision:?}", group["name"]);
            assert_eq!(Some(decision.allowed), call["allowed"].as_bool(), "{context}");
            assert!(decision.reason.starts_with(call["reason"].as_str().unwrap()), "{context}");
            assert_eq!(
                decision.rule.is_some(),
                decision.reason.starts_with("Matched"),
                "{context}"
            );
        }
    }
}
