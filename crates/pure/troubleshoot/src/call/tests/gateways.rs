//! Calls from API gateways, and the rules of a caller's proxy.

use serde_json::{Value, json};

use super::cluster::{Cluster, HERE, codes, nearby, target};
use crate::{
    call::{
        endpoints,
        gateway::{GatewayFacts, probe_address},
    },
    report::Status,
};

fn with_route(filters: &Value) -> Cluster {
    let mut cluster =
        Cluster::with_upstreams(&json!([{"DestinationName": "api", "LocalBindPort": 9000}]));
    cluster.register(&json!({"Kind": "api-gateway", "ID": "edge", "Service": "edge"}), "passing");
    cluster.write(&json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http"}));
    cluster.write(&json!({"Kind": "jwt-provider", "Name": "sso", "Issuer": "sso",
        "JSONWebKeySet": {"Local": {"Filename": "keys.json"}}}));
    cluster.write(&json!({"Kind": "api-gateway", "Name": "edge",
        "Listeners": [{"Name": "http", "Port": 8080, "Protocol": "http"}]}));
    cluster.write(&json!({"Kind": "http-route", "Name": "all", "Parents": [{"Name": "edge"}],
        "Rules": [{"Filters": filters, "Services": [{"Name": "api"}]}]}));
    cluster
}

#[test]
fn route_is_followed_and_its_jwt_makes_the_call_unknown() {
    let jwt = json!({"JWT": {"Providers": [{"Name": "sso"}]}});
    for (filters, expected) in [(json!({}), &[][..]), (jwt, &["gateway.jwt"][..])] {
        let cluster = with_route(&filters);
        let plan = &cluster.plan("edge");
        let known = &[target("", "api")];
        let found = GatewayFacts { plan, destination: &known[0], known }.find().unwrap();
        assert!(found.branches[0].members[0].is_for(&known[0]));
        assert_eq!(codes(&found.conditions), expected);
        let probed = probe_address(&cluster.instances("edge", false)[0], plan, HERE);
        assert_eq!(probed.unwrap().to_string(), "10.0.0.1:8080");
    }
}

#[test]
fn missing_route_is_broken_unless_acls_may_hide_it() {
    let plan = &with_route(&json!({})).plan("edge");
    let facts = GatewayFacts { plan, destination: &target("", "db"), known: &[] };
    assert_eq!(facts.find(), None);
    assert_eq!([true, false].map(|it| facts.missing(it).status), [Status::Broken, Status::Unknown]);
}

#[test]
fn only_an_outbound_filter_of_the_source_makes_its_call_unknown() {
    let mut cluster = with_route(&json!({}));
    for (listener, expected) in [("inbound", &[][..]), ("outbound", &["extension.outbound"][..])] {
        let lua =
            json!({"Name": "builtin/lua", "Arguments": {"Listener": listener, "Script": "--"}});
        cluster.write(&json!({"Kind": "service-defaults", "Name": "web", "Protocol": "http",
            "EnvoyExtensions": [lua]}));
        let found = cluster.upstream(&[target("", "api")], &nearby(&[], &[])).unwrap();
        assert_eq!(codes(&found.conditions), expected);
    }
}

#[test]
fn leaving_a_zone_whose_instances_fail_is_a_warning() {
    let mut cluster = with_route(&json!({}));
    let mut found = cluster.upstream(&[target("", "api")], &nearby(&[], &[])).unwrap();
    let member = &mut found.branches[0].members[0];
    member.cluster.preferred_locality = model::catalog::Locality::checked("eu", "a");
    for (zone, port, health, status, text) in [
        ("b", 1, "passing", Status::Ok, "their region"),
        ("a", 2, "passing", Status::Ok, "their zone"),
        ("a", 2, "critical", Status::Warning, "no nearer instance is healthy"),
    ] {
        let sidecar = json!({"Kind": "connect-proxy", "ID": zone, "Service": "api-sidecar-proxy",
            "Port": port, "Locality": {"Region": "eu", "Zone": zone},
            "Proxy": {"DestinationServiceName": "api"}});
        cluster.register(&sidecar, health);
        let finding = endpoints::locality(member, &cluster.endpoints(member)).unwrap();
        assert!(finding.status == status && finding.summary.ends_with(text), "{finding:?}");
    }
}
