//! Derives the severity of the findings of `consul doctor` from the harm that they do.
//!
//! A code's own status says whether a call would fail. The exit code gates deployments, so it says
//! whether calls do fail. Nothing here removes a finding, or lowers it below a warning.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use model::{Elapsed, NodeName, ServiceKind, Str, Timestamp, mesh::traffic::FlowEnd};
use serde::Deserialize;

use super::causes::{Call, service_of};
pub use crate::basis::{Basis, is_reconnecting};
use crate::{
    basis::{RECONNECT_TIME, at_most_warning},
    cluster::{ClusterReport, gaps::is_gap},
    pairs::PairTraffic,
    proxies::ProxyReport,
    report::{Code, Finding, Status},
};

/// Age of a proxy's last report up to which its agent may be restarting.
const RESTART_TIME: Elapsed = Elapsed(120_000);
/// Time in which a stopped sidecar must return if its application was making calls.
const CALLER_RESTART_TIME: Duration = Duration::from_secs(20);
/// Age of a pair's last call up to which one failure confirms a lasting cause.
const CONFIRMING_SECONDS: u64 = 10;

impl Basis {
    /// Returns the status that `call` gives its cause.
    pub fn with_call(self, call: &Call) -> Status {
        let is_own = call.source.as_ref().is_some_and(|it| it.peer.is_local());
        if call.is_unused || (self == Self::Planned && !is_own) {
            at_most_warning(call.finding.status)
        } else {
            observed(&call.finding)
        }
    }
}

/// Returns the status of a pair's finding. A proxy that has stopped reporting is judged on its own.
pub fn observed(finding: &Finding) -> Status {
    if finding.code == Code::TrafficStale { Status::Warning } else { finding.status }
}

/// Returns `true` if the pair's calls show that a predicted failure is taking place.
pub fn confirms(pair: &PairTraffic) -> bool {
    pair.reason.is_some()
        && pair.status != Status::Ok
        && pair.finding.as_ref().is_none_or(|it| it.code != Code::TrafficStale)
        && (pair.status != Status::Warning || pair.last_call_seconds <= CONFIRMING_SECONDS)
}

/// Returns `true` for a peering's fault that the loss of the mesh gateways cannot explain.
pub(super) const fn is_independent_of_gateways(code: &Code) -> bool {
    matches!(
        code,
        Code::PeeringEnded
            | Code::PeeringRejected
            | Code::PeeringClockSkew
            | Code::PeeringUntrusted
            | Code::ServerCannotWrite
            | Code::DestinationCannotWrite
    )
}

/// The node, namespace and ID of an instance.
pub type InstanceKey = (NodeName, Str, Str);

/// The facts that decide whether the absence of a proxy fails calls.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct ProxyUsage {
    /// The proxies that are in maintenance, or whose application or node is.
    pub in_maintenance: BTreeSet<InstanceKey>,
    /// The sidecars without upstreams, all of whose calls another proxy sees.
    pub inbound_only: BTreeSet<InstanceKey>,
    /// The services that made calls in the last hour, and have a proxy that passes no check.
    pub interrupted: BTreeSet<FlowEnd>,
    /// Those of `interrupted` whose last success is so recent that their agent may have restarted.
    pub reconnecting: BTreeSet<FlowEnd>,
    /// The sidecars whose application is deregistered, or fails a check.
    pub without_application: BTreeSet<InstanceKey>,
    /// For each stopped sidecar of which it is known, whether its upstreams had calls in its last
    /// minute.
    pub was_calling: BTreeMap<InstanceKey, bool>,
    /// The services all of whose callers report their calls, and have a healthy failover target.
    pub with_failover: BTreeSet<FlowEnd>,
    /// The addresses of the proxies that do not respond to their agent.
    pub unresponsive: BTreeMap<InstanceKey, String>,
}

pub(super) fn key_of(proxy: &ProxyReport) -> InstanceKey {
    (proxy.node.clone(), proxy.namespace.clone(), proxy.id.clone())
}

impl ProxyUsage {
    /// Returns `false` if callers would not turn to the proxy, even if it works.
    pub(super) fn takes_calls(&self, proxy: &ProxyReport) -> bool {
        let key = key_of(proxy);
        !self.in_maintenance.contains(&key) && !self.without_application.contains(&key)
    }

    /// Returns `true` if all callers can avoid the proxy when it freezes. The clients of an ingress
    /// or API gateway are outside the mesh, and avoid nothing.
    fn is_avoidable(&self, proxy: &ProxyReport, has_spare: bool) -> bool {
        let is_edge = matches!(proxy.kind, ServiceKind::IngressGateway | ServiceKind::ApiGateway);
        !is_edge
            && self.is_replaceable(proxy)
            && (has_spare || self.with_failover.contains(&service_of(proxy)))
    }

    /// A spare takes over the inbound calls, but not those of the proxy's own application.
    fn is_replaceable(&self, proxy: &ProxyReport) -> bool {
        !proxy.is_sidecar() || self.inbound_only.contains(&key_of(proxy))
    }

    /// Returns the nodes all of whose proxies have a working spare on another node, or a failover
    /// target. The value is `true` if they all have the latter, and so need no other node.
    pub fn redundant_nodes(
        &self,
        proxies: &[ProxyReport],
        now: Timestamp,
    ) -> BTreeMap<String, bool> {
        let mut working = BTreeMap::<FlowEnd, Vec<&NodeName>>::new();
        let usable = proxies.iter().filter(|it| self.takes_calls(it));
        for proxy in usable.filter(|it| Status::of(&it.findings(now)).exit_code() == 0) {
            working.entry(service_of(proxy)).or_default().push(&proxy.node);
        }
        let mut nodes: BTreeMap<String, bool> =
            proxies.iter().map(|it| (it.node.to_string(), true)).collect();
        for proxy in proxies {
            let mut others = working.get(&service_of(proxy)).into_iter().flatten();
            if !self.is_avoidable(proxy, others.any(|node| **node != proxy.node)) {
                nodes.remove(proxy.node.as_str());
            } else if let Some(fails_over) = nodes.get_mut(proxy.node.as_str()) {
                *fails_over &= self.with_failover.contains(&service_of(proxy));
            }
        }
        nodes
    }

    /// Classifies a proxy's finding. `has_spare` is set if another proxy of its service works.
    pub fn basis(
        &self,
        proxy: &ProxyReport,
        code: &Code,
        has_spare: bool,
        now: Timestamp,
    ) -> Basis {
        let key = key_of(proxy);
        let is_risk = match code {
            Code::ProxyDisconnected => has_spare && self.is_replaceable(proxy),
            Code::ProxyUnresponsive if self.is_avoidable(proxy, has_spare) => true,
            // It may be starting.
            Code::ProxyNeverConnected | Code::ProxyUnreported => {
                let service = service_of(proxy);
                has_spare
                    || !self.interrupted.contains(&service)
                    || self.reconnecting.contains(&service)
            }
            // A proxy keeps serving its last configuration.
            Code::ProxyAgentFailed | Code::ProxySilent => {
                has_spare || proxy.age(now).is_some_and(|age| age.0 < RESTART_TIME.0)
            }
            Code::ProxyPending => true,
            _ => return Basis::Fault,
        };
        // An application that outlasts its sidecar makes calls that fail unseen. The last
        // acknowledgement announced the exit, and has the time of the agent's clock.
        let limit = match self.was_calling.get(&key) {
            Some(true) => CALLER_RESTART_TIME,
            Some(false) => Duration::MAX,
            None => RECONNECT_TIME,
        };
        let is_recent = |at: Timestamp| Duration::from_nanos(now.0.abs_diff(at.0)) < limit;
        let is_planned_exit = proxy.last_report.as_ref().is_some_and(|it| {
            it.stopped
                && (it.last_acknowledged_at.is_some_and(is_recent)
                    || self.without_application.contains(&key))
        });
        if is_planned_exit || self.in_maintenance.contains(&key) {
            Basis::Planned
        } else if is_risk {
            Basis::Risk
        } else {
            Basis::Fault
        }
    }
}

/// Lowers the findings of the `agents` about frozen proxies, if all are on `redundant_nodes` and
/// nothing in the `mesh` is broken. Several nodes need a failover, as they may be each other's
/// spares.
pub fn settle_frozen(
    agents: &mut [Finding],
    mesh: &[Finding],
    redundant_nodes: &BTreeMap<String, bool>,
) {
    let frozen = Vec::from_iter(agents.iter_mut().filter(|it| it.code == Code::ProxyFrozen));
    let hosts: BTreeSet<String> = frozen.iter().map(|it| it.remedy.host.clone()).collect();
    let is_covered = |host: &String| {
        redundant_nodes.get(host).is_some_and(|fails_over| *fails_over || hosts.len() == 1)
    };
    if hosts.iter().all(is_covered) && !mesh.iter().any(Finding::is_broken) {
        for finding in frozen {
            finding.set_status(Status::Warning);
            "Calls hang until their proxies turn to another instance."
                .clone_into(&mut finding.effect);
        }
    }
}

/// Lowers the findings about absent agents while there is a leader. The calls that fail without
/// those agents have findings of their own.
pub fn settle_agents(report: &mut ClusterReport, unreachable_clients: &[String]) {
    let Some(leader) = &report.leader else { return };
    // Writes may fail if the server that does not respond is the leader.
    if report.servers.iter().any(|it| it.name == *leader && it.status.exit_code() != 0) {
        return;
    }
    for finding in &mut report.findings {
        let is_absence = match finding.code {
            Code::ServerUnreachable => true,
            Code::AgentNotChecked => unreachable_clients.contains(&finding.remedy.host),
            Code::GossipNotChecked => !is_gap(finding),
            _ => false,
        };
        if is_absence {
            finding.status = at_most_warning(finding.status);
        }
    }
    let worst = Status::of(&report.findings).worse(Status::Warning);
    for server in report.servers.iter_mut().filter(|it| it.status.severity() > worst.severity()) {
        server.status = worst;
    }
}
