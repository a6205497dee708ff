//! The clusters and routes that lead to a named port of a service.
//!
//! They go straight to the service, because another target of its discovery chain need not have
//! the port. Only the timeouts of its resolver apply.

use model::{
    ServiceName, Str, Tenancy,
    config_entry::{Entries, ServiceResolver},
};

use super::{
    builder::Builder,
    chain::route_timeout,
    clusters::{NamedCluster, UpstreamOptions},
};
use crate::plan::{Discovery, EndpointsQuery, Identity, Protocol, Route};

impl NamedCluster {
    /// Restricts the cluster of a whole service to its `port`.
    pub(super) fn at_port(mut self, port: &Str) -> Self {
        let cluster = &mut self.cluster;
        if let Discovery::Query(query) = &mut cluster.discovery {
            let through_gateways = matches!(query, EndpointsQuery::LocalGateways { .. });
            if let EndpointsQuery::Connect { scope, namespace, name, .. }
            | EndpointsQuery::LocalGateways { scope, namespace, name } = query.clone()
            {
                let port = port.clone();
                *query =
                    EndpointsQuery::NamedPort { scope, namespace, name, port, through_gateways };
            }
        }
        cluster.description = format!("port {port} of {}", cluster.description).into();
        cluster.port = Some(port.clone());
        cluster.has_terminating_gateway = false;
        self.name = format!("{port}.{}", self.name);
        self
    }
}

/// A named port of a service in this datacenter.
pub(super) struct LocalPort<'a> {
    pub(super) tenancy: &'a Tenancy,
    pub(super) name: &'a ServiceName,
    pub(super) port: &'a Str,
    pub(super) protocol: Protocol,
}

impl Builder<'_> {
    /// Adds the cluster of a port, whose name starts with `prefix`, and returns the route to it.
    pub(super) fn add_port_route(
        &mut self,
        identity: &Identity,
        &LocalPort { tenancy, name, port, protocol }: &LocalPort<'_>,
        prefix: &str,
        options: &UpstreamOptions,
    ) -> Route {
        let resolver = self.reader.entry_as::<ServiceResolver>(tenancy, name);
        let connect_timeout = resolver.and_then(|it| it.connect_timeout.to_std());
        let timeout = resolver.and_then(|it| route_timeout(it.request_timeout.0));
        let mut named = self.local_cluster(Some(identity), (tenancy, name), None, None);
        named.cluster.configure_timeout(connect_timeout.filter(|it| !it.is_zero()));
        let NamedCluster { name, cluster } = named.at_port(port).configured(protocol, options);
        let cluster = self.add_cluster(&format!("{prefix}{name}"), cluster);
        Route { timeout, ..Route::to_cluster(cluster) }
    }
}
