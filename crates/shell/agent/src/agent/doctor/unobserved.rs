//! Finds the calls that would fail although no proxy reports a failure: those to an upstream that
//! leads nowhere, and those of a caller that has lost its proxy.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesh::plan::{EndpointsQuery, UpstreamError};
use model::{
    CheckServiceNode, MeshGatewayMode, NodeService, PeerName, Scope, ServiceKind, Str, Tenancy,
    acl::Required,
    catalog::SIDECAR_SUFFIX,
    mesh::traffic::{Direction, FlowEnd},
    tenancy::ALL_NAMESPACES,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{InstanceList, KeyListPolicy, LeaderView, Query},
};
use troubleshoot::{
    observed::catalog_permissions,
    proxies::ProxyReport,
    report::{Code, Finding, Status},
    topology::{Link, Links, Origin, ServiceRef},
};

use super::causes::{Call, folded_end};

/// Query for the [`Unobserved`] faults of a partition. Only a server runs it, on its own store.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub(super) struct UnobservedQuery {
    pub(super) partition: Str,
    pub(super) datacenter: Str,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub(super) struct Unobserved {
    pub(super) calls: Vec<Call>,
    /// The calls of every upstream, as source and destination.
    pub(super) declared: BTreeSet<(FlowEnd, FlowEnd)>,
    /// The services that made calls in the last hour, and have a proxy that passes no check.
    pub(super) interrupted: BTreeSet<FlowEnd>,
    /// `true` if ACLs may hide services or nodes.
    pub(super) is_partial: bool,
}

impl Query for UnobservedQuery {
    type Output = Unobserved;

    const READS_STREAMS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Unobserved {
        let tenancy = Tenancy::of_partition(&self.partition);
        let mut links = Links::read(reader, &tenancy, &self.datacenter, None).all;
        links.retain(|link| {
            let is_named = |it: &ServiceRef| !(it.is_hidden() || it.is_wildcard() || it.is_query);
            !matches!(link.origin, Origin::Intention | Origin::Export | Origin::Linked)
                && is_named(&link.source)
                && is_named(&link.destination)
        });
        let scope = Scope::local(&self.partition);
        let instances = reader.query(&InstanceList { scope, namespace: ALL_NAMESPACES.into() });
        let proxies: BTreeSet<FlowEnd> = instances.iter().filter_map(represented).collect();
        let (links, orphans): (Vec<_>, Vec<_>) =
            links.into_iter().partition(|link| proxies.contains(&end(&link.source)));
        let mut calls = dead_ends(reader, leader, &links);
        // A proxy that does not report may make calls that the servers do not know of.
        let silent = instances.iter().filter(|it| leader.proxy_traffic(it).is_none());
        let silent: BTreeSet<FlowEnd> = silent.filter_map(represented).collect();
        for call in &mut calls {
            call.is_unused &= call.source.as_ref().is_none_or(|source| !silent.contains(source));
        }
        let is_partial = reader.missing_permission(&catalog_permissions(&self.partition)).is_some();
        if !is_partial {
            calls.extend(lost_gateways(leader, &orphans));
            calls.extend(lost_sidecars(leader, &instances));
        }
        let declared = links.iter().map(|it| (end(&it.source), end(upstream(it)))).collect();
        let stopped = instances.iter().filter(|it| !ProxyReport::of(it, leader).passes_checks);
        let mut interrupted: BTreeSet<FlowEnd> = stopped.filter_map(represented).collect();
        interrupted.retain(|it| silent.contains(it) && !former_destinations(leader, it).is_empty());
        Unobserved { calls, declared, interrupted, is_partial }
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(found: &Unobserved) -> usize {
        found.declared.len()
    }
}

fn end(service: &ServiceRef) -> FlowEnd {
    folded_end(&service.peer, &service.partition, &service.namespace, &service.name)
}

/// Returns the service that the source names in the link's calls.
fn upstream(link: &Link) -> &ServiceRef {
    let own = link.upstreams.get(&link.destination.key());
    own.or_else(|| link.upstreams.first()).unwrap_or(&link.destination)
}

/// Returns the service whose calls a sidecar or a gateway makes.
fn represented(instance: &CheckServiceNode) -> Option<FlowEnd> {
    let row = &instance.service;
    let is_sidecar = row.kind == ServiceKind::ConnectProxy;
    let name = if is_sidecar { &row.proxy.destination_service_name } else { &row.service };
    (!row.kind.is_typical())
        .then(|| folded_end(&PeerName::local(), &row.partition, &row.namespace, name))
}

/// Returns the calls for which the source's proxy gets no healthy endpoint.
fn dead_ends(reader: &Reader<'_>, leader: &dyn LeaderView, links: &[Link]) -> Vec<Call> {
    let mut known: BTreeMap<EndpointsQuery, Option<UpstreamError>> = BTreeMap::new();
    let mut error_of = |query: EndpointsQuery| {
        let error = known.entry(query).or_insert_with_key(|it| it.run(reader, leader).error);
        error.filter(|it| *it != UpstreamError::FilteredByAcls)
    };
    let mut standbys = BTreeSet::new();
    let mut failing = Vec::new();
    for link in links {
        let error = match &link.origin {
            Origin::BrokenChain(_) => Some(UpstreamError::InvalidChain),
            _ if !link.destination.datacenter.is_empty() => Some(UpstreamError::OtherDatacenter),
            _ => endpoint_queries(link).into_iter().find_map(&mut error_of),
        };
        match (&link.origin, error) {
            (Origin::Failover(_), None) => {
                standbys.extend(link.upstreams.iter().map(|it| (end(&link.source), end(it))));
            }
            (Origin::Failover(_), Some(_)) | (_, None) => {}
            (_, Some(error)) => failing.push((link, error)),
        }
    }
    let call = |(link, error): (&Link, UpstreamError)| {
        let pair = (end(&link.source), end(upstream(link)));
        let finding = dead_end(link, error, standbys.contains(&pair));
        let is_unused = leader.last_success_age(&pair.0, &pair.1).is_none();
        Call { is_unused, ..Call::predicted(pair.0, pair.1, finding) }
    };
    failing.into_iter().map(call).collect()
}

fn endpoint_queries(link: &Link) -> Vec<EndpointsQuery> {
    let to = &link.destination;
    let connect = |filter: &Str, only_passing: bool| EndpointsQuery::Connect {
        scope: to.scope(),
        namespace: to.namespace.clone(),
        name: to.name.clone(),
        filter: filter.clone(),
        only_passing,
    };
    let mut queries = vec![connect(&Str::default(), false)];
    queries.extend(link.subsets.iter().map(|(_, it)| connect(&it.filter, it.only_passing)));
    if !to.peer.is_local() && link.mode == MeshGatewayMode::Local {
        let namespace = to.namespace.clone();
        let name = to.name.clone();
        queries.push(EndpointsQuery::LocalGateways { scope: to.scope(), namespace, name });
    }
    queries
}

/// Describes a link without endpoints, until a trace finds the cause.
fn dead_end(link: &Link, error: UpstreamError, has_standby: bool) -> Finding {
    let to = end(&link.destination);
    let code = match error {
        _ if has_standby => Code::RouteFailedOver,
        UpstreamError::InvalidChain => Code::RouteInvalid,
        UpstreamError::OtherDatacenter => Code::RouteOtherDatacenter,
        UpstreamError::UnknownPeer => Code::PeeringMissing,
        UpstreamError::NoLocalGateway => Code::LocalGatewayUnhealthy,
        UpstreamError::NoInstance if to.peer.is_local() => Code::EndpointsMissing,
        UpstreamError::NoInstance => Code::ImportMissing,
        _ => Code::EndpointsUnhealthy,
    };
    let summary = match &link.origin {
        Origin::BrokenChain(reason) => format!("there is no route to {to}: {reason}"),
        _ if has_standby => format!("calls fail over from {to}: {error}"),
        _ => format!("{to} cannot be called: {error}"),
    };
    let finding = Finding::new(code, summary).with_remedy();
    // A link does not show a failover from one subset of a service to another.
    if finding.is_broken() && !link.subsets.is_empty() {
        return finding.with_status(Status::Unknown);
    }
    finding
}

/// Returns the destinations that `source` has reached in the last hour.
fn former_destinations(leader: &dyn LeaderView, source: &FlowEnd) -> BTreeSet<FlowEnd> {
    let pairs = leader.histories(source).into_iter().filter(|it| it.source.matches(source));
    let destinations = pairs.filter_map(|it| it.destination);
    destinations.filter(|it| leader.last_success_age(source, it).is_some()).collect()
}

/// Returns the calls of the gateways that have routes and had calls, but have no instance.
fn lost_gateways(leader: &dyn LeaderView, links: &[Link]) -> Vec<Call> {
    let mut calls = Vec::new();
    for gateway in links.iter().map(|link| end(&link.source)).collect::<BTreeSet<_>>() {
        let summary = format!("gateway {gateway} had calls, but no instance is registered");
        let finding = Finding::new(Code::ProxyMissing, summary)
            .detail("Register and start it again, or delete its config entry.");
        let destinations = former_destinations(leader, &gateway).into_iter();
        calls.extend(destinations.map(|to| Call::predicted(gateway.clone(), to, finding.clone())));
    }
    calls
}

/// Returns the calls of the instances that made calls through a sidecar which is now deregistered.
/// The servers keep the last report of that sidecar for an hour.
fn lost_sidecars(leader: &dyn LeaderView, instances: &[CheckServiceNode]) -> Vec<Call> {
    let sidecars: BTreeSet<_> =
        instances.iter().filter_map(|it| Some((&it.node.node, represented(it)?))).collect();
    let mut calls = Vec::new();
    for instance in instances.iter().filter(|it| it.service.kind.is_typical()) {
        let row = &instance.service;
        let node = &instance.node.node;
        let source = folded_end(&PeerName::local(), &row.partition, &row.namespace, &row.service);
        if row.connect.native || sidecars.contains(&(node, source.clone())) {
            continue;
        }
        let id = format!("{}{SIDECAR_SUFFIX}", row.effective_id()).into();
        let service = Arc::new(NodeService { id, ..NodeService::clone(row) });
        let former =
            CheckServiceNode { node: Arc::clone(&instance.node), service, checks: Vec::new() };
        if leader.proxy_status(&former).is_none_or(|it| it.status.withdrawn.is_some()) {
            continue;
        }
        let flows = leader.proxy_traffic(&former).into_iter().flat_map(|it| it.flows);
        let outbound = flows.filter(|flow| flow.key.direction == Direction::Outbound);
        let mut destinations = former_destinations(leader, &source);
        destinations.extend(outbound.filter_map(|flow| flow.key.destination));
        let summary = format!("the sidecar of {source} on node {node} was deregistered");
        let finding = Finding::new(Code::SourceNoSidecar, summary)
            .with_status(Status::Unknown)
            .detail("Its calls fail once that sidecar has stopped, and no proxy reports them.")
            .detail(
                "Register the service again with `connect { sidecar_service {} }`, and start the \
                 sidecar. If the removal is intended, this finding ends within an hour.",
            );
        let call = |to| Call::predicted(source.clone(), to, finding.clone());
        calls.extend(destinations.into_iter().map(call));
    }
    calls
}
