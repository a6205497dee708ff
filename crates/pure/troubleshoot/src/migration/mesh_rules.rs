//! Findings about calls and writes that Consul admits and Proconsul refuses, and about proxy
//! settings that Proconsul lacks.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    ConfigEntry, ServiceKind, ServiceName,
    catalog::EnvoyExtension,
    config_entry::{Action, EntryKind, ServiceIntentions},
    tenancy::default_name,
};
use serde_json::{Value, json};
use state::query;

use super::facts::{Facts, listing};
use crate::report::{Code, Finding, Status};

/// Settings that replace Envoy resources with JSON, which no plan applies.
const JSON_OVERRIDES: [&str; 6] = [
    "envoy_public_listener_json",
    "envoy_local_cluster_json",
    "envoy_listener_json",
    "envoy_cluster_json",
    "EnvoyListenerJSON",
    "EnvoyClusterJSON",
];

/// Intentions by the lowercase name of their destination.
type Intentions<'s> = BTreeMap<String, &'s ServiceIntentions>;

pub(super) fn findings(facts: &Facts) -> Vec<Finding> {
    let tables = facts.tables();
    let intentions = tables.config.rows().filter_map(ServiceIntentions::of);
    let intentions: Intentions<'_> =
        intentions.map(|entry| (ServiceName::of(&entry.name).key().into_owned(), entry)).collect();
    let may_have_acls = facts.server_settings().all(|it| it.acls_enabled);
    let gateways = tables
        .services
        .rows()
        .filter(|it| it.kind == ServiceKind::MeshGateway && it.peer_name.is_local());
    let edges = tables.services.rows().filter(|it| {
        matches!(it.kind, ServiceKind::IngressGateway | ServiceKind::ApiGateway)
            && it.peer_name.is_local()
    });
    let spellings = state::spelling::mixed_spellings(&facts.restored.store);
    let with_jwt = intentions.values().filter(|entry| !entry.jwt_providers().is_empty());
    let found = [
        listing(Code::MigrationJwtEnforced, with_jwt.map(|entry| &entry.name)),
        listing(Code::MigrationIntentionPrecedence, overridden_calls(&intentions)),
        listing(
            Code::MigrationGatewayPermission,
            gateways.filter(|_| may_have_acls).map(|gateway| &gateway.service),
        ),
        listing(Code::MigrationForwardedHeaders, edges.map(|gateway| &gateway.service)),
        listing(
            Code::MigrationNameSpelling,
            spellings.iter().filter(|_| may_have_acls).map(|(_, names)| names.join(", ")),
        ),
    ];
    found
        .into_iter()
        .chain(peer_calls(facts, &intentions))
        .chain(proxy_features(facts))
        .flatten()
        .collect()
}

/// Reports the exported mesh services whose callers in a peer rely on the default policy.
fn peer_calls(facts: &Facts, intentions: &Intentions<'_>) -> [Option<Finding>; 2] {
    let mut agents = facts.settings.iter().flatten().peekable();
    let status = if agents.peek().is_some() { Status::Broken } else { Status::Unknown };
    // Report nothing unless an agent allows by default without a `default_intention_policy`. Only
    // that implicit default stops applying to a peer's calls after the migration.
    if status == Status::Broken
        && !agents.any(|it| it.allows_by_default() && it.default_intention_policy.is_empty())
    {
        return [None, None];
    }
    let tables = facts.tables();
    let mut in_mesh = BTreeSet::new();
    for service in tables.services.rows().filter(|service| service.peer_name.is_local()) {
        let name = if service.connect.native {
            &service.service
        } else {
            &service.proxy.destination_service_name
        };
        in_mesh.insert(name.key().into_owned());
    }
    for entry in tables.config.rows() {
        if let ConfigEntry::TerminatingGateway(gateway) = entry {
            in_mesh.extend(
                gateway.services.iter().map(|it| ServiceName::of(&it.name).key().into_owned()),
            );
        }
    }
    let mut uncovered = Vec::new();
    let mut partial = Vec::new();
    for export in facts.restored.store.query(&query::ExportedServices { partition: default_name() })
    {
        let key = export.service.key();
        let names = [&*key, "*"];
        if !names.iter().any(|name| in_mesh.contains(*name)) {
            continue;
        }
        for peer in &export.consumers.peers {
            let sources = names
                .iter()
                .filter_map(|name| intentions.get(*name))
                .flat_map(|entry| &entry.sources);
            let sources: Vec<_> = sources.filter(|source| source.peer.matches(peer)).collect();
            let call = format!("peer {peer} to {}", export.service);
            if sources.is_empty() {
                uncovered.push(call);
            } else if !sources.iter().any(|source| source.name.is_wildcard())
                || sources.iter().any(|source| source.action.is_none())
            {
                partial.push(call);
            }
        }
    }
    [
        listing(Finding::from(Code::MigrationPeerIntention).with_status(status), uncovered),
        listing(Code::MigrationPeerIntentionPartial, partial),
    ]
}

/// Lists the calls for which two intentions conflict: one allows the caller to reach `*`, and the
/// destination's own intention for the source `*` does not allow it.
fn overridden_calls(intentions: &Intentions<'_>) -> Vec<String> {
    let callers = intentions.get("*").into_iter().flat_map(|entry| &entry.sources);
    let mut calls = Vec::new();
    for caller in callers.filter(|it| it.action == Some(Action::Allow) && !it.name.is_wildcard()) {
        for entry in intentions.values() {
            let sources = || entry.sources.iter().filter(|source| source.peer == caller.peer);
            if sources().any(|it| it.name.is_wildcard() && it.action != Some(Action::Allow))
                && sources().all(|it| it.name != caller.name)
            {
                calls.push(format!("{} to {}", caller.name, entry.name));
            }
        }
    }
    calls
}

/// Reports the proxy settings that Proconsul does not support.
///
/// They block the migration only for proxies that the servers configure, because Consul's client
/// agents keep configuring their own proxies.
fn proxy_features(facts: &Facts) -> [Option<Finding>; 2] {
    let tables = facts.tables();
    let agents = facts.agent_nodes();
    let mut on_servers = Vec::new();
    let mut on_clients = Vec::new();
    let mut servers_have_proxies = false;
    for (key, node) in tables.nodes.entries().filter(|(_, node)| node.peer_name.is_local()) {
        let is_client = agents.contains(&*node.node.key()) && !facts.is_server(&node.node);
        for proxy in tables.services.below(key).into_iter().filter(|it| !it.kind.is_typical()) {
            servers_have_proxies |= !is_client;
            let found = if is_client { &mut on_clients } else { &mut on_servers };
            find_unsupported(&json!(proxy.proxy), &format!("service {}", proxy.service), found);
        }
    }
    for entry in tables.config.rows() {
        if matches!(entry, ConfigEntry::ProxyDefaults(_) | ConfigEntry::ServiceDefaults(_)) {
            let found = if servers_have_proxies { &mut on_servers } else { &mut on_clients };
            find_unsupported(&json!(entry), &format!("{} {}", entry.kind(), entry.name()), found);
        }
    }
    [
        listing(Code::MigrationProxyUnsupported, on_servers),
        listing(Code::MigrationProxyNeedsConsul, on_clients),
    ]
}

fn find_unsupported(settings: &Value, owner: &str, found: &mut Vec<String>) {
    for item in settings.as_array().into_iter().flatten() {
        find_unsupported(item, owner, found);
    }
    for (key, value) in settings.as_object().into_iter().flatten() {
        if JSON_OVERRIDES.contains(&key.as_str()) && value != "" {
            found.push(format!("{owner}: {key}"));
        } else if key == "EnvoyExtensions" {
            let extensions: Vec<EnvoyExtension> =
                serde_json::from_value(value.clone()).unwrap_or_default();
            let unusable = extensions.iter().filter(|extension| extension.actions().is_err());
            found.extend(unusable.map(|extension| format!("{owner}: {}", extension.name)));
        } else if key != "Meta" {
            find_unsupported(value, owner, found);
        }
    }
}
