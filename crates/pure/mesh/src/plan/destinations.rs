//! The services for which a proxy's calls are counted.

use std::collections::BTreeMap;

use model::{PeerName, QualifiedName, ServiceName, Str, Tenancy, mesh::traffic::FlowEnd};
use serde::{Deserialize, Serialize};

/// The service that callers ask for, by the part of the plan that identifies it. Consul's names for
/// those parts cannot be parsed, because a service's name may contain their separators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Destinations {
    /// By the `stat_prefix` of a filter chain.
    pub chains: BTreeMap<Str, FlowEnd>,
    /// By the name of a virtual host, in a chain that serves several services.
    pub hosts: BTreeMap<Str, FlowEnd>,
    /// By the name of a cluster, where neither of the others decides.
    pub clusters: BTreeMap<Str, FlowEnd>,
}

impl Destinations {
    /// Returns the destination of a request in a filter chain that has none of its own.
    pub fn of_route(&self, host: Option<&str>, cluster: Option<&str>) -> Option<&FlowEnd> {
        host.and_then(|host| self.hosts.get(host)).or_else(|| self.clusters.get(cluster?))
    }
}

pub(crate) fn local_end(tenancy: &Tenancy, name: &ServiceName) -> FlowEnd {
    let Tenancy { partition, namespace } = tenancy.clone();
    let service = QualifiedName { namespace, name: name.clone() };
    FlowEnd { partition, service, peer: PeerName::local() }
}
