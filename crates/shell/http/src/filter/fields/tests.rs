//! Tests that the selector tables work in expressions and match the serialized types.

mod names;

use std::sync::Arc;

use model::{CheckServiceNode, HealthCheck, Node, NodeService, ServiceNode};
use serde_json::json;
use syntax::filter::Filter;

use super::*;
use names::json_names;

fn node() -> Node {
    serde_json::from_value(json!({"Node": "web-1", "Meta": {"rack": "7"}})).unwrap()
}

fn service() -> NodeService {
    serde_json::from_value(json!({
        "ID": "web", "Service": "web", "Tags": ["v1"], "Meta": {"a b": "c"}, "Port": 80,
        "Proxy": {"DestinationServiceName": "db", "Upstreams": [{"DestinationPeer": "east"}]},
        "Connect": {"Native": true},
    }))
    .unwrap()
}

fn is(expression: &str, row: &impl serde::Serialize, fields: &'static [Field]) -> bool {
    Filter::new(expression, fields).unwrap().matches(&serde_json::to_value(row).unwrap())
}

#[test]
fn selectors_use_json_field_names() {
    assert!(is("Node == `web-1` and Meta.rack == 7", &node(), NODE));
    assert!(is(r#"v1 in Tags and Meta["a b"] == c and Port == 80"#, &service(), NODE_SERVICE));
    let row = ServiceNode::new(&node(), &service());
    assert!(is("NodeMeta.rack == 7 and ServiceConnect.Native == true", &row, SERVICE_NODE));
    assert!(is("ServiceProxy.Upstreams.DestinationPeer == east", &row, SERVICE_NODE));
    assert!(!is("ServiceName == api", &row, SERVICE_NODE));
}

#[test]
fn selectors_match_any_check_in_list() {
    let mut check = HealthCheck::new("web-1".into(), "alive".into());
    check.status = "passing".into();
    let row = CheckServiceNode {
        node: Arc::new(node()),
        service: Arc::new(service()),
        checks: vec![Arc::new(check)],
    };
    assert!(is("Checks.Status == passing", &row, CHECK_SERVICE_NODE));
    assert!(is("Node.Meta.rack == 7 and Service.Kind != `x`", &row, CHECK_SERVICE_NODE));
    assert!(!is("Checks.Status == critical", &row, CHECK_SERVICE_NODE));
}

#[test]
fn rejects_unknown_selector() {
    let error = Filter::new("ServiceMeta.x == 1", NODE).unwrap_err().to_string();
    assert!(error.starts_with("Failed to create boolean expression evaluator"), "{error}");
}

/// Asserts that the JSON fields of `row` are exactly those in `table` plus the excluded ones.
fn is_complete(row: &impl serde::Serialize, table: &[Field], unnamed: &[&str]) {
    let mut named: Vec<&str> = table.iter().map(|field| field.name).collect();
    named.extend(unnamed);
    named.sort_unstable();
    let mut found = json_names(row);
    found.sort_unstable();
    assert_eq!(found, named);
}

#[test]
fn tables_cover_all_serialized_fields() {
    // Consul cannot filter by these either.
    const UNNAMED: [&str; 3] = ["CreateIndex", "ModifyIndex", "Locality"];
    let (node, service) = (node(), service());
    is_complete(&node, NODE, &UNNAMED);
    is_complete(&service, NODE_SERVICE, &[&UNNAMED[..], &["Ports"]].concat());
    is_complete(&service.proxy, PROXY, &["Config"]);
    is_complete(&HealthCheck::new("n".into(), "c".into()), HEALTH_CHECK, &UNNAMED[..2]);
    is_complete(
        &ServiceNode::new(&node, &service),
        SERVICE_NODE,
        &["CreateIndex", "ModifyIndex", "ServiceLocality", "ServicePorts"],
    );
}
