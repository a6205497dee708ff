//! Reads the calls that proxies have reported.
//!
//! The servers store a report as it arrives, because it may precede the proxy's registration. Every
//! reader therefore goes through [`proxy_traffic`], which applies the registration and the ACLs.

use model::{
    CheckServiceNode, CheckStatus, NodeService, Scope, ServiceKind, Str, Tenancy,
    acl::{Access::Read, Names, Permission, Required, Resource},
    catalog::SERF_HEALTH,
    mesh::traffic::{Direction, FlowEnd, FlowKey, Traffic},
};
use state::{
    Reader,
    exports::terminating_gateways,
    query::{InstancesOfKind, LeaderView, is_allowed},
};

const HIDDEN_ADDRESS: &str = "an address that ACLs hide";

/// A source and a destination, with their names case-folded. An end is `None` if it is not known.
pub type Pair = (Option<FlowEnd>, Option<FlowEnd>);

pub fn folded(end: &FlowEnd) -> FlowEnd {
    let partition = end.partition.clone();
    FlowEnd { partition, service: end.service.case_folded(), peer: end.peer.folded() }
}

/// Returns the recent calls of a proxy that the caller may read, or `None` if it does not report.
/// A flow is listed if the caller may read both of its ends.
pub fn proxy_traffic(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    proxy: &CheckServiceNode,
) -> Option<Traffic> {
    if is_stale(proxy) { None } else { last_traffic(reader, leader, proxy) }
}

/// Returns `true` if the proxy's agent has failed or lost the servers, so that its last report says
/// nothing about the present.
pub(crate) fn is_stale(proxy: &CheckServiceNode) -> bool {
    let mut gossip = proxy.checks.iter().filter(|check| &*check.check_id == SERF_HEALTH);
    proxy.is_health_stale() || gossip.any(|it| it.status.or_critical() == CheckStatus::Critical)
}

/// Like [`proxy_traffic`], but also for a proxy that [is stale](is_stale).
pub(crate) fn last_traffic(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    proxy: &CheckServiceNode,
) -> Option<Traffic> {
    let mut traffic = leader.proxy_traffic(proxy)?;
    // Discard the flows of a mesh gateway whose token lacks the mesh permission. Any service's
    // token can register such a gateway, but it gets no calls, so its reports cannot be trusted.
    if proxy.service.kind == ServiceKind::MeshGateway {
        let authorized = reader.mesh_gateways(&proxy.service.partition);
        if !authorized.iter().any(|it| {
            it.node.node == proxy.node.node
                && it.service.namespace == proxy.service.namespace
                && it.service.id == proxy.service.id
        }) {
            traffic.flows.clear();
        }
    }
    traffic.flows.retain_mut(|flow| {
        if !takes_part(reader, &proxy.service, &flow.key) {
            return false;
        }
        let FlowKey { direction, source, destination, .. } = &flow.key;
        let is_visible = source.iter().chain(destination).all(|end| may_read(reader, end));
        reader.mark_filtered(!is_visible);
        // The error's endpoint and text may name any instance or gateway, so they require read
        // access to the whole catalog, unless the next hop is the sidecar's own application.
        let ends_at_application =
            *direction == Direction::Inbound && proxy.service.kind == ServiceKind::ConnectProxy;
        let mut partitions =
            destination.iter().map(|end| &end.partition).chain([&proxy.service.partition]);
        if (flow.last_error.is_some() || !flow.failed_dials.is_empty())
            && !ends_at_application
            && partitions.any(|it| reader.missing_permission(&catalog_permissions(it)).is_some())
        {
            if let Some(error) = &mut flow.last_error {
                error.endpoint = Str::default();
                error.detail = Str::default();
            }
            flow.failed_dials.iter_mut().for_each(|dial| dial.endpoint = HIDDEN_ADDRESS.into());
        }
        is_visible
    });
    Some(traffic)
}

pub fn may_read(reader: &Reader<'_>, FlowEnd { partition, service, peer }: &FlowEnd) -> bool {
    is_allowed(reader, |acl| {
        let scope = Scope { partition: partition.clone(), peer: peer.clone() };
        acl.can_read_service(&scope, &service.namespace, &service.name)
    })
}

/// Returns `true` if the caller may read every node, because a history sums the proxies of all.
pub(crate) fn may_read_history(reader: &Reader<'_>, partition: &Str) -> bool {
    let tenancy = Tenancy::of_partition(partition);
    let nodes = Permission { resource: Resource::Node, access: Read, names: Names::Every, tenancy };
    is_allowed(reader, |acl| acl.allows(&nodes))
}

/// Returns read access to every service and node of a partition.
pub fn catalog_permissions(partition: &Str) -> Required {
    let every = |resource| {
        let tenancy = Tenancy::all_namespaces(partition);
        Required::Permission(Permission { resource, access: Read, names: Names::Every, tenancy })
    };
    Required::All(vec![every(Resource::Service), every(Resource::Node)])
}

/// Returns `false` if a flow with `key` cannot have passed through `proxy`, so that a proxy cannot
/// report the calls of unrelated services.
fn takes_part(reader: &Reader<'_>, proxy: &NodeService, key: &FlowKey) -> bool {
    let is_local = |end: &FlowEnd| end.peer.is_local() && end.partition == proxy.partition;
    let is_named = |end: &FlowEnd, name: &str| {
        is_local(end) && end.service.namespace == proxy.namespace && end.service.name.matches(name)
    };
    let service = &proxy.proxy.destination_service_name;
    match (&proxy.kind, key.direction) {
        (ServiceKind::ConnectProxy, Direction::Outbound) => {
            key.source.as_ref().is_some_and(|end| is_named(end, service))
        }
        (ServiceKind::ConnectProxy, Direction::Inbound) => {
            key.destination.as_ref().is_none_or(|end| is_named(end, service))
        }
        (ServiceKind::IngressGateway | ServiceKind::ApiGateway, Direction::Outbound) => {
            key.source.as_ref().is_some_and(|end| is_named(end, &proxy.service))
        }
        (ServiceKind::TerminatingGateway, Direction::Inbound) => {
            key.destination.as_ref().is_none_or(|end| {
                let linked = terminating_gateways(reader, &proxy.partition, &end.service);
                let mut linked = linked.iter().map(|gateway| &gateway.service);
                is_local(end)
                    && linked
                        .any(|it| it.service == proxy.service && it.namespace == proxy.namespace)
            })
        }
        (ServiceKind::MeshGateway, Direction::Inbound) => {
            key.source.as_ref().is_none_or(|end| !end.peer.is_local())
        }
        _ => false,
    }
}

/// Returns `true` if the caller may read every proxy of a namespace, and all of their calls.
pub(crate) fn sees_namespace(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    partition: &Str,
    namespace: &Str,
) -> bool {
    let flow_counts = |reader: &Reader<'_>| -> Vec<Option<usize>> {
        let proxies = all_proxies(reader, partition);
        let own = proxies.iter().filter(|it| it.service.namespace == *namespace);
        own.map(|it| Some(last_traffic(reader, leader, it)?.flows.len())).collect()
    };
    // Without this permission, the result would tell whether another team's namespace is in use.
    let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
    let all =
        Permission { resource: Resource::Service, access: Read, names: Names::Every, tenancy };
    is_allowed(reader, |acl| acl.allows(&all))
        && flow_counts(reader) == flow_counts(&Reader::new(reader.store()))
}

/// Returns the sidecars and gateways of a partition that the caller may read.
pub(crate) fn all_proxies(reader: &Reader<'_>, partition: &str) -> Vec<CheckServiceNode> {
    let of_kind = |kind| reader.query(&InstancesOfKind { scope: Scope::local(partition), kind });
    [ServiceKind::ConnectProxy].into_iter().chain(ServiceKind::GATEWAYS).flat_map(of_kind).collect()
}
