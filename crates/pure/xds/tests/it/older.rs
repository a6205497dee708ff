//! The resources for releases of Envoy that lack a feature.

use mesh::plan::{Plan, Route, Update, WeightedCluster};
use serde_json::{from_value, json};
use xds::{Fallback, Release, Renderer, ResourceType, proto};

use crate::fixture::*;

fn render_for(minor: u32, plan: &Plan) -> Renderer {
    let mut renderer = Renderer::default().for_release(Release(1, minor));
    renderer.apply(&Update { leaves: vec![leaf("key")], ..with_plan(plan) });
    renderer
}

fn filters(renderer: &Renderer) -> Vec<proto::Filter> {
    let mut listener: proto::Listener = decode(renderer, ResourceType::Listener, LISTENER);
    listener.filter_chains.remove(0).filters
}

#[test]
fn intentions_are_part_of_the_listener_before_1_28() {
    let mut plan = plan();
    let expected = rbac(&render_for(28, &plan));
    let mut renderer = render_for(27, &plan);
    let inline = filters(&renderer).remove(1);
    assert_eq!(inline.config_discovery, None);
    assert_eq!(unpack::<proto::NetworkRbac>(inline.typed_config.as_ref()).rules, Some(expected));
    assert!(renderer.resources().of(ResourceType::Extension).is_empty());

    let denial = rule(json!({"Name": "web", "Action": "deny"}));
    chain(&mut plan).authorization.as_mut().unwrap().rules.push(denial);
    assert_eq!(describe(&renderer.apply(&with_plan(&plan))), [format!("Listener {LISTENER}")]);
    assert_eq!(renderer.resources(), render_for(27, &plan).resources(), "a new stream drains");
    let listener = renderer.resources().get(ResourceType::Listener, LISTENER).unwrap();
    assert_eq!(listener.fallback.as_ref().unwrap().0, Fallback::Closed);

    chain(&mut plan).forwarding = http(Vec::new());
    renderer.apply(&with_plan(&plan));
    renderer.deny_all();
    let manager: proto::HttpConnectionManager = unpack(filters(&renderer)[1].typed_config.as_ref());
    assert!(manager.http_filters.iter().all(|filter| filter.config_discovery.is_none()));
    let rules: proto::HttpRbac = unpack(manager.http_filters[0].typed_config.as_ref());
    assert_eq!(rules.shadow_rules, Some(proto::Rbac::default()));
}

#[test]
fn routes_and_rules_use_only_the_fields_of_their_release() {
    let mut plan = plan();
    let permissions = json!([{"Action": "allow", "HTTP": {"PathRegex": "/a", "Methods": ["GET"]}}]);
    let rules = &mut chain(&mut plan).authorization.as_mut().unwrap().rules;
    rules.push(rule(json!({"Name": "web", "Permissions": permissions})));
    plan.access_logs.enabled = true;
    plan.access_logs.text_format = "%DYNAMIC_METADATA(consul:service)%".into();
    let split = |weight| WeightedCluster { cluster: "db".into(), weight, ..Default::default() };
    let matching = json!({
        "PathRegex": "/a", "Methods": ["GET"], "QueryParam": [{"Name": "a", "Regex": "b"}],
    });
    chain(&mut plan).forwarding = http(vec![Route {
        matching: from_value(matching).unwrap(),
        clusters: vec![split(9_000), split(1_000)],
        request_headers: from_value(json!({"Set": {"x-user": "none"}})).unwrap(),
        ..Route::default()
    }]);
    for minor in 21..=28 {
        let renderer = render_for(minor, &plan);
        let routes: proto::RouteConfiguration = decode(&renderer, ResourceType::Route, "routes");
        let route = &routes.virtual_hosts[0].routes[0];
        let weighted = route.route.as_ref().unwrap().weighted_clusters.as_ref().unwrap();
        assert_eq!(weighted.total_weight, (minor < 23).then_some(10_000));
        assert_eq!(route.request_headers_to_add[0].append, (minor < 24).then_some(false));

        let filters = filters(&renderer);
        let identity: proto::NetworkRbac = unpack(filters[0].typed_config.as_ref());
        assert_eq!(identity.matcher.is_some(), minor >= 23);
        let manager: proto::HttpConnectionManager = unpack(filters[1].typed_config.as_ref());
        let config = |index: usize| manager.http_filters[index].typed_config.as_ref();
        let metadata: proto::HeaderToMetadata = unpack(config(2));
        let rules = config(0).map(|any| unpack::<proto::HttpRbac>(Some(any)));
        let text = format!("{routes:?} {rules:?} {metadata:?} {:?}", identity.rules);
        let engines = ["google_re2: Some", "google_re2: None"].map(|it| text.contains(it));
        assert_eq!(engines, [minor < 25, minor >= 25], "{minor}: {text}");
    }
}

#[test]
fn offer_of_a_tls_upgrade_is_ignored_from_1_34() {
    let mut plan = plan();
    chain(&mut plan).forwarding = http(Vec::new());
    for minor in [33, 34] {
        let filter = filters(&render_for(minor, &plan)).pop().unwrap();
        let manager: proto::HttpConnectionManager = unpack(filter.typed_config.as_ref());
        assert_eq!(manager.http_protocol_options.is_some(), minor == 34);
    }
}
