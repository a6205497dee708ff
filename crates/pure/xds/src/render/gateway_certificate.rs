//! The certificates of an API gateway's listeners, as secrets.
//!
//! One TLS context lists all certificates of a port, and Envoy chooses among them by SNI. A filter
//! chain for each certificate is not possible, because only Envoy can read the host names in a
//! certificate file. Envoy also watches the files that a secret names.

use mesh::plan::{Certificate, CertificateSource};
use x509_parser::public_key::PublicKey;

use super::{output::Output, tls};
use crate::{
    proto::{DataSource, SdsSecretConfig, Secret, TlsCertificate},
    release::{Feature, Release},
    resource::ResourceType,
};

/// Adds a secret for each certificate that Envoy can serve, and returns references to the secrets.
/// Fails if Envoy can serve none.
pub(super) fn add_all(
    certificates: &[Certificate],
    output: &mut Output,
) -> Result<Vec<SdsSecretConfig>, &'static str> {
    let mut references = Vec::new();
    for Certificate { name, source } in certificates {
        let is_surplus =
            !references.is_empty() && !output.envoy.has(Feature::CertificateByServerName);
        let served = if is_surplus {
            Err("Envoy before 1.25 serves only a port's first certificate; upgrade it")
        } else {
            message(source, output.envoy)
        };
        match served {
            Ok(certificate) => {
                let tls_certificate = Some(certificate);
                let secret =
                    Secret { name: name.to_string(), tls_certificate, validation_context: None };
                output.add(ResourceType::Secret, name, &secret);
                references.push(tls::secret(name));
            }
            Err(problem) => output.warn(format!("{name:?} is not served: {problem}")),
        }
    }
    if references.is_empty() { Err("it has no usable certificate") } else { Ok(references) }
}

fn message(source: &CertificateSource, envoy: Release) -> Result<TlsCertificate, &'static str> {
    let (chain, key) = match source {
        CertificateSource::Inline { chain, key } => {
            check_leaf(chain, envoy)?;
            (DataSource::inline(&**chain), DataSource::inline(key.expose()))
        }
        CertificateSource::Files { chain, key } => {
            // Reject a value that is not a path. It may be the private key itself, which Envoy
            // would quote in its rejection.
            let is_path = |text: &str| text.contains('/') && !text.contains(['\0', '\n']);
            if !is_path(chain) || !is_path(key) {
                return Err("Certificate and PrivateKey must be paths that include a directory");
            }
            (DataSource::file(chain), DataSource::file(key))
        }
    };
    // Set a placeholder password. `session::certificate` replaces it in each response, because
    // Envoy does not load a secret again that equals the previous one.
    let password = Some(DataSource::inline("unused"));
    Ok(TlsCertificate { certificate_chain: Some(chain), private_key: Some(key), password })
}

/// Checks that the leaf certificate has a key type and a host name that Envoy accepts. The leader
/// has already verified that the private key matches.
fn check_leaf(chain: &str, envoy: Release) -> Result<(), &'static str> {
    const INVALID: &str = "it is not a valid certificate; replace it";
    let blocks = pem::parse_many(chain).map_err(|_| INVALID)?;
    let block = blocks.iter().find(|block| block.tag() == "CERTIFICATE").ok_or(INVALID)?;
    let (_, leaf) = x509_parser::parse_x509_certificate(block.contents()).map_err(|_| INVALID)?;
    match leaf.public_key().parsed() {
        Ok(PublicKey::EC(point)) if point.key_size() != 256 && !envoy.has(Feature::LargeCurves) => {
            return Err("Envoy before 1.33 needs an RSA or P-256 key; upgrade it");
        }
        Ok(PublicKey::RSA(_) | PublicKey::EC(_)) => {}
        _ => return Err("Envoy needs an RSA or ECDSA key; replace the certificate"),
    }
    let has_name = matches!(leaf.subject_alternative_name(), Ok(Some(_)))
        || leaf.subject().iter_common_name().next().is_some();
    if has_name { Ok(()) } else { Err("it names no host; add a subject alternative name") }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, KeyPair};

    use super::*;

    #[test]
    fn leaf_needs_a_name_and_a_key_that_envoy_supports() {
        let check = |names: &[String], key: &KeyPair| {
            let mut params = CertificateParams::new(names).unwrap();
            params.distinguished_name = DistinguishedName::new();
            let der = params.self_signed(key).unwrap().der().to_vec();
            check_leaf(&pem::encode(&pem::Pem::new("CERTIFICATE", der)), Release::default())
        };
        let names = ["shop.example".to_owned()];
        let ecdsa = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let ed25519 = KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap();
        assert_eq!(check(&names, &ecdsa), Ok(()));
        assert!(check(&[], &ecdsa).unwrap_err().contains("names no host"));
        assert!(check(&names, &ed25519).unwrap_err().contains("RSA or ECDSA"));
        assert!(check_leaf("text", Release::default()).is_err());
    }

    #[test]
    fn older_envoy_gets_only_the_certificates_that_it_can_serve() {
        let curves = [&rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ECDSA_P256_SHA256];
        let certificates = [("p384", curves[0]), ("a", curves[1]), ("b", curves[1])];
        let certificates = certificates.map(|(name, curve)| {
            let key = KeyPair::generate_for(curve).unwrap();
            let signed = CertificateParams::new([name.to_owned()]).unwrap().self_signed(&key);
            let pem = pem::Pem::new("CERTIFICATE", signed.unwrap().der().to_vec());
            let source = serde_json::json!({"Inline": {"chain": pem::encode(&pem), "key": "key"}});
            Certificate { name: name.into(), source: serde_json::from_value(source).unwrap() }
        });
        for (minor, expected) in [(24, &["a"][..]), (32, &["a", "b"]), (33, &["p384", "a", "b"])] {
            let mut output = Output::new(Release(1, minor));
            let served = add_all(&certificates, &mut output).unwrap();
            assert_eq!(served.iter().map(|it| &*it.name).collect::<Vec<_>>(), expected);
            assert_eq!(output.warnings.len(), 3 - expected.len());
        }
    }

    #[test]
    fn key_in_place_of_its_path_reaches_neither_envoy_nor_a_warning() {
        let source =
            CertificateSource::Files { chain: "/a.pem".into(), key: "KEY\nse/cret".into() };
        let mut output = Output::default();
        assert!(add_all(&[Certificate { name: "shop".into(), source }], &mut output).is_err());
        assert!(output.resources.of(ResourceType::Secret).is_empty());
        assert!(!output.warnings.first().unwrap().contains("cret"));
    }
}
