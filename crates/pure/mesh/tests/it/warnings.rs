//! The warnings at the write of a config entry, which must describe what the planner does.

use model::{ConfigEntry, Tenancy};
use serde_json::{Value, json};

fn warning(kind: &str, mut raw: Value) -> String {
    raw["Kind"] = json!(kind);
    if kind != "mesh" {
        raw["Name"] = json!(if kind == "proxy-defaults" { "global" } else { "db" });
    }
    let mut entry = ConfigEntry::decode(&raw).unwrap();
    entry.set_tenancy(&Tenancy::default());
    entry.normalize().unwrap();
    entry.no_effect_warning().unwrap_or_default()
}

#[test]
fn config_entry_warns_of_ignored_settings() {
    let extension = |name: &str| json!({"EnvoyExtensions": [{"Name": name}]});
    let upstream = |field: &str, value: Value| json!({"UpstreamConfig": {"Overrides": [{"Name": "x", field: value}]}});
    let failover = |target: Value| json!({"Failover": {"*": {"Targets": [target]}}});
    let header = |value: &str| json!({"Splits": [{"Weight": 100, "RequestHeaders": {"Set": {"x-from": value}}}]});
    let tls = |max: &str| json!({"TLS": {"Incoming": {"TLSMinVersion": "TLSv1_0", "TLSMaxVersion": max}}});
    let jwt = json!({
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}}, "CacheConfig": {"Size": 5},
    });
    let cases = [
        ("jwt-provider", jwt, "no proxy applies CacheConfig"),
        ("service-defaults", extension("builtin/ext-authz"), "you remove EnvoyExtensions,"),
        ("proxy-defaults", extension("builtin/lua"), "but no proxy applies EnvoyExtensions"),
        ("service-resolver", failover(json!({"Datacenter": "dc2"})), "calls another datacenter"),
        ("proxy-defaults", json!({"Mode": "transparent"}), "only Envoy applies Mode,"),
        ("service-splitter", header("%HOSTNAME%"), "only Envoy applies Splits.RequestHeaders,"),
        (
            "service-resolver",
            json!({"LoadBalancer": {"Policy": "round_robin"}}),
            "only Envoy applies LoadBalancer.Policy,",
        ),
        ("mesh", tls("TLSv1_1"), "only Envoy applies TLS.Incoming,"),
        ("mesh", json!({"ValidateClusters": true}), "no proxy applies ValidateClusters"),
        (
            "service-defaults",
            upstream("Limits", json!({"MaxPendingRequests": 0})),
            "a 0 in UpstreamConfig.Overrides.Limits can",
        ),
        (
            "service-resolver",
            json!({"LoadBalancer": {"Policy": "ring_hash"}}),
            "map a key to different instances",
        ),
        ("service-splitter", header("100%%"), ""),
        ("mesh", tls("TLSv1_2"), ""),
        ("service-splitter", header("web"), ""),
        ("service-resolver", failover(json!({"Peer": "east"})), ""),
        ("service-resolver", json!({"Redirect": {"Service": "x", "Peer": "east"}}), ""),
        ("mesh", json!({"Peering": {"PeerThroughMeshGateways": true}}), ""),
        ("proxy-defaults", json!({"Mode": "direct", "MeshGateway": {"Mode": "local"}}), ""),
        ("service-defaults", json!({"Protocol": "http", "MaxInboundConnections": 5}), ""),
        ("service-defaults", upstream("Limits", json!({"MaxConnections": 3})), ""),
    ];
    for (kind, raw, expected) in cases {
        let found = warning(kind, raw.clone());
        assert!(
            found.contains(expected) && found.is_empty() == expected.is_empty(),
            "{raw}: {found}"
        );
    }
}

#[test]
fn warning_lists_the_most_serious_consequence_first() {
    let entry = json!({
        "MutualTLSMode": "permissive", "Mode": "transparent", "AccessLogs": {"Enabled": true},
        "Config": {"envoy_local_cluster_json": "{}", "envoy_public_listener_json": "{}"},
    });
    assert_eq!(
        warning("proxy-defaults", entry),
        "proxy-defaults \"global\" is stored, but the services that it covers accept no \
         connections until you remove Config.envoy_public_listener_json, which this version \
         cannot enforce; no proxy applies Config.envoy_local_cluster_json; only Envoy applies \
         Mode, MutualTLSMode, and the built-in proxy does not"
    );
}
