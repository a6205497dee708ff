//! The Envoy extensions that a plan gets, and the filter chains that close without them.

use mesh::{
    plan::{Forwarding, Plan, Protocol},
    planner::{self, PlanQuery},
};
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, plan_query},
    gateway_fixture,
    sidecar::*,
};

const PUBLIC: &str = "public_listener:0.0.0.0:21000";
const UPSTREAM: &str = "db:127.0.0.1:9191";

fn authz(listener: &str) -> Value {
    let config = json!({"GrpcService": {"Target": {"Service": {"Name": "policy"}}}});
    json!({"Name": "builtin/ext-authz", "Arguments": {"ListenerType": listener, "Config": config}})
}

fn lua() -> Value {
    let arguments = json!({"Listener": "inbound", "Script": "--"});
    json!({"Name": "builtin/lua", "Required": true, "Arguments": arguments})
}

fn with(mut extension: Value, key: &str, value: Value) -> Value {
    extension[key] = value;
    extension
}

fn cluster_with(protocol: &str, extensions: &[Value]) -> Cluster {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    cluster.write_config_entry(&json!({
        "Kind": "service-defaults", "Name": "web", "Protocol": protocol,
        "EnvoyExtensions": extensions,
    }));
    cluster
}

/// Asserts the listeners with a closed chain, and the resources that extensions change.
#[track_caller]
fn assert_outcome(plan: &Plan, closed: &[&str], changed: &[&str]) {
    let found = plan.listeners.iter().filter(|listener| {
        listener.filter_chains.iter().any(|it| matches!(it.forwarding, Forwarding::Closed { .. }))
    });
    assert_eq!(found.map(|it| &*it.name).collect::<Vec<_>>(), closed);
    let resources = plan.extensions.iter().flat_map(|it| &it.resources);
    assert_eq!(resources.map(|name| &**name).collect::<Vec<_>>(), changed);
}

#[test]
fn authorization_is_applied_or_closes_its_direction() {
    let mut released = json!(plan_query(WEB));
    released.as_object_mut().unwrap().remove("AppliesExtensions").unwrap();
    let released: PlanQuery = serde_json::from_value(released).unwrap();
    for (direction, listener) in [("inbound", PUBLIC), ("outbound", UPSTREAM)] {
        let cluster = cluster_with("tcp", &[authz(direction)]);
        let found = plan(&cluster);
        assert_outcome(&found, &[], &[listener]);
        let server = found.clusters.iter().find(|(name, _)| name.contains("policy.default."));
        let (name, server) = server.unwrap();
        assert!(server.protocol == Protocol::Grpc && server.tls.is_some());
        assert!(json!(found.extensions).to_string().contains(&**name));

        assert_outcome(&built_in_plan(&cluster), &[listener], &[]);
        assert_outcome(&planner::plan(&cluster.reader(), &released).unwrap(), &[listener], &[]);
        let invalid = with(authz(direction), "Arguments", json!({"ListenerType": direction}));
        assert_outcome(&plan(&cluster_with("tcp", &[invalid])), &[listener], &[]);
    }
}

#[test]
fn registration_may_authorize_but_not_run_code() {
    let registered = |extension: Value| {
        plan(&with_proxy(json!({"Config": {"protocol": "http"}, "EnvoyExtensions": [extension]})))
    };
    assert_outcome(&registered(authz("inbound")), &[], &[PUBLIC]);
    assert_outcome(&registered(lua()), &[PUBLIC], &[]);
}

#[test]
fn unmet_version_closes_unless_a_variant_applies() {
    let query = PlanQuery { envoy_version: Some("1.30.1".into()), ..plan_query(WEB) };
    let planned =
        |all: &[Value]| planner::plan(&cluster_with("http", all).reader(), &query).unwrap();
    let old = || with(lua(), "EnvoyVersion", json!("< 1.30"));
    let new = || with(lua(), "EnvoyVersion", json!(">= 1.30"));
    let optional = |extension| with(extension, "Required", json!(false));
    assert_outcome(&planned(&[old(), new()]), &[], &[PUBLIC]);
    assert_outcome(&planned(&[old(), lua()]), &[PUBLIC], &[]);
    assert_outcome(&planned(&[old(), optional(new())]), &[PUBLIC], &[]);
    assert_outcome(&planned(&[optional(old())]), &[], &[]);
    assert_outcome(&planned(&[with(lua(), "ConsulVersion", json!("< 1.16"))]), &[PUBLIC], &[]);
}

#[test]
fn required_filter_for_another_protocol_closes_the_chain() {
    let wasm = |protocol: &str| {
        let plugin = json!({"VmConfig": {"Code": {"Local": {"Filename": "a.wasm"}}}});
        let arguments =
            json!({"Protocol": protocol, "ListenerType": "inbound", "PluginConfig": plugin});
        json!({"Name": "builtin/wasm", "Required": true, "Arguments": arguments})
    };
    assert_outcome(&plan(&cluster_with("tcp", &[lua()])), &[PUBLIC], &[]);
    assert_outcome(&plan(&cluster_with("http", &[wasm("tcp")])), &[PUBLIC], &[]);
    let both = cluster_with("grpc", &[wasm("tcp"), wasm("http")]);
    assert_outcome(&plan(&both), &[], &[PUBLIC, PUBLIC]);
}

#[test]
fn patch_selects_resources_by_direction_and_upstream() {
    let patched = |direction: &str, services: Value, path: &str| {
        let filter =
            json!({"ResourceType": "cluster", "TrafficDirection": direction, "Services": services});
        let patches =
            json!({"Patches": [{"ResourceFilter": filter, "Op": "remove", "Path": path}]});
        let extension =
            json!({"Name": "builtin/property-override", "Required": true, "Arguments": patches});
        plan(&cluster_with("tcp", &[extension]))
    };
    let path = "/outlier_detection";
    assert_outcome(&patched("inbound", json!([]), path), &[], &["local_app"]);
    assert_outcome(&patched("outbound", json!([{"Name": "db"}]), path), &[], &[DB]);
    assert_outcome(&patched("outbound", json!([{"Name": "other"}]), path), &[], &[]);
    assert_outcome(&patched("outbound", json!([]), "/transport_socket"), &[PUBLIC, UPSTREAM], &[]);
}

#[test]
fn global_extension_for_sidecars_leaves_an_ingress_gateway_open() {
    let mut cluster = gateway_fixture::cluster_with("ingress-gateway");
    let listeners = json!([{"Port": 80, "Services": [{"Name": "db"}]}]);
    for entry in [
        json!({"Kind": "ingress-gateway", "Name": "gw", "Listeners": listeners}),
        json!({"Kind": "proxy-defaults", "Name": "global", "EnvoyExtensions": [authz("inbound")]}),
    ] {
        cluster.write_config_entry(&entry);
    }
    let found = gateway_fixture::plan(&cluster);
    assert_eq!(found.listeners.len(), 1);
    assert_outcome(&found, &[], &[]);
}
