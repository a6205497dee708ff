//! Decides which clusters Envoy may ping.
//!
//! A gRPC server closes a connection that gets frequent pings, so they must end at a proxy that
//! terminates HTTP/2. A cluster's own protocol does not show that: the caller can override it, and
//! a failover target inherits it.

use model::{CheckServiceNode, ServiceKind, Tenancy, config_entry::Entries, mesh::discovery_chain};
use state::{Reader, query::dialable_registrations};

use super::{endpoints::imported_meta, opaque};
use crate::plan::{Cluster, Discovery, EndpointsQuery, Protocol};

/// Returns `true` if `cluster` speaks HTTP/2, and each of its endpoints is declared an HTTP proxy.
pub(super) fn may_ping(reader: &Reader<'_>, cluster: &Cluster) -> bool {
    let Discovery::Query(
        EndpointsQuery::Connect { scope, namespace, name, .. }
        | EndpointsQuery::LocalGateways { scope, namespace, name }
        | EndpointsQuery::Prepared { scope, namespace, name, .. },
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
    // Read the instances last, because each of their registrations then recomputes the plan.
    Protocol::from(&declared).is_http()
        && dialable_registrations(reader, scope, namespace, name).iter().all(terminates_http)
}

/// Returns `false` for a Connect-native instance, and for a sidecar that sets its protocol to TCP.
fn terminates_http(instance: &CheckServiceNode) -> bool {
    let protocol = opaque::text(&instance.service.proxy.config, "protocol");
    instance.service.kind != ServiceKind::Typical
        && protocol.is_none_or(|name| Protocol::from_name(&name).is_http())
}
