//! Checks that the certificate and key of an `inline-certificate` entry match. The store performs
//! no cryptography, so this runs before the entry is committed.

use model::ConfigEntry;
use pki::{OperatorChain, OperatorError};
use state::{ApplyError, Command};

/// Rejects an `inline-certificate` entry that a gateway could not use. All other commands pass.
///
/// # Errors
/// Fails if the certificate or key is invalid, or if they do not match. The error uses Consul's
/// message where one exists.
pub(crate) fn validate_inline_certificate(command: &Command) -> Result<(), ApplyError> {
    let Command::ConfigPut { entry: ConfigEntry::InlineCertificate(entry), .. } = command else {
        return Ok(());
    };
    let chain = OperatorChain::from_pem(entry.certificate.as_bytes());
    let pair = chain.and_then(|chain| chain.with_key(entry.private_key.expose().as_bytes()));
    pair.map(drop).map_err(|error| {
        ApplyError::ConfigEntry(match error {
            OperatorError::Certificate(reason) => format!("failed to parse certificate: {reason}"),
            OperatorError::KeyMismatch => "tls: private key does not match public key".to_owned(),
            other => other.to_string(),
        })
    })
}
