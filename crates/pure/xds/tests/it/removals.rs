//! A removal changes the rules of the chains that admit the host, and drains those that may carry
//! one of its connections.

use std::sync::Arc;

use mesh::{
    DefaultPolicy,
    plan::{Cluster, Discovery, Forwarding, Plan, RemovedHosts, Update},
};
use model::join::{DeniedHost, HostId, ServiceHash};
use serde_json::json;
use xds::{Release, Renderer, ResourceType, proto};

use crate::fixture::*;

/// Returns an update in which hosts with the given service have been removed from `peer`.
fn removal(peer: &str, services: &[&str], drains: bool) -> Update {
    let hosts = services.iter().zip(1..).map(|(name, number)| DeniedHost {
        host: HostId(number),
        services: vec![ServiceHash::of("default", name)],
        drains,
    });
    let by_peer = [(peer.into(), Arc::new(hosts.collect()))].into();
    Update {
        removed_hosts: Some(Arc::new(RemovedHosts { index: 9, by_peer })),
        ..Update::default()
    }
}

/// Returns a plan whose only chain admits the local `web`, and calls `db` or else `cache`.
fn web_to_db() -> Plan {
    let mut plan = plan();
    add_caller(&mut plan, bundle("east", "east.consul", "", &[&root()]));
    let members = Discovery::Failover(vec!["db".into(), "cache".into()]);
    plan.clusters.insert("both".into(), Cluster::new("both".into(), members));
    let chain = chain(&mut plan);
    chain.forwarding = Forwarding::Tcp { cluster: "both".into(), idle_timeout: None };
    let authorization = chain.authorization.as_mut().unwrap();
    authorization.rules = vec![rule(json!({"Name": "web", "Action": "allow"}))];
    authorization.default = DefaultPolicy::Explicit(false);
    plan
}

/// Applies an update. Returns whether it changes the rules, and whether it drains the chain.
fn effects(renderer: &mut Renderer, update: &Update) -> (bool, bool) {
    let before = renderer.last_revocation();
    let changes = renderer.apply(update);
    let has = |kind: ResourceType| changes.iter().any(|(changed, _)| *changed == kind);
    assert_eq!(has(ResourceType::Listener), renderer.last_revocation() != before);
    (has(ResourceType::Extension), has(ResourceType::Listener))
}

#[test]
fn removal_affects_only_the_chains_that_admit_or_call_a_service_of_the_host() {
    let plan = web_to_db();
    for (peer, service, drains, expected) in [
        ("", "Web", true, (true, true)),
        ("", "web", false, (true, false)),
        ("", "db", true, (false, true)),
        ("", "cache", true, (false, true)),
        ("", "db", false, (false, false)),
        ("", "other", true, (false, false)),
        ("east", "web", true, (false, false)),
        ("east", "db", true, (false, false)),
    ] {
        let update = removal(peer, &[service], drains);
        assert_eq!(effects(&mut render(&plan), &update), expected, "{peer}/{service}");
    }
}

#[test]
fn only_the_start_of_a_drain_changes_the_chain_and_a_later_stream_agrees() {
    let plan = web_to_db();
    let mut renderer = render(&plan);
    assert_eq!(effects(&mut renderer, &removal("", &["web"], false)), (true, false));
    assert_eq!(effects(&mut renderer, &removal("", &["web"], true)), (false, true));
    assert_eq!(effects(&mut renderer, &removal("", &["web", "other"], true)), (false, false));
    let all = removal("", &["web", "other", "db"], true);
    assert_eq!(effects(&mut renderer, &all), (false, true));

    let mut later = Renderer::default();
    later.apply(&Update { plan: Some(Arc::new(plan)), leaves: vec![leaf("key")], ..all });
    assert_eq!((later.resources(), later.removals_index()), (renderer.resources(), 9));
    assert_eq!(effects(&mut renderer, &removal("", &[], true)), (true, false));
}

#[test]
fn envoy_without_discovered_filters_drains_for_a_removed_callee() {
    let mut renderer = Renderer::default().for_release(Release::OLDEST);
    renderer.apply(&Update { leaves: vec![leaf("key")], ..with_plan(&web_to_db()) });
    assert_eq!(effects(&mut renderer, &removal("", &["db"], true)), (false, true));
}

#[test]
fn no_tls_session_of_a_caller_outlasts_a_denial() {
    let plan = web_to_db();
    let listener: proto::Listener =
        decode(&render(&plan), ResourceType::Listener, &plan.listeners[0].name);
    let chain = listener.filter_chains.iter().chain(&listener.default_filter_chain).next().unwrap();
    let socket = chain.transport_socket.as_ref().unwrap();
    let tls: proto::DownstreamTlsContext = unpack(socket.typed_config.as_ref());
    assert!(tls.disable_stateless_session_resumption);
    assert!(tls.session_timeout.is_some_and(|it| (1..3_600).contains(&it.seconds)));
}

#[test]
fn tcp_chain_denies_a_removed_host_by_name_and_allows_no_further_caller() {
    let mut renderer = render(&web_to_db());
    let allowed = rbac(&renderer).policies["consul-intentions-layer4"].principals[0].clone();
    renderer.apply(&removal("", &["web"], false));
    let rules = rbac(&renderer);
    assert!(rules.denies);
    assert_eq!(Vec::from_iter(rules.policies.keys()), ["consul-removed-hosts", "none"]);
    let identifier = Some(proto::principal::Identifier::NotId(Box::new(allowed)));
    assert_eq!(rules.policies["none"].principals, [proto::Principal { identifier }]);
}
