//! Tests that the selector tables work in expressions and match the serialized types.

mod names;

use std::sync::Arc;

use model::{CheckServiceNode, HealthCheck, Node, NodeService, ServiceNode};
use serde_json::json;
use syntax::filter::Filter;

use super::*;
use names::json_names;

fn sample_node() -> Node {
    serde_json::from_value(json!({"Node": "web-1", "Meta": {"rack": "7"}})).unwrap()
}

fn sample_service() -> NodeService {
    serde_json::from_value(json!({
        "ID": "web", "Service": "web", "Tags": ["v1"], "Meta": {"a b": "c"}, "Port": 80,
        "Proxy": {"DestinationServiceName": "db", "Upstreams": [{"DestinationPeer": "east"}]},
        "Connect": {"Native": true},
    }))
    .unwrap()
}

fn filter_matches(expression: &str, row: &impl serde::Serialize, fields: &'static [Field]) -> bool {
    Filter::new(expression, fields).unwrap().matches(&serde_json::to_value(row).unwrap())
}

#[test]
fn selectors_use_json_field_names() {
    assert!(filter_matches("Node == `web-1` and Meta.rack == 7", &sample_node(), NODE));
    assert!(filter_matches(
        r#"v1 in Tags and Meta["a b"] == c and Port == 80"#,
        &sample_service(),
        NODE_SERVICE
    ));
    let row = ServiceNode::new(&sample_node(), &sample_service());
    assert!(filter_matches(
        "NodeMeta.rack == 7 and ServiceConnect.Native == true",
        &row,
        SERVICE_NODE
    ));
    assert!(filter_matches("ServiceProxy.Upstreams.DestinationPeer == east", &row, SERVICE_NODE));
    assert!(!filter_matches("ServiceName == api", &row, SERVICE_NODE));
}

#[test]
fn selectors_match_any_check_in_list() {
    let mut check = HealthCheck::new("web-1".into(), "alive".into());
    check.status = "passing".into();
    let row = CheckServiceNode {
        node: Arc::new(sample_node()),
        service: Arc::new(sample_service()),
        checks: vec![Arc::new(check)],
    };
    assert!(filter_matches("Checks.Status == passing", &row, CHECK_SERVICE_NODE));
    assert!(filter_matches(
        "Node.Meta.rack == 7 and Service.Kind != `x`",
        &row,
        CHECK_SERVICE_NODE
    ));
    assert!(!filter_matches("Checks.Status == critical", &row, CHECK_SERVICE_NODE));
}

#[test]
fn rejects_unknown_selector() {
    let error = Filter::new("ServiceMeta.x == 1", NODE).unwrap_err().to_string();
    assert!(error.starts_with("Failed to create boolean expression evaluator"), "{error}");
}

/// Asserts that the JSON fields of `row` are exactly those in `table` plus the excluded ones.
fn assert_covers_all_fields(row: &impl serde::Serialize, table: &[Field], excluded: &[&str]) {
    let mut expected: Vec<&str> = table.iter().map(|field| field.name).collect();
    expected.extend(excluded);
    expected.sort_unstable();
    let mut actual = json_names(row);
    actual.sort_unstable();
    assert_eq!(actual, expected);
}

#[test]
fn tables_cover_all_serialized_fields() {
    // Consul does not support filtering by these fields either.
    const EXCLUDED: [&str; 3] = ["CreateIndex", "ModifyIndex", "Locality"];
    let (node, service) = (sample_node(), sample_service());
    assert_covers_all_fields(&node, NODE, &EXCLUDED);
    assert_covers_all_fields(
        &service,
        NODE_SERVICE,
        &[&EXCLUDED[..], &["Ports", "EncodingHints"]].concat(),
    );
    assert_covers_all_fields(&service.proxy, PROXY, &["Config"]);
    assert_covers_all_fields(
        &HealthCheck::new("n".into(), "c".into()),
        HEALTH_CHECK,
        &["CreateIndex", "ModifyIndex", "EncodingHints"],
    );
    assert_covers_all_fields(
        &ServiceNode::new(&node, &service),
        SERVICE_NODE,
        &["CreateIndex", "ModifyIndex", "ServiceLocality", "ServicePorts"],
    );
}
