//! Looks up the health of a service anywhere in the mesh.

use std::{collections::BTreeMap, rc::Rc};

use model::{
    CheckServiceNode, ServiceKind, Str, Tenancy,
    acl::{Access, Names, Resource},
    catalog::selectors::InstanceFilter,
    config_entry::{Entries, Subset},
    envoy_extension::Traffic,
    intention::Service,
};
use serde::{Deserialize, Serialize};
use state::{Reader, ServiceQuery, query::LeaderView, references::gateway_certificates};

use super::{
    proxies::{ProxyFault, ProxyRow},
    sidecars::Sidecars,
};
use crate::{
    certificates,
    extensions::Filters,
    health::{Health, availability, gets_calls, is_sidecar, mesh_endpoints_query},
    links::ServiceRef,
    report::{Finding, Status},
};

impl ServiceRef {
    /// Returns the health of a subset's mesh endpoints, or `None` if its filter is invalid.
    pub fn subset_presence(&self, reader: &Reader<'_>, subset: &Subset) -> Option<Presence> {
        if !self.is_in_catalog() {
            return Some(Presence::Untracked);
        }
        let query = mesh_endpoints_query(self.scope(), &self.namespace, &self.name);
        let states = subset_states(&reader.query(&query), subset)?;
        Some(Presence::tally(&states).unwrap_or_else(|| self.absence(reader)))
    }

    /// Explains an empty list of instances. The result depends only on the token's rules, so it
    /// does not reveal that hidden instances exist.
    pub(super) fn absence(&self, reader: &Reader<'_>) -> Presence {
        let reads_every = |resource| self.permits(reader, resource, Access::Read, Names::Every);
        if reads_every(Resource::Service) && reads_every(Resource::Node) {
            Presence::Absent
        } else {
            Presence::Hidden
        }
    }
}

/// The health of one instance or proxy.
#[derive(Clone, Copy)]
struct InstanceState {
    status: Health,
    gets_calls: bool,
}

impl InstanceState {
    fn of(row: &CheckServiceNode, only_passing: bool) -> Self {
        Self { status: Health::worst(&row.checks), gets_calls: gets_calls(row, only_passing) }
    }

    /// Returns the combined state of an instance and its sidecars.
    fn behind(instance: &CheckServiceNode, sidecars: &Sidecars<'_>) -> Self {
        let own = sidecars.for_instance(instance);
        let checks = instance.checks.iter().chain(own.iter().flat_map(|it| &it.checks));
        Self { status: Health::worst(checks), gets_calls: sidecars.is_healthy(instance) }
    }
}

/// Returns the state of each endpoint in a subset, or `None` if the filter is invalid.
fn subset_states(endpoints: &[CheckServiceNode], subset: &Subset) -> Option<Vec<InstanceState>> {
    let filter = &*subset.filter;
    let filter = (!filter.is_empty()).then(|| InstanceFilter::new(filter)).transpose().ok()?;
    let mut states = Vec::new();
    for endpoint in endpoints {
        // A terminating gateway applies the filter to the instances behind it.
        let is_member = match &filter {
            Some(filter) if endpoint.service.kind != ServiceKind::TerminatingGateway => {
                filter.matches(endpoint)?
            }
            _ => true,
        };
        if is_member {
            states.push(InstanceState::of(endpoint, subset.only_passing));
        }
    }
    Some(states)
}

/// The state of a service's instances, as far as the token may know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Presence {
    Known {
        status: Health,
        /// Number of instances that can receive traffic.
        healthy: usize,
        instances: usize,
    },
    Absent,
    /// No instance is visible, and ACLs may be the reason.
    Hidden,
    /// The instances are outside this cluster's catalog.
    Untracked,
}

impl Presence {
    /// Summarizes the state of each instance; `None` if there is none.
    fn tally(states: &[InstanceState]) -> Option<Self> {
        let status = states.iter().map(|state| state.status).max()?;
        let healthy = states.iter().filter(|state| state.gets_calls).count();
        Some(Self::Known { status, healthy, instances: states.len() })
    }

    pub(super) fn of<'i>(
        instances: impl IntoIterator<Item = &'i CheckServiceNode>,
    ) -> Option<Self> {
        let states: Vec<_> = instances.into_iter().map(|it| InstanceState::of(it, false)).collect();
        Self::tally(&states)
    }

    /// Returns the effect of the instances' health on calls.
    pub(super) const fn status(self) -> Status {
        match self {
            Self::Known { healthy, instances, .. } => availability(healthy, instances),
            Self::Absent => Status::Broken,
            Self::Hidden | Self::Untracked => Status::Unknown,
        }
    }

    /// Returns `true` if it is certain that no instance can receive traffic.
    pub const fn is_down(self) -> bool {
        matches!(self.status(), Status::Broken)
    }
}

/// A service with its health.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Party {
    pub service: ServiceRef,
    /// Service kind, such as `ingress-gateway`; empty for a typical service.
    pub kind: ServiceKind,
    pub presence: Presence,
    /// The worst fault of the service's local sidecars, or of the gateway that it is.
    pub proxy_fault: Option<ProxyFault>,
    /// Names of the Envoy extensions that can refuse the calls that the service makes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outbound_extensions: Option<String>,
    /// `true` if the agent of an instance cannot update its checks.
    #[serde(default)]
    pub has_stale_health: bool,
}

impl Party {
    /// Returns the presence, or `Untracked` if it was imported and may be out of date.
    pub const fn current_presence(&self, is_stale: bool) -> Presence {
        if is_stale { Presence::Untracked } else { self.presence }
    }

    pub fn new(service: ServiceRef, presence: Presence) -> Self {
        Self {
            service,
            kind: ServiceKind::Typical,
            presence,
            proxy_fault: None,
            outbound_extensions: None,
            has_stale_health: false,
        }
    }
}

/// The catalog's knowledge of one service.
#[derive(Debug)]
pub struct Listing {
    pub party: Party,
    /// The health of the service's mesh endpoints. `None` if none is visible.
    pub endpoints: Option<Presence>,
    /// Set if the service has instances, but no visible one that accepts mesh connections.
    pub missing_sidecars: Option<Presence>,
    pub terminating_gateways: Option<Presence>,
}

/// Reads each service once per page.
pub struct Directory<'l> {
    leader: &'l dyn LeaderView,
    withdrawn: Vec<ProxyRow>,
    listings: BTreeMap<ServiceRef, Rc<Listing>>,
}

impl std::fmt::Debug for Directory<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Directory").finish_non_exhaustive()
    }
}

impl<'l> Directory<'l> {
    pub fn new(reader: &Reader<'_>, leader: &'l dyn LeaderView, partition: &Str) -> Self {
        let withdrawn = ProxyRow::withdrawn(reader, leader, &Tenancy::all_namespaces(partition));
        Self { leader, withdrawn, listings: BTreeMap::new() }
    }

    pub fn get(&mut self, reader: &Reader<'_>, service: &ServiceRef) -> Rc<Listing> {
        let read = || Rc::new(read(reader, self.leader, &self.withdrawn, service));
        Rc::clone(self.listings.entry(service.key()).or_insert_with(read))
    }
}

fn read(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    withdrawn: &[ProxyRow],
    service: &ServiceRef,
) -> Listing {
    let unlisted = if service.is_hidden() { Presence::Hidden } else { Presence::Untracked };
    let mut party = Party::new(service.clone(), unlisted);
    if !service.is_in_catalog() {
        return Listing {
            party,
            endpoints: None,
            missing_sidecars: None,
            terminating_gateways: None,
        };
    }
    let query = mesh_endpoints_query(service.scope(), &service.namespace, &service.name);
    let endpoints = reader.query(&query);
    let instances = reader.query(&ServiceQuery { connect: false, ..query });
    let sidecars = Sidecars::from_instances(&endpoints);
    let states: Vec<_> = instances.iter().map(|it| InstanceState::behind(it, &sidecars)).collect();
    let reachable = Presence::of(&endpoints);
    let sidecars_only = Presence::of(endpoints.iter().filter(|endpoint| is_sidecar(endpoint)));
    let is_destination = || {
        let defaults = reader.service_defaults(&service.tenancy(), &service.name);
        service.peer.is_local() && defaults.is_some_and(|entry| entry.destination.is_some())
    };
    party.presence = match (Presence::tally(&states), sidecars_only) {
        // Sidecars need not be on their instance's node; an imported one may be a mesh gateway.
        (Some(Presence::Known { instances, .. }), Some(_))
            if reachable.is_some_and(Presence::is_down) =>
        {
            Presence::Known { status: Health::Critical, healthy: 0, instances }
        }
        (Some(presence), _) | (None, Some(presence)) => presence,
        // The health of a terminating gateway says nothing about the addresses behind it.
        (None, None) if is_destination() => Presence::Untracked,
        (None, None) => service.absence(reader),
    };
    party.has_stale_health =
        instances.iter().chain(&endpoints).any(CheckServiceNode::is_health_stale);
    if let Some(instance) = instances.first() {
        party.kind = instance.service.kind.clone();
    }
    if service.peer.is_local() {
        let proxies = endpoints.iter().chain(&instances).filter(|it| !it.service.kind.is_typical());
        let withdrawn = withdrawn.iter().filter(|row| {
            row.report.partition == service.partition
                && row.serves(&service.namespace, &service.name)
        });
        let own = Service { name: service.name.clone(), tenancy: service.tenancy() };
        let filters = Filters::read(reader, &own);
        party.outbound_extensions =
            proxies.clone().find_map(|it| filters.names(&it.service, Traffic::Outbound));
        let rows = proxies.map(|proxy| ProxyRow::new(reader, proxy, leader));
        party.proxy_fault = ProxyFault::of(rows.chain(withdrawn.cloned()));
        if party.kind == ServiceKind::ApiGateway {
            let served = gateway_certificates(reader, &own.tenancy, &own.name);
            let mut dates = served.iter().filter_map(|it| certificates::finding(it, leader.now()));
            let invalid = dates.find(Finding::is_broken);
            let fault = invalid.map(|it| ProxyFault {
                code: Some(it.code),
                status: it.status,
                summary: it.summary,
                is_total: true,
            });
            party.proxy_fault = fault.or(party.proxy_fault);
        }
    }
    let gateways =
        endpoints.iter().filter(|item| item.service.kind == ServiceKind::TerminatingGateway);
    let lacks_sidecars = endpoints.is_empty() && !instances.is_empty();
    Listing {
        endpoints: reachable,
        missing_sidecars: lacks_sidecars.then(|| service.absence(reader)),
        terminating_gateways: Presence::of(gateways),
        party,
    }
}
