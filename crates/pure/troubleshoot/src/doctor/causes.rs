//! Groups faulty proxies, peerings and failing calls by their root cause.
//!
//! A call belongs to a proxy's fault if that leaves its source or destination without a working
//! proxy, and to a peering that is down if it crosses it. The other calls are grouped by their own
//! findings, which a trace of one call of each of the worst groups then replaces.

#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use model::{NodeName, PeerName, ServiceKind, Str, Timestamp, mesh::traffic::FlowEnd};
use serde::Deserialize;

use super::harm::{Basis, ProxyUsage, is_independent_of_gateways, key_of};
use crate::{
    call::root_cause,
    changes::cite,
    cluster::list_names,
    peerings::PeeringFault,
    proxies::ProxyReport,
    report::{Code, Finding, Group, Status},
};

/// Maximum number of findings of one partition that list changes.
const MAX_WITH_CHANGES: usize = 50;
/// Maximum number of calls that a finding names.
const MAX_NAMED_CALLS: usize = 4;
/// Maximum number of findings of one code that are moved before their effects. More could push
/// the effects out of the printed lines.
const MAX_LEADING: usize = 2;
const INTERRUPTED: &str = "It passes no health check, and its service made calls in the last hour.";

/// The calls from one service to another, which fail or would fail.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Call {
    pub source: Option<FlowEnd>,
    pub destination: Option<FlowEnd>,
    /// The port that the calls name.
    pub port: Option<Str>,
    /// The cause, as far as the servers know it without a trace.
    pub finding: Finding,
    /// The figures of the failed calls. `None` if no proxy has reported a failure.
    pub symptom: Option<String>,
    /// `true` if the source would report such calls, and none is failing.
    pub is_unused: bool,
    /// The peer without an endpoint to which the destination's discovery chain leads.
    pub routed_to: Option<PeerName>,
}

impl Call {
    pub const fn predicted(source: FlowEnd, destination: FlowEnd, finding: Finding) -> Self {
        Self {
            source: Some(source),
            destination: Some(destination),
            port: None,
            finding,
            symptom: None,
            is_unused: false,
            routed_to: None,
        }
    }

    pub fn ends(&self) -> impl Iterator<Item = &FlowEnd> {
        self.source.iter().chain(&self.destination)
    }

    fn peer(&self) -> Option<&PeerName> {
        self.ends().map(|end| &end.peer).find(|peer| !peer.is_local())
    }

    fn name(&self) -> String {
        let name = |end: Option<&FlowEnd>, unknown: &str| {
            end.map_or_else(|| unknown.to_owned(), ToString::to_string)
        };
        let source = name(self.source.as_ref(), "an unknown caller");
        let destination = name(self.destination.as_ref(), "no service");
        format!("{source} -> {}", crate::ports::label(destination, self.port.as_deref()))
    }
}

/// Returns the form in which the names of a service are compared.
pub fn folded_end(peer: &PeerName, partition: &str, namespace: &str, name: &str) -> FlowEnd {
    let end = FlowEnd::new(&peer.folded(), partition, namespace, name);
    FlowEnd { service: end.service.case_folded(), ..end }
}

pub fn service_of(proxy: &ProxyReport) -> FlowEnd {
    folded_end(&PeerName::local(), &proxy.partition, &proxy.namespace, &proxy.service)
}

/// One finding, with the calls that it explains.
#[derive(Debug)]
pub struct Cause {
    pub finding: Finding,
    pub calls: Vec<Call>,
    /// The callers whose declared calls the cause affects, although none was seen to fail.
    callers: BTreeSet<FlowEnd>,
    /// `None` for a group of calls, whose finding a trace may replace.
    basis: Option<Basis>,
}

impl Cause {
    const fn new(finding: Finding, basis: Option<Basis>) -> Self {
        Self { finding, calls: Vec::new(), callers: BTreeSet::new(), basis }
    }

    fn basis(&self) -> Basis {
        self.basis.unwrap_or_else(|| Basis::of_calls(&self.finding.code))
    }

    /// Gives the finding and its calls the status of their harm.
    fn settle(&mut self) {
        let basis = self.basis();
        self.finding.status = basis.alone(self.finding.status);
        for call in &mut self.calls {
            call.finding.status = basis.with_call(call);
            self.finding.status = self.finding.status.worse(call.finding.status);
        }
    }

    fn add(&mut self, call: Call) {
        self.finding.status = self.finding.status.worse(self.basis().with_call(&call));
        self.calls.push(call);
    }

    /// Returns `true` if the cause concerns every call to a peer, whichever service it names.
    fn is_shared_hop(&self) -> bool {
        let code = &self.finding.code;
        matches!(code, Code::LocalGatewayUnhealthy | Code::LocalGatewayCannotReach)
            || matches!(code, Code::PeeringMissing | Code::PeeringDown | Code::PeeringEnded)
            || matches!(code, Code::GatewayDown | Code::GatewayUnresponsive | Code::GatewayToken)
                && !self.finding.remedy.peer.is_empty()
    }

    /// Replaces the finding with the result of a trace of the first call.
    pub fn apply_trace(&mut self, hops: &[Finding]) {
        let find = |code: Code| hops.iter().find(|hop| hop.code == code);
        let is_predicted = self.calls.iter().all(|call| call.symptom.is_none());
        if let Some(broken) = root_cause(hops).filter(|hop| hop.is_broken()) {
            // The servers know the hosts of every proxy that has seen the failure.
            let is_less_exact = broken.code == self.finding.code
                && broken.remedy.host.is_empty()
                && !self.finding.remedy.host.is_empty();
            if !(is_less_exact && self.finding.is_broken()) {
                self.finding = broken.clone();
            }
        } else if let Some(hop) = find(Code::RouteFailedOver).filter(|_| is_predicted) {
            self.finding = hop.clone();
        } else if is_predicted && find(Code::Endpoints).is_some() && self.is_dead_end() {
            self.finding = Finding::new(Code::Endpoints, "the destination has endpoints");
        } else if let Some(hop) = find(Code::TrafficNoEndpoint)
            && self.finding.code == hop.code
            && let [call] = self.calls.as_mut_slice()
        {
            // The trace has lowered this failure because its cause has gone. That proves nothing
            // about the proxies of other callers.
            call.finding.status = hop.status;
            self.finding = hop.clone();
        }
        // The verdict on observed calls is shared with the other commands, so its text stays.
        for call in self.calls.iter_mut().filter(|call| call.symptom.is_none()) {
            call.finding = self.finding.clone();
        }
    }

    /// Words the finding as a prediction if it makes no call fail.
    fn restate_if_unused(&mut self) {
        if self.finding.status != Status::Warning && self.calls.iter().all(|call| call.is_unused) {
            let mut cause = std::mem::take(&mut self.finding);
            // Only a failing call justifies a command that loosens the terms or a quota.
            if matches!(
                cause.code,
                Code::TermsEnded | Code::TermsNotAllowed | Code::PeeringQuotaExceeded
            ) {
                cause.remedy.clear_commands();
                cause.remedy.text.clear();
            }
            let summary = format!("an upstream without recent calls would fail: {}", cause.summary);
            // Planned work keeps the code that the other reports give it.
            self.finding = if Basis::of_calls(&cause.code) == Basis::Planned {
                Finding { summary, ..cause }
            } else {
                cause.restated(Code::UpstreamUnused, summary)
            };
        }
    }

    fn is_dead_end(&self) -> bool {
        matches!(self.finding.code, Code::EndpointsMissing | Code::EndpointsUnhealthy)
    }

    fn into_finding(self, declared: &BTreeMap<&FlowEnd, Vec<&(FlowEnd, FlowEnd)>>) -> Finding {
        let Self { mut finding, calls, callers, .. } = self;
        let mut names: Vec<String> = calls.iter().map(Call::name).collect();
        let idle = callers.iter().filter_map(|source| declared.get(&source)).flatten();
        let idle: Vec<String> = idle.map(|(from, to)| format!("{from} -> {to}")).collect();
        let mut seen = BTreeSet::new();
        names.extend(idle);
        names.retain(|name| seen.insert(name.clone()));
        let more = match names.len().saturating_sub(MAX_NAMED_CALLS) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        names.truncate(MAX_NAMED_CALLS);
        if names.is_empty() {
            return finding;
        }
        let affected = format!("Affects {}{more}.", names.join(", "));
        // The figures are those of the call that began to fail first.
        let counted =
            calls.iter().filter(|it| it.symptom.is_some() && !it.finding.effect.is_empty());
        if let Some(call) = counted.min_by_key(|it| (it.finding.since.is_none(), it.finding.since))
        {
            let label = if names.len() > 1 { format!("{}: ", call.name()) } else { String::new() };
            finding = finding.effect(label + &call.finding.effect).since(call.finding.since);
        }
        let effect = format!("{affected} {}", finding.effect);
        finding.effect(effect.trim_end())
    }
}

/// The facts that tell a proxy whose status cannot be reported from one that has failed.
#[derive(Debug, Default)]
pub struct Support {
    /// The case-folded names of the nodes whose agent is Proconsul, and so reports its proxies.
    pub reporting_nodes: BTreeSet<NodeName>,
    pub usage: ProxyUsage,
}

impl Support {
    /// Returns `true` if `code` says only that the proxy or its agent cannot report a status.
    fn is_lacking(&self, proxy: &ProxyReport, code: &Code) -> bool {
        let has_reporter = proxy.agentless || self.reporting_nodes.contains(&proxy.node.folded());
        match code {
            Code::ProxyUnmanaged | Code::ProxyUnconfirmed => true,
            Code::ProxyUnreported => proxy.passes_checks || !has_reporter,
            // The last report remains when a node returns to Consul.
            Code::ProxySilent => !has_reporter,
            _ => false,
        }
    }
}

/// The causes of one partition.
#[derive(Debug, Default)]
pub struct Causes {
    proxies: Vec<Cause>,
    /// The position in `proxies` of the fault of each service that has no working proxy.
    outages: BTreeMap<FlowEnd, usize>,
    /// The same for the mesh gateways, if none of them works.
    gateway_outage: Option<usize>,
    /// The proxies whose status their agent or program cannot report.
    pub unsupported: Vec<String>,
    /// Those of `unsupported` that have a failing check, or no check.
    pub unverified: Vec<String>,
    /// The groups of the calls that no proxy's fault explains, worst first.
    pub groups: Vec<Cause>,
}

impl Causes {
    pub fn new(
        proxies: &[ProxyReport],
        support: &Support,
        calls: Vec<Call>,
        now: Timestamp,
    ) -> Self {
        let mut causes = Self::default();
        causes.add_proxies(proxies, support, now);
        let mut groups: BTreeMap<_, Cause> = BTreeMap::new();
        let names_file_limit =
            causes.proxies.iter().any(|it| it.finding.code == Code::TrafficFileLimit);
        for call in calls {
            // Connections that a proxy could not accept have no ends, and only repeat its finding.
            if names_file_limit && call.ends().next().is_none() {
                continue;
            }
            let outage = call.ends().find_map(|end| causes.outages.get(end)).copied();
            let outage = outage.or_else(|| call.peer().and(causes.gateway_outage));
            let outage = outage.filter(|_| !is_at_destination(&call.finding));
            if let Some(cause) = outage.and_then(|at| causes.proxies.get_mut(at)) {
                cause.add(call);
                continue;
            }
            let Finding { code, summary, .. } = &call.finding;
            let key = (code.clone(), summary.clone(), call.destination.clone(), call.port.clone());
            groups.entry(key).or_insert_with(|| Cause::new(call.finding.clone(), None)).add(call);
        }
        causes.groups = groups.into_values().collect();
        sort(&mut causes.groups);
        causes
    }

    fn add_proxies(&mut self, proxies: &[ProxyReport], support: &Support, now: Timestamp) {
        let mut groups: BTreeMap<_, Vec<(&ProxyReport, Finding)>> = BTreeMap::new();
        let judged =
            proxies.iter().filter_map(|it| Some((it, it.findings(now).into_iter().next()?)));
        let judged: Vec<(&ProxyReport, Finding)> = judged.collect();
        let services = |test: fn(&Finding) -> bool| -> BTreeSet<FlowEnd> {
            judged.iter().filter(|it| test(&it.1)).map(|it| service_of(it.0)).collect()
        };
        let working = services(|it| !it.is_broken() && it.code != Code::ProxyAgentFailed);
        let confirmed = services(|it| matches!(it.status, Status::Ok | Status::Warning));
        let usable: BTreeSet<FlowEnd> = judged
            .iter()
            .filter(|it| it.1.status.exit_code() == 0 && support.usage.takes_calls(it.0))
            .map(|it| service_of(it.0))
            .collect();
        for (proxy, mut worst) in judged {
            // The leader's own report covers a proxy without an agent that has no status.
            let is_covered =
                proxy.agentless && proxy.passes_checks && worst.status == Status::Unknown;
            if worst.status == Status::Ok || is_covered {
                continue;
            }
            if support.is_lacking(proxy, &worst.code) {
                if proxy.passes_checks || !support.usage.interrupted.contains(&service_of(proxy)) {
                    let name = format!("{} on node {}", proxy.id, proxy.node);
                    self.unverified.extend((!proxy.passes_checks).then(|| name.clone()));
                    self.unsupported.push(name);
                    continue;
                }
                worst = Finding::new(worst.code, worst.summary)
                    .with_status(worst.status)
                    .evidence(INTERRUPTED)
                    .fix("Start it if it has stopped.")
                    .on_host(&*proxy.node);
            }
            let is_of_node = matches!(worst.code, Code::ProxyAgentFailed | Code::ProxySilent);
            let owner =
                if is_of_node { proxy.node.to_string() } else { service_of(proxy).to_string() };
            let spares = if worst.code == Code::ProxyUnresponsive { &usable } else { &confirmed };
            let has_spare = spares.contains(&service_of(proxy));
            let basis = support.usage.basis(proxy, &worst.code, has_spare, now);
            let key = (worst.code.clone(), worst.status.severity(), owner, basis);
            groups.entry(key).or_default().push((proxy, worst));
        }
        let is_gateway = |proxy: &&ProxyReport| proxy.kind == ServiceKind::MeshGateway;
        let has_gateway =
            proxies.iter().filter(is_gateway).any(|it| working.contains(&service_of(it)));
        for ((.., basis), group) in groups {
            let Some(((_, first), others)) = group.split_first() else { continue };
            let mut cause = Cause::new(first.clone(), Some(basis));
            let others: Vec<String> =
                others.iter().map(|(it, _)| format!("{} on node {}", it.id, it.node)).collect();
            if !others.is_empty() {
                cause.finding.evidence.push(format!("The same holds for {}.", list_names(&others)));
            }
            let addresses: Vec<String> = group
                .iter()
                .filter_map(|it| support.usage.unresponsive.get(&key_of(it.0)).cloned())
                .collect();
            if !addresses.is_empty() {
                cause.finding.evidence.push(format!("Registered at {}.", list_names(&addresses)));
            }
            let is_down = first.is_broken() || first.code == Code::ProxyAgentFailed;
            for (proxy, _) in group.iter().filter(|_| is_down) {
                let service = service_of(proxy);
                if is_gateway(proxy) && !has_gateway {
                    self.gateway_outage = Some(self.proxies.len());
                }
                if !working.contains(&service) {
                    self.outages.insert(service.clone(), self.proxies.len());
                }
                // A proxy that has rejected one resource still serves its other upstreams.
                if first.code != Code::ProxyRejected {
                    cause.callers.insert(service);
                }
            }
            self.proxies.push(cause);
        }
    }

    /// Merges the groups that have turned out to share a cause.
    pub fn merge(&mut self, traced: usize) {
        let mut merged: Vec<Cause> = Vec::new();
        let mut positions: BTreeMap<(Code, String, String), usize> = BTreeMap::new();
        let mut shared_hops: BTreeMap<PeerName, usize> = BTreeMap::new();
        for (rank, group) in std::mem::take(&mut self.groups).into_iter().enumerate() {
            if group.finding.status == Status::Ok {
                continue;
            }
            let peer = group.calls.first().and_then(Call::peer).cloned();
            let Finding { code, summary, remedy, .. } = &group.finding;
            let key = (code.clone(), summary.clone(), remedy.peer.clone());
            // Keep a traced group apart if its trace has found a cause of its own.
            let may_share = group.is_shared_hop() || rank >= traced;
            let shared = peer.as_ref().and_then(|it| shared_hops.get(it)).filter(|_| may_share);
            let known = positions.get(&key).or(shared).copied();
            if let Some(cause) = known.and_then(|at| merged.get_mut(at)) {
                group.calls.into_iter().for_each(|call| cause.add(call));
                continue;
            }
            if let Some(peer) = peer.filter(|_| group.is_shared_hop()) {
                shared_hops.insert(peer, merged.len());
            }
            positions.insert(key, merged.len());
            merged.push(group);
        }
        merged.iter_mut().for_each(Cause::restate_if_unused);
        self.groups = merged;
        self.settle();
        sort(&mut self.groups);
    }

    fn settle(&mut self) {
        self.proxies.iter_mut().chain(&mut self.groups).for_each(Cause::settle);
    }

    /// Adds the finding about one or more peerings.
    pub fn add_peering(&mut self, fault: PeeringFault) {
        let PeeringFault { peers, finding, is_down, basis } = fault;
        let crosses = |call: &Call| {
            call.peer().or(call.routed_to.as_ref()).is_some_and(|it| peers.contains(&it.folded()))
        };
        if let Some(gateway) = self.gateway_outage.and_then(|at| self.proxies.get_mut(at))
            && finding.is_broken()
            && !is_independent_of_gateways(&finding.code)
        {
            if basis == Basis::Fault && gateway.basis() != Basis::Planned {
                (gateway.basis, gateway.finding.status) = (Some(basis), Status::Broken);
            }
            gateway.finding.absorb("Also", &finding);
            return;
        }
        let explains = |it: &&mut Cause| it.finding.is_broken() && it.calls.iter().any(crosses);
        if !is_down
            && peers.len() == 1
            && let Some(cause) = self.proxies.iter_mut().chain(&mut self.groups).find(explains)
        {
            cause.finding.absorb("Also", &finding);
            return;
        }
        let is_closed = matches!(finding.code, Code::TermsSuspended | Code::TermsEnded);
        let mut cause = Cause::new(finding, Some(basis));
        // Calls outlast a stream, so a cause that the destination has named stays on its own.
        let is_effect = |it: &Cause| {
            let code = &it.finding.code;
            let is_specific = is_at_destination(&it.finding)
                || matches!(code.group(), Group::Sidecar | Group::Terms);
            let explains = if *code == Code::TrafficEnded { is_closed } else { is_down };
            explains && !is_specific && it.calls.iter().all(crosses)
        };
        let (effects, others): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.groups).into_iter().partition(is_effect);
        self.groups = others;
        // Use the code that the other reports give the calls. The text still explains the stream.
        let names_outage = |it: &&Cause| {
            it.finding.is_broken()
                && it.calls.iter().any(|call| !call.is_unused)
                && (it.finding.code == Code::PeeringDown
                    || it.finding.code.group() == Group::Tunnel)
        };
        if let Some(effect) = effects.iter().find(names_outage)
            && cause.finding.code.group() == Group::Peering
        {
            cause.finding.remedy.text = cause.finding.advice().unwrap_or_default();
            cause.finding.code.clone_from(&effect.finding.code);
            cause.finding.set_status(Status::Broken);
        }
        effects.into_iter().flat_map(|it| it.calls).for_each(|call| cause.add(call));
        cause.settle();
        self.proxies.push(cause);
    }

    pub fn has_faulty_proxies(&self) -> bool {
        !self.proxies.is_empty() || !self.unsupported.is_empty()
    }

    pub fn calls(&self) -> impl Iterator<Item = &Call> {
        self.proxies.iter().chain(&self.groups).flat_map(|cause| &cause.calls)
    }

    /// Adds the changes on the path of each cause's first failing call. Call it after all merging.
    pub fn add_changes(&mut self, requester: &state::Reader<'_>, datacenter: &Str) {
        let all = self.proxies.iter_mut().chain(&mut self.groups);
        let dated = all.filter_map(|Cause { finding, calls, .. }| {
            let starts = calls.iter().filter_map(|call| {
                Some((call.finding.since?, call.source.as_ref(), call.destination.as_ref()?))
            });
            Some((finding, starts.min()?))
        });
        for (finding, first_call) in dated.take(MAX_WITH_CHANGES) {
            cite(finding, requester, datacenter, first_call);
        }
    }

    /// Returns one finding for each cause, worst first.
    pub fn into_findings(mut self, declared: &BTreeSet<(FlowEnd, FlowEnd)>) -> Vec<Finding> {
        self.settle();
        let mut by_source = BTreeMap::<_, Vec<_>>::new();
        for pair in declared {
            by_source.entry(&pair.0).or_default().push(pair);
        }
        let mut all = self.proxies;
        all.extend(self.groups);
        sort(&mut all);
        all.into_iter().map(|cause| cause.into_finding(&by_source)).collect()
    }
}

/// Moves the findings of the `mesh` that say only that calls hang into the finding about a frozen
/// proxy, which one of the `agents` has made.
pub fn fold_into_frozen(agents: &mut [Finding], mesh: &mut Vec<Finding>) {
    let Some(frozen) = agents.iter_mut().find(|it| it.code == Code::ProxyFrozen) else { return };
    let is_effect = |it: &mut Finding| {
        it.is_broken()
            && it.remedy.peer.is_empty()
            && matches!(
                it.code,
                Code::TrafficCanceled
                    | Code::TrafficConnect
                    | Code::TrafficFailing
                    | Code::ReachNoHandshake
                    | Code::SidecarUnresponsive
                    | Code::GatewayUnresponsive
            )
    };
    for effect in mesh.extract_if(.., is_effect) {
        frozen.absorb("Probably as a result", &effect);
        // Keep the names of the calls of each further finding.
        if frozen.effect != effect.effect && !effect.effect.is_empty() {
            frozen.evidence.push(effect.effect);
        }
    }
}

/// Moves the findings about dead nodes before the first one that a dead node can cause, which is
/// usually more severe.
pub fn lead_with_dead_nodes(findings: &mut Vec<Finding>) {
    for cause in [Code::ProxyAgentFailed, Code::MemberFailed] {
        let is_effect = |it: &Finding| it.code != cause && may_follow_dead_node(it);
        let Some(first) = findings.iter().position(is_effect) else { continue };
        let mut rest = findings.split_off(first);
        findings.extend(rest.extract_if(.., |it| it.code == cause).take(MAX_LEADING));
        findings.append(&mut rest);
    }
}

fn may_follow_dead_node(finding: &Finding) -> bool {
    let is_effect = matches!(finding.code.group(), Group::Dns | Group::Reach)
        || matches!(
            finding.code,
            Code::ProxyAgentFailed
                | Code::ProxySilent
                | Code::EndpointsUnhealthy
                | Code::InstancesUnhealthy
                | Code::NodeDown
                | Code::SidecarDown
                | Code::SidecarUnreported
                | Code::GatewayDown
                | Code::GatewayUnreported
                | Code::LocalGatewayUnhealthy
                | Code::PeeringDown
                | Code::PeeringDisconnected
                | Code::PeeringProxiesCritical
                | Code::TrafficCanceled
                | Code::TrafficConnect
                | Code::TrafficFailing
                | Code::TrafficNoEndpoint
                | Code::TrafficStale
                | Code::TrafficUnanswered
        );
    is_effect && finding.remedy.peer.is_empty()
}

/// Returns `true` for a cause that lies beyond the proxies, and so remains when they are repaired.
fn is_at_destination(finding: &Finding) -> bool {
    matches!(finding.code.group(), Group::Application | Group::Inbound | Group::Intention)
}

/// Sorts by status, and then by the number of pairs that are seen to fail, or would fail.
fn sort(causes: &mut [Cause]) {
    causes.sort_by_cached_key(|cause| {
        let observed = cause.calls.iter().filter(|call| call.symptom.is_some()).count();
        Reverse((cause.finding.status.severity(), observed, cause.calls.len()))
    });
}
