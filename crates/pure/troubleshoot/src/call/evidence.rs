//! The last hop of a trace, in which the calls that proxies have observed decide the verdict.
//!
//! The earlier hops predict from configuration and probes. If one of them is broken and calls fail,
//! it is the cause. If none is, the failed calls are reported at the hop where they fail.

use std::time::Duration;

use model::mesh::traffic::{Flow, FlowState, Reason};

use super::{
    request::Exchange,
    settings::{Settings, TLS_KEYS},
    symptom::{at_local_gateway, explain},
};
use crate::{
    destination::{Facts, Subject},
    report::{Code, Finding, Group, Remedy, Status},
    traffic::{Assessment, Cause, Context, Hop, assess, assess_with, is_prediction, is_wait},
};

/// Age beyond which a call no longer shows the present state of a hop that the trace has tested.
const REPAIR_AGE: Duration = Duration::from_secs(5);
const REPEAT: &str = "Make a call, and check again.";

#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The flows of the source's proxies, each with a description of its proxy.
    pub outbound: Vec<(Flow, String)>,
    /// The flows from the local mesh gateways to the destination.
    pub local_gateways: Vec<Flow>,
    /// All flows of a source that is a gateway, including the calls that matched no service.
    pub at_gateway: Vec<Flow>,
    /// Set if the servers have seen the pair succeed before its present calls.
    pub should_succeed: bool,
    /// Descriptions of the source's proxies that do not report their calls.
    pub unreported: Vec<String>,
    /// The reason why one of those proxies does not report, with its remedy.
    pub report_gap: Option<String>,
    /// Descriptions of the source's proxies on other machines than the agent's.
    pub remote: Vec<String>,
    /// Set if ACLs may hide calls from the trace.
    pub may_be_filtered: bool,
    /// The facts about each service to which the destination's discovery chain leads.
    pub destinations: Vec<(Subject, Facts)>,
    /// The address of the listener that the source's application must call.
    pub listener: Option<String>,
    /// The request that the trace has sent.
    pub exchange: Option<Exchange>,
    pub settings: Settings,
    /// The time to which the ages in the flows are relative.
    pub now: model::Timestamp,
}

/// Returns `true` if a mesh gateway could not forward the calls of `flow`. A gateway's other
/// failures are only effects of a fault at another hop.
pub fn is_not_forwarded(flow: &Flow) -> bool {
    use Reason::{ConnectFailed, ConnectTimeout, FileLimit, NoHealthyEndpoint, NoRoute};
    let reason = flow.latest.main_reason();
    matches!(reason, Some(ConnectFailed | ConnectTimeout | NoRoute | NoHealthyEndpoint | FileLimit))
}

/// Returns `true` if `finding` is about a probe whose connection was closed, or got no handshake,
/// for a reason that the probe cannot see.
pub fn is_unexplained(finding: &Finding) -> bool {
    matches!(finding.code, Code::DestinationClosed | Code::ReachNoHandshake)
}

fn is_failed_dial(finding: &Finding) -> bool {
    finding.is_broken()
        && matches!(finding.code, Code::ReachFailed | Code::ReachTimeout | Code::ReachNoHandshake)
}

impl Evidence {
    pub fn assess(&self) -> Assessment {
        let later = self.destinations.iter().flat_map(|(_, facts)| facts.flows());
        let local = self.local_gateways.iter().map(|flow| (Hop::Gateway, flow));
        let flows = self.outbound.iter().map(|it| (Hop::Source, &it.0)).chain(local).chain(later);
        let context =
            Context { should_succeed: self.should_succeed, is_traced: true, ..Context::default() };
        let seen = assess_with(flows, &context);
        // Ignore connections that the source's proxies did not report, because they are probably
        // the probes of traces and not real calls.
        let is_source_idle = self.listener.is_some()
            && self.unreported.is_empty()
            && seen.measured_at != Some(Hop::Source);
        let may_be_probes = !seen.is_http && !seen.latest.main_reason().is_some_and(is_wait);
        if is_source_idle && may_be_probes { Assessment::default() } else { seen }
    }

    /// Explains why the trace's probe was closed, if a gateway or a proxy of the destination has
    /// just reported an error that closes new connections.
    pub fn explain_probe(&self) -> Option<Finding> {
        use Reason::{ConnectFailed, ConnectTimeout, ConnectionLimit, FileLimit, Tls};
        let closing = |flow: &Flow| {
            let reason = flow.last_error.as_ref().filter(|it| it.age <= REPAIR_AGE)?.reason;
            let closes = matches!(reason, ConnectionLimit | FileLimit)
                || (!flow.is_http && matches!(reason, ConnectFailed | ConnectTimeout | Tls));
            closes.then_some(reason)
        };
        if let Some(flow) = self.local_gateways.iter().find(|flow| closing(flow).is_some()) {
            return Some(at_local_gateway(closing(flow)?, flow.last_error.as_ref()));
        }
        self.destinations.iter().find_map(|(subject, facts)| {
            let mut flows = facts.flows().enumerate();
            flows.find_map(|(index, (_, flow))| facts.explain(subject, index, closing(flow)?))
        })
    }

    /// Returns `true` if a call has just failed and no proxy has reported the cause yet. The trace
    /// then waits for the next reports and reads them again.
    pub fn awaits_reason(&self) -> bool {
        let seen = self.assess();
        let Some(cause) = seen.cause else {
            return self.exchange.as_ref().is_some_and(Exchange::has_failed);
        };
        cause.is_effect() && seen.state == FlowState::Failing && seen.is_now()
    }

    /// Revises the findings of the earlier hops, and adds those about the calls.
    pub fn conclude(&self, mut findings: Vec<Finding>) -> Vec<Finding> {
        let seen = self.assess();
        let cause = seen.cause.filter(|it| seen.status() == Status::Broken && !it.is_effect());
        // A waiting call does not explain a stalled handshake, because it is a result of the stall.
        if cause.is_some_and(|cause| cause.hop != Hop::Source && !is_wait(cause.reason)) {
            findings.pop_if(|last| is_unexplained(last));
        } else if findings.iter().any(is_unexplained)
            && let Some(cause) = self.explain_probe()
        {
            findings.retain(|finding| !is_unexplained(finding));
            findings.extend((Status::of(&findings) != Status::Broken).then_some(cause));
        }
        confirm_bind_address(&mut findings);
        // The trace also dials the endpoints that the proxies avoid.
        let is_bypassed = seen.is_about_endpoints()
            && seen.is_succeeding_now()
            && !self.exchange.as_ref().is_some_and(Exchange::has_failed);
        let bypassed = findings.pop_if(|last| is_bypassed && is_failed_dial(last));
        if let Some(last) = findings.last_mut().filter(|last| last.is_broken()) {
            self.revise(last, &seen);
            if let Some(avoided) = seen.avoided() {
                last.absorb("Also", &avoided);
            }
            return findings;
        }
        if let Some(untested) = findings.iter_mut().find(|it| it.code == Code::ReachOtherNode)
            && let Some(tested) = self.remote_network().filter(|_| seen.cause.is_none())
        {
            *untested = tested;
        }
        let mut verdict = self.verdict(&seen, &findings);
        if let Some(hop) = bypassed {
            verdict.absorb("In this trace", &hop);
            verdict.evidence.extend(hop.evidence);
        }
        // Drop the suspected causes once the calls succeed or show the real one. A JWT rule or an
        // extension that does reject them stays, because its finding describes it.
        let is_real = |it: Cause| !matches!(it.reason, Reason::JwtRejected | Reason::Extension);
        let is_explained =
            verdict.is_broken() && (cause.is_some_and(is_real) || seen.has_mostly_client_errors());
        findings.retain(|it| {
            !(seen.overrules(it) || (is_explained && (is_prediction(it) || is_unexplained(it))))
        });
        let mut added = Vec::from_iter(self.unreported.first().map(|proxy| {
            let summary = format!("{proxy} does not report its calls");
            Finding::new(Code::TrafficUnreported, summary)
                .fix(self.report_gap.clone().unwrap_or_default())
        }));
        let (unrouted, routed): (Vec<_>, Vec<_>) =
            self.at_gateway.iter().partition(|flow| flow.key.destination.is_none());
        let strays = assess(unrouted.into_iter().map(|it| (Hop::Source, it)));
        let strays = strays.among(routed.into_iter());
        added
            .extend((strays.status() != Status::Ok).then(|| explain(&strays, &[], &self.settings)));
        match self.exchange.as_ref().map(|it| it.finding(&self.settings)) {
            // The operator asked for this request, so its failure breaks the verdict even if most
            // other calls succeed.
            Some(sent)
                if sent.is_broken()
                    && seen.cause.is_some()
                    && seen.is_now()
                    && !seen.is_about_endpoints() =>
            {
                verdict.set_status(Status::Broken);
                verdict.evidence.insert(0, format!("{}.", sent.summary));
            }
            sent => added.extend(sent),
        }
        if seen.state != FlowState::Idle || (self.unreported.is_empty() && !self.may_be_filtered) {
            added.push(verdict);
        }
        added.sort_by_key(Finding::is_broken);
        findings.extend(added);
        findings
    }

    /// Reports the network from the source's proxies on other machines as OK, if each of those
    /// proxies has just made calls that succeeded.
    fn remote_network(&self) -> Option<Finding> {
        let has_succeeded = |proxy: &String| {
            let own = self.outbound.iter().filter(|(_, name)| name == proxy);
            let seen = assess(own.map(|(flow, _)| (Hop::Source, flow)));
            seen.state == FlowState::Succeeding && seen.last_call_age <= Some(REPAIR_AGE)
        };
        let summary = format!("the network carried the latest calls of {}", self.remote.join(", "));
        let is_tested = !self.remote.is_empty() && self.remote.iter().all(has_succeeded);
        is_tested.then(|| Finding::new(Code::Reach, summary))
    }

    /// Adjusts the finding of a broken hop to the observed calls. The finding's status becomes
    /// unknown if the latest calls succeeded although they pass through that hop.
    fn revise(&self, broken: &mut Finding, seen: &Assessment) {
        let tls = self.settings.find(TLS_KEYS);
        let is_negotiation = ["ProtocolVersion", "HandshakeFailure", "incompatible"]
            .iter()
            .any(|alert| broken.summary.contains(alert));
        if broken.code.group() == Group::Certificate && is_negotiation {
            if tls.iter().any(|setting| setting.contains("TLS.Outgoing")) {
                broken.remedy.peer.clear();
            }
            broken.evidence = tls;
            broken.remedy.text = Code::TrafficTls.advice();
        }
        // Successful calls cannot disprove a fault at the source, proxy, upstream or DNS hop,
        // because a call that fails before it reaches the source's proxy is not counted.
        let is_observable = !matches!(
            broken.code.group(),
            Group::Source | Group::Proxy | Group::Upstream | Group::Dns
        );
        let has_failed = self.exchange.as_ref().is_some_and(Exchange::has_failed);
        if seen.is_succeeding_now() && seen.denial.is_none() && is_observable && !has_failed {
            broken.set_status(Status::Unknown);
            broken.evidence.push(
                "The latest calls succeeded all the same. They may precede the fault, or use open \
                 connections, retries or another route."
                    .to_owned(),
            );
        } else if seen.state == FlowState::Failing {
            *broken = seen.with_effect(std::mem::take(broken), self.now);
        }
        broken.evidence.extend(self.exchange.iter().map(|sent| format!("{sent}.")));
    }

    /// Returns the finding that every command has for the calls, revised by what this trace saw.
    fn verdict(&self, seen: &Assessment, earlier: &[Finding]) -> Finding {
        let mut finding = explain(seen, &self.destinations, &self.settings);
        let Some(cause) = seen.cause.filter(|_| !seen.is_about_endpoints()) else {
            finding.evidence.extend(seen.blind_spots());
            let listener =
                self.listener.iter().filter(|_| !seen.is_now() && self.exchange.is_none());
            finding.evidence.extend(listener.map(|address| {
                format!(
                    "If the source is calling now, its calls hang or miss the proxy at {address}."
                )
            }));
            return finding;
        };
        if finding.status != Status::Ok {
            finding = seen.with_effect(finding, self.now);
        }
        let witness = self.outbound.get(cause.flow).map(|(_, proxy)| format!("Seen by {proxy}."));
        finding.evidence.splice(..0, witness);
        let is_old = seen.last_call_age.is_some_and(|age| age > REPAIR_AGE);
        // Allow the trace to disprove failures that are mixed with successes, because they may come
        // from a caller that retried until its destination had started.
        let has_successes = seen.latest.failed() < seen.latest.calls;
        if (is_old || has_successes) && !seen.is_intermittent() && self.is_disproved(cause, earlier)
        {
            let is_unknown = finding.is_broken() && !has_successes;
            finding.set_status(if is_unknown { Status::Unknown } else { Status::Warning });
            finding.remedy = Remedy::default();
            finding = finding.fix(REPEAT);
            finding.evidence = vec!["That hop passes the checks of this trace now.".to_owned()];
        }
        if finding.is_broken() && self.has_recovered() {
            finding.set_status(Status::Unknown);
            finding = finding.evidence("No call has failed since the request.");
        }
        if is_old {
            finding = finding.evidence("No call was seen since.");
        }
        finding
    }

    /// Returns `true` if the trace's request succeeded, and came clearly after the last failure.
    fn has_recovered(&self) -> bool {
        let is_past = |flow: &Flow| {
            let age = flow.last_call_age.saturating_add(Duration::from_secs(1));
            flow.last_error.as_ref().is_none_or(|error| error.age > age)
        };
        self.exchange.as_ref().is_some_and(|sent| !sent.has_failed())
            && self.outbound.iter().all(|(flow, _)| is_past(flow))
    }

    /// Returns `true` if this trace has just passed the hop at which `cause` says that calls fail.
    fn is_disproved(&self, cause: Cause, earlier: &[Finding]) -> bool {
        let hop = match (cause.hop, cause.reason) {
            (Hop::Source, Reason::NoHealthyEndpoint)
                if self.settings.find(&["PassiveHealthCheck"]).is_empty() =>
            {
                Code::Reach
            }
            (Hop::Source, Reason::ConnectFailed) => Code::Certificate,
            (_, Reason::Denied) => Code::Intention,
            _ => return false,
        };
        earlier.iter().any(|finding| finding.code == hop)
    }
}

/// Replaces a mesh gateway's failure to reach a sidecar with the finding about a sidecar's
/// `bind_address`, if there is one. That finding was only a suspicion, and the failure confirms it.
fn confirm_bind_address(findings: &mut Vec<Finding>) {
    let is_effect = |it: &mut Finding| it.is_broken() && it.code == Code::GatewayCannotReach;
    if let Some(position) = findings.iter().position(|it| it.code == Code::SidecarBindAddress)
        && let Some(effect) = findings.pop_if(is_effect)
    {
        let mut cause = findings.remove(position).with_status(Status::Broken);
        cause.absorb("As a result", &effect);
        findings.push(cause);
    }
}
