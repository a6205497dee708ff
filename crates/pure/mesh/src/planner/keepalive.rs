//! Decides which clusters Envoy pings if `envoy_http2_keepalive` is set.
//!
//! A gRPC server closes a connection that gets frequent pings, so they must end at a proxy that
//! terminates HTTP/2. A cluster's own protocol does not show that: the caller can override it, and
//! a failover target inherits it.

use model::{Tenancy, config_entry::Entries, mesh::discovery_chain};
use state::Reader;

use super::endpoints::imported_meta;
use crate::plan::{Cluster, Discovery, EndpointsQuery, Protocol};

/// Returns `true` if `cluster` speaks HTTP/2, and its service declares an HTTP protocol. Reads no
/// local instance, because each registration would then recompute the plans of all callers.
pub(super) fn may_ping(reader: &Reader<'_>, cluster: &Cluster) -> bool {
    let Discovery::Query(
        EndpointsQuery::Connect { scope, namespace, name, .. }
        | EndpointsQuery::LocalGateways { scope, namespace, name }
        | EndpointsQuery::Prepared { scope, namespace, name, .. }
        | EndpointsQuery::NamedPort { scope, namespace, name, .. },
    ) = &cluster.discovery
    else {
        return false;
    };
    if !matches!(cluster.protocol, Protocol::Http2 | Protocol::Grpc) {
        return false;
    }
    if !scope.is_local() {
        let meta = imported_meta(reader, scope, namespace, name);
        return meta.is_some_and(|meta| Protocol::from(&meta.protocol).is_http());
    }
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    let own = reader.service_defaults(&tenancy, name);
    let declared = discovery_chain::protocol(own, reader.proxy_defaults(&scope.partition));
    Protocol::from(&declared).is_http()
}
