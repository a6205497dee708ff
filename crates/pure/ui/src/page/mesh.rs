//! URLs of the service mesh pages.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url::encode_segment;

const PROXY_STATUS: &str = "connect/proxy-status";

/// A page about the service mesh.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MeshPage {
    /// The calls within this cluster, and between it and its peers.
    Topology,
    Proxies,
    ServiceTopology {
        name: Str,
    },
    Routing {
        name: Str,
    },
    Instance {
        name: Str,
        node: Str,
        id: Str,
    },
}

impl MeshPage {
    /// Parses the decoded segments after the datacenter. The tabs that Consul's UI has for an
    /// instance are sections of one page here, and its tabs for gateways lead to the topology.
    pub(super) fn parse(parts: &[&str]) -> Option<Self> {
        Some(match *parts {
            ["topology"] | ["topology", ""] => Self::Topology,
            ["proxies"] | ["proxies", ""] => Self::Proxies,
            ["services", name, "topology" | "upstreams" | "services", ..] => {
                Self::ServiceTopology { name: name.into() }
            }
            ["services", name, "routing", ..] | ["routing-config", name] => {
                Self::Routing { name: name.into() }
            }
            ["services", name, "instances", node, id, ..] => {
                Self::Instance { name: name.into(), node: node.into(), id: id.into() }
            }
            _ => return None,
        })
    }

    /// Returns the path after the datacenter.
    pub(crate) fn path(&self) -> String {
        let service = |name: &str, tab: &str| format!("services/{}/{tab}", encode_segment(name));
        match self {
            Self::Topology => "topology".to_owned(),
            Self::Proxies => "proxies".to_owned(),
            Self::ServiceTopology { name } => service(name, "topology"),
            Self::Routing { name } => service(name, "routing"),
            Self::Instance { name, node, id } => {
                service(name, &format!("instances/{}/{}", encode_segment(node), encode_segment(id)))
            }
        }
    }

    /// Returns the navigation section.
    pub(crate) const fn section(&self) -> &'static str {
        match self {
            Self::Topology => "topology",
            Self::Proxies => "proxies",
            Self::ServiceTopology { .. } | Self::Routing { .. } | Self::Instance { .. } => {
                "services"
            }
        }
    }

    /// Returns the API endpoints, relative to `/v1/`, that serve the same data, and the name that
    /// completes each of them.
    pub fn endpoints(&self) -> (&'static [&'static str], &str) {
        match self {
            Self::Topology => {
                (&["internal/ui/service-topology/", "internal/ui/services", PROXY_STATUS], "")
            }
            Self::Proxies => (&[PROXY_STATUS], ""),
            Self::ServiceTopology { name } => {
                (&["internal/ui/service-topology/", "health/service/", PROXY_STATUS], &**name)
            }
            Self::Routing { name } => (&["discovery-chain/"], &**name),
            Self::Instance { name, .. } => (&["health/service/", PROXY_STATUS], &**name),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Page;

    #[test]
    fn consul_paths_lead_to_canonical_ones() {
        for (path, canonical) in [
            ("topology/", "topology"),
            ("proxies", "proxies"),
            ("services/a%2Fb/topology", "services/a%2Fb/topology"),
            ("services/edge/upstreams", "services/edge/topology"),
            ("routing-config/web", "services/web/routing"),
            ("services/web/instances/n1/a%2F1/health-checks", "services/web/instances/n1/a%2F1"),
            ("services/web/instances", "services/web"),
        ] {
            let page = Page::parse(&format!("dc1/{path}"), "").unwrap();
            assert_eq!(page.path(), format!("dc1/{canonical}"));
        }
    }
}
