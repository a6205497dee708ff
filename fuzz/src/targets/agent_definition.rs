//! Fuzzes agent service and check definitions (`model::agent`).

use model::agent::{AgentService, CheckDefinition, ServiceDefinition};
use syntax::decoder::Problem;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "\"Name\":\"web\"",
    "\"ID\":\"web-1\"",
    "\"Port\":80",
    "\"Check\":{",
    "\"Checks\":[{",
    "\"TTL\":\"10s\"",
    "\"HTTP\":\"http://x\"",
    "\"Interval\":\"10s\"",
    "\"Timeout\":1000000000",
    "\"Args\":[\"a\"]",
    "\"TCP\":\"x:1\"",
    "\"GRPC\":\"x:1\"",
    "\"AliasService\":\"db\"",
    "\"Header\":{\"A\":[\"b\"]}",
    "\"Connect\":{\"SidecarService\":{}}",
    "\"Connect\":{\"Native\":true}",
    "\"Kind\":\"connect-proxy\"",
    "\"Proxy\":{\"DestinationServiceName\":\"web\"}",
    "\"Upstreams\":[{\"DestinationName\":\"db\",\"LocalBindPort\":1}]",
    "\"TaggedAddresses\":{\"lan\":{\"Address\":\"x\"}}",
    "\"Weights\":{\"Passing\":1}",
    "\"Meta\":{\"a\":\"b\"}",
    "\"Tags\":[\"a\"]",
    "\"Token\":\"t\"",
    "\"Namespace\":\"a\"",
    "\"DeregisterCriticalServiceAfter\":\"1m\"",
    "null",
];

/// Decodes the input as a service definition and as a check definition. Checks that each error is a
/// single line, and that check definitions round-trip through their stored form.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Ok(value) = serde_json::from_slice(data) else { return };
    match ServiceDefinition::decode(&value) {
        Ok(definition) => verify_service(&definition, data),
        Err(error) => verify_error(&error, data),
    }
    match CheckDefinition::decode(&value) {
        Ok(definition) => verify_check_definition(&definition, data),
        Err(error) => verify_error(&error, data),
    }
}

fn verify_error(error: &Problem, data: &[u8]) {
    invariant::assert_one_line(&error.to_string(), data);
}

fn verify_service(definition: &ServiceDefinition, data: &[u8]) {
    if let Err(error) = definition.validate() {
        error
            .to_string()
            .lines()
            .filter(|line| !line.is_empty())
            .for_each(|line| invariant::assert_one_line(line, data));
    }
    let row = definition.instance();
    let service = AgentService::new(&row, &"dc1".into()).with_content_hash();
    assert!((1..=16).contains(&service.content_hash.len()), "{}", service.content_hash);
    for check in definition.planned_checks("node", &row) {
        verify_check_definition(&check.definition, data);
        assert_eq!(check.row.service_id, row.id);
    }
    if let Some(sidecar) = definition.sidecar() {
        assert!(sidecar.sidecar().is_none(), "a sidecar must not have a sidecar");
    }
}

fn verify_check_definition(definition: &CheckDefinition, data: &[u8]) {
    if let Err(error) = definition.validate() {
        invariant::assert_one_line(&error.to_string(), data);
    }
    let stored = definition.to_stored();
    let decoded = CheckDefinition::from_stored(&stored).expect("stored definition decodes");
    assert_eq!(decoded.to_stored(), stored);
}
