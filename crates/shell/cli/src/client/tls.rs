//! Client TLS configuration: trust roots and the client certificate.

use std::path::Path;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pki::{OperatorChain, OperatorError};
use rustls::client::WantsClientCert;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, ConfigBuilder, WantsVerifier};
use rustls_platform_verifier::BuilderVerifierExt;

use super::error::ClientError;
use super::options::TlsOptions;
use crate::input::describe_io_error;

/// Builds the rustls client configuration.
pub(super) fn config(options: &TlsOptions) -> Result<ClientConfig, ClientError> {
    let provider = Arc::new(pki::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| ClientError::Tls(error.to_string()))?;
    let builder = configure_trust(builder, options)?;
    match (&options.client_cert, &options.client_key) {
        (None, None) => Ok(builder.with_no_client_auth()),
        (cert, key) => {
            let cert = cert.as_deref().unwrap_or_else(|| Path::new(""));
            let key = key.as_deref().unwrap_or_else(|| Path::new(""));
            let chain = load_pem(cert, "client certificate", OperatorChain::from_pem)?;
            let identity = load_pem(key, "client key", |pem| chain.with_key(pem))?;
            Ok(builder.with_client_cert_resolver(identity.resolver()))
        }
    }
}

/// Reads and parses a PEM file. Errors name the file but never include its contents.
fn load_pem<T>(
    path: &Path,
    what: &'static str,
    parse: impl FnOnce(&[u8]) -> Result<T, OperatorError>,
) -> Result<T, ClientError> {
    let file_error =
        |reason| ClientError::TlsFile { what, path: path.display().to_string(), reason };
    let pem = std::fs::read(path).map_err(|error| file_error(describe_io_error(&error)))?;
    parse(&pem).map_err(|error| file_error(error.to_string()))
}

fn configure_trust(
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    options: &TlsOptions,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, ClientError> {
    if options.skip_verify {
        return Ok(pki::insecure::accept_any_server(builder));
    }
    let roots = match (&options.ca_file, &options.ca_path) {
        (Some(file), _) => load_certificates(file, "CA file")?,
        (None, Some(directory)) => load_ca_directory(directory)?,
        (None, None) => {
            return builder
                .with_platform_verifier()
                .map_err(|error| ClientError::Tls(error.to_string()));
        }
    };
    pki::trust_certificates(builder, roots)
        .map_err(|_| ClientError::Tls("no usable certificate in the CA file or directory".into()))
}

/// Returns the certificates of a CA file, or else of a CA directory, as PEM without any keys that
/// the files may hold. Returns `None` if neither is given.
pub(crate) fn load_ca_pem(
    file: Option<&Path>,
    directory: Option<&Path>,
) -> Result<Option<String>, ClientError> {
    let (what, path, certificates) = match (file, directory) {
        (Some(file), _) => ("CA file", file, load_certificates(file, "CA file")?),
        (None, Some(directory)) => ("CA directory", directory, load_ca_directory(directory)?),
        (None, None) => return Ok(None),
    };
    if certificates.is_empty() {
        return Err(pem_error(what, path, &rustls::pki_types::pem::Error::NoItemsFound));
    }
    let encode = |certificate: &CertificateDer<'_>| {
        // A line of PEM holds 48 bytes.
        let lines: Vec<String> = certificate.chunks(48).map(|line| STANDARD.encode(line)).collect();
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    };
    Ok(Some(certificates.iter().map(encode).collect()))
}

fn load_certificates(
    path: &Path,
    what: &'static str,
) -> Result<Vec<CertificateDer<'static>>, ClientError> {
    CertificateDer::pem_file_iter(path)
        .and_then(Iterator::collect)
        .map_err(|error| pem_error(what, path, &error))
}

/// Loads the certificates from every file in a directory. Files that are unreadable or contain no
/// valid certificates are skipped.
fn load_ca_directory(directory: &Path) -> Result<Vec<CertificateDer<'static>>, ClientError> {
    let entries = std::fs::read_dir(directory).map_err(|error| ClientError::TlsFile {
        what: "CA directory",
        path: directory.display().to_string(),
        reason: describe_io_error(&error),
    })?;
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    files.sort();
    Ok(files
        .iter()
        .filter(|file| file.is_file())
        .filter_map(|file| load_certificates(file, "CA file").ok())
        .flatten()
        .collect())
}

/// Converts a PEM error to one that names the file but omits its contents.
fn pem_error(
    what: &'static str,
    path: &Path,
    error: &rustls::pki_types::pem::Error,
) -> ClientError {
    use rustls::pki_types::pem::Error;
    let reason = match error {
        Error::Io(error) => describe_io_error(error),
        Error::NoItemsFound => "no matching PEM block found".to_owned(),
        _ => "not valid PEM".to_owned(),
    };
    ClientError::TlsFile { what, path: path.display().to_string(), reason }
}
