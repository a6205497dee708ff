//! Input that Envoy would reject, which must fail closed with a warning.

use mesh::{
    BindAddress, HostPort,
    plan::{ChainMatch, Forwarding, Route, Update, UpstreamTls},
};
use proptest::prelude::*;
use serde_json::{Value, from_value, json};
use xds::{
    Fallback, Release, Renderer, ResourceType,
    proto::{self, Message},
};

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
fn pattern_beyond_latin1_fails_its_route() {
    let conditions = json!({"PathPrefix": "/a", "Header": [{"Name": "a", "Regex": r"\x{4e2d}"}]});
    let matching = from_value(conditions).unwrap();
    let (renderer, route) = render_route(Route { matching, ..Route::to_cluster("db".into()) });
    assert!(route.direct_response.is_some() && route.r#match.unwrap().headers.is_empty());
    assert_warns(&renderer, "answers 503: Envoy matches bytes");
}

#[test]
fn long_parameter_name_fails_only_the_requests_that_mention_it() {
    let render = |name: &str| {
        let parameters = json!([{"Name": name, "Exact": "1"}, {"Name": "b", "Present": true}]);
        let matching = from_value(json!({"QueryParam": parameters})).unwrap();
        render_route(Route { matching, ..Route::to_cluster("db".into()) })
    };
    assert!(render(&"a".repeat(1_024)).1.route.is_some());
    let name = "a".repeat(1_025);
    let (renderer, route) = render(&name);
    assert_eq!((route.route, route.direct_response.unwrap().status), (None, 503));
    let proto::RouteMatch { headers, query_parameters, .. } = route.r#match.unwrap();
    assert_eq!(query_parameters.iter().map(|it| &it.name).collect::<Vec<_>>(), ["b"]);
    let pattern = headers[0].string_match.clone().unwrap().match_pattern;
    let contains = proto::string_matcher::MatchPattern::Contains(name);
    assert_eq!((&*headers[0].name, pattern), (":path", Some(contains)));
    assert_warns(&renderer, "the name of a query parameter is longer");
}

#[test]
fn routes_with_variables_that_envoy_may_lack_fall_back_to_literal_values() {
    let versions = |envoy: Release, values: Value| {
        let mut plan = plan();
        chain(&mut plan).forwarding = http(vec![with_headers(json!({"Set": values}))]);
        let mut renderer = Renderer::default().for_release(envoy);
        renderer.apply(&Update { leaves: vec![leaf("key")], ..with_plan(&plan) });
        let first = renderer.resources().get(ResourceType::Route, "routes");
        let all = std::iter::successors(first, |routes| {
            let (kind, fallback) = routes.fallback.as_deref()?;
            assert_eq!(*kind, Fallback::LiteralHeaders);
            Some(fallback)
        });
        let values = all.map(|routes| {
            let mut routes = proto::RouteConfiguration::decode(&*routes.encoded).unwrap();
            let added = routes.virtual_hosts.remove(0).routes.remove(0).request_headers_to_add;
            added.into_iter().map(|it| it.header.unwrap().value).collect::<Vec<_>>().join(" ")
        });
        values.collect::<Vec<_>>()
    };
    let both = || json!({"a": "%TRACE_ID%", "b": "%PROTOCOL%"});
    let all = ["%TRACE_ID% %PROTOCOL%", "%%TRACE_ID%% %PROTOCOL%", "%%TRACE_ID%% %%PROTOCOL%%"];
    assert_eq!(versions(Release(1, 27), both()), all);
    assert_eq!(versions(Release(1, 28), both()), all[..2]);
    assert_eq!(versions(Release(1, 28), json!({"b": "%PROTOCOL%"})), ["%PROTOCOL%"]);
    assert_eq!(versions(Release(1, 27), json!({"b": "5%%"})), ["5%%"]);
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
    let conditions = listener.filter_chains.into_iter().filter_map(|it| it.filter_chain_match);
    let describe =
        |it: proto::FilterChainMatch| [it.server_names, it.application_protocols].concat();
    assert_eq!(conditions.map(describe).collect::<Vec<_>>(), [&["a"][..], &["a", "consul~"]]);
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
