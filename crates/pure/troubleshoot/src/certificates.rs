//! Evaluates the dates of the certificates that the servers store.

use model::{Timestamp, certificate::MANUAL_NOTICE_SECONDS};
use state::references::{CertificateRole, StoredCertificate};

use crate::{
    cluster::node::certificate_finding,
    report::{Code, Finding, Status},
};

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
    let found = certificate_finding(subject, *validity, now, min_notice)?.detail(remedy);
    Some(if *role == CertificateRole::Spare {
        Finding { code: Code::CertificateExpiring, ..found }.with_status(Status::Warning)
    } else {
        found
    })
}
