//! Words a proxy's status as findings.

use std::cmp::Reverse;

use model::{
    Elapsed, Timestamp,
    mesh::proxy_status::{ConfigState, LeafValidity, ProxyStatus},
};
use serde::{Deserialize, Serialize};

use crate::report::{Finding, Status};

/// A leaf certificate is renewed by 90% of its lifetime, so it is overdue with a twentieth left.
const OVERDUE_DIVISOR: i64 = 20;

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
    /// Arguments of `consul connect envoy` and `consul connect proxy`.
    pub(super) start_arguments: String,
}

/// Returns the time from `earlier` to `later`, or zero if they are reversed.
pub(super) fn between(earlier: Timestamp, later: Timestamp) -> Elapsed {
    Elapsed(u64::try_from(later.0.saturating_sub(earlier.0) / 1_000_000).unwrap_or(0))
}

pub(super) fn judge(facts: &Facts<'_>, now: Timestamp) -> Vec<Finding> {
    let Some(status) = facts.last_report.filter(|_| facts.silence.is_none()) else {
        return vec![silence(facts)];
    };
    let mut findings = vec![configuration(facts, status)];
    findings.extend(status.leaf.and_then(|leaf| leaf_expiry(facts.subject, leaf, now)));
    if !status.warnings.is_empty() {
        let summary = format!("{} ignores some of its settings", facts.subject);
        let finding = Finding::warning("proxy.unsupported", summary);
        findings.push(Finding { details: status.warnings.clone(), ..finding });
    }
    findings.sort_by_key(|finding| Reverse(finding.status.severity()));
    findings
}

fn silence(facts: &Facts<'_>) -> Finding {
    let (code, cause, advice) = match facts.silence {
        Some(Silence::AgentFailed) => (
            "proxy.agent-failed",
            "its agent has failed",
            "Start the agent on that node. Until then, the proxy gets no updates.",
        ),
        Some(Silence::Expired) => (
            "proxy.silent",
            "its agent has stopped reporting",
            "Check that the agent reaches the leader, and that its agent token has node:write.",
        ),
        Some(Silence::NotReported) | None => (
            "proxy.unreported",
            "no agent has reported it",
            "The node needs an agent of this release whose agent token has node:write. After all \
             servers have restarted, reports arrive within a minute.",
        ),
    };
    let summary = format!("the status of {} is unknown: {cause}", facts.subject);
    let last = facts.last_report.zip(facts.age);
    let last = last.map(|(last, age)| format!("Last reported {age} ago: {}.", last.state));
    Finding { details: last.into_iter().collect(), ..Finding::unknown(code, summary) }
        .detail(advice)
}

fn configuration(facts: &Facts<'_>, status: &ProxyStatus) -> Finding {
    let Facts { subject, start_arguments, .. } = facts;
    let program = if status.is_built_in() { "proxy" } else { "envoy" };
    let start = format!("Start it on that node: consul connect {program} {start_arguments}");
    let severity = if status.problem_is_critical { Status::Broken } else { Status::Warning };
    let new =
        |status, code: &str, text: &str| Finding::new(status, code, format!("{subject} {text}"));
    let mut finding = match status.state {
        ConfigState::NeverConnected if facts.passes_checks => {
            new(Status::Unknown, "proxy.unmanaged", "passes its checks, but is not connected")
                .detail("It gets its configuration elsewhere, or another program has its port.")
        }
        ConfigState::NeverConnected => {
            new(Status::Broken, "proxy.never-connected", "has never connected to its agent")
                .detail(start)
                .detail("If it runs, see its log: its token needs service:write on its service.")
        }
        ConfigState::Disconnected => {
            new(Status::Broken, "proxy.disconnected", "is disconnected from its agent")
                .detail("It has stopped, or runs without updates.")
                .detail(start)
        }
        ConfigState::Denied => new(Status::Broken, "proxy.token-rejected", "has a rejected token"),
        ConfigState::Rejected => new(severity, "proxy.rejected", "rejected its configuration"),
        ConfigState::Unresponsive => {
            new(Status::Broken, "proxy.unresponsive", "does not acknowledge its configuration")
        }
        _ if status.problem.is_some() => {
            new(severity, "proxy.closed", "cannot serve a part of its configuration")
        }
        ConfigState::Pending => {
            new(Status::Unknown, "proxy.pending", "has yet to apply its latest configuration")
                .detail("If this lasts, see the logs of the proxy and of its agent.")
        }
        ConfigState::Unconfirmed => {
            new(Status::Unknown, "proxy.unconfirmed", "does not confirm its configuration")
                .detail("Restart it with the same release as its agent.")
        }
        ConfigState::Current => new(
            Status::Ok,
            "proxy",
            &format!("runs its current configuration ({})", status.software),
        ),
    };
    let rejection =
        status.last_rejection.as_ref().filter(|_| status.state == ConfigState::Rejected);
    if let Some(cause) = status.problem.as_ref().or_else(|| rejection.map(|one| &one.message)) {
        finding.details.insert(0, cause.clone());
    }
    finding
}

fn leaf_expiry(subject: &str, leaf: LeafValidity, now: Timestamp) -> Option<Finding> {
    let LeafValidity { valid_after, valid_before } = leaf;
    let remaining = valid_before.0.saturating_sub(now.0);
    let finding = if remaining <= 0 {
        let ago = between(valid_before, now);
        let summary = format!("the leaf certificate of {subject} expired {ago} ago");
        Finding::broken("proxy.leaf-expired", summary)
    } else if remaining < valid_before.0.saturating_sub(valid_after.0) / OVERDUE_DIVISOR {
        let left = between(now, valid_before);
        let summary = format!("the leaf certificate of {subject} expires in {left}");
        Finding::warning("proxy.leaf-expiring", summary)
    } else {
        return None;
    };
    Some(
        finding.detail("A connected proxy gets a new one. The agent's log gives the cause if not."),
    )
}
