//! Binds routes to API gateways and computes the resulting `Status` of both.

use std::collections::BTreeMap;

use crate::{
    ConfigEntry, Str, Timestamp,
    config_entry::{
        ApiGateway, ApiGatewayListener, Condition, Entries, EntryKind, HttpRoute, InvalidEntry,
        ResourceReference, TcpRoute,
    },
    mesh::discovery_chain::{ServiceId, compile_for_validation},
};

const ACCEPTED: &str = "Accepted";
const BOUND: &str = "Bound";

/// Cache of compiled chain protocols, so that each service's chain is compiled once.
type ProtocolCache = BTreeMap<ServiceId, Result<Str, InvalidEntry>>;

/// Returns the gateways and routes whose `Status` is out of date, each with its new status.
pub fn reconcile_gateway_status(entries: &impl Entries, now: Timestamp) -> Vec<ConfigEntry> {
    let gateways = entries.entries(ApiGateway::KIND).into_iter();
    let mut gateways: Vec<Gateway<'_>> =
        gateways.filter_map(|entry| Gateway::from_entry(entry, entries)).collect();
    let (mut updated, mut protocols) = (Vec::new(), ProtocolCache::new());
    for kind in [HttpRoute::KIND, TcpRoute::KIND] {
        for entry in entries.entries(kind) {
            let Some(route) = Route::from_entry(entry) else { continue };
            let conditions = route
                .bind_and_build_conditions(route.problem(entries, &mut protocols), &mut gateways);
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
            let target = id.with_overrides(
                &certificate.partition,
                &certificate.namespace,
                &certificate.name,
            );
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
        let mut conditions = vec![match self.is_accepted() {
            true => condition(ACCEPTED, true, ACCEPTED, "gateway is valid", entry_ref),
            false => {
                let message = "gateway references invalid certificates";
                condition(ACCEPTED, false, "InvalidCertificates", message, entry_ref)
            }
        }];
        conditions.extend(self.listeners.iter().map(|listener| {
            let listener_ref = self.listener_ref(listener);
            // A TCP listener cannot choose between several routes, because a connection has no
            // hostname or path to match on.
            match &*listener.settings.protocol == "tcp" && listener.bound_route_count > 1 {
                true => condition(
                    "Conflicted",
                    true,
                    "RouteConflict",
                    "TCP-based listeners currently only support binding a single route",
                    listener_ref,
                ),
                false => {
                    let message = "listener has no route conflicts";
                    condition("Conflicted", false, "NoConflict", message, listener_ref)
                }
            }
        }));
        conditions.extend(self.listeners.iter().map(|listener| {
            let (kind, listener_ref) = ("ResolvedRefs", self.listener_ref(listener));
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
            name: self.id.name.clone(),
            section_name: listener.settings.name.clone(),
            ..ResourceReference::default()
        }
    }
}

struct Route<'e> {
    id: ServiceId,
    /// Protocol that the route's listeners and backend services must use.
    protocol: &'static str,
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
                let (services, hosts) = (services.collect(), route.hostnames.as_slice());
                Some(Self { id, protocol: "http", parents: &route.parents, hosts, services })
            }
            ConfigEntry::TcpRoute(route) => {
                let id = ServiceId::in_tenancy(&route.tenancy, &route.name);
                let services = route.services.iter();
                let services = services.map(|backend| {
                    id.with_overrides(&backend.partition, &backend.namespace, &backend.name)
                });
                let services = services.collect();
                Some(Self { id, protocol: "tcp", parents: &route.parents, hosts: &[], services })
            }
            _ => None,
        }
    }

    /// Returns the route's conditions, and increments the route count of each listener it binds to.
    fn bind_and_build_conditions(
        &self,
        problem: Option<(&str, String)>,
        gateways: &mut [Gateway<'_>],
    ) -> Vec<Condition> {
        let entry_ref = ResourceReference::default();
        let mut conditions = vec![match &problem {
            None => condition(ACCEPTED, true, ACCEPTED, "route is valid", entry_ref),
            Some((reason, message)) => condition(ACCEPTED, false, reason, message, entry_ref),
        }];
        for parent in self.parents {
            let target = self.id.with_overrides(&parent.partition, &parent.namespace, &parent.name);
            let gateway = gateways.iter_mut().find(|gateway| gateway.id == target);
            let bound_condition = |is_true, reason: &str, message: &str| {
                condition(BOUND, is_true, reason, message, parent.clone())
            };
            conditions.push(match gateway {
                None => bound_condition(false, "GatewayNotFound", "gateway was not found"),
                Some(gateway) => match self.bind(parent, gateway, problem.is_none()) {
                    Ok(()) => bound_condition(true, BOUND, "successfully bound route"),
                    Err(message) => bound_condition(false, "FailedToBind", &message),
                },
            });
        }
        conditions
    }

    /// Returns the reason code and message if the route cannot be accepted.
    fn problem(
        &self,
        entries: &impl Entries,
        protocols: &mut ProtocolCache,
    ) -> Option<(&'static str, String)> {
        if self.services.is_empty() {
            let message = "route must target at least one upstream service".to_owned();
            return Some(("NoUpstreamServicesTargeted", message));
        }
        let service_problem = |service: &ServiceId| {
            let compile = || compile_for_validation(entries, service).map(|chain| chain.protocol);
            match protocols.entry(service.clone()).or_insert_with(compile) {
                Err(problem) => Some(problem.0.clone()),
                Ok(protocol) if **protocol != *self.protocol => {
                    Some("route protocol does not match targeted service protocol".to_owned())
                }
                Ok(_) => None,
            }
        };
        let problem = self.services.iter().find_map(service_problem);
        problem.map(|problem| ("InvalidDiscoveryChain", problem))
    }

    /// Binds the route to the listeners that `parent` selects.
    fn bind(
        &self,
        parent: &ResourceReference,
        gateway: &mut Gateway<'_>,
        is_accepted: bool,
    ) -> Result<(), String> {
        let (name, section) = (gateway.id.name.clone(), &*parent.section_name);
        let failed =
            |reason: &str| Err(format!("failed to bind route to gateway {name}: {reason}"));
        if !gateway.is_accepted() {
            return failed("gateway has not been accepted");
        }
        if !is_accepted {
            return failed("route has not been accepted");
        }
        let is_selected = |listener: &&mut Listener<'_>| {
            section.is_empty() || *listener.settings.name == *section
        };
        let (mut is_bound, mut reason) = (false, format!("no listener named {section:?}"));
        for listener in gateway.listeners.iter_mut().filter(is_selected) {
            let settings = listener.settings;
            if *settings.protocol != *self.protocol {
                reason =
                    format!("listener {} is not a {} listener", &*settings.name, self.protocol);
            } else if !self.matches_hostname(&settings.hostname) {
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

    /// Returns `true` if a listener with `hostname` can serve this route.
    fn matches_hostname(&self, hostname: &str) -> bool {
        let suffix = if hostname.is_empty() { Some("") } else { hostname.strip_prefix('*') };
        let matches_host = |host: &Str| match suffix {
            Some(suffix) => host.ends_with(suffix),
            None => **host == *hostname,
        };
        self.hosts.is_empty() || self.hosts.iter().any(matches_host)
    }
}
