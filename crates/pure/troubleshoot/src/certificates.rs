//! Evaluates the dates of certificates.

use model::{
    Timestamp,
    certificate::{MANUAL_NOTICE_SECONDS, Validity},
};
use state::references::{CertificateRole, StoredCertificate};

use crate::{
    clock::{format_span, seconds_between},
    report::{Code, Finding, Status},
};

pub fn finding(certificate: &StoredCertificate, now: Timestamp) -> Option<Finding> {
    let StoredCertificate { subject, role, validity } = certificate;
    let (min_notice, remedy) = match role {
        CertificateRole::Served => {
            (MANUAL_NOTICE_SECONDS, "Write the entry with a new certificate; no restart is needed.")
        }
        CertificateRole::Spare => (0, "Write the entry with a new chain, or delete it if unused."),
        CertificateRole::PeerRoot => {
            (0, "Rotate the peer's CA with `consul connect ca set-config`.")
        }
        CertificateRole::TrustedCa => (0, "Replace it with the CA that the server uses now."),
        CertificateRole::Signer => (0, "The leader renews it; repair its access to Vault."),
    };
    let found = certificate_finding(subject, *validity, now, min_notice)?.fix(remedy);
    Some(if *role == CertificateRole::Spare {
        Finding { code: Code::CertificateExpiring, ..found }.with_status(Status::Warning)
    } else {
        found
    })
}

pub(crate) fn certificate_finding(
    subject: &str,
    validity: Validity,
    now: Timestamp,
    min_notice: i64,
) -> Option<Finding> {
    let Validity { not_before, not_after } = validity;
    let invalid =
        |state: String| Finding::new(Code::CertificateInvalid, format!("{subject} {state}"));
    if now.0 > not_after.0 {
        return Some(invalid(format!("expired on {not_after}")));
    }
    if now.0 < not_before.0 {
        let finding = invalid(format!("is not valid before {not_before}"));
        return Some(
            finding.evidence(format!(
                "The agent's clock shows {now}, which may be wrong without NTP."
            )),
        );
    }
    let remaining = seconds_between(now, not_after);
    validity.is_expiring(now, min_notice).then(|| {
        let summary = format!("{subject} expires in {}, on {not_after}", format_span(remaining));
        Finding::new(Code::CertificateExpiring, summary)
    })
}
