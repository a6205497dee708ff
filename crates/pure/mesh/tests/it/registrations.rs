//! A registration's own settings beside central configuration, and the released plan format.

use mesh::{
    plan::Forwarding,
    planner::{self, PlanQuery},
    released::ReleasedPlanQuery,
};
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, plan_query},
    sidecar::*,
};

#[test]
fn central_configuration_can_be_disabled() {
    let mut cluster = with_proxy(json!({}));
    cluster.write_config_entry(
        &json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"bind_port": 7}}),
    );
    let listener = |merges_central_config| {
        let query = PlanQuery { merges_central_config, ..plan_query(WEB) };
        planner::plan(&cluster.reader(), &query).unwrap().listeners[0].name.to_string()
    };
    assert_eq!(listener(true), "public_listener:0.0.0.0:7");
    assert_eq!(listener(false), "public_listener:0.0.0.0:21000");
}

#[test]
fn protective_extension_in_a_registration_closes_the_listeners() {
    for (extension, is_closed) in [
        (json!({"Name": "builtin/ext-authz"}), true),
        (json!({"Name": "builtin/lua", "Required": true}), true),
        (json!({"Name": "builtin/lua"}), false),
    ] {
        let proxy = json!({"EnvoyExtensions": [extension]});
        let mut cluster = with_proxy(proxy.clone());
        let gateway =
            json!({"ID": "in", "Service": "in", "Kind": "ingress-gateway", "Proxy": proxy});
        cluster.register("node-1", &gateway, "passing");
        let listeners = json!([{"Port": 80, "Services": [{"Name": "db"}]}]);
        for entry in [
            json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": listeners}),
            json!({"Kind": "service-defaults", "Name": "web", "EnvoyExtensions": [{"Name": "builtin/lua"}]}),
        ] {
            cluster.write_config_entry(&entry);
        }
        for id in [WEB, "in"] {
            let plan = planner::plan(&cluster.reader(), &plan_query(id)).unwrap();
            match (&chain(&plan, "").forwarding, is_closed) {
                (Forwarding::Closed { reason }, true) => assert!(reason.contains("registration")),
                (Forwarding::Tcp { .. }, false) => assert!(plan.warnings[0].contains("lua")),
                (other, _) => panic!("{id}, {extension}: {other:?}"),
            }
        }
    }
}

fn released(cluster: &Cluster) -> Value {
    json!(ReleasedPlanQuery(plan_query(WEB)).read(&cluster.reader()).unwrap())
}

#[test]
fn released_plan_keeps_its_field_names() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    register_db(&mut cluster, 3, "critical");
    cluster.write_config_entry(&json!({
        "Kind": "service-intentions", "Name": "web", "Sources": [{"Name": "db", "Action": "deny"}],
    }));
    let plan = released(&cluster);
    let keys = |object: &Value| {
        let mut keys: Vec<&str> = object.as_object().unwrap().keys().map(|key| &**key).collect();
        keys.sort_unstable();
        keys.join(" ")
    };
    let seconds = |secs: u64| json!({"secs": secs, "nanos": 0});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    assert_eq!(keys(&plan), "Inbound Service Tenancy Trust Upstreams");
    assert_eq!(keys(&plan["Trust"]), "Callers Own Peers");
    assert_eq!(keys(&plan["Inbound"]["Rules"][0]), "Destination Place Source");
    let inbound = json!({
        "Listen": {"Address": "0.0.0.0", "Port": 21_000},
        "Application": {"Tcp": {"Address": "127.0.0.1", "Port": 8080}},
        "ApplicationTimeout": seconds(1), "HandshakeTimeout": seconds(10),
        "Rules": plan["Inbound"]["Rules"], "Default": {"Implied": true},
    });
    assert_eq!(plan["Inbound"], inbound);
    let upstream = json!({
        "Wanted": {
            "Name": "db", "Tenancy": tenancy, "Peer": "", "Datacenter": "", "IsQuery": false,
            "Listen": {"Address": "127.0.0.1", "Port": 9191}, "ConnectTimeout": seconds(10),
        },
        "Callees": [{
            "Sni": DB, "Ids": ["spiffe://home.consul/ns/default/dc/dc1/svc/db"],
            "Endpoints": [{"Address": "10.0.0.1", "Port": 2, "Weight": 3}],
        }],
    });
    assert_eq!(plan["Upstreams"], json!([upstream]));
}

/// A proxy that cannot decode a plan keeps the previous one, with its intentions.
#[test]
fn released_plan_has_nothing_that_the_released_proxy_cannot_decode() {
    let plan = released(&with_proxy(json!({"Upstreams": [
        {"DestinationName": "db", "LocalBindSocketPath": "/run/db.sock"},
        {"DestinationName": "q", "DestinationType": "prepared_query", "LocalBindPort": 1},
        {"DestinationName": "db", "Datacenter": "dc2", "LocalBindPort": 2},
        {"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": 3},
    ]})));
    let upstreams = plan["Upstreams"].as_array().unwrap();
    let errors: Vec<&Value> = upstreams.iter().map(|upstream| &upstream["Obstacle"]).collect();
    assert_eq!(errors, ["NoInstance", "NoInstance", "NoPeer"]);
    let warnings = plan["Warnings"].to_string();
    for cause in ["Unix socket", "no prepared query matches", "other datacenters"] {
        assert!(warnings.contains(cause), "{warnings}");
    }
}
