//! Tests that a plan of exports and intentions only adds, and never lifts a restriction.

use mesh::{
    peer_access::{EntryPlan, PeerAccess, parse_names},
    rules_for,
};
use model::{
    Str, Tenancy,
    config_entry::Entries,
    intention::{Caller, Service},
};
use proptest::prelude::*;
use serde_json::{Value, json};
use state::Reply;

use crate::cluster::Cluster;

fn plan(cluster: &Cluster, exports: &str, callers: &str) -> Result<Vec<EntryPlan>, String> {
    let names = |text: &str| {
        parse_names(&text.split_whitespace().map(Str::from).collect::<Vec<_>>(), "default")
    };
    let access = PeerAccess { exports: names(exports), callers: names(callers) };
    access.plan(&cluster.store, "default", &"west".into()).map_err(|error| error.to_string())
}

fn apply(cluster: &mut Cluster, plans: &[EntryPlan]) -> Vec<Reply> {
    let commands = plans.iter().filter_map(|plan| plan.command.as_ref());
    commands.map(|command| cluster.apply(&json!(command))).collect()
}

fn intentions(name: &str, sources: &[Value]) -> Value {
    json!({"Kind": "service-intentions", "Name": name, "Sources": sources})
}

fn source(name: &str, action: &str) -> Value {
    json!({"Name": name, "Peer": "west", "Action": action})
}

fn with_jwt(mut entry: Value) -> Value {
    entry["JWT"] = json!({"Providers": [{"Name": "okta"}]});
    entry
}

fn exports(name: &str, consumer: &Value) -> Value {
    let services = json!([{"Name": name, "Consumers": [consumer]}]);
    json!({"Kind": "exported-services", "Name": "default", "Services": services})
}

/// Returns a cluster of HTTP services, in which the group `all` has the future peer `west`.
fn cluster_with(entries: &[Value]) -> Cluster {
    let mut cluster = Cluster::new();
    let keys = json!({"Remote": {"URI": "https://idp.example/keys"}});
    let base = [
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
        json!({"Kind": "sameness-group", "Name": "all", "Members": [{"Peer": "west"}]}),
        json!({"Kind": "jwt-provider", "Name": "okta", "JSONWebKeySet": keys}),
    ];
    for entry in base.iter().chain(entries) {
        cluster.write_config_entry(entry);
    }
    cluster
}

fn stored(cluster: &Cluster, kind: &str, name: &str) -> Value {
    json!(cluster.reader().entry(&Tenancy::default(), kind, name))
}

#[test]
fn adds_to_entries_and_preserves_the_rest() {
    let local = json!({"Name": "web", "Action": "deny", "Description": "local"});
    let mut entries =
        [with_jwt(intentions("api", &[local])), exports("api", &json!({"Peer": "north"}))];
    for entry in &mut entries {
        entry["Meta"] = json!({"owner": "team"});
    }
    let mut cluster = cluster_with(&entries);
    let before = stored(&cluster, "service-intentions", "api");
    let plans = plan(&cluster, "api db API", "web shop/cart").unwrap();
    assert_eq!(plans[0].restrictions.len(), 2, "both callers need a JWT");
    assert_eq!(apply(&mut cluster, &plans), vec![Reply::Bool(true); 3]);

    let after = stored(&cluster, "service-intentions", "api");
    for path in ["/JWT", "/Meta", "/Sources/0"] {
        assert_eq!(after.pointer(path).unwrap(), before.pointer(path).unwrap());
    }
    assert_eq!(after["Sources"][2]["Namespace"], "shop");
    let exported = stored(&cluster, "exported-services", "default");
    assert_eq!(exported["Meta"]["owner"], "team");
    let services = json!([
        {"Name": "api", "Consumers": [{"Peer": "north"}, {"Peer": "west"}]},
        {"Name": "db", "Consumers": [{"Peer": "west"}]},
    ]);
    assert_eq!(exported["Services"], services);
}

#[test]
fn writes_nothing_that_a_wildcard_or_group_provides() {
    let group = json!({"Name": "*", "SamenessGroup": "all", "Action": "allow"});
    let entries =
        [with_jwt(intentions("*", &[group])), exports("*", &json!({"SamenessGroup": "all"}))];
    let plans = plan(&cluster_with(&entries), "api", "web").unwrap();
    assert!(plans.iter().all(|plan| plan.command.is_none() && !plan.steps[0].is_change));
    assert_eq!(plans[0].restrictions[0].short_name(), "peer:west/* => *");
}

#[test]
fn outdated_plan_overwrites_nothing() {
    let mut cluster = Cluster::new();
    let plans = plan(&cluster, "api", "web").unwrap();
    cluster.write_config_entry(&intentions("api", &[source("web", "deny")]));
    cluster.export_db_to("north");
    assert_eq!(apply(&mut cluster, &plans), vec![Reply::Bool(false); 2]);
}

#[test]
fn rejects_caller_whose_intention_would_bypass_a_restriction() {
    let group = json!({"Name": "web", "SamenessGroup": "all", "Action": "deny"});
    let permissions = json!([{"Action": "allow", "HTTP": {"PathPrefix": "/public"}}]);
    let l7 = json!({"Name": "*", "Peer": "west", "Permissions": permissions});
    let jwt = with_jwt(intentions("*", &[source("cart", "allow")]));
    for (entry, caller, reason) in [
        (intentions("api", &[source("WEB", "deny")]), "web", "denial of peer:west/WEB => api"),
        (intentions("*", &[source("*", "deny")]), "web", "denial of peer:west/* => *"),
        (intentions("*", &[source("web", "deny")]), "*", "denial of peer:west/web => *"),
        (intentions("api", &[group]), "web", "denial of peer:west/web => api"),
        (intentions("api", &[l7]), "web", "L7 permissions of peer:west/* => api"),
        (jwt.clone(), "*", "JWT requirement of peer:west/cart => *"),
        (jwt, "web", "JWT requirement of service-intentions \"*\""),
    ] {
        let error = plan(&cluster_with(&[entry]), "api", caller).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn rejects_invalid_names_and_entries() {
    let to_peer = json!({"Service": "far", "Peer": "north"});
    let redirect = json!({"Kind": "service-resolver", "Name": "far", "Redirect": to_peer});
    let cluster = cluster_with(&[redirect]);
    for (services, callers, reason) in [
        ("a,b", "", "not a service name"),
        ("api", "peer:west/web", "not a service name"),
        ("api", "*/web", "not a service name"),
        ("consul", "", "cannot be exported"),
        ("", "web", "no service to call"),
        ("*", "web", "name each service"),
        ("absent/api", "web", "absent"),
        ("far", "web", "cross-peer resolver redirect"),
    ] {
        let error = plan(&cluster, services, callers).unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
    let mut managed = exports("db", &json!({"Peer": "west"}));
    managed["Meta"] = json!({"managed-by-controller": "consul.io/exported-services-v1-compat"});
    assert!(plan(&cluster_with(&[managed]), "api", "").unwrap_err().contains("is generated"));
}

const PATTERNS: [&str; 6] = ["default/web", "default/db", "default/*", "n/web", "n/*", "*/*"];

/// Returns whether the intention that decides a call to `api` allows it.
fn decision(cluster: &Cluster, caller: &str) -> Option<bool> {
    let (namespace, name) = caller.split_once('/').unwrap();
    let tenancy = Tenancy { namespace: namespace.into(), ..Tenancy::default() };
    let caller = Caller { peer: "west".into(), service: Service { name: name.into(), tenancy } };
    let rules = rules_for(&cluster.reader(), &Service::in_default_tenancy("api"));
    rules.iter().find(|rule| rule.matches_caller(&caller)).map(mesh::Rule::allows)
}

proptest! {
    #[test]
    fn plan_changes_no_decision_of_an_intention_and_is_idempotent(
        existing in prop::collection::btree_map((0..2usize, 0..6usize), any::<bool>(), 0..5),
        callers in prop::sample::subsequence(PATTERNS.to_vec(), 1..3),
    ) {
        let mut sources = [Vec::new(), Vec::new()];
        for ((entry, pattern), allows) in existing {
            let (namespace, name) = PATTERNS[pattern].split_once('/').unwrap();
            let mut source = source(name, if allows { "allow" } else { "deny" });
            source["Namespace"] = json!(namespace);
            sources[entry].push(source);
        }
        let mut cluster = Cluster::new();
        for (name, sources) in ["api", "*"].iter().zip(sources).filter(|it| !it.1.is_empty()) {
            cluster.write_config_entry(&intentions(name, &sources));
        }
        let before = PATTERNS.map(|caller| decision(&cluster, caller));
        let Ok(plans) = plan(&cluster, "api", &callers.join(" ")) else { return Ok(()) };
        apply(&mut cluster, &plans);
        for (caller, before) in PATTERNS.iter().zip(before) {
            let after = decision(&cluster, caller);
            prop_assert!(before.is_none() || after == before, "{}", caller);
            prop_assert!(!callers.contains(caller) || after == Some(true), "{}", caller);
        }
        let again = plan(&cluster, "api", &callers.join(" ")).unwrap();
        prop_assert!(again.iter().all(|plan| plan.command.is_none()));
    }
}
