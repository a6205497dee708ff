//! Plans for the built-in proxy, which keeps calling where it cannot follow a setting.

use mesh::{
    builtin,
    plan::{Plan, UpstreamError},
};
use model::{Namespace, Tenancy};
use serde_json::json;

use crate::sidecar::*;

#[test]
fn each_proxy_has_its_own_default_connect_timeouts() {
    let mut cluster = with_proxy(json!({"Upstreams": [
        {"DestinationName": "db", "LocalBindPort": 1},
        {"DestinationName": "db", "DestinationPeer": "east", "LocalBindPort": 2},
        {"DestinationName": "queue", "LocalBindPort": 3, "Config": {"connect_timeout_ms": 5000}},
    ]}));
    let epoch = cluster.add_peer("east", "east.consul");
    import(&mut cluster, epoch, &[imported_db("tcp", "passing")]);
    let seconds = |plan: Plan| {
        ["public_listener:", "db:", "db?", "queue:"].map(|listener| {
            plan.clusters[cluster_names(chain(&plan, listener))[0]].connect_timeout.as_secs()
        })
    };
    assert_eq!(seconds(plan(&cluster)), [5, 5, 5, 5]);
    assert_eq!(seconds(built_in_plan(&cluster)), [1, 10, 10, 5]);
    cluster.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "web", "LocalConnectTimeoutMs": 3000}),
    );
    for (timeout, expected) in [("0s", 10), ("5s", 5), ("20s", 20)] {
        cluster.write_config_entry(
            &json!({"Kind": "service-resolver", "Name": "db", "ConnectTimeout": timeout}),
        );
        assert_eq!(seconds(built_in_plan(&cluster)), [3, expected, 10, 5]);
    }
}

#[test]
fn connect_timeout_counts_as_configured_even_if_it_equals_a_default() {
    let mut cluster = with_proxy(json!({"Upstreams": [
        {"DestinationName": "db", "LocalBindPort": 1},
        {"DestinationName": "queue", "LocalBindPort": 2, "Config": {"connect_timeout_ms": 5000}},
    ]}));
    let configured = |plan: Plan| {
        ["db:", "queue:"].map(|listener| {
            plan.clusters[cluster_names(chain(&plan, listener))[0]].is_timeout_configured
        })
    };
    assert_eq!(configured(built_in_plan(&cluster)), [false, true]);
    for (timeout, expected) in [("0s", false), ("5s", true), ("10s", true)] {
        cluster.write_config_entry(
            &json!({"Kind": "service-resolver", "Name": "db", "ConnectTimeout": timeout}),
        );
        assert_eq!(configured(built_in_plan(&cluster)), [expected, true], "{timeout}");
    }
}

#[test]
fn only_the_clusters_of_linked_services_have_a_terminating_gateway() {
    let mut cluster = with_proxy(json!({"Upstreams": [
        {"DestinationName": "db", "LocalBindPort": 1},
        {"DestinationName": "mail", "LocalBindPort": 2},
    ]}));
    cluster.register("node-3", &json!({"ID": "m", "Service": "mail", "Port": 25}), "passing");
    let linked = |plan: Plan| {
        ["db:", "mail:"].map(|listener| {
            plan.clusters[cluster_names(chain(&plan, listener))[0]].has_terminating_gateway
        })
    };
    assert_eq!(linked(built_in_plan(&cluster)), [false, false]);
    for (name, expected) in [("DB", [true, false]), ("*", [false, true])] {
        cluster.write_config_entry(
            &json!({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": name}]}),
        );
        assert_eq!(linked(built_in_plan(&cluster)), expected, "{name}");
        assert_eq!(linked(plan(&cluster)), [false, false], "Envoy does not use the flag");
    }
}

#[test]
fn transparent_mode_leaves_the_listed_upstreams_and_closes_nothing() {
    let upstreams =
        json!([{"DestinationName": "db", "LocalBindPort": 1}, {"DestinationName": "queue"}]);
    let mut cluster = with_proxy(json!({"Mode": "transparent", "Upstreams": upstreams}));
    cluster.write_config_entry(&json!({"Kind": "mesh", "AllowEnablingPermissiveMutualTLS": true}));
    cluster.write_config_entry(
        &json!({"Kind": "service-defaults", "Name": "web", "MutualTLSMode": "permissive"}),
    );
    let plan = built_in_plan(&cluster);
    let chains = plan.listeners.iter().map(|it| (&*it.name, it.filter_chains.len()));
    assert_eq!(
        Vec::from_iter(chains),
        [("public_listener:0.0.0.0:21000", 1), ("db:127.0.0.1:1", 1)]
    );
    assert_eq!(ports_as(&cluster.reader(), &plan, "db:"), Ok(vec![2, 3]));
    assert_eq!(builtin::unsupported(&plan), [].into());
    let [permissive, queue, mode] = &plan.warnings[..] else { panic!("{:?}", plan.warnings) };
    assert!(permissive.contains("requires Envoy") && queue.contains("\"queue\" is ignored"));
    assert_eq!(mode, builtin::TRANSPARENT_PROXY);
}

#[test]
fn redirect_to_another_datacenter_leads_to_the_local_instances() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    let failover = json!({"*": {"Datacenters": ["dc2"]}});
    for (field, value, effect) in [
        ("Redirect", json!({"Datacenter": "dc2"}), "go to its local instances instead of"),
        ("Failover", failover, "cannot reach"),
    ] {
        cluster
            .write_config_entry(&json!({"Kind": "service-resolver", "Name": "db", field: value}));
        let plan = built_in_plan(&cluster);
        assert_eq!(ports_as(&cluster.reader(), &plan, "db:"), Ok(vec![2, 3]));
        assert!(plan.warnings[0].contains(&format!("{effect} datacenter \"dc2\"")), "{field}");
    }
}

#[test]
fn chain_that_a_deletion_broke_leads_to_the_local_instances() {
    let mut cluster = with_upstream(json!({"DestinationName": "db"}));
    let namespace = Namespace { name: "team".into(), ..Namespace::builtin("default") };
    cluster.apply(&json!({"NamespacePut": {"namespace": namespace}}));
    let tenancy = Tenancy { namespace: "team".into(), ..Tenancy::default() };
    let subsets = json!({"Kind": "service-resolver", "Name": "vault", "Subsets": {"v1": {}}});
    cluster.write_config_entry_in(&tenancy, &subsets);
    let redirect = json!({"Service": "vault", "Namespace": "team", "ServiceSubset": "v1"});
    cluster.write_config_entry(
        &json!({"Kind": "service-resolver", "Name": "db", "Redirect": redirect}),
    );
    cluster.apply(&json!({"NamespaceDelete": {"tenancy": tenancy}}));
    cluster.apply(&json!({"TenancyCleanup": {"partition": "default", "namespace": "team"}}));
    assert_eq!(ports(&cluster, "db:"), Err(UpstreamError::InvalidChain));
    let plan = built_in_plan(&cluster);
    assert_eq!(ports_as(&cluster.reader(), &plan, "db:"), Ok(vec![2, 3]));
    assert!(plan.warnings[0].contains("is called without its router"), "{:?}", plan.warnings);
}

#[test]
fn outdated_tls_limits_are_ignored_with_a_warning() {
    let mut cluster = with_proxy(json!({}));
    for (max, suite, is_ignored) in [
        ("TLSv1_1", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", true),
        ("TLSv1_2", "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", true),
        ("TLSv1_2", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", false),
    ] {
        let tls =
            json!({"TLSMinVersion": "TLSv1_0", "TLSMaxVersion": max, "CipherSuites": [suite]});
        cluster.write_config_entry(&json!({"Kind": "mesh", "TLS": {"Outgoing": tls}}));
        let plan = built_in_plan(&cluster);
        let applied = builtin::tls_parameters(plan.tls.outgoing.as_ref());
        assert_eq!(applied.tls_max_version.is_empty(), is_ignored, "{tls}");
        let warnings = Vec::from_iter(builtin::unsupported(&plan).iter().map(ToString::to_string));
        assert_eq!(warnings.concat().contains("ignores TLS.Outgoing"), is_ignored, "{warnings:?}");
    }
}
