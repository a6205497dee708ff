//! Closes the listeners of a plan that a server or an agent of 0.6.0 has built or passed on.
//!
//! That release ignores named ports and `caller_header`. Its plan would send a call to the wrong
//! port, or let a caller choose its own name, so the receiver compares it with what it knows.

use std::collections::BTreeSet;

use model::{NodeService, ServiceKind, Str, mesh::caller_header};

use super::{names::LOCAL_APP, upstreams::bind_address};
use crate::{
    plan::{Cluster, Direction, Discovery, FilterChain, Forwarding, Plan, ProxyKind},
    sidecar::{ApplicationAddress, BindAddress, HostPort},
};

/// The settings of a sidecar that 0.6.0 ignores.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Protections {
    /// The addresses of the upstreams that name a port.
    pub port_upstreams: BTreeSet<BindAddress>,
    pub lists_ports: bool,
    /// Also set for an invalid value.
    pub has_caller_header: bool,
}

impl Protections {
    pub fn of_registration(service: &NodeService) -> Self {
        if service.kind != ServiceKind::ConnectProxy {
            return Self::default();
        }
        let proxy = &service.proxy;
        let upstreams = proxy.upstreams.iter().filter(|it| !it.destination_port.is_empty());
        Self {
            port_upstreams: upstreams.filter_map(bind_address).collect(),
            lists_ports: !proxy.local_service_ports.is_empty(),
            has_caller_header: caller_header::is_requested(&proxy.config) != Ok(false),
        }
    }

    /// Returns the named ports that `plan` applies.
    fn of_plan(plan: &Plan) -> Self {
        let mut found = Self::default();
        for listener in &plan.listeners {
            for chain in &listener.filter_chains {
                if calls_port(plan, chain) {
                    found.port_upstreams.insert(listener.address.clone());
                }
                found.lists_ports |= chain.port.is_some();
            }
        }
        found
    }

    fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Closes the filter chains of a sidecar that ignore one of the settings. `fix` ends their
    /// reason. A plan that applies all settings stays as it is.
    pub fn enforce(&self, plan: &mut Plan, fix: &str) {
        if self.is_empty() || plan.kind != ProxyKind::Sidecar {
            return;
        }
        let applied = Self::of_plan(plan);
        let is_public = |chain: &FilterChain| chain.authorization.is_some();
        let has_callers = serves_application(plan);
        for listener in &mut plan.listeners {
            let is_inbound = listener.direction == Direction::Inbound;
            let lacks_ports = if is_inbound {
                self.lists_ports
                    && !applied.lists_ports
                    && listener.filter_chains.iter().any(is_public)
            } else {
                self.port_upstreams.contains(&listener.address)
                    && !applied.port_upstreams.contains(&listener.address)
            };
            let needs_header = self.has_caller_header && is_inbound && has_callers;
            for chain in listener.filter_chains.iter_mut().filter(|it| !it.is_closed()) {
                let setting = if lacks_ports {
                    "named ports"
                } else if needs_header && !guards_header(chain) {
                    caller_header::KEY
                } else {
                    continue;
                };
                chain.forwarding = Forwarding::Closed { reason: unsupported(setting, fix) };
            }
        }
    }
}

/// The fix for a query that does not declare [`super::PlanQuery::supports_named_ports`].
pub(super) const UPGRADE_PROXY: &str = "upgrade the agent, and then restart or reload the proxy";

/// Returns the reason of a chain that is closed because an earlier release would ignore `setting`.
pub(super) fn unsupported(setting: &str, fix: &str) -> String {
    format!("versions up to 0.6 cannot apply {setting}; {fix}")
}

/// Returns `true` if callers reach an application through a sidecar's public listener. A sidecar
/// whose application only makes calls has that listener too, but it leads to port 0.
pub(super) fn serves_application(plan: &Plan) -> bool {
    let is_application = |(name, cluster): (&Str, &Cluster)| match &cluster.discovery {
        Discovery::Application(ApplicationAddress::Tcp(HostPort { port: 0, .. })) => false,
        Discovery::Application(_) => name.starts_with(LOCAL_APP),
        _ => false,
    };
    plan.clusters.iter().any(is_application)
}

fn guards_header(chain: &FilterChain) -> bool {
    matches!(&chain.forwarding, Forwarding::Http(http) if !http.caller_header.is_ignored())
}

fn calls_port(plan: &Plan, chain: &FilterChain) -> bool {
    let has_port = |name: &str| plan.clusters.get(name).is_some_and(|it| it.port.is_some());
    match &chain.forwarding {
        Forwarding::Tcp { cluster, .. } => has_port(cluster),
        Forwarding::Http(http) => {
            let routes = http.virtual_hosts.iter().flat_map(|host| &host.routes);
            routes.flat_map(|route| &route.clusters).any(|to| has_port(&to.cluster))
        }
        Forwarding::Closed { .. } => false,
    }
}
