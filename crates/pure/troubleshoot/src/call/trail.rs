//! The request for a trace, the findings along its path, and its report.

use model::{Str, intention::Service};
use serde::{Deserialize, Serialize};

use super::{request::RequestPath, route, target::Target};
use crate::report::{Code, Finding, Group, Status};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallRequest {
    pub source: Service,
    /// The peer in which the source runs. If set, only the destination's hops can be checked.
    pub source_peer: Str,
    pub destination: Target,
    /// The port that the call names, in lowercase.
    pub port: Option<Str>,
    /// Restricts the source to its instances on one node. Empty for all nodes.
    pub node: Str,
    /// Set for a source that resolves the destination by DNS and connects without a sidecar.
    pub uses_dns: bool,
    /// The path of a GET request to send as the source.
    pub path: Option<RequestPath>,
}

impl CallRequest {
    /// Creates a request for a call through the mesh, from every instance of the source.
    pub fn new(source: Service, destination: Target) -> Self {
        let source_peer = Str::default();
        let node = Str::default();
        Self { source, source_peer, destination, port: None, node, uses_dns: false, path: None }
    }

    pub fn source_target(&self) -> Target {
        Target { peer: self.source_peer.clone().into(), service: self.source.clone() }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CallReport {
    pub source: String,
    pub destination: String,
    /// The port whose calls the findings describe. Release 0.6.0 ignores a request's port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    pub status: Status,
    /// In the order of the path. Only the last can be broken.
    pub findings: Vec<Finding>,
}

impl CallReport {
    /// Returns the first of the worst reports about the ports of one pair, with the status of the
    /// other ports in its first finding.
    pub fn worst(mut reports: Vec<Self>) -> Option<Self> {
        reports.sort_by_key(|it| std::cmp::Reverse(it.status.severity()));
        let mut reports = reports.into_iter();
        let mut worst = reports.next()?;
        let name = |report: &Self| {
            report
                .port
                .as_ref()
                .map_or_else(|| "the default port".into(), |it| format!("port {it}"))
        };
        let others: Vec<String> =
            reports.map(|it| format!("{} is {}", name(&it), it.status)).collect();
        if !others.is_empty() {
            let summary = format!("this trace is of {}; {}", name(&worst), others.join(", "));
            let finding = Finding::new(Code::Upstream, summary).evidence("Select one with -port.");
            worst.findings.insert(0, finding);
        }
        Some(worst)
    }
}

/// The result of checking one hop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Final(Finding),
    /// A failed hop whose cause is probably at the destination. See [`explain`].
    Symptom {
        finding: Finding,
        /// Set if an intention can have this effect.
        may_be_denial: bool,
    },
}

impl Verdict {
    pub(super) const fn symptom(finding: Finding) -> Self {
        Self::Symptom { finding, may_be_denial: false }
    }

    pub const fn finding(&self) -> &Finding {
        match self {
            Self::Final(finding) | Self::Symptom { finding, .. } => finding,
        }
    }

    /// Adds evidence if the hop is not OK.
    #[must_use]
    pub fn with_context(mut self, lines: &[String]) -> Self {
        let (Self::Final(finding) | Self::Symptom { finding, .. }) = &mut self;
        if finding.status != Status::Ok {
            finding.evidence.extend_from_slice(lines);
        }
        self
    }
}

/// Replaces a `symptom` that the caller sees with the destination's `hops`, up to the broken hop
/// that causes it. If none is broken, returns the hops that are not OK, followed by the symptom.
pub fn explain(mut symptom: Finding, may_be_denial: bool, mut hops: Vec<Finding>) -> Vec<Finding> {
    // The application and intentions come after the handshake, so they cannot prevent it.
    let is_before_handshake =
        symptom.code.group() == Group::Reach || symptom.code == Code::CertificateUntrusted;
    let is_possible = |hop: &Finding| match hop.code.group() {
        Group::Intention => may_be_denial,
        Group::Application => !is_before_handshake,
        _ => true,
    };
    let passed = |code: Code| hops.iter().any(|hop| hop.code == code);
    let is_cleared =
        passed(Code::Intention) && passed(Code::Application) && Status::of(&hops).exit_code() == 0;
    let is_allowed = passed(Code::Intention);
    hops.retain(|hop| is_possible(hop) && hop.status != Status::Ok);
    if symptom.code == Code::DestinationClosed && is_cleared {
        symptom = closed_by_application(symptom);
    } else if symptom.code == Code::DestinationClosed && is_allowed {
        symptom = symptom
            .evidence("The intentions allow the call.")
            .fix("See the log of the destination's proxy for why the connection ends.");
    }
    let Some(cause) = hops.iter_mut().find(|hop| hop.is_broken()) else {
        hops.push(symptom);
        return hops;
    };
    cause.absorb("As a result", &symptom);
    cause.evidence.extend(symptom.evidence.into_iter().find(|it| it.starts_with(route::CONTEXT)));
    hops
}

/// Downgrades the finding about a closed connection: the destination shows no fault, so the
/// application may have closed it.
fn closed_by_application(finding: Finding) -> Finding {
    finding
        .with_status(Status::Unknown)
        .evidence("The intentions allow the call, and the application passes its checks.")
        .evidence("If it closes connections that send nothing, calls may work.")
        .fix(
            "If calls fail, see the logs of the application and of its sidecar, which also closes \
             connections beyond MaxInboundConnections.",
        )
}

/// The signal that a trace cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stopped;

/// The findings of a trace so far.
#[derive(Debug, Default)]
pub struct Trail {
    findings: Vec<Finding>,
}

impl Trail {
    /// Adds a finding, unless another branch of the path has already added it.
    ///
    /// Further findings about stale health become evidence of the first, because they share its
    /// remedy.
    ///
    /// # Errors
    /// Fails if this finding or an earlier one is broken.
    pub fn push(&mut self, finding: Finding) -> Result<(), Stopped> {
        if self.is_broken() {
            return Err(Stopped);
        }
        let is_stale =
            |it: &Finding| it.code == Code::HealthStale && it.remedy.peer == finding.remedy.peer;
        if is_stale(&finding)
            && let Some(first) = self.findings.iter_mut().find(|it| is_stale(it))
        {
            first.absorb("Also", &finding);
        } else if !self.findings.contains(&finding) {
            self.findings.push(finding);
        }
        if self.is_broken() { Err(Stopped) } else { Ok(()) }
    }

    /// Adds findings up to the first broken one.
    ///
    /// # Errors
    /// See [`Self::push`].
    pub fn extend(&mut self, findings: impl IntoIterator<Item = Finding>) -> Result<(), Stopped> {
        findings.into_iter().try_for_each(|finding| self.push(finding))
    }

    /// Adds the finding that ends the trace, whether or not it is broken.
    pub fn stop(&mut self, finding: Finding) -> Stopped {
        self.push(finding).err().unwrap_or(Stopped)
    }

    /// Replaces the findings with the result of `revise`, and drops those after the first broken
    /// one.
    pub fn revise(&mut self, revise: impl FnOnce(Vec<Finding>) -> Vec<Finding>) {
        let findings = revise(std::mem::take(&mut self.findings));
        let _ = self.extend(findings);
    }

    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    pub fn is_broken(&self) -> bool {
        self.findings.last().is_some_and(Finding::is_broken)
    }

    pub fn into_report(self, request: &CallRequest) -> CallReport {
        let status =
            if self.findings.is_empty() { Status::Unknown } else { Status::of(&self.findings) };
        CallReport {
            source: request.source_target().to_string(),
            destination: request.destination.to_string(),
            port: request.port.clone(),
            status,
            findings: self.findings,
        }
    }
}
