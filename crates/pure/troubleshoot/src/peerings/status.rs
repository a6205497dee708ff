//! Relates a peering's findings and [`Verdict`] to the [`Code`] and [`Status`] of other diagnoses.
//!
//! Scripts depend on the verdict and on its exit code, so an inconclusive finding changes neither.
//! It does change what an operator is shown.

use model::peering::{Diagnosis, Finding, Verdict};

use super::steps::to_remedy;
use crate::{
    basis::Basis,
    report::{self, Code, Status},
};

/// Returns the status of a peering, which is `Ok` only if it has no finding that needs attention.
pub fn status(diagnosis: &Diagnosis) -> Status {
    let needs_attention = |finding: &&Finding| match finding {
        Finding::NoAllowingIntention { services } => services.len() >= diagnosis.exported.len(),
        _ => !is_informational(finding),
    };
    let findings = diagnosis.findings.iter().filter(needs_attention);
    match (diagnosis.verdict, findings.map(harm).fold(Status::Ok, Status::worse)) {
        (Verdict::Broken | Verdict::Ended | Verdict::Missing, _)
        | (Verdict::Impaired, Status::Broken) => Status::Broken,
        (Verdict::Impaired | Verdict::Waiting, _) | (Verdict::Ok, Status::Broken) => {
            Status::Warning
        }
        (Verdict::Ok, status) => status,
    }
}

/// Returns the diagnosis as one finding of `consul doctor`, or `None` if nothing needs action.
/// That command reports pairs, upstreams and missing peers itself, so they do not count.
pub fn finding(diagnosis: &Diagnosis) -> Option<report::Finding> {
    let open = diagnosis.findings.iter().filter(|it| {
        needs_action(it)
            && !matches!(
                it,
                Finding::CallsFailed { .. }
                    | Finding::CallsRestricted { .. }
                    | Finding::UpstreamsNotImported { .. }
                    | Finding::ExportedToUnknownPeer { .. }
            )
    });
    // A finding that is broken only if calls fail must not hide one that is broken by itself.
    let worst = open.rev().max_by_key(|it| {
        let status = severity(it);
        (status.severity(), Basis::of_peering(&code(it)).alone(status).severity())
    })?;
    let is_broken = severity(worst) == Status::Broken && !diagnosis.verdict.is_healthy();
    // The text of the diagnosis leads with failing pairs, which would hide a mere warning.
    let fails = |it: &Finding| matches!(it, Finding::CallsFailed { is_broken: true, .. });
    if !is_broken && diagnosis.verdict == Verdict::Impaired && diagnosis.findings.iter().any(fails)
    {
        return None;
    }
    let summary = if diagnosis.verdict == Verdict::Ok && code(worst) == Code::TermsEnding {
        // This warning names the peer itself.
        diagnosis.summary.clone()
    } else {
        format!("peering with {}: {}", diagnosis.name, diagnosis.summary)
    };
    let advice = code(worst).advice();
    let evidence = diagnosis.details.iter().filter(|it| **it != advice).cloned();
    let is_advised = diagnosis.details.contains(&advice);
    let mut finding = report::Finding::new(code(worst), summary).evidence_lines(evidence);
    finding.remedy = to_remedy(&diagnosis.steps, advice, is_advised);
    if finding.code == Code::TermsEnding {
        finding = finding.about_peering(&diagnosis.partition, &diagnosis.name);
    }
    Some(finding.with_status(if is_broken { Status::Broken } else { Status::Warning }))
}

/// Returns the word that follows the peer's name in `consul peering doctor`: the verdict if that
/// names a problem, and otherwise the [`status`].
pub fn label(diagnosis: &Diagnosis) -> String {
    if diagnosis.verdict.is_healthy() {
        status(diagnosis).to_string()
    } else {
        diagnosis.verdict.to_string()
    }
}

/// Returns the status that a trace gives to the calls which a connected peering's finding is about.
/// A risk that affects no call yet is a warning.
pub fn effect_on_calls(finding: &Finding) -> Status {
    match finding {
        Finding::CallsFailed { is_broken: false, .. } | Finding::Coded { is_broken: false, .. } => {
            Status::Warning
        }
        Finding::CallsFailed { .. } => Status::Broken,
        Finding::NoMeshGateway => Status::Ok,
        _ => code(finding).statuses().first().copied().unwrap_or_default(),
    }
}

/// Like [`effect_on_calls`], but only a warning if there may be no such calls. Any that fail have
/// a finding of their own.
fn severity(finding: &Finding) -> Status {
    match finding {
        Finding::ExportsUnregistered { .. }
        | Finding::NoAllowingIntention { .. }
        | Finding::UpstreamsNotImported { .. }
        | Finding::QuotaExceeded { .. } => Status::Warning,
        _ => effect_on_calls(finding),
    }
}

/// Lowers a risk as `consul doctor` does. A closed peering is not lowered, because its diagnosis
/// does not list the calls that fail.
fn harm(finding: &Finding) -> Status {
    let basis = Basis::of_peering(&code(finding));
    let is_risk = basis == Basis::Risk && !matches!(finding, Finding::CallsFailed { .. });
    if is_risk { basis.alone(severity(finding)) } else { severity(finding) }
}

pub(super) fn needs_action(finding: &Finding) -> bool {
    !is_informational(finding) && matches!(severity(finding), Status::Warning | Status::Broken)
}

/// Returns `true` if the finding describes a setup that may be intentional. Such a finding does not
/// affect the verdict.
pub(super) const fn is_informational(finding: &Finding) -> bool {
    matches!(
        finding,
        Finding::NoAllowingIntention { .. }
            | Finding::ChainsBypassed { .. }
            | Finding::NoMeshGateway
    )
}

/// Returns the code of the condition. The variants of [`Finding`] are released JSON, and are
/// frozen: a new condition gets a row in the table of findings, and is [`Finding::Coded`].
pub fn code(finding: &Finding) -> Code {
    match finding {
        Finding::ConnectionRefused { .. }
        | Finding::ConnectTimeout { .. }
        | Finding::Unreachable { .. }
        | Finding::NoSuchHost { .. } => Code::PeeringUnreachable,
        Finding::ClockSkew { .. } | Finding::CertificateExpired { .. } => Code::PeeringClockSkew,
        Finding::UntrustedCertificate { .. } => Code::PeeringUntrusted,
        Finding::PeerStarting { .. } => Code::PeeringPeerStarting,
        Finding::PeeringUnsupported { .. } => Code::PeeringUnsupported,
        Finding::UnknownToPeer { .. }
        | Finding::Superseded { .. }
        | Finding::StreamRejected { .. } => Code::PeeringRejected,
        Finding::StreamLost { .. } | Finding::DialerDisconnected | Finding::StreamSilent => {
            Code::PeeringDisconnected
        }
        Finding::TokenUnused => Code::PeeringTokenUnused,
        Finding::UnusableAdvertisedAddresses { .. } => Code::PeeringAdvertisedAddresses,
        Finding::DeletedByPeer | Finding::DeletedLocally => Code::PeeringEnded,
        Finding::ResourceRejected { .. } => Code::PeeringDegraded,
        Finding::ExportedToUnknownPeer { .. } => Code::PeeringMissing,
        Finding::ExportsUnregistered { .. } => Code::DestinationUnregistered,
        Finding::ExportsCritical { .. } | Finding::ImportsCritical { .. } => {
            Code::InstancesUnhealthy
        }
        Finding::NoAllowingIntention { .. } => Code::IntentionMissing,
        Finding::LocalGatewayFailed { .. } => Code::LocalGatewayCannotReach,
        Finding::ProxyFailed { .. } => Code::PeeringProxyFailed,
        Finding::NoMeshGateway | Finding::GatewayBypassed { .. } => Code::PeeringGatewayBypassed,
        Finding::ExportsUncallable { .. } => Code::ExportUncallable,
        Finding::ChainsBypassed { .. } => Code::ExportChainBypassed,
        Finding::ImportsUncallable { .. } => Code::EndpointsUnhealthy,
        Finding::CallsDegraded { .. } => Code::EndpointsDegraded,
        Finding::CallsUnchecked { .. } => Code::DestinationUnchecked,
        Finding::CallsFailed { cause, .. } => {
            cause.as_deref().map_or(Code::TrafficFailing, Code::decode)
        }
        Finding::CallsRestricted { .. } => Code::IntentionRestricted,
        Finding::ImportsOutsideMesh { .. } | Finding::UpstreamsNotImported { .. } => {
            Code::ImportMissing
        }
        Finding::CannotWrite { .. } => Code::ServerCannotWrite,
        Finding::PeerCannotWrite => Code::DestinationCannotWrite,
        Finding::ProxiesCritical { .. } => Code::PeeringProxiesCritical,
        Finding::ExportsOutsideMesh { .. } => Code::ExportNoSidecar,
        Finding::EndpointUnreachable { .. } => Code::ReachFailed,
        Finding::EndpointUnresponsive { .. } => Code::ReachNoHandshake,
        Finding::EndpointsUnchecked { .. } => Code::ReachSkipped,
        Finding::LoopbackExported { .. } => Code::SidecarLoopback,
        Finding::LoopbackImported { .. } => Code::ImportLoopback,
        Finding::DnsTokenDenied => Code::DnsToken,
        Finding::CompetingDialers { .. } | Finding::PreviousSecretInUse => {
            Code::PeeringSharedSecret
        }
        Finding::SharedCa { .. }
        | Finding::IndistinguishablePeers { .. }
        | Finding::UnidentifiablePeer => Code::PeeringSharedCa,
        Finding::QuotaExceeded { .. } => Code::PeeringQuotaExceeded,
        Finding::QuotaNearlyFull { .. } => Code::PeeringQuotaNearlyFull,
        Finding::QuotaThrottled { .. } => Code::PeeringThrottled,
        Finding::Coded { code, .. } => Code::decode(code),
        Finding::Other => Code::PeeringUnrecognized,
    }
}
