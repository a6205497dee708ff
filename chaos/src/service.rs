//! The permanent services, and the calls between them.
//!
//! Each service is named after its protocol and its proxy, and calls every service of every peer.
//! Intentions allow the callers that have the destination's protocol, and the default policy denies
//! the others. Each kind of proxy therefore makes and enforces allowed and denied calls.

use std::fmt;

use crate::node::{Cluster, Node};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Service {
    pub(crate) is_http: bool,
    pub(crate) is_envoy: bool,
}

const TCP_BUILT_IN: Service = Service { is_http: false, is_envoy: false };
const HTTP_BUILT_IN: Service = Service { is_http: true, is_envoy: false };
const TCP_ENVOY: Service = Service { is_http: false, is_envoy: true };
const HTTP_ENVOY: Service = Service { is_http: true, is_envoy: true };

impl Service {
    /// Returns the services that have an instance on `node`.
    pub(crate) fn on(node: Node) -> &'static [Self] {
        if node.is_server {
            &[]
        } else if node.cluster == Cluster::Site {
            &[TCP_BUILT_IN, HTTP_BUILT_IN]
        } else if node.is_long_lived() {
            &[TCP_BUILT_IN, HTTP_BUILT_IN, TCP_ENVOY, HTTP_ENVOY]
        } else {
            &[HTTP_BUILT_IN, TCP_ENVOY]
        }
    }

    pub(crate) fn of(cluster: Cluster) -> &'static [Self] {
        Self::on(cluster.client())
    }

    pub(crate) const fn protocol(self) -> &'static str {
        if self.is_http { "http" } else { "tcp" }
    }

    pub(crate) fn instance_id(self, node: Node) -> String {
        format!("{self}-{node}")
    }

    /// Returns the path of the token that `cluster join` has saved, relative to the home directory.
    pub(crate) fn token_file(self) -> String {
        format!(".config/consul/tokens/service-{self}.token")
    }

    /// Returns the application's port.
    pub(crate) fn port(self) -> u16 {
        9_001 + self.index()
    }

    /// Returns a port outside the range that the agent assigns to the churn's sidecars.
    pub(crate) fn sidecar_port(self) -> u16 {
        22_001 + self.index()
    }

    pub(crate) const fn may_call(self, destination: Self) -> bool {
        self.is_http == destination.is_http
    }

    fn index(self) -> u16 {
        u16::from(self.is_http) + 2 * u16::from(self.is_envoy)
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.protocol(), if self.is_envoy { "envoy" } else { "builtin" })
    }
}

/// The calls from one instance to one service of a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Route {
    pub(crate) node: Node,
    pub(crate) source: Service,
    pub(crate) peer: Cluster,
    pub(crate) destination: Service,
}

impl Route {
    pub(crate) fn of_instance(node: Node, source: Service, has_site: bool) -> Vec<Self> {
        let mut routes = Vec::new();
        if has_site || node.cluster != Cluster::Site {
            for peer in node.cluster.peers(has_site) {
                for &destination in Service::of(peer) {
                    routes.push(Self { node, source, peer, destination });
                }
            }
        }
        routes
    }

    pub(crate) fn all(has_site: bool) -> Vec<Self> {
        let mut routes = Vec::new();
        for node in Node::all() {
            for &source in Service::on(node) {
                routes.extend(Self::of_instance(node, source, has_site));
            }
        }
        routes
    }

    pub(crate) const fn is_allowed(self) -> bool {
        self.source.may_call(self.destination)
    }

    /// Returns the port of the upstream's listener.
    pub(crate) fn local_port(self) -> u16 {
        9_100 + 100 * self.source.index() + 10 * self.peer as u16 + self.destination.index()
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/to/{}/{}", self.node, self.source, self.peer, self.destination)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_service_gets_allowed_and_denied_calls_at_distinct_ports() {
        let routes = Route::all(true);
        let ports: BTreeSet<_> = routes.iter().map(|it| (it.node, it.local_port())).collect();
        assert_eq!(ports.len(), routes.len());
        let outcomes: BTreeSet<_> =
            routes.iter().map(|it| (it.peer, it.destination, it.is_allowed())).collect();
        let services: usize = Cluster::ALL.iter().map(|it| Service::of(*it).len()).sum();
        assert_eq!(outcomes.len(), 2 * services);
        let has_site = |route: &Route| [route.node.cluster, route.peer].contains(&Cluster::Site);
        assert!(!Route::all(false).iter().any(has_site));
    }
}
