//! Merges central configuration into a proxy's upstreams.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use super::{Defaults, fill, is_nothing};
use crate::{
    Str, Tenancy,
    catalog::{ConnectProxy, MeshGatewayMode, Upstream},
    config_entry::{Entries, UpstreamSettings},
};

/// Name of the wildcard upstream, which applies to all upstreams without their own settings.
const ANY: &str = "*";

/// Opaque config key that carries the mesh gateway mode during merging, although upstreams have a
/// typed field for it.
const MESH_GATEWAY: &str = "mesh_gateway";

const PROTOCOL: &str = "protocol";

/// Keys whose value comes entirely from the registration or entirely from the entries.
const WHOLE: [&str; 2] = ["limits", "passive_health_check"];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Called {
    peer: Str,
    tenancy: Tenancy,
    name: Str,
}

/// Merges central configuration into the upstreams of `proxy`. A transparent proxy also gets the
/// upstreams that only the entries name.
pub(super) fn fill_upstreams(
    entries: &impl Entries,
    defaults: &Defaults<'_>,
    tenancy: &Tenancy,
    proxy: &mut ConnectProxy,
    is_transparent: bool,
) {
    let called: BTreeSet<Called> =
        proxy.upstreams.iter().filter_map(|upstream| named(upstream, tenancy)).collect();
    if called.is_empty() && !is_transparent {
        return;
    }
    let mut configs = configs(entries, defaults, tenancy, &proxy.mesh_gateway, called.clone());
    for upstream in &mut proxy.upstreams {
        let config = named(upstream, tenancy).and_then(|called| configs.get(&called));
        if let Some(config) = config {
            fill_one(upstream, config);
        }
    }
    if is_transparent {
        configs.retain(|other, _| !called.contains(other));
        proxy.upstreams.extend(configs.into_iter().map(|(called, config)| Upstream {
            destination_namespace: called.tenancy.namespace,
            destination_partition: called.tenancy.partition,
            destination_peer: called.peer,
            destination_name: called.name,
            mesh_gateway: gateway_in(&config),
            config,
            centrally_configured: true,
            ..Upstream::default()
        }));
    }
}

/// Returns the service that `upstream` targets, or `None` for a prepared query.
fn named(upstream: &Upstream, own: &Tenancy) -> Option<Called> {
    let or = |given: &Str, own: &Str| if given.is_empty() { own } else { given }.clone();
    let partition = match &*upstream.destination_peer {
        "" => or(&upstream.destination_partition, &own.partition),
        // Peerings belong to the local service's partition.
        _ => own.partition.clone(),
    };
    let namespace = or(&upstream.destination_namespace, &own.namespace);
    matches!(&*upstream.destination_type, "" | "service").then(|| Called {
        peer: upstream.destination_peer.clone(),
        tenancy: Tenancy { partition, namespace },
        name: upstream.destination_name.clone(),
    })
}

fn fill_one(upstream: &mut Upstream, config: &Map<String, Value>) {
    if upstream.mesh_gateway.mode.is_empty() {
        upstream.mesh_gateway = gateway_in(config);
    }
    let protocol = upstream.config.get(PROTOCOL).cloned();
    let has = |name: &str| upstream.config.get(name).is_some_and(|own| !is_nothing(own));
    let taken = config.iter().filter(|(name, _)| !(WHOLE.contains(&name.as_str()) && has(name)));
    let taken: Map<String, Value> =
        taken.map(|(name, value)| (name.clone(), value.clone())).collect();
    fill(&mut upstream.config, &taken);
    if !upstream.destination_peer.is_empty() {
        // The peer determines the protocol of an imported service.
        upstream.config.remove(PROTOCOL);
        upstream.config.extend(protocol.map(|protocol| (PROTOCOL.to_owned(), protocol)));
    }
    upstream.config.remove(MESH_GATEWAY);
}

/// Resolves the config of every upstream that is registered or named by an override.
///
/// In increasing precedence: `proxy-defaults`, the upstream service's protocol, the local service's
/// defaults, `UpstreamConfig.Defaults`, the registration's mesh gateway mode, and
/// `UpstreamConfig.Overrides`.
fn configs(
    entries: &impl Entries,
    defaults: &Defaults<'_>,
    tenancy: &Tenancy,
    registered: &MeshGatewayMode,
    mut called: BTreeSet<Called>,
) -> BTreeMap<Called, Map<String, Value>> {
    let general = defaults.settings().mesh_gateway;
    let for_upstreams = defaults.own.and_then(|own| own.upstream_config.as_ref());
    let for_all = for_upstreams.and_then(|settings| settings.defaults.clone());
    let for_all = for_all.map(|mut settings| {
        if settings.mesh_gateway.mode.is_empty() {
            settings.mesh_gateway = general.clone();
        }
        settings
    });
    let overrides = for_upstreams.map(|settings| &*settings.overrides).unwrap_or_default();
    let by_name: BTreeMap<Called, &UpstreamSettings> = overrides
        .iter()
        .map(|settings| {
            let (peer, name) = (settings.peer.clone(), settings.name.clone());
            (Called { peer, tenancy: tenancy.clone(), name }, settings)
        })
        .collect();
    called.extend(by_name.keys().cloned());

    let global = defaults.global.and_then(|global| global.config.as_ref());
    let mut any: Map<String, Value> = Map::new();
    let opaque = global.and_then(|config| config.get(MESH_GATEWAY));
    any.extend(opaque.map(|gateway| (MESH_GATEWAY.to_owned(), gateway.clone())));
    set_gateway(&mut any, &general);
    if let Some(settings) = &for_all {
        settings.write_to(&mut any);
    }
    set_gateway(&mut any, registered);

    let mut configs = BTreeMap::new();
    for one in called {
        let mut config = Map::new();
        let spoken = defaults.global.map(|global| global.protocol().to_lowercase());
        set_protocol(&mut config, &spoken.unwrap_or_default());
        config.extend(any.clone());
        if one.peer.is_empty()
            && let Some(theirs) = entries.service_defaults(&one.tenancy, &one.name)
        {
            set_protocol(&mut config, &theirs.protocol);
        }
        set_gateway(&mut config, &general);
        if let Some(settings) = &for_all {
            settings.write_to(&mut config);
        }
        set_gateway(&mut config, registered);
        if let Some(settings) = by_name.get(&one) {
            settings.write_to(&mut config);
        }
        if !config.is_empty() {
            configs.insert(one, config);
        }
    }
    if for_all.is_some() || !any.is_empty() {
        let tenancy = tenancy.clone();
        configs.insert(Called { peer: "".into(), tenancy, name: ANY.into() }, any);
    }
    configs
}

fn set_protocol(config: &mut Map<String, Value>, protocol: &str) {
    if !protocol.is_empty() {
        config.insert(PROTOCOL.to_owned(), protocol.into());
    }
}

fn set_gateway(config: &mut Map<String, Value>, gateway: &MeshGatewayMode) {
    if !gateway.mode.is_empty() {
        config.insert(MESH_GATEWAY.to_owned(), json!({"Mode": &*gateway.mode}));
    }
}

fn gateway_in(config: &Map<String, Value>) -> MeshGatewayMode {
    let gateway = config.get(MESH_GATEWAY).and_then(Value::as_object);
    let mode = gateway.and_then(|gateway| gateway.get("Mode").or_else(|| gateway.get("mode")));
    MeshGatewayMode { mode: mode.and_then(Value::as_str).unwrap_or_default().into() }
}
