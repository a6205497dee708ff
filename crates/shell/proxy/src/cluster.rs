//! The clusters of the current plan, and their endpoints.

mod health;

use std::{
    collections::{HashMap, HashSet},
    fmt,
    hash::{Hash, Hasher},
    sync::{Arc, atomic::Ordering::Relaxed},
};

use mesh::{
    ApplicationAddress, HostPort,
    endpoint_health::ClusterHealth,
    plan::{
        self, Discovery, Endpoint, Endpoints, EndpointsQuery, Plan, Transport, UpstreamError,
        UpstreamTls,
    },
};
use model::{Str, config_entry::UpstreamLimits};
use parking_lot::MutexGuard;
use rustls::pki_types::ServerName;

pub(crate) use self::health::{Health, now};
use crate::{
    endpoints::EndpointsSlot,
    stats::{ClusterEntry, ClusterStats},
    tls::{ClientTls, Leaves},
};

pub(crate) type Clusters = HashMap<Str, Arc<Cluster>>;
pub(crate) type Slots = HashMap<EndpointsQuery, Arc<EndpointsSlot>>;

/// A cluster with its TLS configuration. An update replaces it only if one of the two changed.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) name: Str,
    pub(crate) config: plan::Cluster,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) stats: Arc<ClusterStats>,
    endpoints: Option<Arc<EndpointsSlot>>,
    /// `None` without endpoints to choose from, as for the application.
    pub(crate) health: Option<Arc<Health>>,
}

/// Builds the clusters of `plan`. `slots` has an entry for each of its queries.
pub(crate) fn build(plan: &Plan, leaves: &Leaves, slots: &Slots, previous: &Clusters) -> Clusters {
    let members = plan.clusters.values().flat_map(|config| match &config.discovery {
        Discovery::Failover(names) => &names[..],
        _ => &[],
    });
    let members: HashSet<&Str> = members.collect();
    let build_one = |(name, config): (&Str, &plan::Cluster)| {
        let tls =
            config.tls.as_ref().map(|tls| ClientTls::new(plan, tls, config.port.clone(), leaves));
        let previous = previous.get(name);
        if let Some(same) = previous.filter(|old| old.config == *config && old.tls == tls) {
            return (name.clone(), Arc::clone(same));
        }
        let endpoints = match &config.discovery {
            Discovery::Query(query) => slots.get(query).cloned(),
            Discovery::Static(endpoints) => Some(EndpointsSlot::new(endpoints.clone())),
            Discovery::Application(_) | Discovery::Failover(_) | Discovery::OriginalDestination => {
                None
            }
        };
        let health = match previous.filter(|old| old.config == *config) {
            Some(old) => old.health.clone(),
            None => tunnel_endpoint(config)
                .or_else(|| endpoints.clone())
                .map(|endpoints| Health::new(config, endpoints, members.contains(name))),
        };
        let cluster = Cluster {
            name: name.clone(),
            config: config.clone(),
            tls,
            stats: previous.map(|old| Arc::clone(&old.stats)).unwrap_or_default(),
            endpoints,
            health,
        };
        (name.clone(), Arc::new(cluster))
    };
    for (name, old) in previous {
        if let Some(health) = &old.health
            && plan.clusters.get(name) != Some(&old.config)
        {
            health.is_removed.store(true, Relaxed);
        }
    }
    plan.clusters.iter().map(build_one).collect()
}

/// Returns the endpoint that stands for all tunnels of a peering, and names them in messages.
fn tunnel_endpoint(config: &plan::Cluster) -> Option<Arc<EndpointsSlot>> {
    let Transport::Tunnel(_) = config.transport else { return None };
    let health = plan::Health::Healthy;
    let endpoint =
        Endpoint { address: "tunnel".into(), port: 0, weight: 1, health, locality: None };
    Some(EndpointsSlot::new(Endpoints::new(vec![endpoint].into(), None)))
}

impl Cluster {
    pub(crate) fn entry(&self) -> ClusterEntry {
        ClusterEntry {
            name: self.name.clone(),
            description: self.config.description.clone(),
            endpoints: self.endpoints.clone(),
            tls_problem: self.tls.as_ref().and_then(ClientTls::problem).map(str::to_owned),
            stats: Arc::clone(&self.stats),
        }
    }

    pub(crate) fn has_usable_tls(&self) -> bool {
        self.tls.as_ref().is_none_or(|tls| tls.config().is_ok())
    }

    pub(crate) fn passes_tls_through(&self) -> bool {
        self.health.as_ref().is_some_and(|it| !it.passthrough_name.lock().is_empty())
    }

    /// Returns the name for a ClientHello, or `None` unless the endpoints speak TLS.
    pub(crate) fn server_name(&self) -> Option<ServerName<'static>> {
        self.tls.as_ref().map(ClientTls::server_name).or_else(|| {
            let name = self.health.as_ref()?.passthrough_name.lock();
            (!name.is_empty()).then(|| pki::sni(&name))
        })
    }

    /// Explains why a call has found no endpoint.
    pub(crate) fn unavailable_reason(&self) -> String {
        if self.config.discovery == Discovery::OriginalDestination {
            return mesh::builtin::TRANSPARENT_PROXY.to_owned();
        }
        let endpoints = self.endpoints.as_ref().map(|slot| slot.get());
        if let Some(error) = endpoints.as_ref().and_then(|endpoints| endpoints.error) {
            return error.to_string();
        }
        if let Some(Err(reason)) = self.tls.as_ref().map(ClientTls::config) {
            return reason;
        }
        if endpoints.is_some_and(|endpoints| endpoints.endpoints.is_empty()) {
            UpstreamError::NoInstance.to_string()
        } else {
            "none of its instances is reachable".to_owned()
        }
    }
}

/// One endpoint of one version of a cluster. Connections to equal targets are interchangeable.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) address: ApplicationAddress,
}

impl Target {
    /// Returns the name of the cluster, which is never a failover cluster.
    pub(crate) fn name(&self) -> &Str {
        &self.cluster.name
    }

    pub(crate) fn config(&self) -> &plan::Cluster {
        &self.cluster.config
    }

    pub(crate) fn stats(&self) -> &ClusterStats {
        &self.cluster.stats
    }

    /// Returns the IP address or host name, or `None` for a Unix socket.
    pub(crate) fn host(&self) -> Option<&str> {
        self.host_port().map(|address| &*address.address)
    }

    pub(crate) fn is_proxy(&self) -> bool {
        matches!(self.config().tls, Some(UpstreamTls::Mutual { .. }))
    }

    pub(crate) fn is_imported(&self) -> bool {
        self.cluster.health.as_ref().is_some_and(|it| it.policy.is_imported)
    }

    /// Returns one of the cluster's limits. Zero means no limit.
    pub(crate) fn limit(&self, field: fn(&UpstreamLimits) -> Option<i64>) -> Option<u64> {
        let max = field(self.config().limits.as_ref()?)?;
        u64::try_from(max).ok().filter(|max| *max > 0)
    }

    /// Gives access to the endpoint's health, for changes that start no probe and no ejection.
    pub(crate) fn health(&self) -> Option<(MutexGuard<'_, ClusterHealth>, &HostPort)> {
        Some((self.cluster.health.as_ref()?.state.lock(), self.host_port()?))
    }

    pub(crate) const fn host_port(&self) -> Option<&HostPort> {
        match &self.address {
            ApplicationAddress::Tcp(address) => Some(address),
            ApplicationAddress::Unix(_) => None,
        }
    }
}

impl PartialEq for Target {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.cluster, &other.cluster) && self.address == other.address
    }
}

impl Eq for Target {}

impl Hash for Target {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Each request looks its target up twice, and each write to a hasher has a fixed cost.
        let port = self.host_port().map_or(0, |address| address.port);
        state.write_u64(Arc::as_ptr(&self.cluster).addr() as u64 ^ (u64::from(port) << 48));
        state.write(self.host().unwrap_or_default().as_bytes());
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.cluster.config.description, self.address)
    }
}
