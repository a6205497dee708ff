//! The `inline-certificate` config entry.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{
    InvalidEntry,
    settings::{Setting, entry},
    validation::{reject, validate_entry_meta},
};
use crate::Str;

entry! {
    /// A certificate and private key for API gateway listeners.
    pub struct InlineCertificate {
        /// PEM certificate chain, leaf first.
        certificate: Str as "Certificate",
        /// PEM private key.
        private_key: PrivateKey as "PrivateKey",
    }
}

/// A private key. As in Consul, the API returns it to any token that can read the entry, but
/// `Debug` output redacts it.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PrivateKey(Str);

impl fmt::Debug for PrivateKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<secret>")
    }
}

impl Setting for PrivateKey {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
        Self(fields.text(name))
    }
}

impl PrivateKey {
    /// Returns the unredacted key.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl InlineCertificate {
    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        validate_entry_meta(&self.meta)?;
        if !has_pem_block(&self.private_key.0, "PRIVATE KEY") {
            return reject("failed to parse private key PEM");
        }
        if !has_pem_block(&self.certificate, "CERTIFICATE") {
            return reject("failed to parse certificate PEM");
        }
        Ok(())
    }
}

/// Returns `true` if `text` contains a valid PEM block whose label ends with `label`. Only the
/// suffix is compared, because key labels may start with an algorithm, as in `RSA PRIVATE KEY`.
fn has_pem_block(text: &str, label: &str) -> bool {
    let mut lines = text.lines().map(str::trim_end);
    while let Some(line) = lines.next() {
        let block_label =
            line.strip_prefix("-----BEGIN ").and_then(|rest| rest.strip_suffix("-----"));
        let Some(block_label) = block_label.filter(|block_label| block_label.ends_with(label))
        else {
            continue;
        };
        let end = format!("-----END {block_label}-----");
        let mut body = String::new();
        for line in lines.by_ref() {
            if line == end {
                return !body.is_empty() && STANDARD.decode(body).is_ok();
            }
            // Skip legacy PEM headers such as `Proc-Type`.
            if !line.contains(':') {
                body.push_str(line);
            }
        }
    }
    false
}
