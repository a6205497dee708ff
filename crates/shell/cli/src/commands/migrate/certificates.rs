//! The part of `consul migrate check` that reads a server's TLS files. Go accepts some that
//! Proconsul does not, such as X.509 version 1 certificates and RSA keys of 1,024 bits.

use config::AgentConfig;
use model::Timestamp;
use pki::Defect;
use tls_files::{CertificateUses, TlsFiles};

/// Returns what would keep the server from starting or from being accepted. Fails if a file cannot
/// be read here.
pub(super) fn problems(config: &AgentConfig, now: Timestamp) -> Result<Vec<String>, String> {
    let files = match TlsFiles::read(config) {
        Ok(files) => files,
        Err(error) if error.is_unavailable() => return Err(error.to_string()),
        Err(error) => return Ok(vec![error.to_string()]),
    };
    let mut problems = CertificateUses::new(&files, config, config).problems(now);
    // Consul checks names and issuers in the same way. Here they could be false alarms, because the
    // datacenter may be a flag, and other servers may trust other CAs.
    problems.retain(|it| !matches!(it.defect, Defect::WrongName { .. } | Defect::UnknownIssuer(_)));
    Ok(problems.iter().map(ToString::to_string).collect())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn check(pem: &Path) -> Result<Vec<String>, String> {
        let hcl = format!(
            "server = true retry_join = [\"a\"] tls {{ defaults {{ ca_file = {pem:?} \
             cert_file = {pem:?} key_file = {pem:?} verify_outgoing = true }} }}"
        );
        let args = config::parse_args(&["-data-dir=/d", "-bind=127.0.0.1", "-hcl", &hcl]);
        let (settings, _) = config::assemble(&args.unwrap(), &[]).unwrap();
        let (config, _) = AgentConfig::build(settings, &config::Environment::example()).unwrap();
        problems(&config, Timestamp::from_millis(1_800_000_000_000))
    }

    #[test]
    fn version_1_certificate_is_a_problem_and_a_missing_file_is_unknown() {
        let found = check(&project::path("crates/shell/pki/tests/data/version-1.pem")).unwrap();
        assert!(found.iter().any(|it| it.contains("not X.509 version 3")), "{found:?}");
        assert!(check(Path::new("/nonexistent.pem")).unwrap_err().contains("cannot be read"));
    }
}
