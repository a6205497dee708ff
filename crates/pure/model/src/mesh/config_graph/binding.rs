//! Binds routes to API gateways and computes the resulting `Status` of both.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{
    ConfigEntry, Protocol, Str, Timestamp,
    config_entry::{
        ApiGateway, ApiGatewayListener, Condition, Entries, EntryKind, HttpRoute, InvalidEntry,
        ResourceReference, TcpRoute,
    },
    mesh::discovery_chain::{ServiceId, compile_for_validation},
};

const ACCEPTED: &str = "Accepted";
const BOUND: &str = "Bound";
const PENDING: &str = "Pending";
/// The Kubernetes Gateway API's condition for an accepted route of which some rules fail.
const PARTIALLY_INVALID: &str = "PartiallyInvalid";
const INVALID_CHAIN: &str = "InvalidDiscoveryChain";
/// Maximum number of backends that a condition names.
const MAX_NAMED_BACKENDS: usize = 5;

/// The result of checking a route's backends, from which its `Accepted` condition follows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RouteVerdict {
    Accepted,
    Rejected {
        reason: Str,
        message: Str,
    },
    /// Checking the route was too costly while a write was applied, so the leader checks it later.
    Pending {
        message: Str,
    },
    /// The route is accepted, but some of its backends cannot be called.
    PartiallyInvalid {
        message: Str,
    },
}

impl RouteVerdict {
    /// Returns the verdict for a route whose check the write at `index` has deferred.
    ///
    /// The message includes `index`, so that each deferral modifies the route. That invalidates any
    /// check of the route that the leader began before the write.
    pub fn pending(index: u64) -> Self {
        let message = format!("checking the route's discovery chains as of index {index}");
        Self::Pending { message: message.into() }
    }

    pub const fn is_accepted(&self) -> bool {
        matches!(self, Self::Accepted | Self::PartiallyInvalid { .. })
    }

    /// Returns the reason that some or all of the route's requests fail.
    pub const fn problem(&self) -> Option<&Str> {
        match self {
            Self::Rejected { message, .. } | Self::PartiallyInvalid { message } => Some(message),
            Self::Accepted | Self::Pending { .. } => None,
        }
    }

    /// Returns the verdict in a route's status.
    pub fn stored(route: &ConfigEntry) -> Option<Self> {
        let conditions = &route.status()?.conditions;
        let find = |kind: &str| conditions.iter().find(|condition| &*condition.kind == kind);
        let Condition { reason, message, .. } = find(ACCEPTED)?;
        Some(match &**reason {
            ACCEPTED => find(PARTIALLY_INVALID).map_or(Self::Accepted, |partial| {
                Self::PartiallyInvalid { message: partial.message.clone() }
            }),
            PENDING => Self::Pending { message: message.clone() },
            _ => Self::Rejected { reason: reason.clone(), message: message.clone() },
        })
    }
}

/// Checks the backends of routes, and compiles each service's discovery chain once.
#[derive(Debug)]
pub struct RouteChecker<'e, E> {
    entries: &'e E,
    protocols: BTreeMap<ServiceId, Result<Protocol, InvalidEntry>>,
}

impl<'e, E: Entries> RouteChecker<'e, E> {
    pub const fn new(entries: &'e E) -> Self {
        Self { entries, protocols: BTreeMap::new() }
    }

    pub fn check(&mut self, route: &ConfigEntry) -> RouteVerdict {
        let Some(route) = Route::from_entry(route).filter(|it| !it.services.is_empty()) else {
            return RouteVerdict::Rejected {
                reason: "NoUpstreamServicesTargeted".into(),
                message: "route must target at least one upstream service".into(),
            };
        };
        let backends: BTreeSet<&ServiceId> = route.services.iter().collect();
        let mut problems = BTreeMap::new();
        let mut first = None;
        for service in &route.services {
            let Some(problem) = self.backend_problem(service, &route.protocol) else { continue };
            first.get_or_insert_with(|| problem.clone());
            problems.insert(service, problem);
            if !self.entries.has_precise_route_status() {
                break;
            }
        }
        let Some(message) = first else { return RouteVerdict::Accepted };
        if problems.len() == backends.len() || !self.entries.has_precise_route_status() {
            return RouteVerdict::Rejected { reason: INVALID_CHAIN.into(), message };
        }
        let named = problems.iter().take(MAX_NAMED_BACKENDS);
        let mut parts: Vec<String> =
            named.map(|(id, problem)| format!("backend {:?}: {problem}", id.to_string())).collect();
        if problems.len() > parts.len() {
            parts.push(format!("and {} more", problems.len() - parts.len()));
        }
        RouteVerdict::PartiallyInvalid { message: parts.join("; ").into() }
    }

    /// Returns the reason that a route of `protocol` cannot call `service`.
    pub fn backend_problem(&mut self, service: &ServiceId, protocol: &Protocol) -> Option<Str> {
        let entries = self.entries;
        let compile = || compile_for_validation(entries, service).map(|chain| chain.protocol);
        match &*self.protocols.entry(service.clone()).or_insert_with(compile) {
            Err(problem) => Some(problem.0.as_str().into()),
            Ok(found) if found != protocol => {
                Some("route protocol does not match targeted service protocol".into())
            }
            Ok(_) => None,
        }
    }
}

/// Checks every route, and returns the gateways and routes whose `Status` is out of date, each with
/// its new status.
pub fn reconcile_gateway_status(entries: &impl Entries, now: Timestamp) -> Vec<ConfigEntry> {
    let mut checker = RouteChecker::new(entries);
    bind_routes(entries, now, &mut |route| checker.check(route))
}

/// Like [`reconcile_gateway_status`], but takes each route's verdict from the caller, and compiles
/// no discovery chain.
pub fn bind_routes(
    entries: &impl Entries,
    now: Timestamp,
    verdict: &mut dyn FnMut(&ConfigEntry) -> RouteVerdict,
) -> Vec<ConfigEntry> {
    let gateways = entries.entries(ApiGateway::KIND).into_iter();
    let mut gateways: Vec<Gateway<'_>> =
        gateways.filter_map(|entry| Gateway::from_entry(entry, entries)).collect();
    let mut updated = Vec::new();
    for kind in [HttpRoute::KIND, TcpRoute::KIND] {
        for entry in entries.entries(kind) {
            let Some(route) = Route::from_entry(entry) else { continue };
            let conditions = route.bind_and_build_conditions(
                &verdict(entry),
                &mut gateways,
                entries.has_precise_route_status(),
            );
            updated.extend(entry.with_conditions(conditions, now));
        }
    }
    updated.extend(gateways.iter().filter_map(|gateway| gateway.with_updated_status(now)));
    updated
}

/// Returns the backend services of an `http-route` or `tcp-route`.
pub(super) fn route_services(entry: &ConfigEntry) -> Vec<ServiceId> {
    Route::from_entry(entry).map(|route| route.services).unwrap_or_default()
}

/// A route that names a gateway as a parent.
#[derive(Debug)]
pub struct GatewayRoute<'e> {
    pub entry: &'e ConfigEntry,
    pub id: ServiceId,
    /// The backends of all rules, in order and with repetitions.
    pub services: Vec<ServiceId>,
    /// The listeners that the route selects and whose protocol and hostname fit it.
    pub listeners: Vec<&'e ApiGatewayListener>,
}

/// Returns a gateway's routes, whether or not they are accepted. Routes of other partitions are
/// omitted, because writing one requires no permission in the gateway's partition.
pub fn gateway_routes<'e>(
    entries: &'e impl Entries,
    gateway: &'e ApiGateway,
) -> Vec<GatewayRoute<'e>> {
    let own = ServiceId::in_tenancy(&gateway.tenancy, &gateway.name);
    let all = [HttpRoute::KIND, TcpRoute::KIND].into_iter().flat_map(|kind| entries.entries(kind));
    let attach = |entry: &'e ConfigEntry| {
        let route = Route::from_entry(entry)?;
        let parents: Vec<&ResourceReference> =
            route.parents.iter().filter(|parent| parent.target(&route.id) == own).collect();
        if parents.is_empty() || route.id.tenancy.partition != own.tenancy.partition {
            return None;
        }
        let listeners = gateway.listeners.iter().filter(|listener| {
            parents.iter().any(|parent| parent.selects(listener))
                && listener.protocol == route.protocol
                && route.matches_hostname(listener)
        });
        let listeners = listeners.collect();
        Some(GatewayRoute { entry, id: route.id, services: route.services, listeners })
    };
    all.filter_map(attach).collect()
}

impl ResourceReference {
    /// Returns the tenancy and name of the entry that the entry `from` refers to.
    pub fn target(&self, from: &ServiceId) -> ServiceId {
        from.with_overrides(&self.partition, &self.namespace, &self.name.clone().into())
    }

    fn selects(&self, listener: &ApiGatewayListener) -> bool {
        self.section_name.is_empty() || self.section_name == listener.name
    }
}

impl ConfigEntry {
    /// Returns `true` if the result of [`reconcile_gateway_status`] can depend on entries of this
    /// kind.
    pub const fn affects_gateway_status(&self) -> bool {
        match self {
            Self::ApiGateway(_)
            | Self::FileSystemCertificate(_)
            | Self::HttpRoute(_)
            | Self::InlineCertificate(_)
            | Self::ProxyDefaults(_)
            | Self::ServiceDefaults(_)
            | Self::ServiceResolver(_)
            | Self::ServiceRouter(_)
            | Self::ServiceSplitter(_)
            | Self::TcpRoute(_) => true,
            Self::ExportedServices(_)
            | Self::IngressGateway(_)
            | Self::JwtIssuer(_)
            | Self::Mesh(_)
            | Self::SamenessGroup(_)
            | Self::ServiceIntentions(_)
            | Self::TerminatingGateway(_) => false,
        }
    }
}

/// Builds a status condition. An empty `resource` means that the condition applies to the whole
/// entry.
fn condition(
    kind: &str,
    is_true: bool,
    reason: &str,
    message: &str,
    resource: ResourceReference,
) -> Condition {
    Condition {
        kind: kind.into(),
        status: if is_true { "True" } else { "False" }.into(),
        reason: reason.into(),
        message: message.into(),
        resource,
        last_transition_time: None,
    }
}

struct Gateway<'e> {
    entry: &'e ConfigEntry,
    id: ServiceId,
    listeners: Vec<Listener<'e>>,
}

struct Listener<'e> {
    settings: &'e ApiGatewayListener,
    /// Name of a referenced certificate that does not exist.
    missing_certificate: Option<&'e Str>,
    /// Number of bound routes.
    bound_route_count: usize,
}

impl<'e> Gateway<'e> {
    fn from_entry(entry: &'e ConfigEntry, entries: &impl Entries) -> Option<Self> {
        let gateway = ApiGateway::of(entry)?;
        let id = ServiceId::in_tenancy(&gateway.tenancy, &gateway.name);
        let is_missing = |certificate: &&ResourceReference| {
            let target = certificate.target(&id);
            entries.entry(&target.tenancy, &certificate.kind, &target.name).is_none()
        };
        let listeners = gateway.listeners.iter().map(|settings| {
            let missing = settings.tls.certificates.iter().find(is_missing);
            Listener {
                settings,
                missing_certificate: missing.map(|certificate| &certificate.name),
                bound_route_count: 0,
            }
        });
        Some(Self { entry, listeners: listeners.collect(), id })
    }

    fn is_accepted(&self) -> bool {
        self.listeners.iter().all(|listener| listener.missing_certificate.is_none())
    }

    fn with_updated_status(&self, now: Timestamp) -> Option<ConfigEntry> {
        let entry_ref = ResourceReference::default();
        let accepted = if self.is_accepted() {
            condition(ACCEPTED, true, ACCEPTED, "gateway is valid", entry_ref)
        } else {
            let message = "gateway references invalid certificates";
            condition(ACCEPTED, false, "InvalidCertificates", message, entry_ref)
        };
        let mut conditions = vec![accepted];
        conditions.extend(self.listeners.iter().map(|listener| {
            let listener_ref = self.listener_ref(listener);
            // A TCP listener cannot choose between several routes, because a connection has no
            // hostname or path to match on.
            if listener.settings.protocol == Protocol::Tcp && listener.bound_route_count > 1 {
                condition(
                    "Conflicted",
                    true,
                    "RouteConflict",
                    "TCP-based listeners currently only support binding a single route",
                    listener_ref,
                )
            } else {
                let message = "listener has no route conflicts";
                condition("Conflicted", false, "NoConflict", message, listener_ref)
            }
        }));
        conditions.extend(self.listeners.iter().map(|listener| {
            let kind = "ResolvedRefs";
            let listener_ref = self.listener_ref(listener);
            match listener.missing_certificate {
                None => condition(kind, true, kind, "resolved refs", listener_ref),
                Some(name) => {
                    let message = format!("certificate {:?} not found", &**name);
                    condition(kind, false, "InvalidCertificateRef", &message, listener_ref)
                }
            }
        }));
        self.entry.with_conditions(conditions, now)
    }

    fn listener_ref(&self, listener: &Listener<'_>) -> ResourceReference {
        ResourceReference {
            kind: ApiGateway::KIND.into(),
            name: self.id.name.clone().into(),
            section_name: listener.settings.name.clone(),
            ..ResourceReference::default()
        }
    }
}

struct Route<'e> {
    id: ServiceId,
    /// Protocol that the route's listeners and backend services must use.
    protocol: Protocol,
    parents: &'e [ResourceReference],
    /// Hostnames to match. Empty matches any host.
    hosts: &'e [Str],
    services: Vec<ServiceId>,
}

impl<'e> Route<'e> {
    fn from_entry(entry: &'e ConfigEntry) -> Option<Self> {
        match entry {
            ConfigEntry::HttpRoute(route) => {
                let id = ServiceId::in_tenancy(&route.tenancy, &route.name);
                let services = route.rules.iter().flat_map(|rule| rule.services.iter());
                let services = services.map(|backend| {
                    id.with_overrides(&backend.partition, &backend.namespace, &backend.name)
                });
                let services = services.collect();
                let hosts = route.hostnames.as_slice();
                Some(Self {
                    id,
                    protocol: Protocol::Http,
                    parents: &route.parents,
                    hosts,
                    services,
                })
            }
            ConfigEntry::TcpRoute(route) => {
                let id = ServiceId::in_tenancy(&route.tenancy, &route.name);
                let services = route.services.iter();
                let services = services.map(|backend| {
                    id.with_overrides(&backend.partition, &backend.namespace, &backend.name)
                });
                let services = services.collect();
                Some(Self {
                    id,
                    protocol: Protocol::Tcp,
                    parents: &route.parents,
                    hosts: &[],
                    services,
                })
            }
            _ => None,
        }
    }

    /// Returns the route's conditions, and increments the route count of each listener it binds to.
    fn bind_and_build_conditions(
        &self,
        verdict: &RouteVerdict,
        gateways: &mut [Gateway<'_>],
        checks_partition: bool,
    ) -> Vec<Condition> {
        let entry_ref = ResourceReference::default();
        let mut conditions = vec![match verdict {
            RouteVerdict::Accepted | RouteVerdict::PartiallyInvalid { .. } => {
                condition(ACCEPTED, true, ACCEPTED, "route is valid", entry_ref)
            }
            RouteVerdict::Rejected { reason, message } => {
                condition(ACCEPTED, false, reason, message, entry_ref)
            }
            RouteVerdict::Pending { message } => {
                let pending = condition(ACCEPTED, false, PENDING, message, entry_ref);
                return vec![Condition { status: "Unknown".into(), ..pending }];
            }
        }];
        if let RouteVerdict::PartiallyInvalid { message } = verdict {
            let entry_ref = ResourceReference::default();
            conditions.push(condition(PARTIALLY_INVALID, true, INVALID_CHAIN, message, entry_ref));
        }
        for parent in self.parents {
            let target = parent.target(&self.id);
            let gateway = gateways.iter_mut().find(|gateway| gateway.id == target);
            let bound_condition = |is_true, reason: &str, message: &str| {
                condition(BOUND, is_true, reason, message, parent.clone())
            };
            let is_foreign = target.tenancy.partition != self.id.tenancy.partition;
            conditions.push(match gateway {
                _ if checks_partition && is_foreign => {
                    let message = "a route must be in the partition of its gateway";
                    bound_condition(false, "FailedToBind", message)
                }
                None => bound_condition(false, "GatewayNotFound", "gateway was not found"),
                Some(gateway) => match self.bind(parent, gateway, verdict.is_accepted()) {
                    Ok(()) => bound_condition(true, BOUND, "successfully bound route"),
                    Err(message) => bound_condition(false, "FailedToBind", &message),
                },
            });
        }
        conditions
    }

    /// Binds the route to the listeners that `parent` selects.
    fn bind(
        &self,
        parent: &ResourceReference,
        gateway: &mut Gateway<'_>,
        is_accepted: bool,
    ) -> Result<(), String> {
        let name = gateway.id.name.clone();
        let section = &*parent.section_name;
        let failed =
            |reason: &str| Err(format!("failed to bind route to gateway {name}: {reason}"));
        if !gateway.is_accepted() {
            return failed("gateway has not been accepted");
        }
        if !is_accepted {
            return failed("route has not been accepted");
        }
        let is_selected = |listener: &&mut Listener<'_>| parent.selects(listener.settings);
        let mut is_bound = false;
        let mut reason = format!("no listener named {section:?}");
        for listener in gateway.listeners.iter_mut().filter(is_selected) {
            let settings = listener.settings;
            if settings.protocol != self.protocol {
                reason =
                    format!("listener {} is not a {} listener", &*settings.name, self.protocol);
            } else if !self.matches_hostname(settings) {
                reason = format!(
                    "listener {} does not match any of the route's hostnames",
                    &*settings.name
                );
            } else {
                listener.bound_route_count += 1;
                is_bound = true;
            }
        }
        if is_bound { Ok(()) } else { failed(&reason) }
    }

    fn matches_hostname(&self, listener: &ApiGatewayListener) -> bool {
        self.hosts.is_empty() || self.hosts.iter().any(|host| listener.serves_host(host))
    }
}
