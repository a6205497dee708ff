//! A filter chain changes, and so drains, exactly when a caller may have lost access.

use mesh::{DefaultPolicy, plan::Plan};
use serde_json::{Value, json};
use xds::{
    Renderer, ResourceType,
    proto::{self, DeltaDiscoveryRequest},
};

use crate::fixture::*;

fn allow(name: &str) -> Value {
    json!({"Name": name, "Action": "allow"})
}

fn deny(name: &str) -> Value {
    json!({"Name": name, "Action": "deny"})
}

fn path(name: &str, path: &str) -> Value {
    json!({"Name": name, "Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": path}}]})
}

fn with_rules(mut plan: Plan, sources: &[Value], allows_by_default: bool) -> Plan {
    let authorization = chain(&mut plan).authorization.as_mut().unwrap();
    authorization.rules = sources.iter().cloned().map(rule).collect();
    authorization.default = DefaultPolicy::Implied(allows_by_default);
    plan
}

fn drains(before: &Plan, after: &Plan) -> bool {
    let changes = render(before).apply(&with_plan(after));
    changes.contains(&(ResourceType::Listener, LISTENER.into()))
}

fn metadata(renderer: &Renderer) -> Option<proto::Metadata> {
    let mut listener: proto::Listener = decode(renderer, ResourceType::Listener, LISTENER);
    listener.filter_chains.remove(0).metadata
}

#[test]
fn every_change_of_l4_intentions_drains_if_and_only_if_a_caller_is_newly_denied() {
    let (base, choices) = (plan(), [None, Some(true), Some(false)]);
    let mut states = Vec::new();
    for (web, db, any) in choices
        .into_iter()
        .flat_map(|web| choices.into_iter().flat_map(move |db| choices.map(|any| (web, db, any))))
    {
        for default in [true, false] {
            let source = |(name, choice): (&str, Option<bool>)| {
                choice.map(|allows| if allows { allow(name) } else { deny(name) })
            };
            let sources: Vec<_> =
                [("web", web), ("db", db), ("*", any)].into_iter().filter_map(source).collect();
            let allowed = [web, db, None].map(|own| own.or(any).unwrap_or(default));
            states.push((with_rules(base.clone(), &sources, default), allowed, sources));
        }
    }
    for (before, were_allowed, old) in &states {
        for (after, are_allowed, new) in &states {
            let has_lost = were_allowed.iter().zip(are_allowed).any(|(was, is)| *was && !is);
            assert_eq!(drains(before, after), has_lost, "{old:?} to {new:?}");
        }
    }
}

#[test]
fn changed_http_permissions_drain_unless_they_replace_a_denial() {
    let mut base = plan();
    chain(&mut base).forwarding = http(Vec::new());
    for (before, after, expected) in [
        (vec![path("web", "/a")], vec![path("web", "/b")], true),
        (vec![allow("web")], vec![path("web", "/a")], true),
        (vec![allow("*")], vec![path("web", "/a"), allow("*")], true),
        (vec![path("web", "/a")], vec![], true),
        (vec![path("web", "/a")], vec![allow("web")], false),
        (vec![deny("web")], vec![path("web", "/a")], false),
        (vec![path("web", "/a")], vec![path("db", "/b"), path("web", "/a")], false),
    ] {
        let [old, new] = [&before, &after].map(|it| with_rules(base.clone(), it, false));
        assert_eq!(drains(&old, &new), expected, "{before:?} to {after:?}");
    }
}

#[test]
fn removal_of_a_peer_drains_only_if_it_had_access() {
    for (action, expected) in [("allow", true), ("deny", false)] {
        let source = json!({"Name": "web", "Peer": "east", "Action": action});
        let without = with_rules(plan(), &[source], true);
        let mut with = without.clone();
        add_caller(&mut with, bundle("east", "east.consul", "", &[&root()]));
        assert_eq!((drains(&with, &without), drains(&without, &with)), (expected, false));
    }
}

#[test]
fn reconnection_drains_only_if_the_intentions_changed_meanwhile() {
    let base = plan();
    let [wide, narrow] = [&[allow("web"), allow("db")][..], &[allow("web")]]
        .map(|sources| with_rules(base.clone(), sources, false));
    let stream = |id, plan: &Plan| {
        let mut renderer = Renderer::new(id);
        renderer.apply(&mesh::plan::Update { leaves: vec![leaf("key")], ..with_plan(plan) });
        renderer
    };
    let resumption = |renderer: &Renderer, kind: ResourceType| {
        let sent = renderer.resources().of(kind).values().map(|it| it.to_proto(kind));
        DeltaDiscoveryRequest {
            type_url: kind.type_url().into(),
            initial_resource_versions: sent.map(|it| (it.name, it.version)).collect(),
            ..DeltaDiscoveryRequest::default()
        }
    };
    let mut first = stream(1, &wide);
    let outdated = resumption(&first, ResourceType::Extension);
    first.apply(&with_plan(&narrow));

    let mut second = stream(2, &narrow);
    assert_eq!(describe(&second.resume(&resumption(&first, ResourceType::Extension))), [""; 0]);
    let listeners = |renderer| resumption(renderer, ResourceType::Listener);
    assert_eq!(listeners(&first), listeners(&second), "the listener is not sent again");

    assert_eq!(describe(&second.resume(&outdated)), [format!("Listener {LISTENER}")]);
    assert!(metadata(&first).is_some() && metadata(&second).is_some());
    assert_ne!(metadata(&first), metadata(&second));
}
