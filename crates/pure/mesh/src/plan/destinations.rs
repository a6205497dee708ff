//! The services for which a proxy's calls are counted.

use std::collections::BTreeMap;

use model::{PeerName, QualifiedName, ServiceName, Str, Tenancy, mesh::traffic::FlowEnd};
use serde::{Deserialize, Serialize};

/// Maps the names of filter chains, virtual hosts and clusters to the service that their calls are
/// counted for.
///
/// The service cannot be parsed from those names, because its own name may contain their
/// separators.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Destinations {
    /// Destinations keyed by filter chain `stat_prefix`.
    pub chains: BTreeMap<Str, FlowEnd>,
    /// Destinations keyed by virtual host name, for filter chains that serve several services.
    pub hosts: BTreeMap<Str, FlowEnd>,
    /// Destinations keyed by cluster name. The fallback if no filter chain or virtual host matches.
    pub clusters: BTreeMap<Str, FlowEnd>,
    /// The named port of each filter chain that serves or calls one, keyed by its `stat_prefix`,
    /// which no chain for another port shares.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ports: BTreeMap<Str, Str>,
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
