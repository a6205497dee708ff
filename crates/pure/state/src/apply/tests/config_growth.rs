//! Tests that writing a config entry visits only the entries that can reference it, and that
//! discovery chains are limited in size.

use model::{
    Timestamp,
    config_entry::Entries,
    mesh::{
        config_graph::{ReverseLookup, reconcile_gateway_status},
        discovery_chain::ServiceId,
    },
};
use proptest::prelude::*;
use serde_json::Value;

use super::*;
use crate::{
    APPLY_VERSION,
    apply_version::{CHAIN_LIMITS_VERSION, PRECISE_ROUTE_STATUS_VERSION, ROUTE_BUDGET_VERSION},
    table::visits,
};

fn put_in(store: &mut Store, namespace: &str, json: &Value) -> Reply {
    let tenancy = Tenancy { namespace: namespace.into(), ..Tenancy::default() };
    let mut entry = ConfigEntry::decode(json).unwrap();
    entry.set_tenancy(&tenancy);
    entry.normalize().unwrap();
    apply(store, Command::ConfigPut { tenancy, entry, cas: None }).reply
}

fn put(store: &mut Store, json: &Value) -> Reply {
    put_in(store, "default", json)
}

fn delete(store: &mut Store, kind: &str, name: &str) -> Reply {
    let tenancy = Tenancy::default();
    let kind = kind.into();
    let name = name.into();
    apply(store, Command::ConfigDelete { tenancy, kind, name, cas: None }).reply
}

fn store_with_http_default(version: u32) -> Store {
    let mut store = Store::default();
    apply(&mut store, Command::RaiseApplyVersion { version });
    let global =
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    assert_eq!(put(&mut store, &global), Reply::Bool(true));
    store
}

/// Builds config entries for the service `name`: one of each kind that references the service `to`,
/// and finally a `service-defaults` entry.
fn referencing_entries(name: &str, to: &str, protocol: &str) -> [Value; 7] {
    [
        json!({"Kind": "service-resolver", "Name": name, "Failover": {"*": {"Service": to}}}),
        json!({"Kind": "service-splitter", "Name": name, "Splits": [{"Weight": 100, "Service": to}]}),
        json!({"Kind": "service-router", "Name": name, "Routes": [{"Destination": {"Service": to}}]}),
        json!({"Kind": "http-route", "Name": name, "Rules": [{"Services": [{"Name": to}]}]}),
        json!({"Kind": "ingress-gateway", "Name": format!("in-{name}"),
            "Listeners": [{"Port": 80, "Protocol": "http", "Services": [{"Name": to}]}]}),
        json!({"Kind": "terminating-gateway", "Name": name, "Services": [{"Name": to}]}),
        json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol}),
    ]
}

#[test]
fn write_cost_is_independent_of_unrelated_entries() {
    let visited = |count: usize| {
        let mut store = store_with_http_default(APPLY_VERSION);
        for number in 0..count {
            let name = format!("other-{number}");
            let namespace = serde_json::from_value(json!({"Name": name})).unwrap();
            apply(&mut store, Command::NamespacePut { namespace, create: true });
            for entry in referencing_entries(&name, &format!("{name}-v2"), "http") {
                assert_eq!(put_in(&mut store, &name, &entry), Reply::Bool(true), "{entry}");
            }
        }
        let [resolver, splitter, .., defaults] = referencing_entries("web", "db", "http");
        visits::count_during(|| {
            for entry in [&resolver, &splitter, &defaults] {
                assert_eq!(put(&mut store, entry), Reply::Bool(true));
            }
            for kind in ["service-splitter", "service-resolver", "service-defaults"] {
                assert_eq!(delete(&mut store, kind, "web"), Reply::Bool(true));
            }
        })
    };
    assert_eq!(visited(2), visited(6));
}

/// Writes a resolver with `count` subsets and failover targets, and a router to each subset.
fn put_subset_router(store: &mut Store, count: usize) -> Reply {
    let names = || (0..count).map(|number| format!("v{number}"));
    let subsets: Value = names().map(|name| (name, json!({}))).collect();
    let targets: Value = names().map(|name| json!({"Service": name})).collect();
    let resolver = json!({"Kind": "service-resolver", "Name": "web", "Subsets": subsets,
        "Failover": {"*": {"Targets": targets}}});
    assert_eq!(put(store, &resolver), Reply::Bool(true));
    let routes: Value =
        names().map(|name| json!({"Destination": {"ServiceSubset": name}})).collect();
    put(store, &json!({"Kind": "service-router", "Name": "web", "Routes": routes}))
}

#[test]
fn subsets_times_failover_targets_count_against_a_limit() {
    assert_eq!(
        put_subset_router(&mut store_with_http_default(APPLY_VERSION), 99),
        Reply::Bool(true)
    );
    let Reply::Rejected(error) =
        put_subset_router(&mut store_with_http_default(APPLY_VERSION), 101)
    else {
        panic!("the router was accepted");
    };
    assert!(error.to_string().contains("more than 10000 failover targets"), "{error}");
}

#[test]
fn log_predating_chain_limit_replays_unchanged() {
    let mut store = store_with_http_default(CHAIN_LIMITS_VERSION - 1);
    assert_eq!(put_subset_router(&mut store, 101), Reply::Bool(true));
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    assert_eq!(delete(&mut store, "service-router", "web"), Reply::Bool(true));
}

#[test]
fn oversized_stored_chain_loads_with_warning() {
    let mut old = store_with_http_default(CHAIN_LIMITS_VERSION - 1);
    assert_eq!(put_subset_router(&mut old, 101), Reply::Bool(true));
    let mut bytes = Vec::new();
    old.write_snapshot_to(&mut bytes).unwrap();
    let mut store = Store::read_snapshot(&bytes).unwrap();
    assert_eq!(store.config.entries("service-router"), old.config.entries("service-router"));
    let [warning] = &crate::chain_warnings(&store)[..] else {
        panic!("expected exactly one warning")
    };
    assert!(warning.starts_with("the config entries of the service \"web\" are kept"), "{warning}");
    assert!(warning.contains("more than 10000 failover targets"), "{warning}");
    apply(&mut store, Command::RaiseApplyVersion { version: APPLY_VERSION });
    assert_eq!(delete(&mut store, "service-router", "web"), Reply::Bool(true));
    assert_eq!(crate::chain_warnings(&store), [""; 0]);
}

/// Writes `count` splitters that all reference the service `shared`. The discovery chain of each
/// splitter counts as 9,000 nested splits.
fn put_splitters_to_shared(store: &mut Store, count: usize) {
    let inner = (0..10).map(|number| json!({"Weight": 10, "Service": format!("v{number}")}));
    let shared =
        json!({"Kind": "service-splitter", "Name": "shared", "Splits": inner.collect::<Value>()});
    assert_eq!(put(store, &shared), Reply::Bool(true));
    let headers: Value = (0..899).map(|number| format!("x-{number}")).collect();
    for number in 0..count {
        let split =
            json!({"Weight": 100, "Service": "shared", "RequestHeaders": {"Remove": headers}});
        let outer =
            json!({"Kind": "service-splitter", "Name": format!("s{number}"), "Splits": [split]});
        assert_eq!(put(store, &outer), Reply::Bool(true));
    }
}

#[test]
fn rejects_write_affecting_too_many_large_chains() {
    let resolver = json!({"Kind": "service-resolver", "Name": "shared", "ConnectTimeout": "1s"});
    let mut old = store_with_http_default(CHAIN_LIMITS_VERSION - 1);
    put_splitters_to_shared(&mut old, 8);
    assert_eq!(put(&mut old, &resolver), Reply::Bool(true), "an old log replays as it was applied");

    let mut store = store_with_http_default(APPLY_VERSION);
    put_splitters_to_shared(&mut store, 8);
    let Reply::Rejected(error) = put(&mut store, &resolver) else {
        panic!("the resolver was accepted")
    };
    assert!(error.to_string().contains("too many large discovery chains"), "{error}");
    assert!(store.config.entries("service-resolver").is_empty());
    // Writing defaults that leave the protocol unchanged does not compile any discovery chain.
    for defaults in [
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http", "a": 1}}),
        json!({"Kind": "service-defaults", "Name": "shared", "Protocol": "http"}),
    ] {
        assert_eq!(put(&mut store, &defaults), Reply::Bool(true));
    }
    for name in ["s0", "s1"] {
        assert_eq!(delete(&mut store, "service-splitter", name), Reply::Bool(true));
    }
    assert_eq!(put(&mut store, &resolver), Reply::Bool(true));
}

fn put_route(store: &mut Store, name: &str, services: &[&str]) {
    let rules: Value = services.iter().map(|name| json!({"Services": [{"Name": name}]})).collect();
    let route = json!({"Kind": "http-route", "Name": name, "Rules": rules});
    assert_eq!(put(store, &route), Reply::Bool(true));
}

fn route_reason<'s>(store: &'s Store, name: &str) -> &'s str {
    let route = store.config.entry(&Tenancy::default(), "http-route", name).unwrap();
    &route.status().unwrap().conditions[0].reason
}

fn route_conditions(store: &Store, name: &str) -> String {
    let route = store.config.entry(&Tenancy::default(), "http-route", name).unwrap();
    let conditions = route.status().unwrap().conditions.iter();
    let lines: Vec<String> =
        conditions.map(|it| format!("{} {} ({})", it.status, it.kind, it.reason)).collect();
    lines.join(", ")
}

#[test]
fn route_status_becomes_precise_with_the_apply_version() {
    let mut store = store_with_http_default(PRECISE_ROUTE_STATUS_VERSION - 1);
    put(&mut store, &json!({"Kind": "service-defaults", "Name": "rpc", "Protocol": "grpc"}));
    let route = json!({
        "Kind": "http-route", "Name": "r", "Parents": [{"Name": "gw", "Partition": "team"}],
        "Rules": [{"Services": [{"Name": "shop"}]}, {"Services": [{"Name": "rpc"}]}],
    });
    assert_eq!(put(&mut store, &route), Reply::Bool(true));
    assert_eq!(
        route_conditions(&store, "r"),
        "False Accepted (InvalidDiscoveryChain), False Bound (GatewayNotFound)"
    );
    apply(&mut store, Command::RaiseApplyVersion { version: PRECISE_ROUTE_STATUS_VERSION });
    assert_eq!(
        route_conditions(&store, "r"),
        "True Accepted (Accepted), True PartiallyInvalid (InvalidDiscoveryChain), False Bound \
         (FailedToBind)"
    );
}

#[test]
fn import_names_the_routes_that_consul_serves_differently() {
    let mut store = store_with_http_default(APPLY_VERSION);
    put_route(&mut store, "r", &["shop", "rpc"]);
    let warnings = crate::chain_warnings::imported_route_warnings;
    assert_eq!(warnings(&store), [""; 0]);
    put(&mut store, &json!({"Kind": "service-defaults", "Name": "rpc", "Protocol": "grpc"}));
    put(&mut store, &json!({"Kind": "service-router", "Name": "shop", "Routes": [{}]}));
    let [failing, routed] = &warnings(&store)[..] else { panic!("{:?}", warnings(&store)) };
    assert!(failing.contains("\"r\" will respond with 503") && failing.contains("\"rpc\""));
    assert!(routed.contains("service-router \"shop\""), "{routed}");
}

fn store_with_large_route(version: u32) -> Store {
    let mut store = store_with_http_default(version);
    put_splitters_to_shared(&mut store, 8);
    put_route(&mut store, "large", &["s0", "s1", "s2", "s3", "s4", "s5", "s6", "s7", "last"]);
    store
}

#[test]
fn costly_route_is_checked_outside_the_log_and_only_when_affected() {
    let mut store = store_with_large_route(APPLY_VERSION);
    assert_eq!(route_reason(&store, "large"), "Pending");
    let outdated = route_status::check_pending_routes(&store).remove(0);
    put(&mut store, &json!({"Kind": "service-defaults", "Name": "last", "Protocol": "tcp"}));
    assert_eq!(apply(&mut store, outdated).reply, Reply::Bool(false));
    let current = route_status::check_pending_routes(&store).remove(0);
    put_route(&mut store, "small", &["unrelated"]);
    assert_eq!(route_reason(&store, "small"), "Accepted");
    assert_eq!(apply(&mut store, current).reply, Reply::Bool(true));
    // Checking the large route again would exhaust the budget.
    put_route(&mut store, "small", &["other"]);
    assert!(route_conditions(&store, "large").contains("True PartiallyInvalid"));
    assert!(!route_status::has_pending_routes(&store));
}

#[test]
fn log_predating_route_budget_replays_unchanged() {
    let store = store_with_large_route(ROUTE_BUDGET_VERSION - 1);
    assert_eq!(route_reason(&store, "large"), "Accepted");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn index_matches_scan_and_route_status_is_current(
        steps in prop::collection::vec((0..7_usize, "[abcB]", "[abcB]", "http|tcp", 0..4), 1..30),
    ) {
        let mut store = store_with_http_default(APPLY_VERSION);
        for (kind, name, to, protocol, action) in steps {
            let entry = &referencing_entries(&name, &to, &protocol)[kind];
            let kind = entry["Kind"].as_str().unwrap();
            match action {
                0 => delete(&mut store, kind, entry["Name"].as_str().unwrap()),
                _ => put(&mut store, entry),
            };
            prop_assert!(store.config_index.is_current(&store.config));
            prop_assert_eq!(store.config_index.entries_of_kind(kind), store.config.entries(kind));
            for name in ["a", "B", "c"] {
                let service = ServiceId { tenancy: Tenancy::default(), name: name.into() };
                let found = store.config_index.entries_referencing(kind, &service);
                prop_assert_eq!(found, store.config.entries_referencing(kind, &service));
            }
            prop_assert_eq!(reconcile_gateway_status(&store.config, Timestamp(0)), []);
        }
    }
}
