//! Input that Envoy would reject, which must fail closed with a warning.

use mesh::{
    BindAddress, HostPort,
    plan::{ChainMatch, Forwarding, Route, UpstreamTls},
};
use proptest::prelude::*;
use serde_json::{Value, from_value, json};
use xds::{Renderer, ResourceType, proto};

use crate::fixture::*;

fn render_route(route: Route) -> (Renderer, proto::Route) {
    let mut plan = plan();
    chain(&mut plan).forwarding = http(vec![route]);
    let renderer = render(&plan);
    let mut routes: proto::RouteConfiguration = decode(&renderer, ResourceType::Route, "routes");
    (renderer, routes.virtual_hosts.remove(0).routes.remove(0))
}

fn with_headers(modifiers: Value) -> Route {
    Route { request_headers: from_value(modifiers).unwrap(), ..Route::to_cluster("db".into()) }
}

fn trusted_roots(renderer: &Renderer) -> Vec<(String, String)> {
    let secret: proto::Secret = decode(renderer, ResourceType::Secret, "callers/public_listener");
    let config = secret.validation_context.unwrap().custom_validator_config.unwrap();
    let domains = unpack::<proto::SpiffeValidator>(config.typed_config.as_ref()).trust_domains;
    let roots = |domain: proto::TrustDomain| domain.trust_bundle.unwrap().inline_string.unwrap();
    domains.into_iter().map(|domain| (domain.name.clone(), roots(domain))).collect()
}

#[test]
fn invalid_condition_fails_the_requests_that_meet_the_others() {
    let headers = json!([{"Name": "a", "Regex": "(?=x)"}, {"Name": "b", "Exact": "c"}]);
    let matching = from_value(json!({"PathPrefix": "/admin", "Header": headers})).unwrap();
    let (renderer, route) = render_route(Route { matching, ..Route::to_cluster("db".into()) });
    assert_eq!((route.route, route.direct_response.unwrap().status), (None, 503));
    let matching = route.r#match.unwrap();
    assert_eq!(matching.prefix.as_deref(), Some("/admin"));
    assert_eq!(matching.headers.iter().map(|header| &header.name).collect::<Vec<_>>(), ["b"]);
    assert_warns(&renderer, "(?=x)");
}

#[test]
fn invalid_header_modifier_fails_its_route_without_showing_the_value() {
    for modifiers in [
        json!({"Set": {"Host": "hunter2"}}),
        json!({"Add": {":path": "hunter2"}}),
        json!({"Remove": [""]}),
        json!({"Set": {"a": "hunter2\r\nb: c"}}),
    ] {
        let (renderer, route) = render_route(with_headers(modifiers));
        assert!(route.direct_response.is_some() && route.request_headers_to_add.is_empty());
        assert_warns(&renderer, "answers 503");
        assert!(!renderer.warnings().concat().contains("hunter2"));
    }
}

#[test]
fn unknown_variable_in_a_header_is_sent_literally() {
    let (renderer, route) =
        render_route(with_headers(json!({"Set": {"a": "5%", "b": "%PROTOCOL%"}})));
    let values = route.request_headers_to_add.into_iter().map(|added| added.header.unwrap().value);
    assert_eq!(values.collect::<Vec<_>>(), ["5%%", "%PROTOCOL%"]);
    assert_warns(&renderer, "sends the header \"a\" literally");
}

#[test]
fn broken_root_is_left_out_and_the_others_stay() {
    let mut plan = plan();
    let good = root();
    let broken = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    add_caller(&mut plan, bundle("east", "East.consul", "", &[&format!("{broken}{good}"), "text"]));
    add_caller(&mut plan, bundle("west", "west.consul", "", &[broken]));
    let Some(UpstreamTls::Mutual { peer, .. }) = &mut plan.clusters.get_mut("db").unwrap().tls
    else {
        panic!()
    };
    *peer = "west".into();
    let renderer = render(&plan);
    let home = plan.trust.local.root_pems[0].clone();
    assert_eq!(
        trusted_roots(&renderer),
        [("east.consul".into(), good), ("home.consul".into(), home)]
    );
    assert_warns(&renderer, "trust domain East.consul is not a valid certificate");
    assert_warns(&renderer, "db cannot be called: there is no valid CA root");
}

/// Covers mesh/M-27.
#[test]
fn only_common_roots_speak_for_a_trust_domain() {
    let mut plan = plan();
    let common = root();
    add_caller(&mut plan, bundle("east", "east.consul", "", &[&common, &root()]));
    add_caller(&mut plan, bundle("team", "east.consul", "team", &[&root(), &common]));
    add_caller(&mut plan, bundle("liar", "home.consul", "", &[&root()]));
    let home = plan.trust.local.root_pems[0].clone();
    let expected = [("east.consul".into(), common), ("home.consul".into(), home)];
    assert_eq!(trusted_roots(&render(&plan)), expected);
}

#[test]
fn listener_that_envoy_cannot_bind_is_omitted() {
    for address in [
        BindAddress::Tcp(HostPort { address: "example.com".into(), port: 1 }),
        BindAddress::Unix { path: "/a".into(), mode: "rw".into() },
        BindAddress::Unix { path: "/a".repeat(60).into(), mode: "".into() },
    ] {
        let mut plan = plan();
        plan.listeners[0].address = address;
        let renderer = render(&plan);
        assert!(renderer.resources().of(ResourceType::Listener).is_empty());
        assert_warns(&renderer, "is omitted");
    }
}

#[test]
fn invalid_and_repeated_server_names_are_omitted() {
    let mut plan = plan();
    chain(&mut plan).matching = ChainMatch::ServerNames(["a*b", "A", "a"].map(Into::into).into());
    let renderer = render(&plan);
    let listener: proto::Listener = decode(&renderer, ResourceType::Listener, LISTENER);
    assert_eq!(listener.filter_chains.len(), 1);
    assert_warns(&renderer, "a*b");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn damaged_json_settings_and_roots_never_panic(
        json in r#"(\{|\}|\[|\]|:|,|1|"%A"|"provider"|"custom_tags"|"tag"|"@type"){0,12}"#,
        position in any::<prop::sample::Index>(),
    ) {
        let mut plan = plan();
        let mut damaged = root();
        damaged.remove(position.index(damaged.len()));
        add_caller(&mut plan, bundle("east", "east.consul", "", &[&damaged]));
        plan.access_logs.enabled = true;
        plan.access_logs.json_format = json.as_str().into();
        chain(&mut plan).forwarding = http(Vec::new());
        let Forwarding::Http(http) = &mut chain(&mut plan).forwarding else { panic!() };
        http.tracing_json = Some(json.as_str().into());
        let renderer = render(&plan);
        prop_assert!(renderer.resources().get(ResourceType::Listener, LISTENER).is_some());
        if serde_json::from_str::<Value>(&json).is_err() {
            assert_warns(&renderer, "envoy_listener_tracing_json is ignored");
        }
    }
}
