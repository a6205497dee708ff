//! Validation of the CA lists in peering tokens and trust bundles.

use rustls::RootCertStore;

use crate::{
    cert_info::{self, CertificateError},
    pem,
};

/// An invalid entry in a CA list. Entries are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CaError {
    /// The entry has no PEM block. The message matches Consul's.
    #[error("peering token invalid CA: no PEM-encoded data found")]
    NoPem { entry: usize },
    /// The entry does not begin with a certificate.
    #[error("peering token invalid CA: entry {entry}: {cause}")]
    Certificate { entry: usize, cause: CertificateError },
    /// A certificate in the entry is not usable as a trust anchor.
    #[error("peering token invalid CA: entry {entry}: not usable as a trust anchor: {cause}")]
    Root {
        entry: usize,
        /// The error reported by rustls, on a single line.
        cause: String,
    },
    /// A PEM block after the first is truncated, damaged or not a certificate.
    #[error("invalid CA: entry {entry} contains a PEM block that is not a valid certificate")]
    Block { entry: usize },
}

/// Validates the CA list of a peering token.
///
/// Each entry must start with a valid PEM certificate, and all certificates in the entry must be
/// usable as trust anchors. A TLS client configuration can therefore be built from any non-empty
/// list that passes. An empty list is valid and means that the peer is dialed in plaintext.
pub fn check_ca_pems(ca_pems: &[String]) -> Result<(), CaError> {
    build_root_store(ca_pems).map(drop)
}

/// Validates the roots of a trust bundle, and returns them in the standard PEM encoding, without
/// surrounding text.
///
/// This is stricter than [`check_ca_pems`], because Envoy rejects a whole listener or cluster for
/// one block that its TLS library cannot read, including the roots of other peers.
pub fn canonical_roots(root_pems: &[String]) -> Result<Vec<String>, CaError> {
    check_ca_pems(root_pems)?;
    let canonical = |(entry, text): (usize, &String)| {
        let certificates = pem::parse_blocks(text)
            .filter(|block| block.label == pem::CERTIFICATE)
            .filter(|block| cert_info::parse(&block.contents).is_ok());
        let blocks: Vec<String> =
            certificates.map(|block| pem::encode(pem::CERTIFICATE, block.contents)).collect();
        let is_complete = blocks.len() == text.matches("-----BEGIN").count();
        if is_complete { Ok(blocks.concat()) } else { Err(CaError::Block { entry }) }
    };
    (1..).zip(root_pems).map(canonical).collect()
}

/// Builds a root store from every certificate in the PEM strings `ca_pems`.
pub(crate) fn build_root_store(ca_pems: &[String]) -> Result<RootCertStore, CaError> {
    let mut roots = RootCertStore::empty();
    for (entry, text) in (1..).zip(ca_pems) {
        check_first_certificate(entry, text)?;
        for block in pem::parse_blocks(text).filter(|block| block.label == pem::CERTIFICATE) {
            roots.add(block.contents.into()).map_err(|error| CaError::Root {
                entry,
                cause: error.to_string().replace(char::is_control, " "),
            })?;
        }
    }
    Ok(roots)
}

fn check_first_certificate(entry: usize, text: &str) -> Result<(), CaError> {
    let to_error = |cause| match cause {
        CertificateError::NoPem => CaError::NoPem { entry },
        cause => CaError::Certificate { entry, cause },
    };
    let der = cert_info::first_certificate(text).map_err(to_error)?;
    cert_info::parse(&der).map(drop).map_err(to_error)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CONSUL_ROOT: &str = include_str!("../tests/data/official_root.pem");

    fn error_message(entries: &[&str]) -> String {
        let entries: Vec<String> = entries.iter().map(|entry| (*entry).to_owned()).collect();
        check_ca_pems(&entries).unwrap_err().to_string()
    }

    #[test]
    fn accepts_consul_root_and_empty_list() {
        assert_eq!(check_ca_pems(&[]), Ok(()));
        assert_eq!(check_ca_pems(&[CONSUL_ROOT.to_owned()]), Ok(()));
        let padded = format!("from dc1\r\n{}\r\n", CONSUL_ROOT.replace('\n', "\r\n"));
        assert_eq!(check_ca_pems(&[padded, CONSUL_ROOT.to_owned()]), Ok(()));
    }

    #[test]
    fn bundle_roots_are_reencoded_and_no_block_may_be_broken() {
        let padded = format!("from dc1\r\n{}\r\n", CONSUL_ROOT.replace('\n', "\r\n"));
        assert_eq!(canonical_roots(&[padded]), Ok(vec![format!("{}\n", CONSUL_ROOT.trim_end())]));
        for broken in [
            &CONSUL_ROOT[..200],
            "-----BEGIN CERTIFICATE-----\n%%%%\n-----END CERTIFICATE-----\n",
            "-----BEGIN X509 CRL-----\nAAAA\n-----END X509 CRL-----\n",
        ] {
            let roots = [CONSUL_ROOT.to_owned(), format!("{CONSUL_ROOT}\n{broken}")];
            assert_eq!(check_ca_pems(&roots), Ok(()));
            assert_eq!(canonical_roots(&roots), Err(CaError::Block { entry: 2 }));
        }
    }

    #[test]
    fn entry_without_pem_yields_consul_message() {
        let expected = "peering token invalid CA: no PEM-encoded data found";
        assert_eq!(error_message(&[""]), expected);
        assert_eq!(error_message(&[CONSUL_ROOT, "not a certificate"]), expected);
        let truncated = &CONSUL_ROOT[..200];
        assert_eq!(error_message(&[truncated]), expected);
        let not_base64 = "-----BEGIN CERTIFICATE-----\n%%%%\n-----END CERTIFICATE-----\n";
        assert_eq!(error_message(&[not_base64]), expected);
    }

    #[test]
    fn errors_name_entry_and_cause_on_one_line() {
        let key = "-----BEGIN EC PRIVATE KEY-----\nAAAA\n-----END EC PRIVATE KEY-----\n";
        assert_eq!(
            error_message(&[CONSUL_ROOT, key]),
            "peering token invalid CA: entry 2: the first PEM block is \"EC PRIVATE KEY\"; \
             expected \"CERTIFICATE\""
        );
        let junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        let text = error_message(&[junk]);
        assert!(text.starts_with("peering token invalid CA: entry 1: not an X.509"), "{text}");
        assert_eq!(text.lines().count(), 1);
        assert!(error_message(&[&format!("{CONSUL_ROOT}{junk}")]).contains("entry 1"));
    }

    #[test]
    fn rejects_trailing_bytes() {
        // The certificate's last line ends on a base64 group boundary, so appending four characters
        // adds three trailing bytes.
        let longer = CONSUL_ROOT.replace("\n-----END", "\nAAAA\n-----END");
        assert_eq!(
            error_message(&[&longer]),
            "peering token invalid CA: entry 1: 3 trailing bytes after the certificate in its \
             PEM block"
        );
    }

    proptest! {
        #[test]
        fn arbitrary_texts_never_panic(entries in prop::collection::vec(any::<String>(), 0..4)) {
            let _ = check_ca_pems(&entries);
        }

        #[test]
        fn arbitrary_blocks_never_panic(label in "[A-Z ]{0,12}|CERTIFICATE", body in "[A-Za-z0-9+/=\n]{0,200}") {
            let text = format!("-----BEGIN {label}-----\n{body}\n-----END {label}-----\n");
            prop_assert!(check_ca_pems(&[text]).is_err());
        }

        #[test]
        fn corrupted_certificate_never_panics(position in 0..CONSUL_ROOT.len(), replacement in "[A-Za-z0-9+/=\n -]") {
            let mut text = CONSUL_ROOT.to_owned();
            text.replace_range(position..=position, &replacement);
            let _ = check_ca_pems(&[text]);
        }
    }
}
