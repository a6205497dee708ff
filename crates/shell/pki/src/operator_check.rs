//! Predicts whether the other end of a connection accepts an operator's certificate.

use std::time::Duration;

use model::Timestamp;
use rustls::{
    CertificateError, Error,
    client::{verify_server_cert_signed_by_trust_anchor, verify_server_name},
    pki_types::{ServerName, UnixTime},
    server::{ParsedCertificate, danger::ClientCertVerifier},
};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

use crate::{
    ca_flag, cert_info,
    client_verifier::CaFileClientVerifier,
    operator::{ClientCaBundle, OperatorIdentity},
};

/// Time by which the issuer's clock may be ahead, in seconds.
const CLOCK_SKEW_SECONDS: i64 = 300;
/// Maximum number of names that a defect lists.
const MAX_NAMES: usize = 5;

/// The properties that the other end verifies, besides the validity period.
#[derive(Clone, Debug, Default)]
pub struct Requirements {
    pub authority: Option<ClientCaBundle>,
    pub name: Option<String>,
    pub server_auth: bool,
    pub client_auth: bool,
}

/// A reason to reject a certificate. The text completes "the certificate …".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    #[error("expired on {0}")]
    Expired(Timestamp),
    #[error("is not valid before {0}")]
    NotYetValid(Timestamp),
    #[error("is not valid for {expected}: its DNS names are {found:?}")]
    WrongName { expected: String, found: Vec<String> },
    #[error("lacks the extended key usage serverAuth")]
    NoServerAuth,
    #[error("lacks the extended key usage clientAuth")]
    NoClientAuth,
    #[error("is not signed by a CA in ca_file or ca_path: its issuer is {0:?}")]
    UnknownIssuer(String),
    #[error("or its chain cannot be verified: {0}")]
    Unverifiable(String),
}

impl OperatorIdentity {
    /// Returns every way in which the certificate fails `required` at `now`.
    pub fn defects(&self, required: &Requirements, now: Timestamp) -> Vec<Defect> {
        let Some(der) = self.certified.cert.first() else { return Vec::new() };
        let leaf = match cert_info::parse(der) {
            Ok(leaf) => leaf,
            Err(error) => return vec![Defect::Unverifiable(error.to_string())],
        };
        let mut defects = Vec::new();
        let now = now.0 / 1_000_000_000;
        let start = leaf.validity().not_before.timestamp();
        let end = leaf.validity().not_after.timestamp();
        if now > end {
            defects.push(Defect::Expired(cert_info::to_timestamp(end)));
        } else if now + CLOCK_SKEW_SECONDS < start {
            defects.push(Defect::NotYetValid(cert_info::to_timestamp(start)));
        }
        if let Some(expected) = &required.name
            && let Ok(name) = ServerName::try_from(expected.as_str())
            && let Ok(parsed) = ParsedCertificate::try_from(der)
            && verify_server_name(&parsed, &name).is_err()
        {
            defects.push(Defect::WrongName { expected: expected.clone(), found: dns_names(&leaf) });
        }
        let usage = leaf.extended_key_usage().ok().flatten().map(|it| it.value);
        if required.server_auth && usage.is_some_and(|it| !it.server_auth) {
            defects.push(Defect::NoServerAuth);
        } else if required.client_auth && usage.is_some_and(|it| !it.client_auth) {
            defects.push(Defect::NoClientAuth);
        } else if let Err(error) = self.verify_chain(required, now.max(start).min(end)) {
            // `verify_chain` gets a time within the leaf certificate's validity, so that an expired
            // certificate still reveals the defects of its chain.
            defects.push(match error {
                Error::InvalidCertificate(
                    CertificateError::UnknownIssuer | CertificateError::BadSignature,
                ) => Defect::UnknownIssuer(leaf.issuer().to_string()),
                _ if self.has_obsolete_version() => {
                    Defect::Unverifiable("it is not X.509 version 3".to_owned())
                }
                error => Defect::Unverifiable(error.to_string()),
            });
        }
        defects
    }

    fn verify_chain(&self, required: &Requirements, unix_seconds: i64) -> Result<(), Error> {
        let Some(authority) = &required.authority else { return Ok(()) };
        let (leaf, rest) =
            self.certified.cert.split_first().ok_or(Error::NoCertificatesPresented)?;
        let der = ca_flag::without_ca_flag(leaf);
        let parsed = ParsedCertificate::try_from(&der)?;
        // Agents accept a certificate that is itself in the CA file.
        if authority.certificates.contains(leaf) {
            return Ok(());
        }
        let at =
            UnixTime::since_unix_epoch(Duration::from_secs(unix_seconds.max(0).unsigned_abs()));
        let roots = &authority.roots;
        if required.server_auth {
            let algorithms = ca_flag::algorithms();
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, rest, at, algorithms)?;
        }
        if required.client_auth {
            CaFileClientVerifier::new(authority, false)
                .map_err(|error| Error::General(error.to_string()))?
                .verify_client_cert(leaf, rest, at)?;
        }
        Ok(())
    }
}

fn dns_names(leaf: &X509Certificate<'_>) -> Vec<String> {
    let Ok(Some(names)) = leaf.subject_alternative_name() else { return Vec::new() };
    let names = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    names.take(MAX_NAMES).collect()
}

/// Returns the command that issues a certificate for `server.<datacenter>.<domain>`, or for a
/// client agent of that datacenter.
pub fn issue_command(server_name: &str, is_server: bool) -> String {
    let role = if is_server { "-server" } else { "-client" };
    let flags = match server_name.strip_prefix("server.").and_then(|it| it.split_once('.')) {
        Some((datacenter, "consul")) => format!(" -dc {datacenter}"),
        Some((datacenter, domain)) => format!(" -dc {datacenter} -domain {domain}"),
        None => String::new(),
    };
    format!("consul tls cert create {role}{flags}")
}

#[cfg(test)]
mod tests {
    use rcgen::{
        BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose as Usage, IsCa,
        Issuer, KeyPair, date_time_ymd,
    };

    use super::*;
    use crate::operator::OperatorChain;

    fn authority(name: &str) -> (CertificateParams, KeyPair) {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        (params, KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
    }

    /// Describes the defects, in 2020, of a server's certificate from an intermediate CA.
    fn describe(has_intermediate: bool, edit: fn(&mut CertificateParams)) -> String {
        let (root, root_key) = authority("root");
        let mut bundle = ClientCaBundle::new();
        bundle.add_pem(root.self_signed(&root_key).unwrap().pem().as_bytes()).unwrap();
        let (middle, middle_key) = authority("middle");
        let intermediate = middle.signed_by(&middle_key, &Issuer::new(root, root_key)).unwrap();
        let mut leaf = CertificateParams::new(["server.dc1.consul".to_owned()]).unwrap();
        edit(&mut leaf);
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut pem = leaf.signed_by(&key, &Issuer::new(middle, middle_key)).unwrap().pem();
        pem.extend(has_intermediate.then(|| intermediate.pem()));
        let chain = OperatorChain::from_pem(pem.as_bytes()).unwrap();
        let identity = chain.with_key(key.serialize_pem().as_bytes()).unwrap();
        let name = Some("server.dc1.consul".to_owned());
        let required =
            Requirements { authority: Some(bundle), name, server_auth: true, client_auth: true };
        let defects = identity.defects(&required, Timestamp::from_millis(1_600_000_000_000));
        defects.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
    }

    #[test]
    fn reports_name_chain_validity_and_usage_separately() {
        assert_eq!(describe(true, |_| {}), "");
        assert_eq!(describe(true, |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))), "");
        for (text, expected) in [
            (describe(false, |_| {}), "its issuer is \"CN=middle\""),
            (describe(true, |it| it.subject_alt_names.clear()), "not valid for server.dc1.consul"),
            (describe(true, |it| it.not_after = date_time_ymd(2019, 1, 1)), "expired on 2019"),
            (describe(true, |it| it.not_before = date_time_ymd(2021, 1, 1)), "before 2021"),
            (describe(true, |it| it.extended_key_usages.push(Usage::ServerAuth)), "clientAuth"),
            (describe(true, |it| it.extended_key_usages.push(Usage::ClientAuth)), "serverAuth"),
        ] {
            assert!(text.contains(expected) && !text.contains(';'), "{expected}: {text}");
        }
    }
}
