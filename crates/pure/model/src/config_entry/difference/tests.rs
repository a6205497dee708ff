//! Tests for the differences between versions of an entry.

use serde_json::json;

use super::*;
use crate::Indexed;

fn entry(kind: &str, name: &str, mut fields: Value) -> ConfigEntry {
    fields["Kind"] = kind.into();
    fields["Name"] = name.into();
    let mut entry = ConfigEntry::decode(&fields).unwrap();
    // The certificates of these tests are not valid PEM.
    assert!(entry.normalize().is_ok() || kind == "inline-certificate", "{fields}");
    entry
}

fn lines(before: Option<&ConfigEntry>, after: Option<&ConfigEntry>) -> Vec<String> {
    differences(before, after).iter().map(ToString::to_string).collect()
}

fn changed(kind: &str, name: &str, before: Value, after: Value) -> Vec<String> {
    lines(Some(&entry(kind, name, before)), Some(&entry(kind, name, after)))
}

fn exports(pairs: &[(&str, &str)]) -> Value {
    let export = |(name, peer): &(&str, &str)| json!({"Name": name, "Consumers": [{"Peer": peer}]});
    json!({"Services": pairs.iter().map(export).collect::<Vec<_>>()})
}

#[test]
fn exports_are_compared_as_a_set() {
    let change = |old, new| changed("exported-services", "default", exports(old), exports(new));
    let both = [("db", "east"), ("updates", "group:customers")];
    assert_eq!(
        change(&both, &[("reports", "acme"), ("db", "east")]),
        ["+ reports to peer acme", "- updates to group:customers"]
    );
    assert_eq!(change(&both, &[("updates", "group:customers"), ("db", "east")]), [""; 0]);
}

#[test]
fn each_changed_source_has_one_line() {
    let change = |old, new| {
        changed("service-intentions", "api", json!({"Sources": old}), json!({"Sources": new}))
    };
    let web = |action| json!({"Name": "web", "Peer": "acme", "Action": action});
    let cron = json!({"Name": "cron", "Partition": "jobs", "Action": "allow"});
    let http = |peer: &str, path: &str| {
        let permission = json!({"Action": "allow", "HTTP": {"PathPrefix": path}});
        json!({"Name": "web", "Peer": peer, "Permissions": [permission]})
    };
    assert_eq!(change(json!([web("allow"), cron]), json!([cron, web("allow")])), [""; 0]);
    assert_eq!(
        change(json!([web("allow"), cron]), json!([web("deny")])),
        ["- allow jobs/default/cron", "- allow peer:acme/web", "+ deny peer:acme/web"]
    );
    assert_eq!(
        change(json!([http("acme", "/a")]), json!([http("acme", "/b")])),
        [
            r#"- HTTP permissions for peer:acme/web (Permissions[0].HTTP.PathPrefix = "/a")"#,
            r#"+ HTTP permissions for peer:acme/web (Permissions[0].HTTP.PathPrefix = "/b")"#,
        ]
    );
    let groups = [http("group:a", "/a"), http("group:b", "/b")];
    assert_eq!(
        change(json!(groups), json!([groups[1], groups[0]]))[1],
        "+ order of groups: group:b/web, group:a/web"
    );
}

#[test]
fn other_fields_are_listed_by_path() {
    let gateway = json!({"MeshGateway": {"Mode": "local"}, "Config": {}});
    assert_eq!(
        changed("proxy-defaults", "global", gateway, json!({"Config": {"protocol": "http"}})),
        [r#"+ Config.protocol = "http""#, r#"- MeshGateway.Mode = "local""#]
    );
    assert_eq!(changed("proxy-defaults", "global", json!({"Config": {}}), json!({})), [""; 0]);
    let check = json!({"UpstreamConfig": {"Defaults": {"PassiveHealthCheck": {}}}});
    let no_check = json!({"UpstreamConfig": {"Defaults": {}}});
    assert_ne!(changed("service-defaults", "web", check, no_check), [""; 0]);
}

#[test]
fn order_of_routes_matters_and_an_insertion_shows_alone() {
    let routes = |paths: &[&str]| {
        let route = |path| json!({"Match": {"HTTP": {"PathPrefix": path}}});
        json!({"Routes": paths.iter().map(route).collect::<Vec<_>>()})
    };
    let change = |new| changed("service-router", "web", routes(&["/a", "/b"]), routes(new));
    assert_eq!(change(&["/b", "/a"]).len(), 4);
    assert_eq!(change(&["/a", "/c", "/b"]), [r#"+ Routes[1].Match.HTTP.PathPrefix = "/c""#]);
}

#[test]
fn existence_is_a_difference_but_indexes_are_not() {
    let empty = entry("service-resolver", "web", json!({}));
    assert_eq!(lines(None, Some(&empty)), [r#"+ Name = "web""#]);
    let http = entry("service-defaults", "web", json!({"Protocol": "http"}));
    assert_eq!(lines(Some(&http), None), [r#"- Protocol = "http""#]);
    let mut stored = http.clone();
    stored.set_indexes(3, 4);
    assert_eq!(lines(Some(&http), Some(&stored)), [""; 0]);
    assert_eq!(lines(None, None), [""; 0]);
}

#[test]
fn changed_secrets_differ_but_are_hidden() {
    let key = |key: &str| json!({"PrivateKey": key});
    assert_eq!(
        changed("inline-certificate", "c", key("one"), key("two")),
        ["- PrivateKey = (hidden)", "+ PrivateKey = (hidden)"]
    );
    let config = json!({"Config": {
        "X-Api-Key": "MARK",
        "headers": [{"Key": "authorization", "Value": "MARK"}, {"Value": "Bearer MARK"}],
        "url": "https://user:MARK@example.com/",
        "cluster_json": r#"{"private_key": "MARK"}"#,
        "service": "token-service",
    }});
    let shown = lines(None, Some(&entry("proxy-defaults", "global", config))).join("\n");
    assert!(!shown.contains("MARK") && shown.contains("token-service"), "{shown}");
    assert_eq!(shown.matches("(hidden)").count(), 5, "{shown}");
}

#[test]
fn output_is_bounded_and_keeps_the_removals() {
    let names: Vec<String> = (0..500).map(|n| format!("a{n}\n{}", "x".repeat(n))).collect();
    let many: Vec<(&str, &str)> = names.iter().map(|name| (name.as_str(), "acme")).collect();
    let shown = changed("exported-services", "default", exports(&[("z", "acme")]), exports(&many));
    assert_eq!(shown[MAX_LINES..], ["- z to peer acme", "+ and 400 more"]);
    assert!(shown.iter().all(|line| line.len() <= MAX_LINE_CHARS + 5 && !line.contains('\n')));
    let long = json!({"Config": {"k".repeat(1000): 1, "v": "x".repeat(1000)}});
    let shown = changed("proxy-defaults", "global", json!({"Config": {"v": ""}}), long);
    assert!(shown[0].ends_with("k... = 1") && shown[1].len() == MAX_LINE_CHARS + 5, "{shown:?}");
}
