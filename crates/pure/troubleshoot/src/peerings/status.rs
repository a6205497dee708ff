//! Relates a peering's [`Verdict`] to the [`Status`] that every other diagnosis reports.
//!
//! Scripts depend on the verdict and on its exit code, so an inconclusive finding changes neither.
//! It does change what an operator is shown.

use model::peering::{Diagnosis, Finding, Verdict};

use crate::report::Status;

/// Returns the status of a peering, which is `Ok` only if it has no finding that needs attention.
pub fn status(diagnosis: &Diagnosis) -> Status {
    match diagnosis.verdict {
        Verdict::Ok => {
            let needs_attention = |finding: &&Finding| match finding {
                Finding::NoAllowingIntention { services } => {
                    services.len() >= diagnosis.exported.len()
                }
                _ => !is_informational(finding),
            };
            let findings = diagnosis.findings.iter().filter(needs_attention);
            match findings.map(effect_on_calls).fold(Status::Ok, Status::worse) {
                // Lower the status to a warning, because the peering itself works although some
                // calls across it fail.
                Status::Broken => Status::Warning,
                status => status,
            }
        }
        Verdict::Impaired | Verdict::Waiting => Status::Warning,
        Verdict::Broken | Verdict::Ended | Verdict::Missing => Status::Broken,
    }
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
pub const fn effect_on_calls(finding: &Finding) -> Status {
    match finding {
        Finding::ExportsUnregistered { .. }
        | Finding::ExportsCritical { .. }
        | Finding::ExportsUncallable { .. }
        | Finding::ExportsOutsideMesh { .. }
        | Finding::NoAllowingIntention { .. }
        | Finding::ImportsCritical { .. }
        | Finding::ImportsUncallable { .. }
        | Finding::ImportsOutsideMesh { .. }
        | Finding::UpstreamsNotImported { .. }
        | Finding::EndpointUnreachable { .. }
        | Finding::EndpointUnresponsive { .. }
        | Finding::LoopbackImported { .. }
        | Finding::CannotWrite { .. }
        | Finding::PeerCannotWrite
        | Finding::CallsFailed { is_broken: true, .. }
        | Finding::DnsTokenDenied => Status::Broken,
        Finding::CallsUnchecked { .. }
        | Finding::CallsRestricted { .. }
        | Finding::EndpointsUnchecked { .. }
        | Finding::Other => Status::Unknown,
        _ if is_informational(finding) => Status::Ok,
        _ => Status::Warning,
    }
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
