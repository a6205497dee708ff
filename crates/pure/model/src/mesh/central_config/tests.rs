//! Tests for merging config entries into proxy registrations.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{CachedEntries, merge_central_config};
use crate::{ConfigEntry, NodeService, agent::validate_instance};

/// Registers a sidecar for `web` with the proxy configuration `settings`, merges `entries` into it,
/// and returns the resulting `Proxy` as JSON.
fn merged_proxy_json(settings: Value, entries: &[Value]) -> Value {
    let mut service = json!({"Kind": "connect-proxy", "ID": "p", "Service": "web-sidecar-proxy"});
    service["Proxy"] = settings;
    service["Proxy"]["DestinationServiceName"] = "web".into();
    let service: NodeService = serde_json::from_value(service).unwrap();
    let read = |json: &Value| {
        let mut entry = ConfigEntry::decode(json).unwrap();
        entry.normalize().unwrap();
        Arc::new(entry)
    };
    let entries: CachedEntries = entries.iter().map(read).collect();
    serde_json::to_value(merge_central_config(&entries, &service).unwrap().proxy).unwrap()
}

#[test]
fn merged_transparent_proxy_is_a_valid_instance() {
    let defaults = json!({"Kind": "service-defaults", "Name": "web", "Mode": "transparent",
        "UpstreamConfig": {"Defaults": {"ConnectTimeoutMs": 7}}});
    let proxy = merged_proxy_json(json!({}), &[defaults]);
    let row = json!({"Kind": "connect-proxy", "Service": "p", "Port": 21_000, "Proxy": proxy});
    let mut row: NodeService = serde_json::from_value(row).unwrap();
    validate_instance(&row).unwrap();
    row.proxy.upstreams[0].centrally_configured = false;
    assert!(validate_instance(&row).unwrap_err().to_string().contains("cannot be a wildcard"));
}

#[test]
fn gateway_merged_with_transparent_defaults_is_a_valid_instance() {
    let defaults = json!({"Kind": "proxy-defaults", "Name": "global", "Mode": "transparent",
        "MeshGateway": {"Mode": "local"}});
    let mut defaults = ConfigEntry::decode(&defaults).unwrap();
    defaults.normalize().unwrap();
    let entries: CachedEntries = [Arc::new(defaults)].into_iter().collect();
    let row = json!({"Kind": "mesh-gateway", "Service": "gateway", "Port": 8_443});
    let merged = merge_central_config(&entries, &serde_json::from_value(row).unwrap()).unwrap();
    assert_eq!(merged.proxy.upstreams.len(), 1);
    validate_instance(&merged).unwrap();
}

#[test]
fn merges_only_proxies_and_gateways() {
    let typical = NodeService::new("web".into(), "web".into());
    assert_eq!(merge_central_config(&CachedEntries::default(), &typical), None);
    let gateway = NodeService { kind: "mesh-gateway".into(), ..typical };
    assert_eq!(merge_central_config(&CachedEntries::default(), &gateway), Some(gateway));
}

#[test]
fn registration_overrides_service_and_proxy_defaults() {
    let entries = [
        json!({"Kind": "proxy-defaults", "Name": "global", "Mode": "direct",
            "Config": {"protocol": "http", "a": 1, "b": 1, "deep": {"x": 1, "y": 1}},
            "MeshGateway": {"Mode": "remote"}, "AccessLogs": {"Enabled": true},
            "EnvoyExtensions": [{"Name": "builtin/lua", "Arguments": {"ProxyType": "connect-proxy",
                "Listener": "inbound", "Script": "x"}}]}),
        json!({"Kind": "service-defaults", "Name": "web", "Protocol": "grpc",
            "MaxInboundConnections": 9, "Expose": {"Checks": true}}),
    ];
    let merged = merged_proxy_json(json!({"Config": {"a": 2, "b": 0, "deep": {"x": 2}}}), &entries);
    assert_eq!(
        merged["Config"],
        json!({"protocol": "grpc", "a": 2, "b": 1, "deep": {"x": 2, "y": 1},
            "max_inbound_connections": 9})
    );
    assert_eq!(
        (&merged["Mode"], &merged["MeshGateway"]["Mode"]),
        (&json!("direct"), &json!("remote"))
    );
    assert_eq!(merged["Expose"], json!({"Checks": true}));
    assert_eq!(merged["AccessLogs"], json!({"Enabled": true}));
    assert_eq!(merged["EnvoyExtensions"][0]["Name"], "builtin/lua");
    let overridden = merged_proxy_json(
        json!({"Mode": "transparent", "MeshGateway": {"Mode": "local"}}),
        &entries,
    );
    assert_eq!(
        (&overridden["Mode"], &overridden["MeshGateway"]["Mode"]),
        (&json!("transparent"), &json!("local"))
    );
}

#[test]
fn merges_upstream_defaults_and_overrides() {
    let limits = json!({"MaxConnections": 512});
    let entries = [
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        json!({"Kind": "service-defaults", "Name": "db", "Protocol": "tcp"}),
        json!({"Kind": "service-defaults", "Name": "web", "UpstreamConfig": {
            "Defaults": {"MeshGateway": {"Mode": "local"}, "Limits": limits},
            "Overrides": [{"Name": "db", "ConnectTimeoutMs": 7}, {"Name": "far", "Protocol": "grpc"}]}}),
    ];
    let upstreams = json!([
        {"DestinationName": "db", "LocalBindPort": 1, "Config": {"connect_timeout_ms": 8}},
        {"DestinationName": "there", "DestinationPeer": "east", "LocalBindPort": 2},
        {"DestinationType": "prepared_query", "DestinationName": "q", "LocalBindPort": 3},
        {"DestinationName": "few", "LocalBindPort": 4, "Config": {"limits": {"max_connections": 3}}}]);
    let merged = merged_proxy_json(json!({"Upstreams": upstreams}), &entries);
    let all = merged["Upstreams"].as_array().unwrap();
    assert_eq!(all.len(), 4);
    assert_eq!(
        all[0]["Config"],
        json!({"connect_timeout_ms": 8, "limits": limits, "protocol": "tcp"})
    );
    assert_eq!(all[0]["MeshGateway"], json!({"Mode": "local"}));
    assert_eq!(all[1]["Config"], json!({"limits": limits}), "the peer determines the protocol");
    assert_eq!(all[2].get("Config"), None);
    assert_eq!(
        all[3]["Config"]["limits"],
        json!({"max_connections": 3}),
        "limits are not merged field by field"
    );

    // A transparent proxy also gets upstreams that appear only in config entries and not in its
    // registration.
    let merged =
        merged_proxy_json(json!({"Mode": "transparent", "Upstreams": upstreams}), &entries);
    let central = &merged["Upstreams"].as_array().unwrap()[4..];
    let names: Vec<&Value> = central.iter().map(|upstream| &upstream["DestinationName"]).collect();
    assert_eq!(names, ["*", "far"]);
    assert!(central.iter().all(|upstream| upstream["CentrallyConfigured"] == true));
    assert_eq!(central[1]["Config"]["protocol"], "grpc");
}
