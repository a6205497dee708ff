//! Tests for decoding and validating config entries, including examples from Consul's guides.

mod any_input;
mod gateways;
mod mesh_rules;
mod permissions;
mod proxies;
mod resolver;
mod routing;
mod samples;
mod serialization;
mod shapes;

use serde_json::{Value, json};
use syntax::multierror::format_errors;

use super::*;

const EXPORT_EXAMPLE_FROM_DOCS: &str = r#"
Kind = "exported-services"
Name = "default"
Services = [
{
## The name and namespace of the service to export.
Name = "service-name"
Namespace = "default"
Consumers = [
{
PeerName = "cluster-02"
}
]
}
]
"#;

fn decode_hcl(text: &str) -> Result<ConfigEntry, DecodeError> {
    ConfigEntry::decode(&syntax::hcl::parse(text).unwrap())
}

/// Decodes and normalizes an entry.
fn valid_entry(json: Value) -> ConfigEntry {
    let mut entry = ConfigEntry::decode(&json).unwrap();
    entry.normalize().unwrap();
    entry
}

/// Returns the validation error of an entry.
fn validation_error(json: Value) -> String {
    ConfigEntry::decode(&json).unwrap().normalize().unwrap_err().to_string()
}

/// Formats `reasons` as a multi-error list.
fn error_list(reasons: &[&str]) -> String {
    let reasons: Vec<String> = reasons.iter().map(|reason| (*reason).to_owned()).collect();
    format_errors(&reasons)
}

#[test]
fn peer_name_is_accepted_and_serialized_as_peer() {
    let mut entry = decode_hcl(EXPORT_EXAMPLE_FROM_DOCS).unwrap();
    entry.normalize().unwrap();
    assert_eq!(
        serde_json::to_value(&entry).unwrap(),
        json!({"Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "service-name", "Consumers": [{"Peer": "cluster-02"}]}],
            "Hash": entry.content_hash(), "CreateIndex": 0, "ModifyIndex": 0})
    );
    let modern = decode_hcl(&EXPORT_EXAMPLE_FROM_DOCS.replace("PeerName", "peer")).unwrap();
    let snake = decode_hcl(&EXPORT_EXAMPLE_FROM_DOCS.replace("PeerName", "peer_name")).unwrap();
    assert_eq!((modern.name(), &modern), (snake.name(), &snake));
}

#[test]
fn peer_and_peer_name_must_agree() {
    let both = r#"PeerName = "a" Peer = "b""#;
    let error = decode_hcl(&EXPORT_EXAMPLE_FROM_DOCS.replace(r#"PeerName = "cluster-02""#, both))
        .unwrap_err();
    assert!(error.to_string().contains("Services[0].Consumers[0].PeerName"), "{error}");
}

#[test]
fn every_unknown_key_is_named() {
    let error = ConfigEntry::decode(&json!({
        "kind": "exported-services", "Nope": 1, "Services": [{"Name": "a", "Bad": 2}]
    }))
    .unwrap_err();
    assert_eq!(
        error.to_string(),
        "2 errors occurred:\n\t* invalid config key \"Services[0].Bad\"\n\t* invalid config key \"Nope\"\n\n"
    );
}

#[test]
fn rejects_unknown_and_unwritable_kinds() {
    let decode = |kind: &str| ConfigEntry::decode(&json!({"Kind": kind})).unwrap_err().to_string();
    assert_eq!(decode("nosuch"), "invalid config entry kind: nosuch");
    assert_eq!(decode("bound-api-gateway"), "Permission denied: only writeable by controller");
    let none = ConfigEntry::decode(&json!({})).unwrap_err().to_string();
    assert_eq!(none, "Payload does not contain a kind/Kind key at the top level");
    let number = ConfigEntry::decode(&json!({"Kind": 7})).unwrap_err().to_string();
    assert_eq!(number, "Kind value in payload is not a string");
    assert!(KINDS.iter().all(|kind| UnwritableKind::from_kind(kind).is_none()));
}

#[test]
fn sorts_intention_sources_by_precedence() {
    let mut entry = decode_hcl(
        r#"Kind = "service-intentions" Name = "backend-service"
           Sources = [{Name = "*" Action = "deny"}, {Name = "frontend-service" Peer = "cluster-02" Action = "allow"}]"#,
    )
    .unwrap();
    entry.normalize().unwrap();
    let ConfigEntry::ServiceIntentions(entry) = entry else { panic!("wrong kind") };
    let order: Vec<_> = entry.sources.iter().map(|s| (&*s.name, s.precedence)).collect();
    assert_eq!(order, [("frontend-service", 9), ("*", 8)]);
}

#[test]
fn validation_errors_match_consul() {
    let intention = |sources: Value| {
        let mut entry = ConfigEntry::decode(
            &json!({"Kind": "service-intentions", "Name": "b", "Sources": sources}),
        )
        .unwrap();
        entry.normalize().unwrap_err().to_string()
    };
    assert_eq!(
        intention(json!([{"Name": "a", "Peer": "*", "Action": "allow"}])),
        "Sources[0].Peer: cannot use wildcard '*' in peer"
    );
    assert_eq!(
        intention(json!([{"Name": "a"}])),
        "Sources[0].Action must be set to 'allow' or 'deny'"
    );
    assert_eq!(
        intention(json!([{"Name": "a", "Action": "deny"}, {"Name": "a", "Action": "allow"}])),
        "Sources[1] defines \"a\" more than once"
    );
    assert_eq!(
        validation_error(json!({"Kind": "exported-services", "Name": "other"})),
        "exported-services Name must be \"default\""
    );
}

#[test]
fn export_errors_match_consul() {
    let export = |services: Value| {
        validation_error(json!({"Kind": "exported-services", "Services": services}))
    };
    let export_to = |consumers: Value| export(json!([{"Name": "web", "Consumers": consumers}]));
    assert_eq!(
        export_to(json!([{"Peer": "east"}, {"Partition": "*"}])),
        "Services[0].Consumers[1]: exporting to all partitions (wildcard) is not supported"
    );
    assert_eq!(
        export_to(json!([{"sameness_group": "g", "Partition": "p"}])),
        "Services[0].Consumers[0]: must define at most one of Peer, Partition, or SamenessGroup"
    );
    assert_eq!(
        export_to(json!([{"Peer": "east", "Partition": "default"}])),
        "Services[0].Consumers[0]: must define at most one of Peer, Partition, or SamenessGroup"
    );
    assert_eq!(
        export_to(json!([{"Peer": "*"}])),
        "Services[0].Consumers[0]: exporting to all peers (wildcard) is not supported"
    );
    assert_eq!(export_to(json!([])), "Services[0]: must have at least one consumer");
    assert_eq!(
        export(json!([{"Consumers": [{"Peer": "east"}]}])),
        "Services[0]: service name cannot be empty"
    );
    assert_eq!(
        export(json!([{"Name": "web", "Namespace": "*", "Consumers": [{"Peer": "east"}]}])),
        "Services[0]: service name must be wildcard if namespace is wildcard"
    );
    valid_entry(
        json!({"Kind": "exported-services", "Services": [{"Name": "web", "Consumers": [{"Partition": "default"}, {}]}]}),
    );
}

#[test]
fn every_kind_enforces_meta_limits() {
    let long = "x".repeat(600);
    for kind in KINDS {
        let json = json!({"Kind": kind, "Meta": {"a": long, "b": "fine"}});
        let mut json = json.as_object().unwrap().clone();
        if !ConfigEntry::is_shared_kind(kind) || kind == "jwt-provider" {
            json.insert("Name".to_owned(), "web".into());
        }
        assert_eq!(
            validation_error(json.into()),
            "1 error occurred:\n\t* Meta value for key \"a\" exceeds maximum length 512\n\n",
            "{kind}"
        );
    }
    let many: serde_json::Map<_, _> = (0..65).map(|i| (format!("k{i}"), "".into())).collect();
    let text = validation_error(json!({"Kind": "mesh", "Meta": many}));
    assert!(text.contains("\t* Meta exceeds maximum element count 64\n"), "{text}");
}

#[test]
fn unknown_kind_error_mentions_stray_space() {
    let error = ConfigEntry::decode(&json!({"Kind": "mesh "})).unwrap_err();
    assert!(error.to_string().contains("(with leading or trailing whitespace)"), "{error}");
}
