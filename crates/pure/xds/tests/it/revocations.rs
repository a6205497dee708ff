//! A filter chain changes, and so drains, exactly when a caller may have lost access.

use std::time::Duration;

use mesh::{
    DefaultPolicy,
    plan::{Plan, Update},
};
use serde_json::{Value, json};
use xds::{Renderer, ResourceType, Session, proto::DeltaDiscoveryRequest};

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

#[test]
fn every_change_of_l4_intentions_drains_if_and_only_if_a_caller_is_newly_denied() {
    let base = plan();
    let choices = [None, Some(true), Some(false)];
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
            // The wildcard covers one namespace, so the default applies to the others.
            let allowed = [web.or(any), db.or(any), any, None].map(|it| it.unwrap_or(default));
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

fn stream(seed: u64, plan: &Plan) -> Renderer {
    let mut renderer = Renderer::new(seed);
    renderer.apply(&Update { leaves: vec![leaf("key")], ..with_plan(plan) });
    renderer
}

/// Returns the first request of an Envoy that has the renderer's resources of one type.
fn resumption(renderer: &Renderer, kind: ResourceType) -> DeltaDiscoveryRequest {
    let sent = renderer.resources().of(kind).values().map(|it| it.to_proto(kind));
    let versions: std::collections::BTreeMap<_, _> = sent.map(|it| (it.name, it.version)).collect();
    let names = versions.keys().filter(|_| kind == ResourceType::Extension).cloned().collect();
    DeltaDiscoveryRequest {
        type_url: kind.type_url().into(),
        resource_names_subscribe: names,
        initial_resource_versions: versions,
        ..DeltaDiscoveryRequest::default()
    }
}

/// Returns `true` if a new stream sends a listener to an Envoy that reconnects with `requests`.
fn resends_listener(plan: &Plan, requests: [&DeltaDiscoveryRequest; 2]) -> bool {
    let mut renderer = stream(1 << 32, plan);
    let mut session = Session::default();
    let mut has_sent = false;
    for request in requests {
        let changes = renderer.resume(request);
        session.invalidate(&changes, renderer.resources());
        session.receive(request, renderer.resources(), Duration::ZERO).unwrap();
        while let Some(response) = session.poll(renderer.resources(), Duration::ZERO) {
            has_sent |= response.resources.iter().any(|it| it.name == LISTENER);
        }
    }
    has_sent
}

#[test]
fn reconnection_drains_only_if_envoy_missed_a_change_or_a_part_of_one() {
    let base = plan();
    let [wide, narrow] = [&[allow("web"), allow("db")][..], &[allow("web")]]
        .map(|sources| with_rules(base.clone(), sources, false));
    let kinds = [ResourceType::Listener, ResourceType::Extension];
    let mut first = stream(0, &wide);
    let [old_listener, old_extension] = kinds.map(|kind| resumption(&first, kind));
    first.apply(&with_plan(&narrow));
    let [listener, extension] = kinds.map(|kind| resumption(&first, kind));

    assert!(!resends_listener(&wide, [&old_listener, &old_extension]));
    assert!(!resends_listener(&narrow, [&listener, &extension]));
    assert!(resends_listener(&narrow, [&old_listener, &old_extension]));
    assert!(resends_listener(&narrow, [&old_listener, &extension]));

    // A later change to the listener therefore keeps the chain as Envoy has it.
    let mut second = stream(1 << 32, &narrow);
    second.resume(&extension);
    assert_eq!(second.resources(), first.resources());
}

#[test]
fn changed_envoy_extension_is_reported_as_a_drain() {
    let with_logger = |name: &str| {
        let config = json!({"Name": name, "MessageType": "a.Logger", "Fields": {}});
        let extension = json!({
            "Name": "builtin/otel-access-logging", "IsProtective": false, "Resources": [LISTENER],
            "Change": {"AccessLog": config},
        });
        Plan { extensions: vec![serde_json::from_value(extension).unwrap()], ..plan() }
    };
    let mut renderer = stream(0, &with_logger("a"));
    for (plan, expected) in [(with_logger("a"), false), (with_logger("b"), true), (plan(), true)] {
        let before = renderer.last_revocation();
        renderer.apply(&with_plan(&plan));
        assert_eq!(renderer.last_revocation() != before, expected);
    }
}
