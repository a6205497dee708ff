//! The last hop of a trace, in which the calls that proxies have observed decide the verdict.
//!
//! The earlier hops predict from configuration and probes. If one of them is broken and calls fail,
//! it is the cause. If none is, the failed calls are reported at the hop where they fail.

use std::time::Duration;

use model::mesh::traffic::{CURRENT_AGE, Flow, FlowState, Reason};

use super::{
    reasons::{self, REWRITE_ADVICE, REWRITE_KEYS, TLS_ADVICE, TLS_KEYS},
    request::Exchange,
    settings::Settings,
    trail::CallRequest,
};
use crate::{
    destination::{Facts, Subject},
    report::{Code, Finding, Group, Status},
    traffic::{Assessment, Cause, Hop, assess},
};

/// Time since the last failure after which a successful probe suggests that the fault was fixed.
const REPAIR_AGE: Duration = Duration::from_secs(5);
/// Codes of the findings that name only a suspected cause, each with the failure reasons that
/// confirm the suspicion.
const SUSPICIONS: &[(Code, &[Reason])] = &[
    (Code::IntentionL7, &[]),
    (Code::DestinationClosed, &[]),
    (Code::GatewayNotRelayed, &[]),
    (Code::UpstreamShortTimeout, &[]),
    (Code::UpstreamLowLimit, &[]),
    (Code::UpstreamTransparent, &[]),
    (Code::UpstreamProtocol, &[Reason::Protocol, Reason::InvalidRequest, Reason::Reset]),
    (Code::ExtensionOutbound, &[Reason::Extension, Reason::Other]),
    (Code::ExtensionInbound, &[Reason::Extension, Reason::Other]),
];

#[derive(Clone, Debug, Default)]
pub struct Evidence {
    /// The flows of the source's proxies, each with a description of its proxy.
    pub outbound: Vec<(Flow, String)>,
    /// The flows from the local mesh gateways to the destination, each with a description of its
    /// gateway.
    pub local_gateways: Vec<(Flow, String)>,
    /// The calls to a gateway that matched no service.
    pub unrouted: Vec<Flow>,
    /// Descriptions of the source's proxies that do not report their calls.
    pub unreported: Vec<String>,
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
}

/// Returns `true` if a mesh gateway could not forward the calls of `flow`. A gateway's other
/// failures are only effects of a fault at another hop.
pub fn is_not_forwarded(flow: &Flow) -> bool {
    matches!(
        flow.latest.main_reason(),
        Some(
            Reason::ConnectFailed
                | Reason::ConnectTimeout
                | Reason::NoRoute
                | Reason::NoHealthyEndpoint
        )
    )
}

/// Returns `true` if `finding` is about a probe whose connection was closed, or got no handshake,
/// for a reason that the probe cannot see.
pub fn is_unexplained(finding: &Finding) -> bool {
    matches!(finding.code, Code::DestinationClosed | Code::ReachNoHandshake)
}

impl Evidence {
    pub fn assess(&self) -> Assessment {
        let seen = assess(self.flows());
        // Ignore connections that the source's proxies did not report, because they are probably
        // the probes of traces and not real calls.
        let is_source_idle = self.listener.is_some()
            && self.unreported.is_empty()
            && seen.measured_at != Some(Hop::Source);
        let may_be_probes = !seen.is_http && seen.latest.failed_for(Reason::Canceled) == 0;
        if is_source_idle && may_be_probes { Assessment::default() } else { seen }
    }

    fn flows(&self) -> impl Iterator<Item = (Hop, &Flow)> {
        let later = self.destinations.iter().flat_map(|(_, facts)| facts.flows());
        let local = self.local_gateways.iter().map(|(flow, _)| (Hop::Gateway, flow));
        self.outbound.iter().map(|(flow, _)| (Hop::Source, flow)).chain(local).chain(later)
    }

    /// Explains why the flow at `position` in [`Self::flows`] fails for `reason`. Returns `None`
    /// for a flow of the source's own proxies.
    fn explain_inbound(&self, position: usize, reason: Reason) -> Option<Finding> {
        let position = position.checked_sub(self.outbound.len())?;
        if let Some((flow, gateway)) = self.local_gateways.get(position) {
            return Some(reasons::at_local_gateway(gateway, flow, reason));
        }
        let mut all = self.destinations.iter().flat_map(|(subject, facts)| {
            (0..facts.flows().count()).map(move |index| (subject, facts, index))
        });
        let (subject, facts, index) = all.nth(position.checked_sub(self.local_gateways.len())?)?;
        facts.explain(subject, index, reason)
    }

    /// Explains why the trace's probe was closed, if a gateway or a proxy of the destination has
    /// just reported an error that closes new connections.
    pub fn explain_probe(&self) -> Option<Finding> {
        self.flows().enumerate().find_map(|(position, (_, flow))| {
            let error = flow.last_error.as_ref().filter(|error| error.age <= REPAIR_AGE)?;
            let closes = error.reason == Reason::ConnectionLimit
                || (!flow.is_http
                    && matches!(
                        error.reason,
                        Reason::ConnectFailed | Reason::ConnectTimeout | Reason::Tls
                    ));
            self.explain_inbound(position, error.reason).filter(|_| closes)
        })
    }

    /// Returns `true` if a call has just failed and no proxy has reported the cause yet. The trace
    /// then waits for the next reports and reads them again.
    pub fn awaits_reason(&self) -> bool {
        let seen = self.assess();
        let Some(cause) = seen.cause else {
            return self.exchange.as_ref().is_some_and(Exchange::has_failed);
        };
        is_effect(cause) && seen.state == FlowState::Failing && seen.is_now()
    }

    /// Revises the findings of the earlier hops, and adds those about the calls.
    pub fn conclude(&self, request: &CallRequest, mut findings: Vec<Finding>) -> Vec<Finding> {
        let seen = self.assess();
        let is_explained = seen.status() == Status::Broken && !seen.cause.is_some_and(is_effect);
        // A canceled call does not explain a stalled handshake, because callers cancel as a result
        // of the stall.
        let is_behind = |cause: Cause| cause.hop != Hop::Source && cause.reason != Reason::Canceled;
        if is_explained && seen.cause.is_some_and(is_behind) {
            findings.pop_if(|last| is_unexplained(last));
        } else if findings.iter().any(is_unexplained)
            && let Some(cause) = self.explain_probe()
        {
            findings.retain(|finding| !is_unexplained(finding));
            findings.extend((Status::of(&findings) != Status::Broken).then_some(cause));
        }
        confirm_bind_address(&mut findings);
        if let Some(last) = findings.last_mut().filter(|last| last.is_broken()) {
            self.revise(last, &seen);
            return findings;
        }
        if let Some(untested) = findings.iter_mut().find(|it| it.code == Code::ReachOtherNode)
            && let Some(tested) = self.remote_network().filter(|_| seen.cause.is_none())
        {
            *untested = tested;
        }
        let mut verdict = match seen.cause {
            Some(cause) => self.failure(request, &seen, cause, &findings),
            None => {
                self.client_errors(&seen).unwrap_or_else(|| self.without_failure(request, &seen))
            }
        };
        // Drop the suspected causes once the observed calls show the real one. Keep them if this
        // trace has disproved the failures, in which case the verdict is not broken.
        if let Some(cause) = seen.cause.filter(|_| is_explained && verdict.is_broken()) {
            findings.retain(|finding| {
                let suspicion = SUSPICIONS.iter().find(|(code, _)| *code == finding.code);
                if suspicion.is_some_and(|(_, reasons)| reasons.contains(&cause.reason)) {
                    verdict.details.push(format!("Note that {}.", finding.summary));
                }
                suspicion.is_none()
            });
        }
        let mut added = Vec::from_iter(self.unreported());
        added.extend(self.unrouted(&seen));
        match self.exchange.as_ref().map(|it| it.finding(&self.settings)) {
            // The operator asked for this request, so its failure breaks the verdict even if most
            // other calls succeed.
            Some(sent) if sent.is_broken() && seen.cause.is_some() && seen.is_now() => {
                verdict.set_status(Status::Broken);
                verdict.details.insert(0, format!("{}.", sent.summary));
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

    /// Reports the network from the source's proxies on other machines as OK, if the current calls
    /// of each of those proxies succeed.
    fn remote_network(&self) -> Option<Finding> {
        let has_succeeded = |proxy: &String| {
            self.outbound.iter().any(|(flow, name)| {
                name == proxy
                    && flow.state() == FlowState::Succeeding
                    && flow.last_call_age <= CURRENT_AGE
            })
        };
        let proxies = match &self.remote[..] {
            [] => return None,
            [only] => only.clone(),
            all => format!("the {} proxies on other nodes", all.len()),
        };
        let summary = format!("the network carried the latest calls of {proxies}");
        self.remote.iter().all(has_succeeded).then(|| Finding::new(Code::Reach, summary))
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
                broken.actor.clear();
            }
            broken.details = tls;
            broken.details.push(TLS_ADVICE.to_owned());
        }
        // Successful calls cannot disprove a fault at the source, proxy, upstream or DNS hop,
        // because a call that fails before it reaches the source's proxy is not counted.
        let is_observable = !matches!(
            broken.code.group(),
            Group::Source | Group::Proxy | Group::Upstream | Group::Dns
        );
        let has_failed = self.exchange.as_ref().is_some_and(Exchange::has_failed);
        if seen.is_succeeding_now() && is_observable && !has_failed {
            broken.set_status(Status::Unknown);
            broken.details.push(
                "The latest calls succeeded all the same. They may precede the fault, or use open \
                 connections, retries or another route."
                    .to_owned(),
            );
        } else if seen.state == FlowState::Failing {
            broken.details.extend(count_failures(seen));
        }
        broken.details.extend(self.exchange.iter().map(|sent| format!("{sent}.")));
    }

    fn failure(
        &self,
        request: &CallRequest,
        seen: &Assessment,
        cause: Cause,
        earlier: &[Finding],
    ) -> Finding {
        let mut finding =
            Finding::new(Code::TrafficFailing, seen.summary()).with_status(seen.status());
        if let Some(found) = self.explain_inbound(cause.flow, cause.reason) {
            finding = found.with_status(finding.status);
            finding.details.splice(..0, count_failures(seen));
        } else if cause.hop == Hop::Source || cause.reason == Reason::Application {
            finding.details.extend(self.last_error(cause));
            finding = reasons::explain(finding, cause.reason, &self.settings);
        } else {
            finding = finding.actor(&*request.destination.peer).detail("See that proxy's log.");
        }
        if cause.hop != Hop::Source && cause.reason == Reason::InvalidRequest {
            finding.details.extend(self.settings.find(&["Protocol"]));
        }
        if cause.reason == Reason::Application {
            finding.details.extend(self.settings.find(REWRITE_KEYS));
        }
        let is_old = seen.last_call_age.is_some_and(|age| age > REPAIR_AGE);
        // Allow the trace to disprove failures that are mixed with successes, because they may come
        // from a caller that retried until its destination had started.
        let has_successes = seen.latest.failed() < seen.latest.calls;
        if (is_old || has_successes) && self.is_disproved(cause, earlier) {
            let is_unknown = finding.is_broken() && !has_successes;
            finding.set_status(if is_unknown { Status::Unknown } else { Status::Warning });
            finding.commands.clear();
            finding.details = Vec::from_iter(self.last_error(cause));
            finding.details.push("That hop passes the checks of this trace now.".to_owned());
        }
        if finding.is_broken() && self.has_recovered() {
            finding.set_status(Status::Unknown);
            finding = finding.detail("No call has failed since the request. Repeat the trace.");
        }
        if is_old {
            finding = finding.detail("No call was seen since. Make one, or send one with -path.");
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

    fn last_error(&self, cause: Cause) -> Option<String> {
        let (flow, proxy) = self.outbound.get(cause.flow)?;
        let error = flow.last_error.as_ref().filter(|error| error.reason == cause.reason)?;
        let part = |prefix: &str, text: &str| match text {
            "" => String::new(),
            text => format!("{prefix}{text}"),
        };
        let endpoint = part(", with endpoint ", &error.endpoint);
        Some(format!("Seen by {proxy}{endpoint}{}.", part(": ", &error.detail)))
    }

    fn without_failure(&self, request: &CallRequest, seen: &Assessment) -> Finding {
        let pair = format!("from {} to {}", request.source_target(), request.destination);
        let mut finding = if seen.state == FlowState::Idle {
            Finding::new(Code::TrafficIdle, format!("no recent calls {pair} were seen"))
        } else {
            let latency = seen.latency.map(|it| Duration::from_micros(it.p95.into()));
            let latency = latency.map(|it| format!(", p95 {it:.1?}")).unwrap_or_default();
            Finding::new(Code::Traffic, format!("{} ({:.1}/s{latency})", seen.summary(), seen.rate))
        };
        if let Some(reason) = seen.recent.main_reason() {
            let failed = seen.recent.failed();
            let calls = seen.recent.calls;
            finding = finding
                .detail(format!("{failed} of the last minute's {calls} calls failed ({reason})."));
        }
        let listener = self
            .listener
            .iter()
            .filter(|_| !seen.is_now() && self.exchange.is_none() && self.unrouted.is_empty());
        finding.details.extend(listener.map(|address| {
            format!("If the source is calling now, its calls hang or miss the proxy at {address}.")
        }));
        finding
    }

    /// Reports that most requests get a 4xx status. Applications also send those in normal use, so
    /// this is a warning, or inconclusive if a route rewrites the requests.
    fn client_errors(&self, seen: &Assessment) -> Option<Finding> {
        let summary = seen.has_mostly_client_errors().then(|| seen.summary())?;
        let details = self.settings.find(REWRITE_KEYS);
        let (status, advice) = if details.is_empty() {
            (
                Status::Warning,
                "The mesh delivers them. Check their paths and credentials, and that \
                the destination's port is that of the right application.",
            )
        } else {
            (Status::Unknown, REWRITE_ADVICE)
        };
        Some(
            Finding {
                details,
                ..Finding::new(Code::TrafficClientErrors, summary).with_status(status)
            }
            .detail(advice),
        )
    }

    fn unreported(&self) -> Option<Finding> {
        let summary = format!("{} does not report its calls", self.unreported.first()?);
        Some(Finding::new(Code::TrafficUnreported, summary).detail(
            "Calls may fail unnoticed. Unless its config sets report_traffic = false, upgrade the \
             agents and restart the proxy. Test a request with -path.",
        ))
    }

    fn unrouted(&self, routed: &Assessment) -> Option<Finding> {
        let seen = assess(self.unrouted.iter().map(|flow| (Hop::Source, flow)));
        let cause = seen.cause.filter(|_| seen.state == FlowState::Failing)?;
        // Any client can send a gateway calls that match no route, so report them only if no routed
        // call is current or more recent.
        if routed.is_now() || routed.last_call_age.is_some_and(|it| Some(it) < seen.last_call_age) {
            return None;
        }
        let summary = format!("calls to the gateway reach no service: {}", cause.describe());
        let finding = Finding::new(Code::TrafficFailing, summary).with_status(Status::Unknown);
        Some(reasons::explain(finding, cause.reason, &self.settings))
    }
}

/// Returns `true` if `cause` is only a symptom, at the source's proxy, of a failure at a later hop.
fn is_effect(cause: Cause) -> bool {
    cause.hop == Hop::Source && matches!(cause.reason, Reason::ErrorResponse | Reason::Reset)
}

/// Replaces a mesh gateway's failure to reach a sidecar with the finding about a sidecar's
/// `bind_address`, if there is one. That finding was only a suspicion, and the failure confirms it.
fn confirm_bind_address(findings: &mut Vec<Finding>) {
    let is_effect = |it: &mut Finding| it.is_broken() && it.code == Code::GatewayCannotReach;
    if let Some(position) = findings.iter().position(|it| it.code == Code::SidecarBindAddress)
        && let Some(effect) = findings.pop_if(is_effect)
    {
        let cause = findings.remove(position).with_status(Status::Broken);
        findings.push(cause.detail(format!("Effect: {}.", effect.summary)));
    }
}

fn count_failures(seen: &Assessment) -> Option<String> {
    let failed = seen.latest.failed();
    (failed > 0).then(|| format!("{failed} of the latest {} calls failed.", seen.latest.calls))
}
