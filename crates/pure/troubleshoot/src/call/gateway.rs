//! The hop from an API or ingress gateway's listeners to the routes that lead to the destination.

use std::net::IpAddr;

use mesh::{
    BindAddress, HostPort,
    plan::{Forwarding, Listener, Plan, ProxyKind, Route},
};
use model::{CheckServiceNode, ServiceKind, Str};

use super::{
    listener::Entrance, route::Branch, sidecar::dialable, target::Target, upstream::Found,
    vantage::Vantage,
};
use crate::{
    extensions,
    report::{Code, Finding},
};

/// Maximum number of routes or problems that a finding lists.
const MAX_LISTED: usize = 10;

/// Returns `true` for a gateway that calls services under its own identity.
pub fn is_caller(proxy: &CheckServiceNode) -> bool {
    matches!(proxy.service.kind, ServiceKind::ApiGateway | ServiceKind::IngressGateway)
}

/// Returns the address of one of the gateway's HTTP listeners, for the liveness probe. TCP
/// listeners are skipped, because they would pass the probe on to their backend.
pub fn probe_address(
    gateway: &CheckServiceNode,
    plan: &Plan,
    vantage: Vantage<'_>,
) -> Option<HostPort> {
    let is_http = |listener: &&Listener| {
        listener.filter_chains.iter().all(|it| matches!(it.forwarding, Forwarding::Http(_)))
    };
    let (registered, _) = gateway.dial_address(false);
    plan.listeners.iter().filter(is_http).find_map(|listener| {
        let BindAddress::Tcp(bound) = &listener.address else { return None };
        let is_wildcard = bound.address.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified());
        dialable(
            gateway,
            vantage,
            if is_wildcard { registered } else { &bound.address },
            bound.port,
        )
    })
}

#[derive(Clone, Copy, Debug)]
pub struct GatewayFacts<'f> {
    pub plan: &'f Plan,
    pub destination: &'f Target,
    /// The destination, and the targets of its discovery chain.
    pub known: &'f [Target],
}

impl GatewayFacts<'_> {
    /// Finds the routes that lead to the destination.
    pub fn find(&self) -> Option<Found> {
        let source = Target::of_plan(self.plan);
        let destination = self.destination;
        let mut branches = Vec::new();
        let mut ways = Vec::new();
        let mut entrance = None;
        let mut tokens = Vec::new();
        let mut conditions = Vec::new();
        for listener @ Listener { address, filter_chains, .. } in &self.plan.listeners {
            for chain in filter_chains {
                let earlier = ways.len();
                if let Forwarding::Tcp { cluster, .. } = &chain.forwarding
                    && self.add_branches([cluster], &mut branches)
                {
                    entrance.get_or_insert_with(|| Entrance::new(listener, chain, "*"));
                    ways.push(format!("All connections on {address}"));
                }
                for (host, route) in routes(&chain.forwarding) {
                    if self.add_branches(route.clusters.iter().map(|it| &it.cluster), &mut branches)
                    {
                        let way =
                            format!("Requests for {} at host {host} on {address}", path(route));
                        let needed = route.jwt.iter().map(mesh::jwt::describe);
                        tokens.extend(needed.map(|token| format!("{way} need {token}.")));
                        ways.push(way);
                        entrance.get_or_insert_with(|| Entrance::new(listener, chain, host));
                    }
                }
                if ways.len() > earlier {
                    conditions.extend(extensions::of_listener(&source, self.plan, listener));
                }
            }
        }
        if branches.is_empty() {
            return None;
        }
        if !tokens.is_empty() {
            let summary = format!("gateway {source} requires a JWT for calls to {destination}");
            let finding = with_lines(Finding::new(Code::GatewayJwt, summary), tokens);
            conditions.push(finding.evidence(
                "A request without a valid one gets status 403. Tokens and keys are not checked.",
            ));
        }
        let finding =
            Finding::new(Code::Upstream, format!("gateway {source} routes to {destination}"));
        let finding = with_lines(finding, ways);
        Some(Found { finding, conditions, branches, listener: None, entrance, upstream: None })
    }

    /// Reports that [`Self::find`] found no route to the destination. `is_complete` is set if ACLs
    /// cannot have removed the route from the plan.
    pub fn missing(&self, is_complete: bool) -> Finding {
        let source = Target::of_plan(self.plan);
        let destination = self.destination;
        if !is_complete {
            let subject = format!("the route from {source} to {destination}");
            return Finding::needs(
                Code::UpstreamHidden,
                &subject,
                "mesh:read, and service:read on all services",
            );
        }
        let summary = format!("gateway {source} has no working route to {destination}");
        let causes = self.failures().into_iter().chain(self.plan.warnings.iter().cloned());
        let advice = if destination.is_local() && self.plan.kind == ProxyKind::IngressGateway {
            "Add the service to a listener of the gateway's ingress-gateway entry."
        } else if destination.is_local() {
            "An http-route or tcp-route must name the gateway as a parent, and the service as a \
             backend."
        } else {
            "Give the route's backend a service-resolver that redirects to the peer, because a \
             route names only local backends."
        };
        with_lines(Finding::new(Code::GatewayNoRoute, summary), causes.collect()).fix(advice)
    }

    /// Adds the branches of those `clusters` that lead to the destination. Returns `true` if any
    /// does.
    fn add_branches<'c>(
        &self,
        clusters: impl IntoIterator<Item = &'c Str>,
        all: &mut Vec<Branch>,
    ) -> bool {
        let mut has_any = false;
        let resolve = |name| Branch::new(self.plan, name, String::new(), self.known);
        for mut branch in clusters.into_iter().filter_map(resolve) {
            // Keep the failover members if the primary member serves the destination. Otherwise
            // keep only the members that serve the destination itself.
            let primary = branch.members.first();
            if !primary.is_some_and(|first| self.known.iter().any(|it| first.is_for(it))) {
                branch.members.retain(|member| member.is_for(self.destination));
            }
            has_any |= !branch.members.is_empty();
            if !branch.members.is_empty() && !all.contains(&branch) {
                all.push(branch);
            }
        }
        has_any
    }

    /// Describes the gateway's closed listeners and failing routes. The plan does not name their
    /// backends, so any of them may be the missing route to the destination.
    fn failures(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for Listener { address, filter_chains, .. } in &self.plan.listeners {
            for chain in filter_chains {
                if let Forwarding::Closed { reason } = &chain.forwarding {
                    lines.push(format!("The listener on {address} is closed: {reason}."));
                }
                lines.extend(routes(&chain.forwarding).filter_map(|(_, route)| {
                    let reason = route.failure.as_ref()?;
                    Some(format!("Requests for {} on {address} fail: {reason}.", path(route)))
                }));
            }
        }
        lines
    }
}

/// Lists the routes, each with the first domain of its virtual host.
fn routes(forwarding: &Forwarding) -> impl Iterator<Item = (&str, &Route)> {
    let hosts = match forwarding {
        Forwarding::Http(http) => &http.virtual_hosts[..],
        Forwarding::Tcp { .. } | Forwarding::Closed { .. } => &[],
    };
    hosts.iter().flat_map(|host| {
        let domain = host.domains.first().map_or("*", |domain| &**domain);
        host.routes.iter().map(move |route| (domain, route))
    })
}

fn path(Route { matching, .. }: &Route) -> &str {
    let paths: [&str; 3] = [&matching.path_exact, &matching.path_prefix, &matching.path_regex];
    paths.into_iter().find(|path| !path.is_empty()).unwrap_or("/")
}

fn with_lines(finding: Finding, mut details: Vec<String>) -> Finding {
    details.dedup();
    let more = details.split_off(details.len().min(MAX_LISTED)).len();
    finding.evidence_lines(details).evidence_lines((more > 0).then(|| format!("and {more} more")))
}
