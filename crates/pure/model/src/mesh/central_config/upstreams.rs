//! Merges central configuration into a proxy's upstreams.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::{Defaults, is_zero_json, merge_defaults};
use crate::{
    PeerName, ServiceName, Str, Tenancy,
    catalog::{ConnectProxy, MeshGatewayConfig, Upstream},
    config_entry::{Entries, UpstreamSettings},
};

/// Name of the wildcard upstream. Its settings apply to every upstream that has no settings of its
/// own.
const WILDCARD: &str = "*";

/// Key that stores the mesh gateway mode in the opaque config during merging. The mode is later
/// copied to the upstream's typed `mesh_gateway` field.
const MESH_GATEWAY_KEY: &str = "mesh_gateway";

const PROTOCOL_KEY: &str = "protocol";

/// Config keys that are not deep-merged. The entire value comes from either the registration or the
/// config entries.
const ATOMIC_KEYS: [&str; 2] = ["limits", "passive_health_check"];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct UpstreamId {
    pub(super) peer: PeerName,
    pub(super) tenancy: Tenancy,
    pub(super) name: ServiceName,
}

/// Merges central configuration into the upstreams of `proxy`. A transparent proxy also gets
/// upstreams that appear only in config entries and not in its registration.
pub(super) fn merge_upstream_configs(
    entries: &impl Entries,
    defaults: &Defaults<'_>,
    tenancy: &Tenancy,
    proxy: &mut ConnectProxy,
    is_transparent: bool,
) {
    let upstream_id: BTreeSet<UpstreamId> =
        proxy.upstreams.iter().filter_map(|upstream| target_id(upstream, tenancy)).collect();
    if upstream_id.is_empty() && !is_transparent {
        return;
    }
    let mut configs =
        resolve_upstream_configs(entries, defaults, tenancy, &proxy.mesh_gateway, upstream_id);
    for upstream in &mut proxy.upstreams {
        let config = target_id(upstream, tenancy).and_then(|upstream_id| configs.get(&upstream_id));
        if let Some(config) = config {
            merge_upstream_config(upstream, config);
        }
    }
    if is_transparent {
        // An upstream that names a port does not stand for the service's virtual addresses.
        let unnamed = proxy.upstreams.iter().filter(|it| it.destination_port.is_empty());
        let registered: BTreeSet<_> = unnamed.filter_map(|it| target_id(it, tenancy)).collect();
        configs.retain(|other, _| !registered.contains(other));
        proxy.upstreams.extend(configs.into_iter().map(|(upstream_id, config)| Upstream {
            destination_namespace: upstream_id.tenancy.namespace,
            destination_partition: upstream_id.tenancy.partition,
            destination_peer: upstream_id.peer,
            destination_name: upstream_id.name,
            mesh_gateway: gateway_mode_from_config(&config),
            config,
            centrally_configured: true,
            ..Upstream::default()
        }));
    }
}

/// Returns the service that `upstream` targets, or `None` for a prepared query.
fn target_id(upstream: &Upstream, local: &Tenancy) -> Option<UpstreamId> {
    let or =
        |explicit: &Str, local: &Str| if explicit.is_empty() { local } else { explicit }.clone();
    let partition = match &*upstream.destination_peer {
        "" => or(&upstream.destination_partition, &local.partition),
        // Peerings belong to the local service's partition.
        _ => local.partition.clone(),
    };
    let namespace = or(&upstream.destination_namespace, &local.namespace);
    matches!(&*upstream.destination_type, "" | "service").then(|| UpstreamId {
        peer: upstream.destination_peer.clone(),
        tenancy: Tenancy { partition, namespace },
        name: upstream.destination_name.clone(),
    })
}

fn merge_upstream_config(upstream: &mut Upstream, config: &Map<String, Value>) {
    if upstream.mesh_gateway.mode.is_empty() {
        upstream.mesh_gateway = gateway_mode_from_config(config);
    }
    let protocol = upstream.config.get(PROTOCOL_KEY).cloned();
    let has = |name: &str| upstream.config.get(name).is_some_and(|value| !is_zero_json(value));
    let inherited =
        config.iter().filter(|(name, _)| !(ATOMIC_KEYS.contains(&name.as_str()) && has(name)));
    let inherited: Map<String, Value> =
        inherited.map(|(name, value)| (name.clone(), value.clone())).collect();
    merge_defaults(&mut upstream.config, &inherited);
    if !upstream.destination_peer.is_local() {
        // The peer determines the protocol of an imported service.
        upstream.config.remove(PROTOCOL_KEY);
        upstream.config.extend(protocol.map(|protocol| (PROTOCOL_KEY.to_owned(), protocol)));
    }
    upstream.config.remove(MESH_GATEWAY_KEY);
}

/// Resolves the config of every upstream that is registered or named by an override.
///
/// The sources, from lowest to highest precedence, are `proxy-defaults`, the upstream service's
/// protocol, the local service's defaults, `UpstreamConfig.Defaults`, the registration's mesh
/// gateway mode, and `UpstreamConfig.Overrides`.
pub(super) fn resolve_upstream_configs(
    entries: &impl Entries,
    defaults: &Defaults<'_>,
    tenancy: &Tenancy,
    registered_gateway: &MeshGatewayConfig,
    mut upstream_ids: BTreeSet<UpstreamId>,
) -> BTreeMap<UpstreamId, Map<String, Value>> {
    let default_gateway = defaults.settings().mesh_gateway;
    let upstream_config =
        defaults.service.and_then(|service_defaults| service_defaults.upstream_config.as_ref());
    let upstream_defaults = upstream_config.and_then(|settings| settings.defaults.clone());
    let upstream_defaults = upstream_defaults.map(|mut settings| {
        if settings.mesh_gateway.mode.is_empty() {
            settings.mesh_gateway = default_gateway.clone();
        }
        settings
    });
    let overrides = upstream_config.map(|settings| &*settings.overrides).unwrap_or_default();
    let by_name: BTreeMap<UpstreamId, &UpstreamSettings> = overrides
        .iter()
        .map(|settings| {
            let peer = settings.peer.clone();
            let name = settings.name.clone();
            (UpstreamId { peer, tenancy: tenancy.clone(), name }, settings)
        })
        .collect();
    upstream_ids.extend(by_name.keys().cloned());

    let global = defaults.global.and_then(|global| global.config.as_ref());
    let mut wildcard: Map<String, Value> = Map::new();
    let opaque = global.and_then(|config| config.get(MESH_GATEWAY_KEY));
    wildcard.extend(opaque.map(|gateway| (MESH_GATEWAY_KEY.to_owned(), gateway.clone())));
    set_mesh_gateway_mode(&mut wildcard, &default_gateway);
    if let Some(settings) = &upstream_defaults {
        settings.write_to(&mut wildcard);
    }
    set_mesh_gateway_mode(&mut wildcard, registered_gateway);

    let mut configs = BTreeMap::new();
    for id in upstream_ids {
        let mut config = Map::new();
        let global_protocol =
            defaults.global.map(|global| global.protocol().as_str().to_lowercase());
        set_protocol(&mut config, &global_protocol.unwrap_or_default());
        config.extend(wildcard.clone());
        if id.peer.is_local()
            && let Some(target_defaults) = entries.service_defaults(&id.tenancy, &id.name)
        {
            set_protocol(&mut config, target_defaults.protocol.as_str());
        }
        set_mesh_gateway_mode(&mut config, &default_gateway);
        if let Some(settings) = &upstream_defaults {
            settings.write_to(&mut config);
        }
        set_mesh_gateway_mode(&mut config, registered_gateway);
        if let Some(settings) = by_name.get(&id) {
            settings.write_to(&mut config);
        }
        if !config.is_empty() {
            configs.insert(id, config);
        }
    }
    if upstream_defaults.is_some() || !wildcard.is_empty() {
        let tenancy = tenancy.clone();
        configs.insert(
            UpstreamId { peer: PeerName::local(), tenancy, name: WILDCARD.into() },
            wildcard,
        );
    }
    configs
}

fn set_protocol(config: &mut Map<String, Value>, protocol: &str) {
    if !protocol.is_empty() {
        config.insert(PROTOCOL_KEY.to_owned(), protocol.into());
    }
}

fn set_mesh_gateway_mode(config: &mut Map<String, Value>, gateway: &MeshGatewayConfig) {
    if !gateway.mode.is_empty() {
        config.insert(MESH_GATEWAY_KEY.to_owned(), json!({"Mode": gateway.mode}));
    }
}

fn gateway_mode_from_config(config: &Map<String, Value>) -> MeshGatewayConfig {
    let gateway = config.get(MESH_GATEWAY_KEY).and_then(Value::as_object);
    let mode = gateway.and_then(|gateway| gateway.get("Mode").or_else(|| gateway.get("mode")));
    MeshGatewayConfig { mode: mode.and_then(Value::as_str).unwrap_or_default().into() }
}
