//! Converts a proxy's status to findings.

use std::cmp::Reverse;

use mesh::plan::UpstreamError;
use model::{
    Elapsed, Timestamp,
    mesh::proxy_status::{ConfigState, LeafValidity, ProxyStatus},
    tenancy::DEFAULT,
};
use serde::{Deserialize, Serialize};
use syntax::shell::quoted;

use super::cause::{Cause, lacks_listener_permission};
use crate::{
    commands::{Command, Scope},
    report::{Code, Finding, Remedy, Status},
};

/// Divisor of a leaf certificate's lifetime that gives the remaining time below which its renewal
/// is overdue. Renewal normally happens while at least a tenth of the lifetime is left.
const OVERDUE_DIVISOR: i64 = 20;
const HOST_GATEWAY_ADVICE: &str = "If `consul cluster init` or `join` set it up, repeat that \
    command or run `sudo systemctl restart consul-gateway`, which starts it with the saved token \
    and HTTP proxy. Otherwise start it by hand, with HTTPS_PROXY if it needs a proxy.";
const ENVOY_ADVICE: &str = "Start it on that node, with -grpc-addr unless the gRPC port is 8502, \
    and with -admin-bind if another Envoy runs there.";
const DATAPLANE_ADVICE: &str = "If this lasts for a minute, see the log of its consul-dataplane, \
    which must reach the servers' gRPC port.";

/// Reason that a proxy's present status is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Silence {
    /// Gossip reports the proxy's agent as failed.
    AgentFailed,
    /// The agent has not repeated its report in time.
    Expired,
    NotReported,
}

pub(super) struct Facts<'a> {
    /// The proxy's name in a sentence.
    pub(super) subject: &'a str,
    pub(super) last_report: Option<&'a ProxyStatus>,
    pub(super) silence: Option<Silence>,
    pub(super) age: Option<Elapsed>,
    pub(super) passes_checks: bool,
    pub(super) id: &'a str,
    /// Empty if only the proxy's ID and status are known.
    pub(super) node: &'a str,
    pub(super) scope: Scope<'a>,
    /// A kind such as `mesh`, or empty for a sidecar.
    pub(super) gateway: &'a str,
    pub(super) is_agentless: bool,
    /// The service that a sidecar represents, or a gateway's own name.
    pub(super) service: &'a str,
    pub(super) token_commands: &'a dyn Fn() -> Remedy,
}

/// Returns the time from `earlier` to `later`, or zero if they are reversed.
pub(super) fn between(earlier: Timestamp, later: Timestamp) -> Elapsed {
    Elapsed(u64::try_from(later.0.saturating_sub(earlier.0) / 1_000_000).unwrap_or(0))
}

pub(super) fn evaluate(facts: &Facts<'_>, now: Timestamp) -> Vec<Finding> {
    let Some(status) = facts.last_report.filter(|_| facts.silence.is_none()) else {
        return vec![silence(facts)];
    };
    let mut findings = vec![explained_configuration(facts, status)];
    findings.extend(status.leaf.and_then(|leaf| leaf_expiry(facts.subject, leaf, now)));
    let is_new = |warning: &&String| {
        status.problem.as_ref() != Some(*warning) && !findings[0].evidence.contains(warning)
    };
    // A status carries its warnings as text.
    let no_peering = UpstreamError::UnknownPeer.to_string();
    let (without_peering, warnings): (Vec<String>, Vec<String>) =
        status.warnings.iter().filter(is_new).cloned().partition(|it| it.ends_with(&no_peering));
    if !without_peering.is_empty() {
        let summary = format!("{} refers to a peer that has no peering", facts.subject);
        let finding = Finding::new(Code::ProxyUnsupported, summary).evidence_lines(without_peering);
        let advice = "Create the peering, or correct the peer's name. The proxy needs no restart.";
        findings.push(finding.fix(advice));
    }
    if !warnings.is_empty() {
        let summary = format!("{} has settings that do not take effect", facts.subject);
        let finding = Finding::new(Code::ProxyUnsupported, summary);
        findings.push(finding.evidence_lines(warnings));
    }
    if !status.hidden_upstreams.is_empty() {
        let hidden = status.hidden_upstreams.join(", ");
        let summary = format!("the token of {} may not read {hidden}", facts.subject);
        findings.push(Finding::new(Code::ProxyUpstreamHidden, summary));
    }
    findings.sort_by_key(|finding| Reverse(finding.status.severity()));
    findings
}

fn silence(facts: &Facts<'_>) -> Finding {
    let (code, cause) = match (facts.silence, facts.is_agentless) {
        (Some(Silence::AgentFailed), _) => (Code::ProxyAgentFailed, "its agent has failed"),
        (Some(Silence::Expired), true) => (Code::ProxySilent, "its server has stopped reporting"),
        (Some(Silence::Expired), false) => (Code::ProxySilent, "its agent has stopped reporting"),
        (_, true) => (Code::ProxyUnreported, "no server has reported a stream from it"),
        (_, false) => (Code::ProxyUnreported, "no agent has reported it"),
    };
    let summary = format!("the status of {} is unknown: {cause}", facts.subject);
    let last = facts.last_report.zip(facts.age);
    let last = last.map(|(last, age)| format!("Last reported {age} ago: {}.", last.state));
    advise(facts, Finding::new(code, summary).evidence_lines(last))
}

/// Names the node of the proxy's agent, or replaces the table's remedy if it has no agent.
fn advise(facts: &Facts<'_>, finding: Finding) -> Finding {
    if facts.is_agentless { finding.fix(DATAPLANE_ADVICE) } else { finding.on_host(facts.node) }
}

/// Evaluates the configuration, and adds the remedy for the cause of its failure.
fn explained_configuration(facts: &Facts<'_>, status: &ProxyStatus) -> Finding {
    let mut finding = configuration(facts, status);
    // Name no cause for a proxy that another agent configures, because it may work even if this
    // agent has denied its stream.
    let Some(cause) = Cause::of(status).filter(|_| finding.code != Code::ProxyUnmanaged) else {
        return finding;
    };
    if let Some(defect) = cause.token_defect(facts.service) {
        let subject = facts.subject;
        if lacks_listener_permission(status) {
            let summary = format!("{subject} opens no listener: its token {defect}");
            finding = Finding::new(Code::ProxyTokenInsufficient, summary);
            finding.evidence.clone_from(&status.warnings);
        } else if facts.is_agentless {
            return finding.evidence(format!("The token of the latest stream {defect}."));
        } else if matches!(status.state, ConfigState::NeverConnected | ConfigState::Disconnected) {
            let summary = format!("{subject} gets no configuration: its token {defect}");
            finding = Finding::new(Code::ProxyTokenRejected, summary);
        }
        if cause.is_token() {
            finding.remedy = (facts.token_commands)();
        }
    }
    finding.fix(cause.advice())
}

/// Adds the remedy for a proxy that is not running.
fn start(facts: &Facts<'_>, status: &ProxyStatus, finding: Finding) -> Finding {
    let Facts { id, node, scope, gateway, service, .. } = *facts;
    if facts.is_agentless {
        return advise(facts, finding);
    }
    // A restarted agent does not know what a proxy ran, and Envoy would carry no tunnel.
    let may_be_built_in = status.is_built_in() || status.software.is_empty();
    let is_envoy = if gateway == "mesh" { !may_be_built_in } else { !status.is_built_in() };
    let advice = match gateway {
        "mesh" if may_be_built_in => HOST_GATEWAY_ADVICE.to_owned(),
        "" if may_be_built_in && !node.is_empty() => {
            let unit = quoted(&match scope.namespace {
                None | Some("" | DEFAULT) => format!("consul-proxy@{service}"),
                Some(namespace) => format!("consul-proxy@{namespace}.{service}"),
            });
            format!(
                "Start it on that node, with `sudo systemctl restart {unit}` if it is installed \
                 as a unit, and otherwise by hand."
            )
        }
        _ if is_envoy => ENVOY_ADVICE.to_owned(),
        _ => "Start it on that node.".to_owned(),
    };
    finding.fix(advice).on_host(node).command(Command::StartProxy { scope, id, gateway, is_envoy })
}

fn configuration(facts: &Facts<'_>, status: &ProxyStatus) -> Finding {
    let subject = facts.subject;
    let severity = if status.problem_is_critical { Status::Broken } else { Status::Warning };
    let new = |code: Code, text: &str| Finding::new(code, format!("{subject} {text}"));
    let mut finding = match status.state {
        _ if Cause::of(status) == Some(Cause::NoCertificate) => {
            new(Code::ProxyNoCertificate, "runs, but waits for its certificate")
        }
        ConfigState::NeverConnected if facts.passes_checks => {
            new(Code::ProxyUnmanaged, "passes its checks, but is not connected").on_host(facts.node)
        }
        ConfigState::NeverConnected => {
            start(facts, status, new(Code::ProxyNeverConnected, "has never connected to its agent"))
        }
        ConfigState::Disconnected if facts.is_agentless => {
            advise(facts, new(Code::ProxyDisconnected, "is disconnected from the servers"))
        }
        ConfigState::Denied if facts.is_agentless => {
            new(Code::ProxyTokenRejected, "has a rejected token")
                .fix("consul-dataplane logs in only when it starts, so restart it.")
        }
        ConfigState::Disconnected => {
            start(facts, status, new(Code::ProxyDisconnected, "is disconnected from its agent"))
                .evidence(if status.stopped {
                    "It was told to stop. If its application still makes calls, they fail unseen. \
                     For a longer stop, enable maintenance or deregister it."
                } else {
                    "It has stopped, or runs without updates."
                })
        }
        ConfigState::Denied => new(Code::ProxyTokenRejected, "has a rejected token"),
        // The built-in proxy rejects only a listener that it cannot open, which has no check.
        ConfigState::Rejected if status.is_built_in() => {
            let errors = status.last_rejection.iter().map(|one| one.message.clone());
            return new(Code::ProxyRejected, "cannot listen")
                .evidence_lines(errors)
                .on_host(facts.node);
        }
        ConfigState::Rejected => {
            // A rejected listener fails the calls to its upstream, so report it as broken although
            // the proxy's health check only warns.
            let is_listener = status.last_rejection.iter().any(|it| it.resource_type == "Listener");
            let severity = if is_listener { Status::Broken } else { severity };
            new(Code::ProxyRejected, "rejected its configuration").with_status(severity)
        }
        ConfigState::Unresponsive => {
            new(Code::ProxyUnresponsive, "does not acknowledge its configuration")
                .on_host(facts.node)
        }
        _ if status.problem.is_some() => {
            new(Code::ProxyClosed, "cannot serve a part of its configuration").with_status(severity)
        }
        ConfigState::Pending => {
            advise(facts, new(Code::ProxyPending, "may not run its latest configuration"))
        }
        ConfigState::Unconfirmed => {
            new(Code::ProxyUnconfirmed, "does not confirm its configuration")
        }
        ConfigState::Current => {
            new(Code::Proxy, &format!("runs its current configuration ({})", status.software))
        }
    };
    let rejection =
        status.last_rejection.as_ref().filter(|_| status.state == ConfigState::Rejected);
    if let Some(cause) = status.problem.as_ref().or_else(|| rejection.map(|one| &one.message)) {
        finding.evidence.insert(0, cause.clone());
    }
    finding.evidence.extend(status.awaited_leaf.iter().map(|error| format!("Last error: {error}")));
    if let Some(server) = &status.server {
        let verb = if status.connected { "is" } else { "was last" };
        finding =
            finding.evidence(format!("It has no agent, and {verb} configured by server {server}."));
    }
    if let Some(end) = status.draining_until {
        finding = finding.evidence(format!(
            "It is draining after a denial, a host's removal or a changed extension: open \
             connections can keep their access until {end}."
        ));
    }
    if status.withdrawn.is_some() {
        finding = finding.evidence(
            "Its agent has removed it from the catalog, because the token that registered it is \
             rejected. Register it again with a valid token.",
        );
    }
    finding
}

fn leaf_expiry(subject: &str, leaf: LeafValidity, now: Timestamp) -> Option<Finding> {
    let LeafValidity { valid_after, valid_before } = leaf;
    let remaining = valid_before.0.saturating_sub(now.0);
    Some(if remaining <= 0 {
        let ago = between(valid_before, now);
        let summary = format!("the leaf certificate of {subject} expired {ago} ago");
        Finding::new(Code::ProxyLeafExpired, summary)
    } else if remaining < valid_before.0.saturating_sub(valid_after.0) / OVERDUE_DIVISOR {
        let left = between(now, valid_before);
        let summary = format!("the leaf certificate of {subject} expires in {left}");
        Finding::new(Code::ProxyLeafExpiring, summary)
    } else {
        return None;
    })
}

#[cfg(test)]
mod tests {
    use model::mesh::proxy_status::LastRejection;

    use super::*;

    const NOW: Timestamp = Timestamp::from_millis(1_000_000);

    fn facts(status: &ProxyStatus) -> Facts<'_> {
        Facts {
            subject: "sidecar p",
            last_report: Some(status),
            silence: None,
            age: Some(Elapsed(90_000)),
            passes_checks: false,
            id: "p",
            node: "n1",
            scope: Scope::new("default", "shop"),
            gateway: "",
            is_agentless: false,
            service: "web",
            token_commands: &Remedy::default,
        }
    }

    fn in_state(state: ConfigState) -> ProxyStatus {
        ProxyStatus { state, software: "envoy 1.40.0".into(), ..ProxyStatus::default() }
    }

    fn worst(status: &ProxyStatus) -> (Status, String) {
        let finding = evaluate(&facts(status), NOW).swap_remove(0);
        (finding.status, finding.code.to_string())
    }

    #[test]
    fn only_a_current_proxy_is_ok() {
        for (state, status, code) in [
            (ConfigState::Current, Status::Ok, "proxy"),
            (ConfigState::NeverConnected, Status::Broken, "proxy.never-connected"),
            (ConfigState::Disconnected, Status::Broken, "proxy.disconnected"),
            (ConfigState::Denied, Status::Broken, "proxy.token-rejected"),
            (ConfigState::Rejected, Status::Warning, "proxy.rejected"),
            (ConfigState::Unresponsive, Status::Broken, "proxy.unresponsive"),
            (ConfigState::Pending, Status::Unknown, "proxy.pending"),
            (ConfigState::Unconfirmed, Status::Unknown, "proxy.unconfirmed"),
        ] {
            assert_eq!(worst(&in_state(state)), (status, code.into()));
        }
        let problem = Some("listener closes connections".into());
        let closed =
            ProxyStatus { problem, problem_is_critical: true, ..in_state(ConfigState::Current) };
        assert_eq!(worst(&closed), (Status::Broken, "proxy.closed".into()));
    }

    #[test]
    fn proxy_that_waits_for_its_certificate_is_not_started_again() {
        let awaited_leaf = Some("Vault is sealed".into());
        let status = ProxyStatus { awaited_leaf, ..ProxyStatus::default() };
        assert_eq!(worst(&status), (Status::Broken, "proxy.no-certificate".into()));
        let text = evaluate(&facts(&status), NOW)[0].details().concat();
        assert!(text.contains("Vault is sealed") && !text.contains("Start it"), "{text}");
    }

    #[test]
    fn a_warning_that_is_also_the_problem_is_printed_once() {
        let problem = Some("closed".into());
        let warnings = vec!["closed".into(), "other".into()];
        let status = ProxyStatus { problem, warnings, ..in_state(ConfigState::Current) };
        let findings = evaluate(&facts(&status), NOW).into_iter();
        let [closed, other] = [Code::ProxyClosed, Code::ProxyUnsupported].map(|it| it.advice());
        let details: Vec<_> = findings.flat_map(|one| one.details()).collect();
        assert_eq!(details, ["closed", closed.as_str(), "other", other.as_str()]);
    }

    #[test]
    fn missing_peering_is_not_blamed_on_the_proxy() {
        let warnings = vec![format!("db at peer east: {}", UpstreamError::UnknownPeer)];
        let status = ProxyStatus { warnings, ..in_state(ConfigState::Current) };
        let findings = evaluate(&facts(&status), NOW);
        assert_eq!(findings.len(), 2);
        assert!(findings[0].advice().unwrap().starts_with("Create the peering"), "{findings:?}");
    }

    #[test]
    fn last_report_of_a_silent_agent_is_not_trusted() {
        let status = in_state(ConfigState::Current);
        for silence in [Silence::AgentFailed, Silence::Expired] {
            let findings = evaluate(&Facts { silence: Some(silence), ..facts(&status) }, NOW);
            assert_eq!(Status::of(&findings), Status::Unknown);
            assert_eq!(findings[0].evidence[0], "Last reported 1 min 30 s ago: current.");
        }
    }

    #[test]
    fn stopped_sidecar_is_started_by_its_unit_on_its_host() {
        let status =
            ProxyStatus { software: "built-in 1.0".into(), ..in_state(ConfigState::Disconnected) };
        let remedy = evaluate(&facts(&status), NOW).swap_remove(0).remedy;
        assert!(remedy.text.contains("consul-proxy@shop.web") && remedy.host == "n1", "{remedy:?}");
        assert_eq!(
            remedy.commands(),
            ["consul connect proxy -proxy-id p -partition=default -namespace=shop"]
        );
    }

    #[test]
    fn stopped_gateway_is_started_as_it_was_set_up() {
        for (state, software, is_envoy) in [
            (ConfigState::NeverConnected, "", false),
            (ConfigState::Disconnected, "built-in 1.0", false),
            (ConfigState::Disconnected, "envoy 1.40.0", true),
        ] {
            let status = ProxyStatus { software: software.into(), ..in_state(state) };
            let facts = Facts { gateway: "mesh", ..facts(&status) };
            let text = format!("{:?}", evaluate(&facts, NOW)[0].remedy);
            assert_eq!(text.contains("connect envoy"), is_envoy, "{text}");
            assert_eq!(text.contains("cluster init") && text.contains("HTTPS_PROXY"), !is_envoy);
        }
    }

    #[test]
    fn advice_for_a_dataplane_needs_no_agent() {
        for state in [ConfigState::Disconnected, ConfigState::Denied, ConfigState::Pending] {
            for silence in [None, Some(Silence::Expired), Some(Silence::NotReported)] {
                let status = in_state(state);
                let facts = Facts { silence, is_agentless: true, ..facts(&status) };
                let text = format!("{:?}", evaluate(&facts, NOW));
                assert!(text.contains("consul-dataplane") && !text.contains("agent"), "{text}");
            }
        }
    }

    #[test]
    fn rejection_is_a_finding_only_while_it_lasts() {
        let rejection =
            LastRejection { at: NOW, resource_type: "Listener".into(), message: "in use".into() };
        let mut status =
            ProxyStatus { last_rejection: Some(rejection), ..in_state(ConfigState::Current) };
        assert_eq!(worst(&status).0, Status::Ok);
        (status.state, status.software) = (ConfigState::Rejected, "built-in 1.0".into());
        let findings = evaluate(&facts(&status), NOW);
        assert!(findings[0].is_broken() && findings[0].evidence[0] == "in use");
    }

    #[test]
    fn leaf_certificate_is_reported_once_its_renewal_is_overdue() {
        let code = |valid_before| {
            let valid_before = Timestamp::from_millis(valid_before);
            let leaf = Some(LeafValidity { valid_after: Timestamp(0), valid_before });
            worst(&ProxyStatus { leaf, ..in_state(ConfigState::Current) }).1
        };
        let codes = [1_111_000, 1_010_000, 1_000_000].map(code);
        assert_eq!(codes, ["proxy", "proxy.leaf-expiring", "proxy.leaf-expired"]);
    }
}
