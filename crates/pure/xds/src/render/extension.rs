//! Applies a plan's Envoy extensions to the rendered resources.
//!
//! Only Envoy can tell whether a script compiles or a module loads, and it keeps the previous
//! version of what it rejects. Each changed resource therefore gets fallbacks: first a version
//! without the optional extensions, and then, if there are protective ones, a closed version.

use std::collections::BTreeMap;

use mesh::plan::{Extension, Plan};
use model::{
    Str,
    envoy_extension::{Change, EnvoyConfig, PatchedResource, Position},
};

use super::{closed::closed, http, older, output::Output, patch, traffic};
use crate::{
    proto::{
        AccessLog, Any, Filter, HttpConnectionManager, Listener, Message, TcpProxy, TypedStruct,
        json_struct,
    },
    release::Release,
    resource::{Fallback, Resource, ResourceType},
};

const TCP_PROXY: &str = "envoy.filters.network.tcp_proxy";
const HTTP_RBAC: &str = "envoy.filters.http.rbac";
const NETWORK_RBAC: &str = "envoy.filters.network.rbac";
/// The prefixes of discovered filters, with the names by which `InsertOptions` refers to them.
const DISCOVERED_FILTERS: [(&str, &str); 3] = [
    ("intentions/http/", HTTP_RBAC),
    ("intentions/tcp/", NETWORK_RBAC),
    ("jwt/", "envoy.filters.http.jwt_authn"),
];

/// Returns `true` if the plans add different filters or loggers to the listeners that both have.
pub(super) fn drains(old: &Plan, new: &Plan) -> bool {
    fn changes<'p>(plan: &'p Plan, listener: &'p Str) -> impl Iterator<Item = &'p Change> {
        let applied = plan.extensions.iter().filter(move |it| it.resources.contains(listener));
        applied.map(|it| &it.change).filter(|change| !matches!(change, Change::Patch { .. }))
    }
    old.extensions != new.extensions
        && new.listeners.iter().map(|listener| &listener.name).any(|name| {
            old.listeners.iter().any(|it| it.name == *name)
                && !changes(old, name).eq(changes(new, name))
        })
}

pub(super) fn apply_all(plan: &Plan, output: &mut Output) {
    let mut by_resource: BTreeMap<(ResourceType, &Str), Vec<&Extension>> = BTreeMap::new();
    for extension in &plan.extensions {
        let kind = match extension.change {
            Change::Patch { resource: PatchedResource::Cluster, .. } => ResourceType::Cluster,
            Change::Patch { resource: PatchedResource::Endpoints, .. } => ResourceType::Endpoints,
            Change::Patch { resource: PatchedResource::Route, .. } => ResourceType::Route,
            _ => ResourceType::Listener,
        };
        for name in &extension.resources {
            by_resource.entry((kind, name)).or_default().push(extension);
        }
    }
    for ((kind, name), all) in by_resource {
        let Some(base) = output.resources.get(kind, name).cloned() else { continue };
        let resource = extend_with_fallbacks(kind, &base, &all, output).unwrap_or_else(|| {
            output.warn(format!("{name} is closed: its Envoy extensions cannot be applied"));
            closed(kind, &base)
        });
        output.resources.insert(kind, resource);
    }
}

fn extend_with_fallbacks(
    kind: ResourceType,
    base: &Resource,
    all: &[&Extension],
    output: &mut Output,
) -> Option<Resource> {
    let protective: Vec<&Extension> = all.iter().copied().filter(|it| it.is_protective).collect();
    let complete = extend(kind, base, all, output)?;
    if protective.len() == all.len() {
        return Some(complete.with_fallback(Fallback::Closed, closed(kind, base)));
    }
    let reduced = if protective.is_empty() {
        base.clone()
    } else {
        extend_with_fallbacks(kind, base, &protective, &mut Output::new(output.envoy))?
    };
    Some(complete.with_fallback(Fallback::WithoutOptional, reduced))
}

fn extend(
    kind: ResourceType,
    base: &Resource,
    extensions: &[&Extension],
    output: &mut Output,
) -> Option<Resource> {
    let is_patch = |extension: &&Extension| matches!(extension.change, Change::Patch { .. });
    let mut encoded = base.encoded.clone();
    if kind == ResourceType::Listener && !extensions.iter().all(is_patch) {
        let mut listener = Listener::decode(encoded).ok()?;
        let chains = listener.filter_chains.iter_mut().chain(&mut listener.default_filter_chain);
        for chain in chains.filter(|chain| !chain.filters.is_empty()) {
            extend_chain(&mut chain.filters, extensions, output)?;
        }
        encoded = listener.encode_to_vec().into();
    }

    // Apply patches last, because they may add fields that our protobuf definitions lack, which
    // decoding the resource again would drop.
    for extension in extensions {
        let Change::Patch { edits, .. } = &extension.change else { continue };
        for edit in edits {
            if kind == ResourceType::Cluster {
                encoded = patch::prepare_cluster(&encoded, &edit.path)?.into();
            }
            encoded = patch::set_field(&encoded, &edit.path, &edit.value)?.into();
        }
    }
    let resource = Resource::from_encoded(base.name.clone(), encoded, base.children.clone());
    Some(Resource { is_aggregate: base.is_aggregate, ..resource })
}

/// Adds filters and loggers to a chain whose last filter is a TCP proxy or a connection manager.
fn extend_chain(
    filters: &mut Vec<Filter>,
    extensions: &[&Extension],
    output: &mut Output,
) -> Option<()> {
    let envoy = output.envoy;
    let logs = extensions.iter().filter_map(|extension| {
        let Change::AccessLog(config) = &extension.change else { return None };
        let typed_config = Some(pack(config, envoy));
        Some(AccessLog { name: config.name.clone(), filter: None, typed_config })
    });
    let last = filters.last_mut()?;
    let config = &mut last.typed_config.as_mut()?.value;
    if last.name == TCP_PROXY {
        let mut proxy = TcpProxy::decode(config.clone()).ok()?;
        let filter = proxy.access_log_options.map(|_| traffic::not_periodic());
        proxy.access_log.extend(logs.map(|log| AccessLog { filter: filter.clone(), ..log }));
        *config = proxy.encode_to_vec().into();
        insert_filters(filters, extensions, false, output);
        return Some(());
    }
    let mut manager = HttpConnectionManager::decode(config.clone()).ok()?;
    let filter = manager.access_log_options.map(|_| traffic::not_periodic());
    manager.access_log.extend(logs.map(|log| AccessLog { filter: filter.clone(), ..log }));
    // Authorization servers, scripts and log formats expect the caller in Consul's metadata.
    if let Some(index) = manager.http_filters.iter().rposition(|it| it.name == HTTP_RBAC) {
        manager.http_filters.insert(index + 1, http::caller_metadata_filter(envoy));
    }
    insert_filters(&mut manager.http_filters, extensions, true, output);
    *config = manager.encode_to_vec().into();
    Some(())
}

fn insert_filters(
    filters: &mut Vec<Filter>,
    extensions: &[&Extension],
    is_http: bool,
    output: &mut Output,
) {
    for extension in extensions {
        let Change::Filter(filter) = &extension.change else { continue };
        let config = if is_http { &filter.http } else { &filter.network };
        // Skip a filter that does not support the chain's protocol. If the chain depended on it for
        // protection, the planner has already closed the chain.
        let Some(config) = config else { continue };
        let index = locate(filters, &filter.position).unwrap_or_else(|| {
            output.warn(format!(
                "Envoy extension {:?} runs last: no filter has its InsertOptions.FilterName",
                extension.name
            ));
            filters.len()
        });
        // Envoy requires that the filter which forwards the call stays last.
        let index = index.min(filters.len().saturating_sub(1));
        filters.insert(index, Filter::inline(&config.name, pack(config, output.envoy)));
    }
}

fn locate(filters: &[Filter], position: &Position) -> Option<usize> {
    let first = |name: &str| filters.iter().position(|filter| envoy_name(filter) == name);
    let last = |name: &str| filters.iter().rposition(|filter| envoy_name(filter) == name);
    // Intentions are enforced by two RBAC filters. Treat them as one, so that no extension is
    // inserted between them.
    let is_rbac = |name: &str| matches!(name, HTTP_RBAC | NETWORK_RBAC);
    match position {
        // The sampling filter stays first, because it must see the requests that others refuse.
        // No extension may see a forged caller header either.
        Position::First => {
            let fixed = first(http::CALLER_HEADER_FILTER).max(first(traffic::SAMPLING_FILTER));
            Some(fixed.map_or(0, |index| index + 1))
        }
        Position::Last => Some(filters.len()),
        Position::BeforeLast(name) if !is_rbac(name) => last(name),
        Position::AfterFirst(name) if !is_rbac(name) => Some(first(name)? + 1),
        Position::BeforeFirst(name) | Position::BeforeLast(name) => first(name),
        Position::AfterFirst(name) | Position::AfterLast(name) => Some(last(name)? + 1),
    }
}

fn envoy_name(filter: &Filter) -> &str {
    let found = DISCOVERED_FILTERS.into_iter().find(|(prefix, _)| filter.name.starts_with(prefix));
    found.map_or(filter.name.as_str(), |(_, name)| name)
}

fn pack(config: &EnvoyConfig, envoy: Release) -> Any {
    let type_url = format!("type.googleapis.com/{}", config.message_type);
    let fields = older::extension_fields(config, envoy);
    let json = TypedStruct { type_url, value: Some(json_struct(&fields)) };
    Any::pack("xds.type.v3.TypedStruct", &json)
}
