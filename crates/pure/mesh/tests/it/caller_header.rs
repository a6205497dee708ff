//! `caller_header` in the plans of each kind of proxy, and what 0.6.0 gets instead.

use mesh::{
    plan::{CallerHeader, Forwarding, Plan},
    planner::{self, Protections},
    released::ReleasedPlanQuery,
};
use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, plan_query},
    gateway_fixture::{self, warns},
    named_ports::{closed, from_released_agent, registration},
    sidecar::*,
};

const INBOUND: [&str; 2] = ["public_listener", "exposed_path_health"];

fn with_config(config: &Value) -> Cluster {
    with_proxy(json!({
        "Config": config,
        "Upstreams": [{"DestinationName": "db", "LocalBindPort": 1, "Config": {"protocol": "http"}}],
        "Expose": {"Paths": [{"Path": "/health", "LocalPathPort": 8080, "ListenerPort": 2}]},
    }))
}

fn request_everywhere(cluster: &mut Cluster) {
    let config = json!({"protocol": "http", "caller_header": true});
    cluster
        .write_config_entry(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
}

fn treatments(plan: &Plan) -> Vec<CallerHeader> {
    let chains = plan.listeners.iter().flat_map(|listener| &listener.filter_chains);
    chains.map(|chain| http(chain).caller_header).collect()
}

#[test]
fn built_in_sidecar_sets_the_header_and_envoy_removes_it() {
    use CallerHeader::{Ignore, Remove, Set};
    let mut cluster = with_config(&json!({}));
    request_everywhere(&mut cluster);
    let built_in = built_in_plan(&cluster);
    assert_eq!((treatments(&built_in), built_in.warnings.len()), (vec![Set, Ignore, Remove], 0));
    let envoy = plan(&cluster);
    assert_eq!(treatments(&envoy), [Remove, Ignore, Remove]);
    assert!(warns(&envoy, "Envoy cannot set it"));
    let is_closed_for_0_6 = |it| {
        json!(built_in)["Listeners"][it]["FilterChains"][0]["Forwarding"]["Closed"].is_object()
    };
    assert_eq!([0_usize, 1, 2].map(is_closed_for_0_6), [true, false, true]);

    let mut cluster = with_config(&json!({"caller_header": "false"}));
    request_everywhere(&mut cluster);
    assert_eq!(treatments(&built_in_plan(&cluster)), [Ignore; 3]);

    let ports = json!([{"Name": "a", "Port": 8080, "Default": true}, {"Name": "b", "Port": 1}]);
    let mut cluster = with_proxy(json!({"LocalServicePorts": ports}));
    request_everywhere(&mut cluster);
    assert_eq!(treatments(&built_in_plan(&cluster)), [Set; 3]);
}

#[test]
fn caller_is_ambiguous_even_if_the_other_peer_with_its_ca_has_no_export() {
    let mut cluster = with_config(&json!({}));
    request_everywhere(&mut cluster);
    cluster.add_peer("acme", "acme.consul");
    cluster.write_config_entry(&json!({
        "Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "web", "Consumers": [{"Peer": "acme"}]}],
    }));
    // The trust domain without a common root does not let it call as `acme`.
    let epoch = cluster.add_peer("clone", "acme.consul");
    let found = built_in_plan(&cluster);
    assert_eq!((found.trust.callers.len(), found.trust.ambiguous_callers.len()), (1, 0));

    cluster.apply(&json!({"TrustBundlePut": {"id": "clone", "epoch": epoch, "bundle": {
        "TrustDomain": "acme.consul", "PeerName": "clone", "Partition": "default",
        "RootPEMs": ["acme root"], "ExportedPartition": "",
    }}}));
    let found = built_in_plan(&cluster);
    assert_eq!(found.trust_for(&found.trust.callers).ambiguous_callers, ["acme".into()].into());
    assert!(warns(&found, "peer clone has the same CA"));
}

#[test]
fn tcp_and_an_invalid_value_close_the_listener_with_the_fix() {
    for (config, expected, fix) in [
        (json!({"caller_header": true}), &INBOUND[..1], "set its Protocol"),
        (json!({"caller_header": 1, "protocol": "http"}), &INBOUND[..], "true or false"),
    ] {
        let found = built_in_plan(&with_config(&config));
        assert_eq!(closed(&found), expected);
        let public = &chain(&found, "public_listener").forwarding;
        assert!(matches!(public, Forwarding::Closed { reason } if reason.contains(fix)));
    }
}

#[test]
fn permissive_mode_opens_no_way_around_the_header() {
    let mut cluster = with_proxy(json!({"Mode": "transparent"}));
    cluster.write_config_entry(&json!({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": true}));
    cluster.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "web", "MutualTLSMode": "permissive"}),
    );
    assert_eq!(plan(&cluster).listeners[0].filter_chains.len(), 2);
    request_everywhere(&mut cluster);
    let found = plan(&cluster);
    assert_eq!(found.listeners[0].filter_chains.len(), 1);
    assert!(closed(&found).is_empty() && warns(&found, "permissive has no effect"));
}

#[test]
fn key_in_proxy_defaults_closes_no_proxy_without_callers() {
    let mut cluster = gateway_fixture::cluster_with("mesh-gateway");
    cluster.register("node-1", &sidecar("web", 21_000), "passing");
    let plans = |cluster: &Cluster| {
        ["gw", WEB].map(|id| {
            planner::plan(&cluster.reader(), &from_released_agent(&plan_query(id))).unwrap()
        })
    };
    set_global_protocol(&mut cluster, "http");
    let before = plans(&cluster);
    request_everywhere(&mut cluster);
    assert_eq!(plans(&cluster), before);
    assert!(plan(&cluster).warnings.is_empty());
    let header = Protections { has_caller_header: true, ..Protections::default() };
    let [_, mut found] = before;
    header.enforce(&mut found, "upgrade");
    assert!(closed(&found).is_empty());

    let fields = json!({"Proxy": {"Config": {"caller_header": true}}});
    gateway_fixture::register_gateway(&mut cluster, "mesh-gateway", &fields);
    assert!(warns(&gateway_fixture::plan(&cluster), "caller_header has no effect"));
}

#[test]
fn terminating_gateway_removes_the_header_and_warns() {
    let mut cluster = gateway_fixture::cluster_with("terminating-gateway");
    request_everywhere(&mut cluster);
    cluster.write_config_entry(
        &json!({"Kind": "terminating-gateway", "Name": "gw", "Services": [{"Name": "db"}]}),
    );
    let found = gateway_fixture::plan(&cluster);
    assert_eq!(treatments(&found), [CallerHeader::Remove]);
    assert!(warns(&found, "caller_header has no effect"));
}

#[test]
fn inbound_listeners_close_if_any_party_would_ignore_the_header() {
    let cluster = with_config(&json!({"protocol": "http", "caller_header": true}));
    let reader = cluster.reader();
    let for_older_agent = planner::plan(&reader, &from_released_agent(&plan_query(WEB))).unwrap();
    assert_eq!(closed(&for_older_agent), INBOUND);
    assert!(json!(ReleasedPlanQuery(plan_query(WEB)).read(&reader).unwrap())["Inbound"].is_null());

    let protections = Protections::of_registration(&registration(&cluster));
    let from_older_server = plan(&with_config(&json!({"protocol": "http"})));
    for (mut found, expected) in [(plan(&cluster), &[][..]), (from_older_server, &INBOUND[..])] {
        protections.enforce(&mut found, "upgrade");
        assert_eq!(closed(&found), expected);
    }
}
