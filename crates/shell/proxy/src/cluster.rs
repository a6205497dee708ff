//! The clusters of the current plan, and the choice of an endpoint.

use std::{
    collections::HashMap,
    fmt,
    hash::{Hash, Hasher},
    sync::Arc,
    time::Instant,
};

use mesh::{
    ApplicationAddress, HostPort, choose, choose_by_hash, choose_nearest,
    plan::{self, Discovery, Endpoint, EndpointsQuery, Plan, Transport, UpstreamError},
};
use model::Str;
use parking_lot::Mutex;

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
    name: Str,
    pub(crate) config: plan::Cluster,
    pub(crate) tls: Option<ClientTls>,
    pub(crate) stats: Arc<ClusterStats>,
    endpoints: Option<Arc<EndpointsSlot>>,
    /// Recently unreachable endpoints, each with the end of its ejection. Clusters do not share
    /// them, because a gateway may forward one server name and refuse another.
    ejected: Mutex<HashMap<HostPort, Instant>>,
}

/// Builds the clusters of `plan`. `slots` has an entry for each of its queries.
pub(crate) fn build(plan: &Plan, leaves: &Leaves, slots: &Slots, previous: &Clusters) -> Clusters {
    let build_one = |(name, config): (&Str, &plan::Cluster)| {
        let tls = config.tls.as_ref().map(|tls| ClientTls::new(plan, tls, leaves));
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
        let cluster = Cluster {
            name: name.clone(),
            config: config.clone(),
            tls,
            stats: previous.map(|old| Arc::clone(&old.stats)).unwrap_or_default(),
            endpoints,
            ejected: Mutex::default(),
        };
        (name.clone(), Arc::new(cluster))
    };
    plan.clusters.iter().map(build_one).collect()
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

    /// Picks a healthy endpoint that is not in `tried`. Ejected endpoints are skipped unless
    /// `is_last_resort` is set.
    pub(crate) fn pick(
        self: &Arc<Self>,
        hash: Option<u64>,
        tried: &[Target],
        is_last_resort: bool,
    ) -> Option<Target> {
        let target = |address| Target { cluster: Arc::clone(self), address };
        if self.tls.as_ref().is_some_and(|tls| tls.config().is_err()) {
            return None;
        }
        if let Discovery::Application(address) = &self.config.discovery {
            return Some(target(address.clone())).filter(|target| !tried.contains(target));
        }
        if let Transport::Tunnel(_) = self.config.transport {
            // The address only names the next hop in messages.
            let address = ApplicationAddress::Tcp(HostPort { address: "tunnel".into(), port: 0 });
            return Some(target(address)).filter(|target| !tried.contains(target));
        }
        let endpoints = self.endpoints.as_ref()?.get();
        let ejected = self.ejected.lock();
        let now = (!is_last_resort && !ejected.is_empty()).then(Instant::now);
        let is_ejected = |endpoint: &Endpoint| {
            now.is_some_and(|now| ejected.get(&host_port(endpoint)).is_some_and(|end| *end > now))
        };
        let is_tried = |endpoint: &Endpoint| {
            tried.iter().any(|target| target.cluster.name == self.name && target.is(endpoint))
        };
        let is_usable = |endpoint: &Endpoint| !is_tried(endpoint) && !is_ejected(endpoint);
        let policy = self.config.load_balancer.as_ref().map(|balancer| &*balancer.policy);
        let hash = hash.filter(|_| matches!(policy, Some("ring_hash" | "maglev")));
        let endpoint = match (&self.config.preferred_locality, hash) {
            (Some(own), _) => {
                choose_nearest(&endpoints.endpoints, own, hash, rand::random(), is_usable)
            }
            (None, Some(hash)) => choose_by_hash(&endpoints.endpoints, hash, is_usable),
            (None, None) => choose(&endpoints.endpoints, rand::random(), is_usable),
        }?;
        Some(target(ApplicationAddress::Tcp(host_port(endpoint))))
    }

    /// Returns the target that is the same endpoint as `old`, if that is still a healthy one.
    pub(crate) fn find(self: &Arc<Self>, old: &Target) -> Option<Target> {
        let endpoints = self.endpoints.as_ref()?.get();
        choose(&endpoints.endpoints, 0, |endpoint| old.is(endpoint))?;
        Some(Target { cluster: Arc::clone(self), address: old.address.clone() })
    }

    /// Explains why [`Self::pick`] found nothing.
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

fn host_port(endpoint: &Endpoint) -> HostPort {
    HostPort { address: endpoint.address.clone(), port: endpoint.port }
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

    /// Ejects the endpoint until the given time, or ends its ejection.
    pub(crate) fn set_ejection(&self, end: Option<Instant>) {
        let Some(address) = self.host_port() else { return };
        let mut ejected = self.cluster.ejected.lock();
        ejected.remove(address);
        if let Some(end) = end {
            let now = Instant::now();
            ejected.retain(|_, end| *end > now);
            ejected.insert(address.clone(), end);
        }
    }

    const fn host_port(&self) -> Option<&HostPort> {
        match &self.address {
            ApplicationAddress::Tcp(address) => Some(address),
            ApplicationAddress::Unix(_) => None,
        }
    }

    fn is(&self, endpoint: &Endpoint) -> bool {
        self.host_port()
            .is_some_and(|own| own.port == endpoint.port && own.address == endpoint.address)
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
        (Arc::as_ptr(&self.cluster), &self.address).hash(state);
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.cluster.config.description, self.address)
    }
}
