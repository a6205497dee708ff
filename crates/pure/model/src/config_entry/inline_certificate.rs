//! `inline-certificate`: a certificate with its key, for the listeners of an API gateway.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{
    InvalidEntry,
    refusal::{check_meta, refuse},
    settings::{Setting, entry},
};
use crate::Str;

entry! {
    /// One certificate.
    pub struct InlineCertificate {
        /// In PEM; what follows the first certificate are those that signed it.
        certificate: Str as "Certificate",
        /// Its key, in PEM.
        private_key: PrivateKey as "PrivateKey",
    }
}

/// A private key. Whoever may read the entry is given it, as by official agents; a log or a message
/// never holds it.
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
    /// The key itself.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl InlineCertificate {
    pub(super) fn normalise(&self) -> Result<(), InvalidEntry> {
        check_meta(&self.meta)?;
        if !has_pem(&self.private_key.0, "PRIVATE KEY") {
            return refuse("failed to parse private key PEM");
        }
        if !has_pem(&self.certificate, "CERTIFICATE") {
            return refuse("failed to parse certificate PEM");
        }
        Ok(())
    }
}

/// Whether the text holds a block of PEM whose label ends so (keys name their algorithm before it).
fn has_pem(text: &str, label: &str) -> bool {
    let mut lines = text.lines().map(str::trim_end);
    while let Some(line) = lines.next() {
        let begun = line.strip_prefix("-----BEGIN ").and_then(|rest| rest.strip_suffix("-----"));
        let Some(begun) = begun.filter(|begun| begun.ends_with(label)) else { continue };
        let end = format!("-----END {begun}-----");
        let mut body = String::new();
        for line in lines.by_ref() {
            if line == end {
                return !body.is_empty() && STANDARD.decode(body).is_ok();
            }
            // Headers of old keys, such as `Proc-Type`.
            if !line.contains(':') {
                body.push_str(line);
            }
        }
    }
    false
}
