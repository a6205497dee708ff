//! Tests that the config entries with a direct binary codec keep the format of the other kinds.

use model::ConfigEntry;
use serde_json::{Value, json};
use state::msgpack;

/// Asserts that the stored fields are exactly `fields`, and that they decode in any order.
fn assert_round_trip(mut fields: Value) {
    let entry: ConfigEntry = serde_json::from_value(fields.clone()).unwrap();
    let bytes = msgpack::write(Vec::new(), &entry).unwrap();
    assert_eq!(msgpack::read::<Value>(&bytes).unwrap(), fields);
    assert_eq!(msgpack::read::<ConfigEntry>(&bytes).unwrap(), entry);
    // Sorting moves `Kind` from the first position, which selects the buffered decoder.
    fields.sort_all_objects();
    let sorted = msgpack::write(Vec::new(), &fields).unwrap();
    assert_eq!(msgpack::read::<ConfigEntry>(&sorted).unwrap(), entry);
}

#[test]
fn intentions_keep_every_field() {
    let claim = json!({"Path": ["a", "b"], "Value": "c"});
    let jwt = json!({"Providers": [{"Name": "issuer", "VerifyClaims": [claim]}]});
    let header = json!({
        "Name": "x", "Present": true, "Exact": "e", "Prefix": "p", "Suffix": "s", "Contains": "c",
        "Regex": "r", "Invert": true, "IgnoreCase": true,
    });
    let http = json!({
        "PathExact": "/e", "PathPrefix": "/p", "PathRegex": "/r", "Header": [header],
        "Methods": ["GET"],
    });
    let source = json!({
        "Name": "web", "Action": "allow", "Precedence": 9, "Type": "consul", "Description": "d",
        "Permissions": [{"Action": "deny", "HTTP": http, "JWT": jwt}, {"Action": null}],
        "LegacyID": "1", "LegacyMeta": {"k": "v"}, "LegacyCreateTime": "2024-01-02T03:04:05Z",
        "LegacyUpdateTime": "2024-01-02T03:04:05.123456789Z",
        "Namespace": "n", "Partition": "p", "Peer": "east", "SamenessGroup": "g",
    });
    assert_round_trip(json!({
        "Kind": "service-intentions", "Name": "db", "Sources": [source], "JWT": jwt,
        "Meta": {"k": "v"}, "Partition": "p", "Namespace": "n", "CreateIndex": 1, "ModifyIndex": 2,
    }));
}

#[test]
fn exports_keep_every_field() {
    let consumers = json!([{"Peer": "east"}, {"Partition": "q"}, {"SamenessGroup": "g"}]);
    assert_round_trip(json!({
        "Kind": "exported-services", "Name": "p",
        "Services": [{"Name": "web", "Namespace": "n", "Consumers": consumers}, {"Name": "*"}],
        "Meta": {"k": "v"}, "Partition": "p", "Namespace": "n", "CreateIndex": 1, "ModifyIndex": 2,
    }));
}
