//! The state of one trace, and the reads that its hops share.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesh::HostPort;
use model::{
    Caller, CheckServiceNode, NodeName, PeeringState, QualifiedName, Scope, Tenancy,
    acl::{Access, Names, Permission, Resource},
    intention,
    peering::{StoredPeering, TunnelRole, TunnelSummary},
};
use server::{AnyQuery, AnyResult, Identity, ReadOptions, RpcError, RpcQuery};
use state::{ServiceQuery, query};
use troubleshoot::{
    call::{
        CallRequest, Nearby, Stopped, Target, Trail, Vantage, Verdict,
        dial::{self, Dials},
        explain,
        peering::{self, PeeringFacts},
        request::Exchange,
    },
    cluster::sync::stale_health,
    quota,
    report::{Code, Finding},
    terms, tunnels,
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
            let finding = Finding::new(Code::TraceStale, summary).detail("Run `consul doctor`.");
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
            let known = self.disconnection().map(|it| (it.summary, it.details));
            let (cause, details) = known.unwrap_or_else(|| (error.to_string(), Vec::new()));
            let summary = format!("the remaining hops were not checked: {cause}");
            self.trail.stop(Finding { details, ..Finding::new(Code::TraceFailed, summary) })
        })
    }

    /// Explains why this agent reaches no server, in which case the servers may well have a leader.
    fn disconnection(&self) -> Option<Finding> {
        crate::agent::doctor::admission_errors(self.agent).disconnected("this agent")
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

    pub(super) async fn peering(
        &mut self,
        target: &Target,
        has_instances: bool,
    ) -> Result<Finding, Stopped> {
        let stored = self.read(&query::PeerState { scope: target.scope() }).await?;
        let mut facts =
            PeeringFacts { is_visible: self.may_read(target), has_instances, ..Default::default() };
        if let Some(stored) = &stored {
            facts.state = Some(stored.peering.state);
            // Leave out trouble with a quota: it is reported as a hop of its own, and affects only
            // some calls.
            let live = stored.live.as_ref().filter(|live| live.trouble != live.quota_trouble());
            facts.trouble = live.and_then(|live| live.trouble.clone());
        } else {
            let list = query::PeeringList { partition: target.service.tenancy.partition.clone() };
            if let Ok(peerings) = self.try_read(&list).await {
                facts.is_visible = true;
                facts.names = peerings.iter().map(|row| row.peering.name.clone().into()).collect();
            }
        }
        if let Some(stored) = &stored {
            let service = &target.service;
            let name = QualifiedName {
                namespace: service.tenancy.namespace.clone(),
                name: service.name.clone(),
            };
            let mut hops = self.restrictions(stored, TunnelRole::Hub).await;
            hops.extend(terms::not_allowed(stored, &name));
            if let Some(cause) = hops.iter().find(|hop| hop.is_broken()) {
                return Ok(cause.clone());
            }
            self.trail.extend(hops)?;
        }
        let finding = peering::check(target, &facts);
        if facts.state != Some(PeeringState::Active) {
            return Ok(finding);
        }
        let live = stored.as_ref().and_then(|stored| stored.live.as_ref());
        let hop =
            live.and_then(|it| quota::import_hop(it, &target.peer, &target.service, has_instances));
        let Some(mut hop) = hop else { return Ok(finding) };
        hop.details.extend(facts.trouble.map(|trouble| format!("Last error: {trouble}")));
        Ok(hop)
    }

    /// Returns the hops of the peering's terms, and of its tunnels if this cluster has `role`.
    async fn restrictions(&mut self, row: &StoredPeering, role: TunnelRole) -> Vec<Finding> {
        let now = crate::system::wall_clock::now();
        let mut hops = terms::periods(row, now);
        if row.tunnel == Some(role) {
            let scope = Scope::peer(&row.peering.partition, &row.peering.name);
            let summary = self.tunnels(scope).await;
            hops.extend(summary.and_then(|it| tunnels::finding(&row.peering.name, &it, now)));
        }
        hops
    }

    /// Returns the tunnels of a peering that has any, if the token has `peering:read`.
    pub(super) async fn tunnels(&mut self, scope: Scope) -> Option<Box<TunnelSummary>> {
        let query = query::PeeringGet { partition: scope.partition, name: scope.peer };
        let row = self.try_read(&query).await.ok()??;
        row.live.as_ref()?.tunnel.clone()
    }

    /// Adds the terms, tunnels and quota that affect a peer's calls to the local destination.
    pub(super) async fn check_source_peering(&mut self) -> Result<(), Stopped> {
        let CallRequest { source_peer, destination, .. } = self.request;
        let scope = Scope::peer(&destination.service.tenancy.partition, source_peer);
        let stored = self.read(&query::PeerState { scope }).await?;
        if let Some(stored) = &stored {
            let hops = self.restrictions(stored, TunnelRole::Site).await;
            self.trail.extend(hops)?;
        }
        let live = stored.as_ref().and_then(|stored| stored.live.as_ref());
        self.trail
            .extend(live.and_then(|it| quota::export_hop(it, source_peer, &destination.service)))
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
        let CallRequest { source, source_peer, .. } = self.request;
        let source = intention::Caller { peer: source_peer.into(), service: source.clone() };
        let peer = (!target.is_local()).then_some(&*target.peer);
        let observed = destination::observe(
            self.agent,
            self.caller,
            &source,
            &target.service,
            peer,
            self.may_dial,
        );
        let observed = observed.await;
        let hops = observed.findings.clone();
        self.destinations.insert(target.clone(), observed);
        hops
    }

    pub(super) async fn check_destination(&mut self, target: &Target) -> Result<(), Stopped> {
        let hops = self.destination_hops(target).await;
        self.trail.extend(hops)
    }

    /// Adds a verdict, after asking the destination for the cause of a symptom.
    pub(super) async fn conclude(
        &mut self,
        target: &Target,
        verdict: Verdict,
    ) -> Result<(), Stopped> {
        match verdict {
            Verdict::Final(finding) => self.trail.push(finding),
            Verdict::Symptom { finding, may_be_denial } => {
                let hops = self.destination_hops(target).await;
                self.trail.extend(explain(finding, may_be_denial, hops))
            }
        }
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
