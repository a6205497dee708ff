//! Tests each kind of write against a cluster with known calls.

mod cluster;

use serde_json::{Value, json};

use self::cluster::{Cluster, delete, exports, group, intentions, put, terms};
use super::*;

/// Returns the exit code, and one line for each row but the differences.
fn outline(cluster: &Cluster, write: Value) -> (u8, Vec<String>) {
    let preview = cluster.preview(&[write]);
    let ended = preview.ended_calls.iter();
    let ended = ended.map(|it| {
        format!(
            "ends {} -> {}: {}",
            it.source,
            crate::ports::label(&it.destination, it.port.as_deref()),
            it.reason
        )
    });
    let added = preview.new_access.iter().map(|it| format!("+ {it}"));
    let removed = preview.removed_access.iter().map(|it| format!("- {it}"));
    let unknowns = preview.unknowns.iter().map(|it| format!("? {:?}", it.kind));
    (preview.verdict.exit_code(), ended.chain(added).chain(removed).chain(unknowns).collect())
}

#[track_caller]
fn expect(cluster: &Cluster, write: Value, exit_code: u8, lines: &[&str]) {
    let (code, found) = outline(cluster, write);
    assert_eq!((code, Vec::from_iter(found.iter().map(|it| &**it))), (exit_code, lines.to_vec()));
}

fn allow(source: &str) -> Value {
    json!([{"Name": source, "Action": "allow"}])
}

fn resolver(name: &str, mut fields: Value) -> Value {
    fields["Kind"] = json!("service-resolver");
    fields["Name"] = json!(name);
    put(&fields)
}

fn http() -> Value {
    put(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}))
}

/// Adds `shop`, which declares `db` and may call it.
fn with_shop() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.run("db", &[]);
    cluster.run("shop", &["db"]);
    cluster.apply(&intentions("db", &allow("shop")));
    cluster
}

#[test]
fn export_file_that_drops_a_service_ends_its_calls() {
    let cluster = Cluster::new();
    let write = exports(&[("reports", "acme")]);
    let lines = [
        "ends peer:acme/web -> updates: no longer exported",
        "+ reports exported to peer:acme",
        "- updates exported to group:customers",
    ];
    expect(&cluster, write.clone(), 2, &lines);
    let preview = cluster.preview(&[write]);
    let call = &preview.ended_calls[0];
    assert_eq!((call.calls_per_second, call.last_call_seconds), (Some(12.0), Some(90)));
    let differences = preview.changes[0].differences.iter().map(ToString::to_string);
    assert_eq!(
        Vec::from_iter(differences),
        ["+ reports to peer acme", "- updates to group:customers"]
    );
}

#[test]
fn unchanged_entry_and_a_write_that_is_undone_have_no_effect() {
    let cluster = Cluster::new();
    let same = exports(&[("updates", "group:customers")]);
    assert_eq!(cluster.preview(std::slice::from_ref(&same)).changes[0].effect, Effect::Unchanged);
    let preview = cluster.preview(&[delete("exported-services", "default"), same]);
    let effects = preview.changes.iter().map(|it| it.effect);
    assert_eq!(Vec::from_iter(effects), [Effect::Deleted, Effect::Created]);
    assert_eq!(preview.verdict, Verdict::EndsNoCalls);
    assert!(preview.new_access.is_empty() && preview.removed_access.is_empty());
}

#[test]
fn unused_export_is_safe_to_remove_only_if_its_use_would_be_seen() {
    let mut cluster = Cluster::new();
    let write = || exports(&[("updates", "acme")]);
    let removed = "- updates exported to peer:beta";
    expect(&cluster, write(), 0, &[removed]);
    cluster.history.is_complete = false;
    expect(&cluster, write(), 3, &[removed, "? ShortHistory"]);
    cluster.history.is_complete = true;
    cluster.silent.insert("updates");
    expect(&cluster, write(), 3, &[removed, "? NotReporting"]);
}

#[test]
fn export_without_sidecars_has_unknown_callers() {
    let mut cluster = Cluster::new();
    cluster.register_plain("files");
    cluster.apply(&exports(&[("updates", "acme"), ("files", "acme"), ("files", "future")]));
    let write = exports(&[("updates", "acme"), ("files", "future")]);
    expect(&cluster, write, 3, &["- files exported to peer:acme", "? NoSidecar"]);
    // A peer that has never connected has made no calls.
    let write = exports(&[("updates", "acme"), ("files", "acme")]);
    expect(&cluster, write, 0, &["- files exported to peer:future"]);
}

#[test]
fn suspension_deletion_and_leaving_a_group_end_the_peers_calls() {
    let cluster = Cluster::new();
    let deletion = json!({"PeeringDelete": {"partition": "default", "name": "acme"}});
    for (write, reason) in [
        (terms("acme", json!({"Suspended": true})), "the peering is suspended"),
        (terms("group:customers", json!({"Suspended": true})), "the peering is suspended"),
        (terms("acme", json!({"MaxRate": 5})), "the terms need a mesh gateway"),
        (deletion, "no peering"),
        (group("acme", None), "no longer exported"),
    ] {
        let (code, lines) = outline(&cluster, write);
        assert_eq!((code, &lines[0]), (2, &format!("ends peer:acme/web -> updates: {reason}")));
    }
    let write = terms("beta", json!({"Suspended": true}));
    expect(&cluster, write, 0, &["- updates exported to peer:beta"]);
}

#[test]
fn terms_that_remove_imports_end_the_calls_to_them() {
    let mut cluster = Cluster::new();
    cluster.import();
    cluster.run("shop", &["peer:acme/api"]);
    let lines =
        ["ends shop -> peer:acme/api: not on the list of imports", "- api imported from peer:acme"];
    expect(&cluster, terms("acme", json!({"Imports": ["files"]})), 2, &lines);
    let lines = ["- files imported from peer:acme", "? NoSidecar"];
    expect(&cluster, terms("acme", json!({"Imports": ["api"]})), 3, &lines);
}

#[test]
fn declared_upstream_counts_without_calls_or_history() {
    let mut cluster = with_shop();
    cluster.history.is_complete = false;
    let lines =
        ["ends shop -> db: no intention allows it", "+ other may call db", "- shop may call db"];
    expect(&cluster, intentions("db", &allow("other")), 2, &lines);
    assert_eq!(
        cluster.preview(&[delete("service-intentions", "db")]).ended_calls[0].calls_per_second,
        None
    );

    cluster.apply(&intentions("db", &allow("other")));
    expect(&cluster, delete("service-intentions", "db"), 0, &["- other may call db"]);
}

#[test]
fn denial_that_overrides_a_wildcard_destination_removes_that_access() {
    let mut cluster = with_shop();
    cluster.apply(&delete("service-intentions", "db"));
    cluster.apply(&intentions("*", &allow("shop")));
    let write = intentions("db", &json!([{"Name": "*", "Action": "deny"}]));
    expect(&cluster, write, 2, &["ends shop -> db: an intention denies it", "- shop may call db"]);
    expect(&cluster, intentions("db", &allow("shop")), 0, &[]);
}

#[test]
fn outage_of_the_destination_does_not_hide_an_ended_call() {
    let mut cluster = Cluster::new();
    cluster.fail("updates");
    let (code, lines) = outline(&cluster, delete("service-intentions", "updates"));
    assert_eq!((code, &*lines[0]), (2, "ends peer:acme/web -> updates: no intention allows it"));
}

#[test]
fn http_permissions_are_unknown_unless_they_deny_every_request() {
    let mut cluster = with_shop();
    cluster.apply(&http());
    let permission = |action: &str, prefix: &str| {
        let permissions = json!([{"Action": action, "HTTP": {"PathPrefix": prefix}}]);
        intentions("db", &json!([{"Name": "shop", "Permissions": permissions}]))
    };
    expect(&cluster, permission("allow", "/v1"), 3, &["? Requests"]);
    assert_eq!(outline(&cluster, permission("deny", "/")).0, 2);
    cluster.apply(&permission("allow", "/v1"));
    expect(&cluster, permission("allow", "/v2"), 3, &["+ shop may call db", "? Requests"]);
    expect(&cluster, intentions("db", &allow("shop")), 0, &["+ shop may call db"]);
}

#[test]
fn routes_are_followed_to_their_targets() {
    let mut cluster = with_shop();
    cluster.run("next", &[]);
    let redirect = |to: &str| resolver("db", json!({"Redirect": {"Service": to}}));
    expect(&cluster, redirect("nxet"), 2, &["ends shop -> db: the target has no healthy instance"]);
    expect(&cluster, redirect("next"), 2, &["ends shop -> db: no intention allows it"]);
    let both = cluster.preview(&[redirect("next"), intentions("next", &allow("shop"))]);
    assert_eq!(both.verdict, Verdict::EndsNoCalls);
    let subsets =
        json!({"DefaultSubset": "v2", "Subsets": {"v2": {"Filter": "Service.Meta.v == 2"}}});
    assert_eq!(outline(&cluster, resolver("db", subsets)).0, 2);

    cluster.apply(&http());
    let splits = json!([{"Weight": 90}, {"Weight": 10, "Service": "next"}]);
    let splitter = put(&json!({"Kind": "service-splitter", "Name": "db", "Splits": splits}));
    expect(&cluster, splitter, 2, &["ends shop -> db: one split: no intention allows it"]);
    let route =
        json!({"Match": {"HTTP": {"PathPrefix": "/a"}}, "Destination": {"Service": "next"}});
    let router = put(&json!({"Kind": "service-router", "Name": "db", "Routes": [route]}));
    expect(&cluster, router, 3, &["? Requests", "? Requests"]);
}

#[test]
fn failover_keeps_calls_until_it_is_removed() {
    let mut cluster = with_shop();
    cluster.import();
    let failover = || {
        resolver(
            "db",
            json!({"Failover": {"*": {"Targets": [{"Peer": "acme", "Service": "api"}]}}}),
        )
    };
    expect(&cluster, failover(), 0, &[]);
    cluster.apply(&failover());
    expect(&cluster, delete("service-resolver", "db"), 0, &[]);
    cluster.fail("db");
    assert_eq!(outline(&cluster, delete("service-resolver", "db")).0, 2);
    let (_, lines) = outline(&cluster, terms("acme", json!({"Imports": ["files"]})));
    assert_eq!(lines[0], "ends shop -> db: the target has no healthy instance");
}

#[test]
fn settings_are_unknown_only_for_services_with_calls() {
    let mut cluster = with_shop();
    cluster.run("idle", &[]);
    let defaults = |name: &str, field: &str, value: Value| {
        put(&json!({"Kind": "service-defaults", "Name": name, field: value}))
    };
    expect(&cluster, defaults("db", "Protocol", json!("http")), 3, &["? Settings"]);
    expect(&cluster, defaults("idle", "Protocol", json!("http")), 0, &[]);
    expect(&cluster, defaults("db", "Meta", json!({"team": "a"})), 0, &[]);
    expect(&cluster, resolver("db", json!({"ConnectTimeout": "1ms"})), 3, &["? Settings"]);
    expect(&cluster, http(), 3, &["? Settings"]);
}

#[test]
fn local_gateway_mode_without_a_gateway_ends_calls_to_peers() {
    let mut cluster = Cluster::new();
    cluster.import();
    cluster.run("shop", &["peer:acme/api"]);
    let entry =
        json!({"Kind": "proxy-defaults", "Name": "global", "MeshGateway": {"Mode": "local"}});
    let lines = ["ends shop -> peer:acme/api: no healthy mesh gateway", "? Settings"];
    expect(&cluster, put(&entry), 2, &lines);
}

#[test]
fn gateway_entry_that_drops_a_service_ends_its_calls() {
    let mut cluster = with_shop();
    cluster.apply(&intentions("db", &allow("*")));
    let listeners = json!([{"Port": 8000, "Services": [{"Name": "db"}]}]);
    cluster
        .apply(&put(&json!({"Kind": "ingress-gateway", "Name": "edge", "Listeners": listeners})));
    let (code, lines) = outline(&cluster, delete("ingress-gateway", "edge"));
    assert_eq!((code, &*lines[0]), (2, "ends edge -> db: the gateway no longer routes it"));
}

#[test]
fn hidden_pair_is_not_named_and_makes_the_verdict_unknown() {
    let mut cluster = with_shop();
    cluster.apply(&intentions("db", &allow("*")));
    cluster.restrict(r#"service "db" { policy = "write" intentions = "write" }"#);
    for write in
        [delete("service-intentions", "db"), resolver("db", json!({"Redirect": {"Service": "x"}}))]
    {
        let preview = cluster.preview(&[write]);
        assert_eq!(
            (preview.verdict, &preview.unknowns[..]),
            (Verdict::Unknown, &[Unknown::hidden()][..])
        );
        assert!(!serde_json::to_string(&preview).unwrap().contains("shop"));
    }
    let preview = cluster.preview(&[delete("exported-services", "default")]);
    assert_eq!(preview.verdict, Verdict::Unknown);
    assert!(!serde_json::to_string(&preview).unwrap().contains("updates"));
}

#[test]
fn reported_calls_need_read_access_to_every_node() {
    let mut cluster = Cluster::new();
    let rules = r#"mesh = "write" service_prefix "" { policy = "read" }"#;
    cluster.restrict(rules);
    assert_eq!(outline(&cluster, delete("exported-services", "default")).0, 3);
    cluster.restrict(&format!(r#"{rules} node_prefix "" {{ policy = "read" }}"#));
    assert_eq!(outline(&cluster, delete("exported-services", "default")).0, 2);
}

#[test]
fn outage_hides_neither_a_declared_upstream_nor_a_route_to_nowhere() {
    let mut cluster = with_shop();
    cluster.run("cart", &["absent"]);
    cluster.apply(&intentions("absent", &allow("cart")));
    assert_eq!(outline(&cluster, delete("service-intentions", "absent")).0, 0);
    cluster.fail("db");
    assert_eq!(outline(&cluster, delete("service-intentions", "db")).0, 2);
    cluster.apply(&intentions("*", &allow("shop")));
    assert_eq!(outline(&cluster, resolver("db", json!({"Redirect": {"Service": "bd"}}))).0, 2);

    // The peer has withdrawn the service since the last call.
    cluster.observe("shop", "peer:beta/api");
    let (_, lines) = outline(&cluster, terms("beta", json!({"Suspended": true})));
    assert_eq!(lines[0], "ends shop -> peer:beta/api: the peering is suspended");
}

#[test]
fn changed_route_of_an_export_is_unknown_without_its_history() {
    let mut cluster = Cluster::new();
    cluster.history.pairs.clear();
    cluster.apply(&http());
    let redirect = || resolver("updates", json!({"Redirect": {"Service": "udpates"}}));
    expect(&cluster, redirect(), 0, &[]);
    cluster.history.is_complete = false;
    expect(&cluster, redirect(), 3, &["? ShortHistory"]);
    expect(&cluster, resolver("updates", json!({"Failover": {"*": {"Service": "b"}}})), 0, &[]);
}

#[test]
fn plaintext_callers_and_a_new_end_date_are_unknown() {
    let mut cluster = Cluster::new();
    cluster.run("legacy", &[]);
    let expose = json!({"Paths": [{"Path": "/metrics", "LocalPathPort": 1, "ListenerPort": 2}]});
    cluster.apply(&put(&json!({"Kind": "service-defaults", "Name": "legacy", "Expose": expose})));
    expect(&cluster, delete("service-defaults", "legacy"), 3, &["? Settings"]);

    let ends = |date: &str| terms("beta", json!({ "EndsAt": date }));
    expect(&cluster, ends("2030-01-01T00:00:00Z"), 3, &["? Settings"]);
    cluster.apply(&ends("2030-01-01T00:00:00Z"));
    expect(&cluster, ends("2031-01-01T00:00:00Z"), 0, &[]);
}

#[test]
fn new_access_that_acls_hide_is_flagged() {
    let mut cluster = Cluster::new();
    let write = [exports(&[("updates", "group:customers"), ("reports", "acme")])];
    assert!(!cluster.preview(&write).has_hidden_access);
    cluster.restrict(r#"mesh = "write""#);
    let preview = cluster.preview(&write);
    assert!(preview.has_hidden_access && preview.new_access.is_empty());
}

#[test]
fn long_lists_are_cut_and_counted() {
    let mut cluster = Cluster::new();
    for index in 0..MAX_ROWS + 4 {
        cluster.observe(&format!("peer:beta/web-{index}"), "updates");
    }
    let preview = cluster.preview(&[delete("exported-services", "default")]);
    assert_eq!((preview.ended_calls.len(), preview.omitted), (MAX_ROWS, 5));
}

#[test]
fn routing_does_not_affect_a_named_port_but_intentions_do() {
    let mut cluster = with_shop();
    cluster.list_ports("db");
    cluster.run("shop", &["db port grpc"]);
    let redirect = resolver("db", json!({"Redirect": {"Service": "gone"}}));
    expect(&cluster, redirect.clone(), 0, &[]);
    expect(&cluster, resolver("db", json!({"ConnectTimeout": "1ms"})), 0, &[]);
    let lines = ["ends shop -> db port grpc: no intention allows it", "- shop may call db"];
    expect(&cluster, delete("service-intentions", "db"), 2, &lines);
    cluster.run("shop", &["db port grpc", "db"]);
    expect(&cluster, redirect, 2, &["ends shop -> db: the target has no healthy instance"]);
}

#[test]
fn resolver_of_a_tcp_export_ends_the_calls_to_its_named_ports() {
    let mut cluster = Cluster::new();
    cluster.list_ports("updates");
    cluster.observe("peer:acme/web", "updates port grpc");
    let gateway = json!({"Kind": "mesh-gateway", "ID": "gw", "Service": "gw", "Port": 8443});
    cluster.register(&gateway, "passing");
    let write = resolver("updates", json!({"DefaultSubset": "all", "Subsets": {"all": {}}}));
    let lines = ["ends peer:acme/web -> updates port grpc: the port is no longer offered"];
    expect(&cluster, write, 2, &lines);
}
