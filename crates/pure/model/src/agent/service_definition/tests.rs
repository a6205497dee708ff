//! Tests for decoding service definitions.

use proptest::prelude::*;
use serde_json::json;
use syntax::decoder::decode;

use super::*;

#[test]
fn api_and_config_file_spellings_are_equivalent() {
    let api = json!({
        "Name": "web", "EnableTagOverride": true, "Port": 80, "SocketPath": "/s",
        "TaggedAddresses": {"lan": {"Address": "10.0.0.1", "Port": 80}}, "Meta": {"a": "b"},
        "Check": {"TTL": "10s"}, "Checks": [{"HTTP": "http://x", "Interval": "5s"}],
        "Connect": {"SidecarService": {"Proxy": {"MeshGateway": {"Mode": "local"}, "Upstreams": [
            {"DestinationName": "db", "DestinationPeer": "p", "LocalBindPort": 9}]}}},
    });
    let file = json!({
        "name": "web", "enable_tag_override": true, "port": 80, "socket_path": "/s",
        "tagged_addresses": {"lan": {"address": "10.0.0.1", "port": 80}}, "meta": {"a": "b"},
        "check": {"ttl": "10s"}, "checks": [{"http": "http://x", "interval": "5s"}],
        "connect": {"sidecar_service": {"proxy": {"mesh_gateway": {"mode": "local"}, "upstreams": [
            {"destination_name": "db", "destination_peer": "p", "local_bind_port": 9}]}}},
    });
    let api = ServiceDefinition::decode(&api).unwrap();
    assert_eq!(api, ServiceDefinition::decode(&file).unwrap());
    assert_eq!(api.checks.len(), 2);
    let sidecar = api.connect.sidecar_service.unwrap();
    assert_eq!(&*sidecar.proxy.upstreams[0].destination_type, "service");
}

#[test]
fn ignores_nulls_and_empty_check() {
    let json = json!({
        "Name": "db", "Check": null, "Checks": null, "Tags": null, "Meta": null, "Weights": null, "Proxy": null,
        "Connect": null, "TaggedAddresses": null,
    });
    let plain = ServiceDefinition::decode(&json!({"Name": "db"})).unwrap();
    assert_eq!(ServiceDefinition::decode(&json).unwrap(), plain);
    assert_eq!(ServiceDefinition::decode(&json!({"Name": "db", "Check": {}})).unwrap(), plain);
}

#[test]
fn sidecar_keeps_proxy_settings_and_inherits_locality() {
    let definition = ServiceDefinition::decode(&json!({
        "Name": "a", "Locality": {"Region": "r", "Zone": "z"},
        "Connect": {"SidecarService": {"proxy": {
            "transparent_proxy": {"outbound_listener_port": 808, "dialed_directly": true},
            "access_logs": {"enabled": true, "json_format": "{}"},
            "envoy_extensions": [{"name": "builtin/lua", "arguments": {"Script": "x"}}]}}},
    }));
    let sidecar = definition.unwrap().sidecar().unwrap().instance();
    let serialized = serde_json::to_value(&sidecar).unwrap();
    assert_eq!(serialized["Locality"], json!({"Region": "r", "Zone": "z"}));
    let proxy = &serialized["Proxy"];
    let capture = json!({"OutboundListenerPort": 808, "DialedDirectly": true});
    assert_eq!(proxy["TransparentProxy"], capture);
    assert_eq!(proxy["AccessLogs"], json!({"Enabled": true, "JSONFormat": "{}"}));
    let extension = json!({"Name": "builtin/lua", "Required": false, "Arguments": {"Script": "x"},
                           "ConsulVersion": "", "EnvoyVersion": ""});
    assert_eq!(proxy["EnvoyExtensions"], json!([extension]));
    assert_eq!(serde_json::from_value::<crate::NodeService>(serialized).unwrap(), sidecar);
}

#[test]
fn errors_include_the_key_path() {
    let error = |json| ServiceDefinition::decode(&json).unwrap_err().to_string();
    assert_eq!(error(json!({"Name": 7})), r#""Name" expected a string, got a number"#);
    let unknown =
        json!({"Connect": {"SidecarService": {"Proxy": {"Upstreams": [{"Where": "x"}]}}}});
    let path = "Connect.SidecarService.Proxy.Upstreams[0].Where";
    assert_eq!(error(unknown), format!("invalid config key \"{path}\""));
    let bad_duration = json!({"Checks": [{"DeregisterCriticalServiceAfter": "nope"}]});
    let path = "Checks[0].DeregisterCriticalServiceAfter";
    assert_eq!(error(bad_duration), format!(r#""{path}": time: invalid duration "nope""#));
}

fn any_json() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        ".{0,8}".prop_map(Value::from),
    ];
    let key = prop_oneof![
        Just("Check"),
        Just("checks"),
        Just("Proxy"),
        Just("connect"),
        Just("SidecarService"),
        Just("TaggedAddresses"),
        Just("Header"),
        Just("TTL"),
        Just("interval"),
        Just("Meta"),
        Just("Upstreams"),
        Just("Expose"),
        Just("Paths"),
        Just("Weights"),
        Just("Port"),
        Just("x"),
    ];
    leaf.prop_recursive(5, 60, 6, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::from),
            prop::collection::vec((key.clone(), inner), 0..6).prop_map(|pairs| {
                pairs.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
            }),
        ]
    })
}

proptest! {
    #[test]
    fn decode_and_validate_never_panic(json in any_json()) {
        if let Ok(definition) = ServiceDefinition::decode(&json) {
            let _ = definition.validate();
        }
        if let Ok(check) = CheckDefinition::decode(&json) {
            let _ = check.validate_registration();
        }
    }
}

#[test]
fn reports_newer_service_fields_as_unsupported() {
    let error = decode(&json!({"AI": {"Role": "agent"}}), ServiceDefinition::read).unwrap_err();
    assert_eq!(error.to_string(), "\"AI\" is not supported; remove it");
    assert!(decode(&json!({"AI": null}), ServiceDefinition::read).is_ok());
}
