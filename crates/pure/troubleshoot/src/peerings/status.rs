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
            diagnosis.findings.iter().map(status_if_healthy).fold(Status::Ok, Status::worse)
        }
        Verdict::Impaired | Verdict::Waiting => Status::Warning,
        Verdict::Broken | Verdict::Ended | Verdict::Missing => Status::Broken,
    }
}

/// Returns the word that follows the peer's name in `consul peering doctor`. It is the verdict,
/// unless that would say `OK` about an uncallable export or an unchecked endpoint. Other
/// inconclusive findings, such as an upstream that awaits its export, keep `OK` and appear in the
/// summary.
pub fn label(diagnosis: &Diagnosis) -> String {
    let contradicts_ok = |finding: &Finding| {
        matches!(finding, Finding::EndpointsUnchecked { .. } | Finding::ExportsUncallable { .. })
    };
    if diagnosis.verdict.is_healthy() && diagnosis.findings.iter().any(contradicts_ok) {
        status(diagnosis).to_string()
    } else {
        diagnosis.verdict.to_string()
    }
}

/// Returns the status of a finding that left the verdict `Ok`.
const fn status_if_healthy(finding: &Finding) -> Status {
    match finding {
        Finding::ExportsUncallable { .. } | Finding::ProxiesCritical { .. } => Status::Warning,
        _ if is_informational(finding) => Status::Ok,
        _ => Status::Unknown,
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
