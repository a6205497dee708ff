//! The CA configuration in the form in which it was written. Tools such as Terraform compare the
//! API's response with their own text, so an omitted `false` or a trimmed newline is a change to
//! them. Only that response uses this form.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use syntax::decoder::Fields;

use super::{
    ca_settings::{STORED_KEYS, first_certificate},
    vault::{KEY_PLACEHOLDER, PUBLIC_PARAMS, VaultSettings},
};
use crate::Str;

/// The values of an update under their canonical keys, with [`KEY_PLACEHOLDER`] for each secret.
/// Empty if the form is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WrittenConfig(pub BTreeMap<Str, Value>);

impl WrittenConfig {
    /// Records a valid configuration.
    pub fn new(config: &Value) -> Self {
        let texts = VaultSettings::default().texts().map(|(name, _)| name);
        let others = ["AuthMethod", "SkipValidate", "TLSSkipVerify", "Token"];
        Self(copy_fields(config, &[&STORED_KEYS[..], &texts[..], &others[..]].concat()))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Copies only the listed fields, so that no unknown one can reveal a secret.
fn copy_fields(object: &Value, names: &[&'static str]) -> BTreeMap<Str, Value> {
    let mut problems = Vec::new();
    let mut fields = Fields::new("", object, &mut problems);
    let mut copy = BTreeMap::new();
    for &name in names {
        if fields.is_null(name) {
            copy.insert(name.into(), Value::Null);
        } else if let Some((_, value)) = fields.take(name) {
            copy.insert(name.into(), redact(name, value));
        }
    }
    copy
}

fn redact(name: &str, value: &Value) -> Value {
    match (name, value) {
        // HCL wraps a block in a list, and the decoder accepts that for any value.
        (_, Value::Array(items)) => items.iter().map(|item| redact(name, item)).collect(),
        ("AuthMethod", _) => json!(copy_fields(value, &["Type", "MountPath", "Params"])),
        ("Params", Value::Object(params)) => {
            let shown = params.iter().map(|(param, value)| {
                let is_public = PUBLIC_PARAMS.contains(&param.as_str());
                (param.clone(), if is_public { value.clone() } else { hide(value) })
            });
            Value::Object(shown.collect())
        }
        ("RootCert", Value::String(pem)) if has_only_certificates(pem) => value.clone(),
        ("RootCert", _) => first_certificate(value.as_str().unwrap_or_default()).into(),
        ("Params" | "PrivateKey" | "Token", _) => hide(value),
        _ => value.clone(),
    }
}

fn hide(secret: &Value) -> Value {
    let is_unset = secret.is_null() || secret.as_str() == Some("");
    if is_unset { secret.clone() } else { KEY_PLACEHOLDER.into() }
}

/// Returns `false` if the text has anything else, which could be a private key.
fn has_only_certificates(pem: &str) -> bool {
    let mut blocks = pem.split_inclusive("-----END CERTIFICATE-----").map(str::trim);
    !pem.contains("PRIVATE KEY") && blocks.all(|block| block == first_certificate(block))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: &str = "-----BEGIN CERTIFICATE-----\nr\n-----END CERTIFICATE-----";

    #[test]
    fn everything_but_secrets_reads_back_as_written() {
        for config in [
            json!({"TLSSkipVerify": false, "Namespace": "", "CAFile": null, "Token": ""}),
            json!({"TLSSkipVerify": "true", "SkipValidate": true, "PrivateKeyBits": "256"}),
            json!({"AuthMethod": {"Type": "aws"}, "Token": "hunter2"}),
            json!({"AuthMethod": {"MountPath": "", "Params": {"role": 1, "jwt": "hunter2"}}}),
            json!({"AuthMethod": [{"Params": [{"role": "ca"}, {"other": "hunter2"}]}]}),
            json!({"RootCert": format!("{ROOT}\n{ROOT}\n"), "PrivateKey": ["hunter2"]}),
        ] {
            let expected = config.to_string().replace("hunter2", KEY_PLACEHOLDER);
            let expected: Value = serde_json::from_str(&expected).unwrap();
            assert_eq!(json!(WrittenConfig::new(&config)), expected);
            assert_eq!(json!(WrittenConfig::new(&expected)), expected);
        }
    }

    #[test]
    fn secrets_are_hidden_in_any_spelling_and_beside_a_certificate() {
        let config = json!({
            "private_key": "hunter2", "TOKEN": "hunter2", "unknown": "hunter2",
            "auth_method": {"params": {"jwt": "hunter2"}}, "root_cert": format!("{ROOT}\nhunter2"),
        });
        let expected = json!({
            "PrivateKey": KEY_PLACEHOLDER, "Token": KEY_PLACEHOLDER,
            "AuthMethod": {"Params": {"jwt": KEY_PLACEHOLDER}}, "RootCert": ROOT,
        });
        assert_eq!(json!(WrittenConfig::new(&config)), expected);
    }
}
