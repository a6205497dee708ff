//! Evaluates the dates of the certificates that the servers store.

use model::{Timestamp, certificate::MANUAL_NOTICE_SECONDS};
use state::references::{CertificateRole, StoredCertificate};

use crate::report::{Code, Finding};

pub fn finding(certificate: &StoredCertificate, now: Timestamp) -> Option<Finding> {
    let StoredCertificate { subject, role, validity } = certificate;
    let (min_notice, remedy) = match role {
        CertificateRole::Served => {
            (MANUAL_NOTICE_SECONDS, "Write the entry with a new certificate; no restart is needed.")
        }
        CertificateRole::Spare => (0, "Write the entry with a new chain, or delete it if unused."),
        CertificateRole::PeerRoot => (0, "Rotate the peer's CA: consul connect ca set-config."),
        CertificateRole::TrustedCa => (0, "Replace it with the CA that the server uses now."),
        CertificateRole::Signer => (0, "The leader renews it; repair its access to Vault."),
    };
    let (is_invalid, state) = if now > validity.not_after {
        (true, format!("expired on {}", validity.not_after))
    } else if now < validity.not_before {
        (true, format!("is not valid before {}, and the clock shows {now}", validity.not_before))
    } else if validity.is_expiring(now, min_notice) {
        (false, format!("expires on {}", validity.not_after))
    } else {
        return None;
    };
    let is_broken = is_invalid && *role != CertificateRole::Spare;
    let code = if is_broken { Code::CertificateInvalid } else { Code::CertificateExpiring };
    Some(Finding::new(code, format!("{subject} {state}")).detail(remedy))
}
