//! The system's CA certificates, selected by `SSL_CERT_FILE` and `SSL_CERT_DIR` as Go does.

use std::{env, path::Path};

use rustls_native_certs::{load_certs_from_paths, load_native_certs};
use tokio_rustls::rustls::pki_types::CertificateDer;

/// The distributions' bundles, of which the first readable one applies.
const DEFAULT_FILES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];
const DEFAULT_DIRECTORIES: [&str; 2] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/// Reads the system's CA certificates. Unreadable files are skipped.
pub fn system_roots() -> Vec<CertificateDer<'static>> {
    let is_set = |name: &str| env::var_os(name).is_some_and(|value| !value.is_empty());
    let files = DEFAULT_FILES.map(Path::new);
    let directories = DEFAULT_DIRECTORIES.map(Path::new);
    let mut roots = load_native_certs().certs;
    roots.extend(remaining_defaults(is_set, &files, &directories));
    roots
}

/// Returns the default certificates that still apply if only one variable is set. In Go each
/// variable replaces only its own default, whereas `load_native_certs` drops both.
fn remaining_defaults(
    is_set: impl Fn(&str) -> bool,
    files: &[&Path],
    directories: &[&Path],
) -> Vec<CertificateDer<'static>> {
    match (is_set("SSL_CERT_FILE"), is_set("SSL_CERT_DIR")) {
        (true, false) => {
            directories.iter().flat_map(|it| load_certs_from_paths(None, Some(*it)).certs).collect()
        }
        (false, true) => {
            let mut bundles = files.iter().map(|it| load_certs_from_paths(Some(*it), None).certs);
            bundles.find(|bundle| !bundle.is_empty()).unwrap_or_default()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_variable_replaces_only_its_own_default() {
        let pem =
            |base64| format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
        let folder = tempfile::tempdir().unwrap();
        let [missing, bundle, directory] =
            ["missing", "bundle", "directory"].map(|name| folder.path().join(name));
        fs::create_dir(&directory).unwrap();
        fs::write(&bundle, pem("AQ==")).unwrap();
        fs::write(directory.join("ca.pem"), pem("Ag==")).unwrap();
        let remaining = |set: &[&str]| -> Vec<u8> {
            let files = [missing.as_path(), bundle.as_path()];
            let roots =
                remaining_defaults(|name| set.contains(&name), &files, &[directory.as_path()]);
            roots.iter().map(|der| der[0]).collect()
        };
        assert_eq!(remaining(&["SSL_CERT_DIR"]), [1]);
        assert_eq!(remaining(&["SSL_CERT_FILE"]), [2]);
        assert!(remaining(&["SSL_CERT_FILE", "SSL_CERT_DIR"]).is_empty());
    }
}
