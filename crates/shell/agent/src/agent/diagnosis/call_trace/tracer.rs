//! The state of one trace, and the reads that its hops share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesh::HostPort;
use model::{
    Caller, CheckServiceNode, NodeName, Scope, ServiceKind, Tenancy,
    acl::{Access, Names, Permission, Resource},
    intention,
    peering::TunnelSummary,
};
use server::{AnyQuery, AnyResult, Identity, ReadOptions, RpcError, RpcQuery};
use state::{ServiceQuery, query};
use troubleshoot::{
    call::{
        CallRequest, Crossing, Nearby, PathFacts, Stopped, Target, Trail, Vantage, Verdict, causes,
        dial::{self, Dials},
        request::Exchange,
    },
    cluster::sync::stale_health,
    destination::Subject,
    report::{Code, Finding, Status},
    terms,
};

use super::probe::{self, Handshake};
use crate::{Agent, destination};

/// Replaces the name of this agent's node for a token that may not read it.
const HIDDEN_NODE: &str = "(hidden by ACLs)";

/// The caller's side of the path, as far as the trace has followed it.
#[derive(Default)]
pub(super) struct Path {
    pub(super) proxies: Vec<CheckServiceNode>,
    /// The upstreams that lead to the destination.
    pub(super) upstreams: BTreeSet<Target>,
    /// The imported targets that are called through the local mesh gateways.
    pub(super) behind_gateways: BTreeSet<Target>,
    pub(super) listener: Option<String>,
    pub(super) exchange: Option<Exchange>,
}

pub(super) struct Tracer<'t> {
    pub(super) agent: &'t Agent,
    pub(super) caller: &'t Caller,
    pub(super) request: &'t CallRequest,
    pub(super) trail: Trail,
    identity: Arc<Identity>,
    options: ReadOptions,
    /// Set once ACLs have removed rows from a result.
    pub(super) was_filtered: bool,
    /// The hops and inbound calls of each destination, which all branches share.
    pub(super) destinations: BTreeMap<Target, destination::Observed>,
    pub(super) path: Path,
    /// `false` if the agents of the source's proxies test whether those respond.
    pub(super) probes_source: bool,
    /// `false` if a connection to a registered address would let the caller scan this agent's
    /// network.
    pub(super) may_dial: bool,
}

impl<'t> Tracer<'t> {
    pub(super) fn new(
        agent: &'t Agent,
        caller: &'t Caller,
        request: &'t CallRequest,
    ) -> Result<Self, RpcError> {
        Ok(Self {
            agent,
            caller,
            request,
            trail: Trail::default(),
            identity: agent.cluster().identify(caller)?,
            options: ReadOptions::default(),
            was_filtered: false,
            destinations: BTreeMap::new(),
            path: Path::default(),
            probes_source: true,
            may_dial: agent.dials_for(caller),
        })
    }

    pub(super) fn vantage(&self) -> Vantage<'t> {
        let own = self.agent.local().node();
        let is_readable = self.identity.can_read_node(&Scope::local(&own.partition), &own.node);
        Vantage { node: if is_readable { &own.node } else { HIDDEN_NODE }, address: &own.address }
    }

    pub(super) async fn try_read<Q: RpcQuery>(&mut self, query: &Q) -> Result<Q::Output, RpcError> {
        Ok(self.read_any(query.erased()).await?.downcast::<Q::Output>()?.into_value())
    }

    /// Runs a query. Without a leader it switches to stale reads, because calls keep working then
    /// and must still be traced.
    async fn read_any(&mut self, query: AnyQuery<'_>) -> Result<AnyResult, RpcError> {
        let cluster = self.agent.cluster();
        let mut read = cluster.query_any(self.caller, query, self.options).await;
        if matches!(read, Err(RpcError::NoLeader)) && self.disconnection().is_none() {
            self.options = ReadOptions::STALE;
            let summary = "the cluster has no leader, so this trace may use outdated data";
            let finding = Finding::new(Code::TraceStale, summary);
            // A warning never ends a trace.
            let _ = self.trail.push(finding);
            read = cluster.query_any(self.caller, query, self.options).await;
        }
        let read = read?;
        self.was_filtered |= read.filtered_by_acls;
        Ok(read.result)
    }

    /// Runs a query without which the trace cannot go on.
    pub(super) async fn read<Q: RpcQuery>(&mut self, query: &Q) -> Result<Q::Output, Stopped> {
        self.try_read(query).await.map_err(|error| {
            let failed = || Finding::new(Code::TraceFailed, error.to_string());
            let cause = self.disconnection().unwrap_or_else(failed);
            let summary = format!("the remaining hops were not checked: {}", cause.summary);
            self.trail.stop(cause.restated(Code::TraceFailed, summary).with_status(Status::Unknown))
        })
    }

    /// Explains why this agent reaches no server, in which case the servers may well have a leader.
    fn disconnection(&self) -> Option<Finding> {
        crate::agent::diagnosis::doctor::admission_errors(self.agent).disconnected("this agent")
    }

    pub(super) async fn instances(
        &mut self,
        target: &Target,
        connect: bool,
    ) -> Result<Vec<CheckServiceNode>, Stopped> {
        let scope = target.scope();
        let service = &target.service;
        let namespace = service.tenancy.namespace.clone();
        let name = service.name.clone();
        self.read(&ServiceQuery { scope, namespace, name, connect, tags: Vec::new() }).await
    }

    pub(super) fn may_read(&self, target: &Target) -> bool {
        let service = &target.service;
        self.identity.can_read_service(&target.scope(), &service.tenancy.namespace, &service.name)
    }

    pub(super) fn may_act_as_source(&self) -> bool {
        let source = &self.request.source;
        let required = mesh::plan::Identity::Service(source.clone()).required_permission();
        self.agent.cluster().require(self.caller, &required).is_ok()
    }

    pub(super) fn may_read_node(&self, node: &NodeName) -> bool {
        self.identity.can_read_node(&Scope::local(&self.request.source.tenancy.partition), node)
    }

    /// Returns `true` if ACLs cannot hide an instance of `target` because of its node.
    pub(super) fn may_read_nodes(&self, target: &Target) -> bool {
        if !target.is_local() {
            return self.identity.can_read_node(&target.scope(), &NodeName::default());
        }
        let allows = |tenancy: Tenancy| {
            let resource = Resource::Node;
            let access = Access::Read;
            let names = Names::Every;
            self.identity.allows(&Permission { resource, access, names, tenancy })
        };
        let tenancy = &target.service.tenancy;
        allows(Tenancy::of_partition(&tenancy.partition)) || allows(tenancy.clone())
    }

    pub(super) async fn nearby(&mut self, target: &Target) -> Result<Nearby, Stopped> {
        let Tenancy { partition, namespace } = target.service.tenancy.clone();
        let scope = Scope::local(&partition);
        let names = self.read(&query::ServiceList { scope, namespace: namespace.clone() }).await?;
        let imported = self.read(&query::AllImportedInstances { partition, namespace }).await?;
        let name = &target.service.name;
        let is_namesake = |instance: &&CheckServiceNode| {
            name.matches(&instance.service.service)
                || name.matches(&instance.service.proxy.destination_service_name)
        };
        let exporters = imported.iter().filter(is_namesake).map(|it| it.service.peer_name.clone());
        let exporters: BTreeSet<_> = exporters.collect();
        Ok(Nearby {
            exporters: exporters.into_iter().collect(),
            local_names: names.into_keys().collect(),
            is_complete: self.may_read(&Target::local(&target.service)),
        })
    }

    /// Adds the hops over the peering with an imported target, except for the last, which it
    /// returns. Only that one can be broken.
    pub(super) async fn peering(
        &mut self,
        target: &Target,
        has_instances: bool,
    ) -> Result<Finding, Stopped> {
        let mut hops = self.cross(target, has_instances).await?;
        let last = hops.pop().unwrap_or_else(|| Code::TraceFailed.into());
        self.trail.extend(hops)?;
        Ok(last)
    }

    /// Returns the hops over the peering between the source and `target`.
    async fn cross(
        &mut self,
        target: &Target,
        has_instances: bool,
    ) -> Result<Vec<Finding>, Stopped> {
        let CallRequest { source_peer, .. } = self.request;
        let partition = &target.service.tenancy.partition;
        let scope =
            if target.is_local() { Scope::peer(partition, source_peer) } else { target.scope() };
        let stored = self.read(&query::PeerState { scope: scope.clone() }).await?;
        let crossing = if let Some(row) = stored {
            let tunnel = if row.tunnel.is_some() { self.tunnels(scope).await } else { None };
            let needs_gateway = target.is_local() && terms::without_gateway(&row).is_some();
            let gateways = query::InstancesOfKind {
                scope: Scope::local(partition),
                kind: ServiceKind::MeshGateway,
            };
            let lacks_gateway =
                needs_gateway && self.read(&gateways).await?.is_empty() && !self.was_filtered;
            Crossing::new(row, tunnel.as_deref(), lacks_gateway, crate::system::wall_clock::now())
        } else {
            let rows = self.try_read(&query::PeeringList { partition: partition.clone() }).await;
            let names = rows.iter().flatten().map(|row| row.peering.name.clone().into()).collect();
            Crossing::absent(rows.is_ok() || self.may_read(target), names)
        };
        let facts = PathFacts { peering: Some(&crossing), has_instances, ..PathFacts::default() };
        Ok(causes(&self.subject(target), facts))
    }

    fn subject(&self, target: &Target) -> Subject {
        let CallRequest { source, source_peer, port, .. } = self.request;
        let source = intention::Caller { peer: source_peer.into(), service: source.clone() };
        Subject {
            source,
            destination: target.service.clone(),
            peer: target.peer.clone(),
            port: port.clone(),
        }
    }

    /// Returns the tunnels of a peering that has any, if the token has `peering:read`.
    pub(super) async fn tunnels(&mut self, scope: Scope) -> Option<Box<TunnelSummary>> {
        let query = query::PeeringGet { partition: scope.partition, name: scope.peer };
        let row = self.try_read(&query).await.ok()??;
        row.live.as_ref()?.tunnel.clone()
    }

    /// Adds the terms, tunnels and quota that affect a peer's calls to the local destination.
    pub(super) async fn check_source_peering(&mut self) -> Result<(), Stopped> {
        let request = self.request;
        let hops = self.cross(&request.destination, true).await?;
        self.trail.extend(hops)
    }

    /// Adds the hop of the peering, if the target is imported.
    pub(super) async fn check_peering(&mut self, target: &Target) -> Result<(), Stopped> {
        if target.is_local() {
            return Ok(());
        }
        let has_instances = !self.instances(target, !self.request.uses_dns).await?.is_empty();
        // Imports that ACLs hide must not make the peering look broken.
        let has_instances = has_instances || !self.may_read_nodes(target);
        let finding = self.peering(target, has_instances).await?;
        self.trail.push(finding)
    }

    /// Warns of instances that get calls although their agents cannot update their health.
    pub(super) fn check_stale_health(
        &mut self,
        instances: &[CheckServiceNode],
    ) -> Result<(), Stopped> {
        let stale = instances.iter().filter(|instance| instance.is_health_stale());
        let nodes: BTreeSet<&str> = stale.map(|instance| instance.node.node.as_str()).collect();
        self.trail.extend(stale_health(&Vec::from_iter(nodes)))
    }

    pub(super) async fn destination_hops(&mut self, target: &Target) -> Vec<Finding> {
        if let Some(observed) = self.destinations.get(target) {
            return observed.findings.clone();
        }
        let subject = self.subject(target);
        let observed = destination::observe(self.agent, self.caller, subject, self.may_dial).await;
        let hops = observed.findings.clone();
        self.destinations.insert(target.clone(), observed);
        hops
    }

    pub(super) async fn check_destination(&mut self, target: &Target) -> Result<(), Stopped> {
        let destination = self.destination_hops(target).await;
        let hops = causes(&self.subject(target), PathFacts { destination, ..PathFacts::default() });
        self.trail.extend(hops)
    }

    /// Adds a verdict, after asking the destination for the cause of a symptom.
    pub(super) async fn conclude(
        &mut self,
        target: &Target,
        verdict: Verdict,
    ) -> Result<(), Stopped> {
        let destination = match verdict {
            Verdict::Final(_) => Vec::new(),
            Verdict::Symptom { .. } => self.destination_hops(target).await,
        };
        let facts = PathFacts { endpoints: Some(verdict), destination, ..PathFacts::default() };
        let hops = causes(&self.subject(target), facts);
        self.trail.extend(hops)
    }

    /// Dials the addresses that [`dial::select`] admits.
    pub(super) async fn dial<'d>(
        &self,
        target: &'d Target,
        mut addresses: Vec<HostPort>,
        handshake: Option<&Handshake>,
    ) -> Dials<'d>
    where
        't: 'd,
    {
        let total = addresses.len();
        dial::select(&mut addresses);
        if !self.may_dial {
            addresses.clear();
        }
        let outcomes = probe::dial_all(addresses, handshake).await;
        Dials {
            target,
            is_local_gateway: false,
            vantage: self.vantage(),
            is_caller_elsewhere: false,
            skipped: total - outcomes.len(),
            outcomes,
        }
    }
}
