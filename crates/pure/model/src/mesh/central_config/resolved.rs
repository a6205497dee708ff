//! A service's central configuration, for an agent that merges it into registrations itself.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    Defaults,
    upstreams::{UpstreamId, resolve_upstream_configs},
};
use crate::{
    MeshGatewayMode, PeerName, ProxyMode, ServiceName, Str, Tenancy,
    catalog::{AccessLogs, EnvoyExtension, MeshGatewayConfig},
    config_entry::{Destination, Entries, ProxySettings},
};

/// The parts of a proxy's registration that its central configuration depends on. All services are
/// in the default tenancy.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct ServiceConfigRequest {
    pub service: ServiceName,
    pub is_transparent: bool,
    pub mesh_gateway: MeshGatewayMode,
    pub upstreams: BTreeSet<(PeerName, ServiceName)>,
}

/// The combination of `proxy-defaults` and one service's `service-defaults`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceConfig {
    pub settings: ProxySettings,
    pub proxy_config: Map<String, Value>,
    /// The opaque config of each upstream. The entry named `*` applies to the unlisted upstreams.
    pub upstreams: Vec<(PeerName, ServiceName, Map<String, Value>)>,
    pub access_logs: Option<AccessLogs>,
    pub extensions: Vec<EnvoyExtension>,
    pub destination: Option<Destination>,
    pub meta: BTreeMap<Str, Str>,
}

impl ServiceConfigRequest {
    pub fn resolve(&self, entries: &impl Entries) -> ServiceConfig {
        let tenancy = Tenancy::default();
        let global = entries.proxy_defaults(&tenancy.partition);
        let service = entries.service_defaults(&tenancy, &self.service);
        let defaults = Defaults { global, service };
        let settings = defaults.settings();
        let is_transparent = self.is_transparent || settings.mode == ProxyMode::Transparent;
        let mut upstreams = Vec::new();
        if is_transparent || !self.upstreams.is_empty() {
            let id = |(peer, name)| UpstreamId { peer, tenancy: tenancy.clone(), name };
            let ids = self.upstreams.iter().cloned().map(id).collect();
            let gateway = MeshGatewayConfig { mode: self.mesh_gateway.clone() };
            let configs = resolve_upstream_configs(entries, &defaults, &tenancy, &gateway, ids);
            upstreams.extend(configs.into_iter().map(|(id, config)| (id.peer, id.name, config)));
        }
        let extensions = global.into_iter().flat_map(|it| &it.envoy_extensions);
        let extensions = extensions.chain(service.into_iter().flat_map(|it| &it.envoy_extensions));
        ServiceConfig {
            settings,
            proxy_config: defaults.config(),
            upstreams,
            access_logs: global.map(|it| it.access_logs.clone()),
            extensions: extensions.cloned().collect(),
            destination: service.and_then(|it| it.destination.clone()),
            meta: service.map(|it| it.meta.clone()).unwrap_or_default(),
        }
    }
}
