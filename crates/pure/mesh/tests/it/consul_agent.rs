//! The queries of Consul's agents never yield a weaker configuration than a plan.

use mesh::{
    DefaultPolicy::{self, Explicit, Implied},
    Rule,
    consul_agent::*,
};
use model::{config_entry::Action, mesh::central_config::ServiceConfigRequest};
use serde_json::{Value, json};
use state::{
    Reader,
    query::{KeyListPolicy, Query},
};

use crate::{
    api_gateway::{add_route, gateway, jwt, to},
    cluster::Cluster,
    default_intention::DenyingServer,
    sidecar::{authorizer, sidecar},
};

fn run<Q: Query>(cluster: &Cluster, query: &Q) -> Q::Output {
    query.run(&cluster.reader(), &DenyingServer)
}

fn envoy(version: &str) -> Enforcer {
    Enforcer::Envoy(Capabilities::of_version(version))
}

/// Returns a mesh of HTTP services with the JWT provider `sso`, which exports `web` to `east`.
fn with_sources(sources: &Value) -> Cluster {
    let mut cluster = gateway(&[json!({})]);
    cluster.add_peer("east", "east.consul");
    cluster.write_config_entry(&json!({
        "Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "web", "Consumers": [{"Peer": "east"}]}],
    }));
    cluster.write_config_entry(
        &json!({"Kind": "service-intentions", "Name": "web", "Sources": sources}),
    );
    cluster
}

/// Describes each rule for `web` as `PEER/NAME`, then `+` or `-` for its action or permissions.
fn enforced(cluster: &Cluster, default: DefaultPolicy, enforcer: Enforcer) -> String {
    let describe = |Rule { source, jwt, .. }: &Rule| {
        let actions = source.permissions.iter().filter_map(|it| it.action).chain(source.action);
        let actions: String =
            actions.map(|it| if it == Action::Allow { '+' } else { '-' }).collect();
        format!("{}/{}{actions}{}", source.peer, source.name, jwt.as_ref().map_or("", |_| "jwt"))
    };
    let rules = run(cluster, &EnforcedIntentions { service: "web".into(), default, enforcer });
    rules.iter().map(describe).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_default_of_deny_is_stated_for_connections_and_requests() {
    let get = json!([{"Action": "allow", "HTTP": {"Methods": ["GET"]}}]);
    let cluster = with_sources(
        &json!([{"Name": "a", "Permissions": get}, {"Name": "b", "Peer": "east", "Permissions": get}]),
    );
    assert_eq!(enforced(&cluster, Explicit(true), envoy("1.22.0")), "/a+ east/b+");
    assert_eq!(enforced(&cluster, Implied(true), envoy("1.22.0")), "/a+ east/b+- east/*-");
    assert_eq!(enforced(&cluster, Implied(false), envoy("1.22.0")), "/a+- east/b+- /*- east/*-");
    assert_eq!(enforced(&cluster, Explicit(false), Enforcer::Authorize), "/a+ east/b+ /*- east/*-");
}

#[test]
fn sources_in_other_tenancies_are_omitted_and_groups_are_expanded() {
    let mut cluster = with_sources(&json!([{"Name": "a", "Action": "allow"}]));
    cluster.write_config_entry(
        &json!({"Kind": "sameness-group", "Name": "shops", "Members": [{"Peer": "east"}]}),
    );
    cluster.write_config_entry(&json!({"Kind": "service-intentions", "Name": "web", "Sources": [
        {"Name": "a", "Namespace": "team", "Action": "allow"},
        {"Name": "b", "Partition": "other", "Action": "allow"},
        {"Name": "c", "SamenessGroup": "shops", "Action": "allow"},
        {"Name": "*", "Namespace": "*", "Action": "deny"},
    ]}));
    assert_eq!(enforced(&cluster, Explicit(true), envoy("1.22.0")), "east/c+ /*-");
}

#[test]
fn a_denial_covers_other_spellings_and_the_rules_that_it_precedes() {
    let mut cluster = with_sources(
        &json!([{"Name": "Api", "Action": "deny"}, {"Name": "*", "Peer": "east", "Action": "deny"}]),
    );
    cluster.register("node-2", &sidecar("API", 21_000), "passing");
    cluster.write_config_entry(&json!({"Kind": "service-intentions", "Name": "*", "Sources": [
        {"Name": "b", "Action": "allow"}, {"Name": "b", "Peer": "east", "Action": "allow"},
    ]}));
    assert_eq!(
        enforced(&cluster, Explicit(true), envoy("1.22.0")),
        "/Api- /API- /api- east/*- /b+ east/b-"
    );
}

#[test]
fn a_header_condition_that_the_agent_would_ignore_denies_the_caller() {
    let http = json!({"Header": [{"Name": "x-role", "Contains": "admin"}]});
    let cluster =
        with_sources(&json!([{"Name": "a", "Permissions": [{"Action": "allow", "HTTP": http}]}]));
    for (version, expected) in
        [("1.22.0dev:9f", "/a+"), ("1.20.1", "/a+"), ("1.20.0", "/a-"), ("", "/a-")]
    {
        assert_eq!(enforced(&cluster, Explicit(true), envoy(version)), expected, "{version}");
    }
}

#[test]
fn a_jwt_requirement_that_the_agent_would_ignore_denies_the_caller() {
    let mut cluster = gateway(&[json!({})]);
    cluster.write_config_entry(&json!({
        "Kind": "service-intentions", "Name": "web", "JWT": jwt("sso", &[])["JWT"],
        "Sources": [{"Name": "a", "Action": "allow"}, {"Name": "b", "Action": "deny"}],
    }));
    assert_eq!(enforced(&cluster, Implied(false), envoy("1.16.1")), "/a+jwt /b- /*-");
    assert_eq!(enforced(&cluster, Implied(false), envoy("1.15.11")), "/a- /b- /*-");
    assert_eq!(enforced(&cluster, Implied(true), envoy("1.22.0")), "/a- /b-");
    assert_eq!(enforced(&cluster, Implied(false), Enforcer::Authorize), "/a- /b-");
    let mut proxy = sidecar("web", 21_000);
    proxy["Proxy"]["Config"] = json!({"protocol": "tcp"});
    cluster.register("node-2", &proxy, "passing");
    assert_eq!(enforced(&cluster, Implied(false), envoy("1.22.0")), "/a- /b- /*-");
}

#[test]
fn a_listener_that_the_agent_would_leave_unprotected_has_no_routes() {
    let tls = json!({"Certificates": [{"Kind": "file-system-certificate", "Name": "disk"}]});
    let mut cluster = gateway(&[
        json!({}),
        json!({"Port": 81, "Default": jwt("sso", &[])}),
        json!({"Port": 82, "TLS": tls}),
    ]);
    add_route(&mut cluster, "web", &[], &[to("web")]);
    add_route(&mut cluster, "wrong-protocol", &[], &[to("db")]);
    add_route(
        &mut cluster,
        "team",
        &[],
        &[json!({"Services": [{"Name": "web", "Namespace": "team"}]})],
    );
    let routes = |cluster: &Cluster, version: &str| -> Vec<usize> {
        let query =
            BoundGateways { name: Some("gw".into()), agent: Capabilities::of_version(version) };
        run(cluster, &query)[0].listeners.iter().map(|it| it.routes.len()).collect()
    };
    assert_eq!(routes(&cluster, "1.22.0"), [1, 0, 0]);
    cluster.write_config_entry(&json!({
        "Kind": "file-system-certificate", "Name": "disk", "Certificate": "/c", "PrivateKey": "/k",
    }));
    assert_eq!(routes(&cluster, "1.22.0"), [1, 0, 1]);
    assert_eq!(routes(&cluster, "1.18.2"), [1, 0, 0]);
    let rule = json!({"Filters": jwt("sso", &[]), "Services": [{"Name": "web"}]});
    add_route(&mut cluster, "admin", &[], &[rule]);
    assert_eq!(routes(&cluster, "1.22.0"), [0, 0, 0]);
    // The protected requests must not reach another route while theirs is not accepted.
    let rule = json!({"Filters": jwt("sso", &[]), "Services": [{"Name": "db"}]});
    add_route(&mut cluster, "admin", &[], &[rule]);
    assert_eq!(routes(&cluster, "1.22.0"), [0, 0, 0]);
}

#[test]
fn trust_bundles_are_limited_to_consumers_and_need_service_write() {
    let mut cluster = with_sources(&json!([{"Name": "a", "Action": "allow"}]));
    cluster.add_peer("west", "west.consul");
    let reading = authorizer(&[r#"service_prefix "" { policy = "read" }"#]);
    let reader = Reader::with_authorizer(&cluster.store, &reading);
    for (query, expected) in [
        (TrustBundles::Callers("web".into()), vec!["east root"]),
        (TrustBundles::Callers("db".into()), vec![]),
        (TrustBundles::Upstream("WEST".into()), vec!["west root"]),
        (TrustBundles::MeshGateway("gw".into()), vec!["east root", "west root"]),
    ] {
        let roots: Vec<_> = run(&cluster, &query).into_iter().flat_map(|it| it.root_pems).collect();
        assert_eq!(roots, expected);
        assert!(
            reader
                .missing_permission(&query.required_permissions(KeyListPolicy::Disabled))
                .is_some()
        );
    }
}

#[test]
fn peer_cannot_add_its_root_to_the_trust_domain_of_another() {
    let mut cluster = with_sources(&json!([{"Name": "a", "Action": "allow"}]));
    let epoch = cluster.add_peer("copy", "copy.consul");
    cluster.apply(&json!({"TrustBundlePut": {"id": "copy", "epoch": epoch, "bundle": {
        "TrustDomain": "east.consul", "PeerName": "copy", "Partition": "default",
        "RootPEMs": ["copy root", "east root"], "ExportedPartition": "other",
    }}}));
    let bundles = run(&cluster, &TrustBundles::MeshGateway("gw".into()));
    let roots: Vec<_> = bundles.into_iter().flat_map(|it| it.root_pems).collect();
    assert_eq!(roots, ["east root", "east root"]);
}

#[test]
fn upstreams_and_exports_follow_intentions_and_acls() {
    let mut cluster = with_sources(&json!([{"Name": "a", "Action": "allow"}]));
    for name in ["a", "web", "db"] {
        cluster.register("node-2", &sidecar(name, 21_000), "passing");
    }
    let only_db = authorizer(&[r#"service "db" { policy = "read" }"#]);
    for (query, peer) in [
        (MeshServices::Upstreams("a".into(), Implied(false)), ""),
        (MeshServices::Exported, "east"),
    ] {
        assert_eq!(json!(run(&cluster, &query)), json!([[peer, "web"]]));
        let reader = Reader::with_authorizer(&cluster.store, &only_db);
        assert!(query.run(&reader, &DenyingServer).is_empty() && reader.filtered_by_acls());
    }
}

#[test]
fn central_config_has_the_protocol_of_the_service_and_of_each_upstream() {
    let upstreams = [("".into(), "db".into())].into();
    let request = ServiceConfigRequest { service: "web".into(), upstreams, ..Default::default() };
    let config = run(&gateway(&[json!({})]), &CentralConfig(request));
    assert_eq!(config.proxy_config["protocol"], "http");
    assert_eq!(json!(config.upstreams), json!([["", "db", {"protocol": "tcp"}]]));
}

#[test]
fn a_required_extension_that_the_agent_would_skip_denies_every_caller() {
    let mut cluster = with_sources(&json!([{"Name": "a", "Action": "allow"}]));
    let arguments = json!({"ProxyType": "connect-proxy", "Listener": "inbound", "Script": "--"});
    cluster.write_config_entry(&json!({
        "Kind": "service-defaults", "Name": "web",
        "EnvoyExtensions": [{"Name": "builtin/lua", "Required": true, "Arguments": arguments}],
    }));
    assert_eq!(enforced(&cluster, Explicit(true), envoy("1.15.0")), "/a+");
    assert_eq!(enforced(&cluster, Explicit(true), envoy("1.14.11")), "/*- east/*-");
}

#[test]
fn restrictions_that_the_agent_would_drop_from_an_entry_are_named() {
    let dropped = |version, kind: &str, mut entry: Value| {
        entry["Kind"] = json!(kind);
        entry["Name"] = json!("web");
        Capabilities::of_version(version)
            .dropped_field(&model::ConfigEntry::decode(&entry).unwrap())
    };
    let linked = json!({"Services": [{"Name": "db", "Namespace": "team"}]});
    assert_eq!(dropped("1.22.0", "terminating-gateway", linked).unwrap(), "Namespace");
    assert_eq!(dropped("1.22.0", "terminating-gateway", json!({"Meta": {"Namespace": "a"}})), None);
    assert_eq!(dropped("1.15.0", "service-intentions", jwt("sso", &[])).unwrap(), "JWT");
    assert_eq!(dropped("1.22.0", "service-intentions", jwt("sso", &[])), None);
}

fn require_jwt(cluster: &mut Cluster, source: &str) {
    cluster.write_config_entry(&json!({
        "Kind": "service-intentions", "Name": "web", "JWT": jwt("sso", &[])["JWT"],
        "Sources": [{"Name": source, "Action": "allow"}],
    }));
}

#[test]
fn a_jwt_rule_ranks_below_a_wildcard_only_if_that_denies() {
    let mut cluster = gateway(&[json!({})]);
    require_jwt(&mut cluster, "a");
    let query = EnforcedIntentions {
        service: "web".into(),
        default: Implied(false),
        enforcer: envoy("1.22.0"),
    };
    let is_below = |rules: Vec<Rule>| rules[0].source.precedence < rules[1].source.precedence;
    assert!(is_below(run(&cluster, &query)));
    cluster.write_config_entry(
        &json!({"Kind": "service-intentions", "Name": "*", "Sources": [{"Name": "*", "Action": "allow"}]}),
    );
    assert!(!is_below(run(&cluster, &query)));
}

#[test]
fn rules_that_depend_on_the_agents_default_are_named_to_their_readers() {
    let mut cluster = with_sources(&json!([
        {"Name": "a", "Namespace": "team", "Action": "deny"},
        {"Name": "b", "Namespace": "team", "Action": "allow"},
        {"Name": "c", "Action": "deny"},
        {"Name": "d", "Partition": "other", "Action": "deny"},
        {"Name": "*", "Namespace": "*", "Action": "deny"},
    ]));
    let query = DefaultDependentRules {
        agents: [("old".to_owned(), Capabilities::of_version("1.22.0"))].into(),
    };
    let rules = |cluster: &Cluster| Vec::from_iter(run(cluster, &query).into_keys());
    cluster.register("node-2", &sidecar("web", 21_000), "passing");
    assert!(rules(&cluster).is_empty());
    cluster.register("Old", &sidecar("web", 21_000), "passing");
    assert_eq!(
        rules(&cluster),
        ["default/*/* => web", "default/team/a => web", "other/default/d => web"]
    );
    let only_nodes = authorizer(&[r#"node_prefix "" { policy = "read" }"#]);
    let reader = Reader::with_authorizer(&cluster.store, &only_nodes);
    assert!(query.run(&reader, &DenyingServer).is_empty() && reader.filtered_by_acls());
    require_jwt(&mut cluster, "a");
    assert!(rules(&cluster).is_empty());
    require_jwt(&mut cluster, "*");
    assert_eq!(rules(&cluster), ["default/default/* => web"]);
}
