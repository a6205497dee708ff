//! ACL auth methods, which delegate authentication to an identity provider.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use syntax::{decoder::is_spelling_of, duration::GoDuration};

use super::{
    InvalidObject, MIN_TOKEN_TTL, name::is_valid_method_name, object_macro::object, token::REDACTED,
};
use crate::{Str, shape, stored_times::duration_text};

object! {
    /// An ACL auth method.
    pub struct AuthMethod {
        /// TTL of the tokens issued at login. Zero means they never expire.
        #[serde(
            rename = "MaxTokenTTL",
            default,
            with = "duration_text",
            skip_serializing_if = "shape::is_zero"
        )]
        pub max_token_ttl: GoDuration,
        /// Name of the auth method, unique within its namespace.
        pub name: Str,
        /// Type of the auth method: `jwt`, `kubernetes`, `aws-iam` or `oidc`.
        #[serde(rename = "Type")]
        pub kind: Str,
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub display_name: Str,
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub description: Str,
        /// `global` if issued tokens are valid in all datacenters; otherwise `local` or empty.
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub token_locality: Str,
        /// Template for the names of issued tokens. If empty, tokens are unnamed.
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub token_name_format: Str,
        /// Type-specific configuration.
        #[serde(default)]
        pub config: MethodConfig,
        /// Rules that choose the namespace of issued tokens. The first match decides.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub namespace_rules: Vec<NamespaceRule>,
    }
}

/// A rule that places the tokens of matching logins in a namespace of the auth method's partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NamespaceRule {
    /// Filter expression over the caller's attributes. An empty selector matches every caller.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub selector: Str,
    /// Name of the namespace. Supports `${…}` interpolation.
    pub bind_namespace: Str,
}

/// Raw configuration of an auth method. `Debug` prints only the keys, because some values are
/// secrets.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MethodConfig(pub Map<String, Value>);

impl fmt::Debug for MethodConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// Keys whose values are secrets, matched at any depth and in any spelling the decoder accepts.
const SECRET_KEYS: [&str; 3] = ["OIDCClientSecret", "ServiceAccountJWT", "PemKey"];

fn is_secret(setting: &str) -> bool {
    SECRET_KEYS.iter().any(|secret| is_spelling_of(setting, secret))
}

fn redact_settings(settings: &mut Map<String, Value>) {
    for (setting, value) in settings {
        match is_secret(setting) {
            true if value.is_null() || *value == "" => {}
            true => *value = REDACTED.into(),
            false => redact(value),
        }
    }
}

fn redact(value: &mut Value) {
    match value {
        Value::Object(settings) => redact_settings(settings),
        Value::Array(items) => items.iter_mut().for_each(redact),
        _ => {}
    }
}

/// Returns the first secret key whose value is the placeholder [`REDACTED`].
fn find_redacted_setting(settings: &Map<String, Value>) -> Option<&str> {
    settings.iter().find_map(|(setting, value)| match value {
        _ if is_secret(setting) && *value == REDACTED => Some(setting.as_str()),
        Value::Object(inner) => find_redacted_setting(inner),
        Value::Array(items) => {
            items.iter().filter_map(Value::as_object).find_map(find_redacted_setting)
        }
        _ => None,
    })
}

impl AuthMethod {
    /// Returns a copy with all secrets redacted.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let mut method = self.clone();
        redact_settings(&mut method.config.0);
        method
    }

    /// Returns a non-fatal warning to report when the method is written.
    pub fn warning(&self) -> Option<&'static str> {
        (self.max_token_ttl == GoDuration::ZERO).then_some(
            "tokens issued by this auth method never expire and accumulate unless clients log out: set MaxTokenTTL",
        )
    }

    /// Validates everything except the type-specific configuration.
    pub fn validate(&self) -> Result<(), InvalidObject> {
        let invalid = |reason: &str| InvalidObject::err(format!("Invalid Auth Method: {reason}"));
        if self.name.is_empty() {
            return invalid("no Name is set");
        }
        if !is_valid_method_name(&self.name) {
            return invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
        }
        let ttl = self.max_token_ttl;
        if ttl != GoDuration::ZERO && ttl < MIN_TOKEN_TTL {
            let text = format!("MaxTokenTTL {ttl} cannot be less than {MIN_TOKEN_TTL}");
            return InvalidObject::err(text);
        }
        // If a client reads an auth method and writes it back, the redaction placeholder would
        // overwrite the real secrets.
        if let Some(setting) = find_redacted_setting(&self.config.0) {
            return invalid(&format!(
                "{setting} is {REDACTED:?}, the placeholder for a redacted secret; provide the actual secret"
            ));
        }
        match &*self.token_locality {
            "" | "local" | "global" => Ok(()),
            _ => invalid("TokenLocality should be one of 'local' or 'global'"),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Tenancy;

    #[test]
    fn config_round_trips_and_debug_omits_values() {
        let mut method = AuthMethod { name: "m".into(), ..AuthMethod::new(&Tenancy::default()) };
        method.max_token_ttl = GoDuration::from_secs(300);
        method.config.0.insert("OIDCClientSecret".to_owned(), json!("hunter2"));
        let text = format!("{method:?}");
        assert!(text.contains("OIDCClientSecret") && !text.contains("hunter2"), "{text}");
        let bytes = rmp_serde::to_vec_named(&method).unwrap();
        assert_eq!(rmp_serde::from_slice::<AuthMethod>(&bytes).unwrap(), method);
        assert_eq!(serde_json::to_value(&method).unwrap()["MaxTokenTTL"], "5m0s");
    }

    /// Covers acl/A-27 in `tests/inventory/acl.md`.
    #[test]
    fn redacts_secrets_in_any_case_and_rejects_placeholder() {
        let mut method = AuthMethod { name: "m".into(), ..AuthMethod::new(&Tenancy::default()) };
        for setting in ["OIDCClientSecret", "serviceaccountjwt", "Host"] {
            method.config.0.insert(setting.to_owned(), json!("hunter2"));
        }
        assert_eq!(method.validate(), Ok(()));
        let redacted = method.redacted();
        let text = |name: &str| redacted.config.0[name].as_str().unwrap();
        assert_eq!((text("OIDCClientSecret"), text("serviceaccountjwt")), (REDACTED, REDACTED));
        assert_eq!(text("Host"), "hunter2");
        let error = redacted.validate().unwrap_err().to_string();
        assert!(error.contains("provide the actual secret"), "{error}");
    }

    /// Covers acl/A-35 in `tests/inventory/acl.md`.
    #[test]
    fn warns_when_tokens_never_expire() {
        let method = AuthMethod::new(&Tenancy::default());
        assert!(method.warning().unwrap().contains("set MaxTokenTTL"));
        let with_ttl = AuthMethod { max_token_ttl: GoDuration::from_secs(60), ..method };
        assert_eq!(with_ttl.warning(), None);
    }

    #[test]
    fn validation_errors_match_consul() {
        let error = |name: &str, seconds, locality: &str| {
            let method = AuthMethod {
                name: name.into(),
                max_token_ttl: GoDuration::from_secs(seconds),
                token_locality: locality.into(),
                ..AuthMethod::new(&Tenancy::default())
            };
            method.validate().unwrap_err().to_string()
        };
        assert_eq!(error("", 0, ""), "Invalid Auth Method: no Name is set");
        assert!(error("a b", 0, "").contains("invalid Name."));
        assert_eq!(error("a", 1, ""), "MaxTokenTTL 1s cannot be less than 1m0s");
        assert!(error("a", 0, "nope").contains("TokenLocality should be one of"));
    }
}
