//! Reads the facts about calls from a server's store, for the reports that cover many calls.

use std::{collections::BTreeMap, sync::Arc};

use mesh::plan::{EndpointsQuery, UpstreamError};
use model::{MeshGatewayMode, PeerName, Scope, Str, peering::StoredPeering};
use state::{
    Reader,
    query::{KeyListPolicy, LeaderView, PeerState, PeeringList, Query},
};

use super::{
    causes::{PathFacts, causes},
    crossing::Crossing,
    target::Target,
    trail::Verdict,
};
use crate::{
    destination::Subject,
    health::{is_sidecar, mesh_endpoints_query},
    links::{Link, Origin},
    ports::{self, Offered},
    proxies::ProxyReport,
    report::{Code, Finding, Status},
};

/// The peerings and endpoints that one report has evaluated, as its reader may see them.
#[derive(Debug, Default)]
pub struct StoredPaths {
    /// Keyed by partition and peer name.
    peerings: BTreeMap<(Str, PeerName), Crossing>,
    endpoints: BTreeMap<EndpointsQuery, Option<UpstreamError>>,
}

impl StoredPaths {
    /// Starts a report about the peering `row`, which must have its live state.
    pub(crate) fn of_peering(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        row: &StoredPeering,
    ) -> Self {
        let peer = &row.peering.name;
        let key = (row.peering.partition.clone(), peer.folded());
        let peerings = [(key, evaluate(reader, leader, Arc::new(row.clone())))].into();
        Self { peerings, ..Self::default() }
    }

    /// Returns the [`causes`] of a call, with the peering that it crosses added to `facts`.
    pub(crate) fn causes(
        &mut self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        call: &Subject,
        facts: PathFacts<'_>,
    ) -> Vec<Finding> {
        let peer = if call.peer.is_local() { &call.source.peer } else { &call.peer };
        if peer.is_local() {
            return causes(call, facts);
        }
        let partition = &call.destination.tenancy.partition;
        let entry = self.peerings.entry((partition.clone(), peer.folded()));
        let peering = entry.or_insert_with(|| read(reader, leader, Scope::peer(partition, peer)));
        causes(call, PathFacts { peering: Some(&*peering), ..facts })
    }

    /// Returns the reason why the source's proxy gets no healthy endpoint for `link`.
    pub(crate) fn upstream_error(
        &mut self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        link: &Link,
    ) -> Option<UpstreamError> {
        match &link.origin {
            Origin::BrokenChain(_) => Some(UpstreamError::InvalidChain),
            _ if !link.destination.datacenter.is_empty() => Some(UpstreamError::OtherDatacenter),
            _ => endpoint_queries(link).into_iter().find_map(|query| {
                let entry = self.endpoints.entry(query);
                let error = *entry.or_insert_with_key(|it| it.run(reader, leader).error);
                error.filter(|it| *it != UpstreamError::FilteredByAcls)
            }),
        }
    }

    /// Returns the facts about the endpoints of `link`.
    pub(crate) fn endpoints(
        &mut self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        link: &Link,
    ) -> PathFacts<'static> {
        let error = self.upstream_error(reader, leader, link);
        let hop = |error| match &link.port {
            Some(port) if error == UpstreamError::UnknownPort => unknown_port(reader, link, port),
            _ => dead_end(link, error),
        };
        PathFacts {
            has_instances: error != Some(UpstreamError::NoInstance),
            endpoints: error.map(|error| classify(hop(error))),
            ..PathFacts::default()
        }
    }

    /// Like [`Self::endpoints`], but only for a fault of the link's named port, which the health of
    /// the whole service does not show.
    pub(crate) fn port_fault(
        &mut self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        link: &Link,
    ) -> Option<PathFacts<'static>> {
        if link.port.is_none() || !link.source.peer.is_local() {
            return None;
        }
        let error = self.upstream_error(reader, leader, link)?;
        matches!(error, UpstreamError::UnknownPort | UpstreamError::Unhealthy)
            .then(|| self.endpoints(reader, leader, link))
    }
}

fn read(reader: &Reader<'_>, leader: &dyn LeaderView, scope: Scope) -> Crossing {
    let list = PeeringList { partition: scope.partition.clone() };
    let required = list.required_permissions(KeyListPolicy::Disabled);
    let may_read = reader.missing_permission(&required).is_none();
    let query = PeerState { scope };
    match query.run(reader, leader) {
        Some(row) if may_read => evaluate(reader, leader, row),
        Some(row) => Crossing::new(row, None, false, leader.now()),
        None if may_read => {
            let rows = reader.query(&list);
            Crossing::absent(true, rows.iter().map(|it| it.peering.name.clone().into()).collect())
        }
        None => Crossing::absent(false, Vec::new()),
    }
}

/// Evaluates a peering for a reader with `peering:read`, which covers its gateways.
fn evaluate(reader: &Reader<'_>, leader: &dyn LeaderView, row: Arc<StoredPeering>) -> Crossing {
    let all = Reader::new(reader.store());
    let tunnel = state::tunnels::summary(&all, leader, &row);
    let lacks_gateway = peering::is_withheld(&all, &row.peering.partition, &row.peering.name);
    Crossing::new(row, tunnel.as_ref(), lacks_gateway, leader.now())
}

/// Returns, for each sidecar of a local source, the fault that affects all of its upstreams.
pub(crate) fn source_faults(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    call: &Subject,
) -> Vec<Option<Finding>> {
    if !call.source.peer.is_local() {
        return Vec::new();
    }
    let source = &call.source.service;
    let scope = Scope::local(&source.tenancy.partition);
    let proxies =
        reader.query(&mesh_endpoints_query(scope, &source.tenancy.namespace, &source.name));
    // A rejected or closed listener may belong to another upstream.
    let stops_all = |it: &Finding| {
        it.is_broken()
            && !matches!(
                it.code,
                Code::ProxyRejected | Code::ProxyClosed | Code::ProxyNeverConnected
            )
    };
    let reports = proxies.iter().filter(|it| is_sidecar(it)).map(|it| ProxyReport::of(it, leader));
    reports.map(|it| it.findings(leader.now()).into_iter().find(stops_all)).collect()
}

/// Marks a lack of endpoints as a symptom if the destination's hops may name its cause.
fn classify(hop: Finding) -> Verdict {
    if matches!(hop.code, Code::ImportMissing | Code::EndpointsMissing | Code::EndpointsUnhealthy) {
        Verdict::symptom(hop)
    } else {
        Verdict::Final(hop)
    }
}

fn endpoint_queries(link: &Link) -> Vec<EndpointsQuery> {
    let to = &link.destination;
    let through_gateways = !to.peer.is_local() && link.mode == MeshGatewayMode::Local;
    if let Some(port) = &link.port {
        return vec![EndpointsQuery::NamedPort {
            scope: to.scope(),
            namespace: to.namespace.clone(),
            name: to.name.clone(),
            port: port.clone(),
            through_gateways,
        }];
    }
    let connect = |filter: &Str, only_passing: bool| EndpointsQuery::Connect {
        scope: to.scope(),
        namespace: to.namespace.clone(),
        name: to.name.clone(),
        filter: filter.clone(),
        only_passing,
    };
    let mut queries = vec![connect(&Str::default(), false)];
    queries.extend(link.subsets.iter().map(|(_, it)| connect(&it.filter, it.only_passing)));
    if through_gateways {
        let namespace = to.namespace.clone();
        let name = to.name.clone();
        queries.push(EndpointsQuery::LocalGateways { scope: to.scope(), namespace, name });
    }
    queries
}

fn unknown_port(reader: &Reader<'_>, link: &Link, port: &str) -> Finding {
    let to = &link.destination;
    let proxies = reader.query(&mesh_endpoints_query(to.scope(), &to.namespace, &to.name));
    let target = Target::new(&to.peer, to.tenancy(), &to.name);
    Offered::by_proxies(&proxies, port).finding(&target, port, !target.is_local())
}

/// Describes a link without endpoints.
fn dead_end(link: &Link, error: UpstreamError) -> Finding {
    let to = link.destination.flow_end();
    let code = match error {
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
        _ => format!("{} cannot be called: {error}", ports::label(&to, link.port.as_deref())),
    };
    let finding = Finding::new(code, summary);
    // A link does not show a failover from one subset of a service to another.
    if finding.is_broken() && !link.subsets.is_empty() {
        return finding.with_status(Status::Unknown);
    }
    finding
}
