//! The hop from the source's sidecar to the upstream that leads to the destination.

use std::{collections::BTreeSet, net::IpAddr};

use mesh::{
    BindAddress, Sidecar, UpstreamSpec,
    plan::{ChainMatch, Direction, Discovery, FilterChain, Forwarding, Listener, Plan},
};
use model::{
    CheckServiceNode, Str, Tenancy,
    catalog::Upstream,
    intention::Service,
    mesh::{
        port::folded,
        proxy_status::{ConfigState, ProxyStatus},
    },
};
use serde_json::json;
use syntax::spelling::closest;

use super::{
    listener::Entrance,
    route::{Branch, branches},
    target::{Nearby, Target},
    trail::Verdict,
};
use crate::{
    cluster::list_names,
    commands::Command,
    extensions,
    ports::{self, Offered},
    proxies::{cause::Cause, is_synthetic},
    report::{Code, Finding, Status},
};

#[derive(Clone, Copy, Debug)]
pub struct UpstreamFacts<'f> {
    pub sidecar: &'f CheckServiceNode,
    pub plan: &'f Plan,
    pub destination: &'f Target,
    /// The port that the call names.
    pub port: Option<&'f str>,
    /// The destination, and the targets of its discovery chain.
    pub known: &'f [Target],
    /// The destination's address for transparent proxies.
    pub virtual_ip: Option<IpAddr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    pub finding: Finding,
    /// Rules of the proxy that can refuse some of the calls.
    pub conditions: Vec<Finding>,
    pub branches: Vec<Branch>,
    /// The address of the upstream's listener; `None` for a transparent proxy.
    pub listener: Option<String>,
    /// The address and host at which the application calls the destination. `None` for a
    /// transparent proxy.
    pub entrance: Option<Entrance>,
    /// The upstream under which the proxy counts these calls. `None` if that count includes calls
    /// to other services.
    pub upstream: Option<Target>,
}

impl Found {
    /// Reports the upstream as broken if the proxy has rejected its listener. A rejection names its
    /// resource only in the proxy's own message.
    pub fn rejection(&self, status: &ProxyStatus) -> Option<Finding> {
        let address = self.listener.as_deref().filter(|_| status.state == ConfigState::Rejected)?;
        let names_listener = |text: &&String| {
            let mut rests = text.split(address).skip(1);
            rests.any(|rest| !rest.starts_with(|letter: char| letter.is_ascii_digit()))
        };
        let last = status.last_rejection.iter().map(|rejection| &rejection.message);
        let message = status.problem.iter().chain(last).find(names_listener)?;
        let cause = Cause::of_rejection(message);
        // A rejected access log path is inconclusive. Envoy does not start with such a path, so it
        // must have rejected a later change, and the previous listener may still work.
        let finding = if cause == Cause::AccessLogPath {
            let summary = format!("the sidecar's listener on {address} is outdated or missing");
            Finding::new(Code::UpstreamRejected, summary).with_status(Status::Unknown)
        } else {
            Finding::new(Code::UpstreamRejected, format!("the sidecar cannot listen on {address}"))
        };
        Some(finding.evidence(message.as_str()).fix(cause.advice()))
    }
}

/// A filter chain through which the application makes calls.
struct OutboundChain<'p> {
    /// `None` for the transparent listener.
    upstream: Option<UpstreamSpec>,
    /// The port that `upstream` names.
    port: Option<Str>,
    listener: &'p Listener,
    chain: &'p FilterChain,
}

/// Returns the ports of `destination` that the upstreams of the `sidecars` name.
pub fn declared_ports(
    sidecars: &[CheckServiceNode],
    destination: &Target,
) -> BTreeSet<Option<Str>> {
    let mut ports = BTreeSet::new();
    for CheckServiceNode { service, .. } in sidecars {
        let own =
            Tenancy { partition: service.partition.clone(), namespace: service.namespace.clone() };
        let upstreams = service.proxy.upstreams.iter().filter(|it| !it.centrally_configured);
        let upstreams = upstreams.filter(|it| registered_target(it, &own).is_same(destination));
        let named: Vec<_> = upstreams.map(|it| folded(&it.destination_port)).collect();
        // Without an upstream, a discovery chain or a transparent proxy may lead to the default.
        if named.is_empty() || service.proxy.mode == model::ProxyMode::Transparent {
            ports.insert(None);
        }
        ports.extend(named);
    }
    ports
}

impl<'f> UpstreamFacts<'f> {
    /// Finds the upstream for the destination, or else one whose discovery chain leads to it.
    pub fn find(&self) -> Option<Found> {
        let mut outbound_chains = self.outbound_chains();
        outbound_chains.retain(|it| it.port.as_deref() == self.port);
        let branches_of =
            |it: &OutboundChain<'_>| branches(self.plan, &it.chain.forwarding, self.known);
        let named: Vec<&OutboundChain<'_>> =
            outbound_chains.iter().filter(|it| self.is_named(it)).collect();
        if let Some(first) = named.first() {
            return Some(self.found(first, named.iter().flat_map(|it| branches_of(it)).collect()));
        }
        outbound_chains.iter().find_map(|outbound_chain| {
            let mut branches = branches_of(outbound_chain);
            for branch in &mut branches {
                // Calls for the destination also take its failover.
                if !branch.members.first().is_some_and(|first| first.is_for(self.destination)) {
                    branch.members.retain(|member| member.is_for(self.destination));
                }
                branch.share.clear();
            }
            branches.retain(|branch| !branch.members.is_empty());
            branches.dedup();
            let is_shared = branches_of(outbound_chain)
                .iter()
                .any(|it| !it.members.first().is_some_and(|first| first.is_for(self.destination)));
            let mut found = (!branches.is_empty()).then(|| self.found(outbound_chain, branches))?;
            found.upstream.take_if(|_| is_shared);
            Some(found)
        })
    }

    fn outbound_chains(&self) -> Vec<OutboundChain<'f>> {
        let sidecar = Sidecar::from_registration(&self.sidecar.node, &self.sidecar.service);
        let upstreams = sidecar.map(|sidecar| sidecar.upstreams).unwrap_or_default();
        let mut outbound_chains = Vec::new();
        for listener in self.plan.listeners.iter().filter(|it| it.direction == Direction::Outbound)
        {
            let upstream = upstreams.iter().find(|upstream| upstream.listen == listener.address);
            let chains = listener.filter_chains.iter();
            outbound_chains.extend(chains.map(|chain| OutboundChain {
                upstream: upstream.cloned(),
                port: upstream.and_then(|it| self.port_at(&it.listen)),
                listener,
                chain,
            }));
        }
        outbound_chains
    }

    /// Returns the port that the upstream on the address `listen` names.
    fn port_at(&self, listen: &BindAddress) -> Option<Str> {
        let mut upstreams = self.sidecar.service.proxy.upstreams.iter();
        let upstream = upstreams.find(|upstream| {
            let spec = UpstreamSpec::from_upstream(upstream, &self.plan.tenancy);
            spec.is_some_and(|it| it.listen == *listen)
        })?;
        folded(&upstream.destination_port)
    }

    fn is_named(&self, outbound_chain: &OutboundChain<'_>) -> bool {
        match (&outbound_chain.upstream, &outbound_chain.chain.matching) {
            (Some(upstream), _) => target_of(upstream).is_same(self.destination),
            (None, ChainMatch::Destination { addresses, .. }) => {
                self.virtual_ip.is_some_and(|address| addresses.contains(&address))
            }
            (None, _) => false,
        }
    }

    fn found(&self, outbound_chain: &OutboundChain<'_>, branches: Vec<Branch>) -> Found {
        let source = Target::of_plan(self.plan);
        let destination = ports::label(self.destination, self.port);
        let way = match &outbound_chain.upstream {
            Some(query) if query.is_query => {
                format!("through prepared query {query} on {}", query.listen)
            }
            Some(upstream) => format!("through upstream {upstream} on {}", upstream.listen),
            None => "through its transparent proxy".to_owned(),
        };
        let finding = match &outbound_chain.chain.forwarding {
            Forwarding::Closed { reason } => Finding::new(
                Code::UpstreamClosed,
                format!("the sidecar of {source} refuses calls to {destination}: {reason}"),
            ),
            _ if outbound_chain.upstream.is_none() => Finding::new(
                Code::UpstreamTransparent,
                format!(
                    "{source} has a route to {destination} {way}, if its traffic is redirected"
                ),
            )
            .evidence(
                "The rules of `consul connect redirect-traffic` cannot be checked from here.",
            ),
            _ => Finding::new(Code::Upstream, format!("{source} calls {destination} {way}")),
        };
        let conditions = extensions::of_listener(&source, self.plan, outbound_chain.listener)
            .into_iter()
            .collect();
        let listener = outbound_chain.upstream.as_ref().map(|upstream| upstream.listen.to_string());
        let upstream = outbound_chain.upstream.as_ref().map(target_of);
        let entrance = Entrance::new(outbound_chain.listener, outbound_chain.chain, "*");
        let entrance = upstream.is_some().then_some(entrance);
        Found { finding, conditions, branches, listener, entrance, upstream }
    }

    /// Explains that [`Self::find`] found nothing for `port`. `proxies` are the destination's.
    pub fn missing_port(&self, port: &str, proxies: &[CheckServiceNode]) -> Finding {
        let destination = self.destination;
        let offered = Offered::by_proxies(proxies, port);
        let declared = declared_ports(std::slice::from_ref(self.sidecar), destination);
        let sidecar = format!("{} on node {}", self.sidecar.service.id, self.sidecar.node.node);
        let name = ports::label(destination, Some(port));
        if !proxies.is_empty() && !offered.contains(port) {
            offered.finding(destination, port, !destination.is_local())
        } else if declared.contains(&Some(port.into())) {
            let summary = format!("upstream {name} of {sidecar} has no listener");
            Finding::new(Code::UpstreamNoListener, summary).on_host(self.host())
        } else {
            Finding::new(Code::UpstreamMissing, format!("{sidecar} has no upstream for {name}"))
                .on_host(self.host())
                .fix(format!(
                    "Add an upstream with `destination_port = {port:?}` to its registration."
                ))
        }
    }

    /// Explains that [`Self::find`] found nothing for the default port.
    pub fn missing(&self, nearby: &Nearby) -> Verdict {
        let destination = self.destination;
        let name = &self.destination.service.name;
        let CheckServiceNode { node, service, .. } = self.sidecar;
        let sidecar = format!("{} on node {}", service.id, node.node);
        let upstreams = service.proxy.upstreams.iter().filter(|it| !it.centrally_configured);
        let listed: Vec<Target> = upstreams
            .filter(|it| it.destination_port.is_empty())
            .map(|it| registered_target(it, &self.plan.tenancy))
            .collect();
        let is_transparent = self.outbound_chains().iter().any(|it| it.upstream.is_none());
        if is_transparent && !(destination.is_local() && nearby.lacks(name)) {
            return self.no_route(&sidecar, nearby);
        }
        if listed.iter().any(|target| target.is_same(destination)) && !is_transparent {
            let summary = format!("upstream {destination} of {sidecar} has no listener");
            return Verdict::Final(
                Finding::new(Code::UpstreamNoListener, summary).on_host(self.host()),
            );
        }
        let mut namesakes = listed.iter().filter(|it| it.service.name.matches(name));
        let namesake = namesakes.find(|it| !it.is_same(destination));
        Verdict::Final(match namesake {
            Some(other) if other.is_local() && other.service == destination.service => {
                peer_omitted(nearby, destination)
            }
            // No local service has the requested name, so the operator probably means the upstream
            // `other`, which has that name elsewhere.
            Some(other) if destination.is_local() && nearby.lacks(name) => {
                let summary = format!("{destination} is not registered; the upstream is {other}");
                let source = Target::of_plan(self.plan);
                Finding::new(Code::DestinationOtherName, summary)
                    .command(Command::trace(source.full_name(), other.full_name()))
            }
            Some(other) => {
                let summary = format!("{sidecar} has an upstream for {other}, not {destination}");
                Finding::new(Code::UpstreamOtherTarget, summary)
                    .fix("Correct its destination_peer, _namespace or _partition.")
                    .on_host(self.host())
                    .evidence(format!("The upstream's full name is {}.", other.full_name()))
            }
            None if destination.is_local() && nearby.lacks(name) && nearby.exporters.is_empty() => {
                nearby.unregistered(Code::DestinationMissing, destination)
            }
            None => self.no_upstream(&sidecar, &listed, nearby),
        })
    }

    fn no_route(&self, sidecar: &str, nearby: &Nearby) -> Verdict {
        let destination = self.destination;
        let summary = format!("the transparent proxy {sidecar} has no route to {destination}");
        if destination.is_local() && !nearby.is_complete {
            let subject = format!("the route to {destination}");
            return Verdict::Final(Finding::needs(
                Code::UpstreamHidden,
                &subject,
                "service:read on it",
            ));
        }
        let mut discoveries = self.plan.clusters.values().map(|cluster| &cluster.discovery);
        let passes_through = discoveries.any(|it| *it == Discovery::OriginalDestination);
        if passes_through && self.virtual_ip.is_none() && destination.is_local() {
            return Verdict::Final(Finding::new(Code::UpstreamOutsideMesh, summary));
        }
        let finding = Finding::new(Code::UpstreamNoRoute, summary);
        Verdict::Symptom { finding, may_be_denial: true }
    }

    fn no_upstream(&self, sidecar: &str, listed: &[Target], nearby: &Nearby) -> Finding {
        let Target { peer, service } = self.destination;
        let summary = format!("{sidecar} has no upstream for {}", self.destination);
        let mut finding = Finding::new(Code::UpstreamMissing, summary);
        let names = listed.iter().map(|target| &*target.service.name);
        if let Some(name) = closest(&service.name, names) {
            finding = finding.evidence(format!("Its upstream {name} may be a misspelling."));
        } else if !listed.is_empty() {
            let names: Vec<String> = listed.iter().map(Target::to_string).collect();
            finding = finding.evidence(format!("Its upstreams are: {}.", list_names(&names)));
        }
        if is_synthetic(&self.sidecar.node) {
            return finding.fix(
                "Add it to the pod annotation consul.hashicorp.com/connect-service-upstreams.",
            );
        }
        let exporter = nearby.exporters.first().filter(|_| nearby.lacks(&service.name));
        let peer = if peer.is_empty() { exporter.unwrap_or(peer) } else { peer };
        let own = &self.plan.tenancy;
        let tenancy = &service.tenancy;
        let fields = [
            ("name", &*service.name, true),
            ("peer", &**peer, !peer.is_local()),
            ("namespace", &*tenancy.namespace, tenancy.namespace != own.namespace),
            ("partition", &*tenancy.partition, tenancy.partition != own.partition),
        ];
        let fields = fields.iter().filter(|(_, _, is_needed)| *is_needed);
        let fields: Vec<String> =
            fields.map(|(key, value, _)| format!("destination_{key} = {value:?}")).collect();
        finding.on_host(self.host()).fix(format!(
            "Add `{{ {}, local_bind_port = PORT }}` to its upstreams and run `consul services \
             register` or `consul reload`, or add -upstream to `consul connect install` or \
             `consul connect run -replace`.",
            fields.join(", ")
        ))
    }

    /// Returns the node that has the sidecar's definition, or an empty name for a pod.
    fn host(&self) -> &str {
        let node = &self.sidecar.node;
        if is_synthetic(node) { "" } else { node.node.as_str() }
    }
}

fn registered_target(upstream: &Upstream, source: &Tenancy) -> Target {
    let or = |name: &Str, own: &Str| if name.is_empty() { own } else { name }.clone();
    let tenancy = Tenancy {
        partition: or(&upstream.destination_partition, &source.partition),
        namespace: or(&upstream.destination_namespace, &source.namespace),
    };
    Target::new(&upstream.destination_peer, tenancy, &upstream.destination_name)
}

/// Reports an upstream that names a local service, although `imported` is meant.
pub(super) fn peer_omitted(nearby: &Nearby, imported: &Target) -> Finding {
    let peer = &imported.peer;
    let Service { name, .. } = &imported.service;
    let is_imported = nearby.exporters.iter().any(|other| other.matches(peer));
    let summary = if is_imported {
        format!("{name} is imported from {peer}: set destination_peer")
    } else {
        format!("the upstream {name} does not name peer {peer}: set destination_peer")
    };
    let finding = Finding::new(Code::UpstreamPeerOmitted, summary)
        .evidence(format!("The upstream names the local service {name}."));
    let advice = format!("Register the source again with destination_peer = {peer:?}");
    // Suggest a redirect to the peer only if no local service has the upstream's name, because the
    // redirect would divert the local service's callers too.
    if !is_imported || !nearby.lacks(name) {
        return finding.fix(advice + ".");
    }
    let entry = json!({
        "Kind": "service-resolver", "Name": name, "Redirect": {"Service": name, "Peer": peer},
    });
    let scope = imported.command_scope();
    finding
        .fix(format!("{advice}, or redirect every caller of {name} with the command."))
        .command(Command::WriteConfig { scope, json: &entry.to_string(), index: 0 })
}

fn target_of(upstream: &UpstreamSpec) -> Target {
    Target::new(&upstream.peer, upstream.tenancy.clone(), &upstream.name)
}
