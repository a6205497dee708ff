//! A proxy's central configuration, upstreams and trust bundles.

use std::sync::Arc;

use model::{
    PeerName, Scope, ServiceName, Tenancy,
    acl::{
        Access::{self, Read, Write},
        Names, Permission, Required, Resource,
    },
    config_entry::{Entries, EntryKind, ServiceDefaults},
    intention::Service,
    mesh::central_config::{ServiceConfig, ServiceConfigRequest},
    peering::TrustBundle,
    tenancy::{DEFAULT, default_name},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{ConfigEntryList, PeeringList, shared_ca::local_datacenter},
};

use crate::{
    authorize::DefaultPolicy,
    inbound::{is_upstream, local_trust, peer_bundle, trust_for},
    trust::Trust,
};

/// Query for the central configuration of a service's proxies.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CentralConfig(pub ServiceConfigRequest);

agent_query!(CentralConfig => ServiceConfig, filtered: false, rows: |it| 1 + it.upstreams.len());

impl CentralConfig {
    fn permissions(&self) -> Required {
        on_service(Read, &self.0.service)
    }

    fn read(&self, reader: &Reader<'_>) -> ServiceConfig {
        self.0.resolve(reader)
    }
}

/// Query for the services that a transparent proxy or a mesh gateway forwards to.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MeshServices {
    /// The local mesh services that a service may call.
    Upstreams(ServiceName, DefaultPolicy),
    /// The external destinations that a service may call.
    Destinations(ServiceName, DefaultPolicy),
    /// The imported services that have a virtual IP, each with its peer.
    Imported,
    /// The exported services, once for each peer that consumes them. Peers with limits are omitted,
    /// because the gateway of a Consul agent would forward their calls without any.
    Exported,
}

agent_query!(MeshServices => Vec<(PeerName, ServiceName)>, filtered: true, rows: Vec::len);

impl MeshServices {
    fn permissions(&self) -> Required {
        if *self == Self::Imported { write_any_service() } else { Required::Nothing }
    }

    fn read(&self, reader: &Reader<'_>) -> Vec<(PeerName, ServiceName)> {
        let mut services = Vec::new();
        match self {
            Self::Imported => {
                return live_peers(reader)
                    .iter()
                    .flat_map(|it| with_virtual_ip(reader, it))
                    .collect();
            }
            Self::Upstreams(..) => {
                services = with_virtual_ip(reader, &PeerName::local());
                services.retain(|(_, name)| !is_only_external(reader, name));
            }
            Self::Destinations(..) => {
                let kind = ServiceDefaults::KIND.into();
                let entries =
                    reader.query_unfiltered(&ConfigEntryList { tenancy: Tenancy::default(), kind });
                let defaults = entries.iter().filter_map(|entry| ServiceDefaults::of(entry));
                let external = defaults.filter(|it| it.destination.is_some());
                services.extend(external.map(|it| (PeerName::local(), it.name.clone().into())));
            }
            Self::Exported => {
                let exports = reader.exports(DEFAULT);
                let has_limits = |peer: &PeerName| {
                    reader.peering_terms(DEFAULT, peer).is_some_and(|terms| terms.has_limits())
                };
                for peer in live_peers(reader).into_iter().filter(|peer| !has_limits(peer)) {
                    let names = exports.to_peer(&peer).into_iter();
                    let names = names.filter(|it| &*it.namespace == DEFAULT);
                    services.extend(names.map(|it| (peer.clone(), it.name)));
                }
            }
        }
        if let Self::Upstreams(source, default) | Self::Destinations(source, default) = self {
            let source = Service::in_default_tenancy(source);
            services.retain(|(_, name)| {
                is_upstream(reader, &source, &Service::in_default_tenancy(name), *default)
            });
        }
        let total = services.len();
        services.retain(|(_, name)| reader.missing_permission(&on_service(Read, name)).is_none());
        reader.mark_filtered(services.len() < total);
        services
    }
}

/// Query for the trust bundles of peers. As in a plan, the result never makes one peer's roots
/// valid for the trust domain of another cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum TrustBundles {
    /// The bundle that verifies upstreams in a peer.
    Upstream(PeerName),
    /// The bundles of the peers that may call a service.
    Callers(ServiceName),
    /// The bundles of all peers, for the mesh gateway of this name.
    MeshGateway(ServiceName),
}

agent_query!(TrustBundles => Vec<TrustBundle>, filtered: false, rows: Vec::len);

impl TrustBundles {
    fn permissions(&self) -> Required {
        match self {
            Self::Upstream(_) => write_any_service(),
            Self::Callers(service) | Self::MeshGateway(service) => on_service(Write, service),
        }
    }

    fn read(&self, reader: &Reader<'_>) -> Vec<TrustBundle> {
        let trust = match self {
            Self::Upstream(peer) => trust_in(reader, std::slice::from_ref(peer)),
            Self::Callers(service) => trust_for(reader, &Service::in_default_tenancy(service)),
            Self::MeshGateway(_) => trust_in(reader, &live_peers(reader)),
        };
        let Some(trust) = trust else { return Vec::new() };
        let inbound = trust.inbound_domains();
        let verified = |bundle: &Arc<TrustBundle>| {
            let roots: &TrustBundle = if let Self::Upstream(_) = self {
                trust.upstream_bundle(&bundle.peer_name)?.as_ref()
            } else {
                let common = inbound.get(&bundle.trust_domain.to_ascii_lowercase());
                common.filter(|it| !it.peer_name.is_local())?
            };
            Some(TrustBundle { root_pems: roots.root_pems.clone(), ..TrustBundle::clone(bundle) })
        };
        trust.peers.values().filter_map(verified).collect()
    }
}

fn trust_in(reader: &Reader<'_>, peers: &[PeerName]) -> Option<Trust> {
    let mut trust = local_trust(reader, DEFAULT, local_datacenter(reader.store()).as_deref())?;
    for bundle in peers.iter().filter_map(|peer| peer_bundle(reader, &default_name(), peer).ok()) {
        trust.callers.insert(bundle.peer_name.clone());
        trust.peers.insert(bundle.peer_name.clone(), bundle);
    }
    Some(trust)
}

fn live_peers(reader: &Reader<'_>) -> Vec<PeerName> {
    let rows = reader.query_unfiltered(&PeeringList { partition: default_name() });
    let live = rows.iter().filter(|row| row.peering.state.is_live());
    live.map(|row| row.peering.name.clone()).collect()
}

fn with_virtual_ip(reader: &Reader<'_>, peer: &PeerName) -> Vec<(PeerName, ServiceName)> {
    let rows = reader.virtual_addresses(&Scope::peer(DEFAULT, peer));
    let names = rows.iter().map(|row| &row.service.service_name);
    names.filter(|it| &*it.namespace == DEFAULT).map(|it| (peer.clone(), it.name.clone())).collect()
}

fn is_only_external(reader: &Reader<'_>, name: &str) -> bool {
    reader.service_defaults(&Tenancy::default(), name).is_some_and(|it| it.destination.is_some())
        && reader.mesh_registrations(&Scope::default(), DEFAULT, name).is_empty()
}

fn on_service(access: Access, name: &ServiceName) -> Required {
    Permission::named(Resource::Service, access, &Tenancy::default(), name.as_shared())
}

fn write_any_service() -> Required {
    let tenancy = Tenancy::default();
    Required::Permission(Permission {
        resource: Resource::Service,
        access: Write,
        names: Names::Any,
        tenancy,
    })
}
