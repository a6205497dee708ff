//! An auth method: whom to ask whether somebody is who they say, before they get a token.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use syntax::{decoder::is_spelling_of, duration::GoDuration};

use super::{InvalidObject, SHORTEST_TOKEN_TTL, name::is_method, place::object, token::REDACTED};
use crate::{Str, shape, stored_times::duration_text};

object! {
    /// A way to log in.
    pub struct AuthMethod {
        /// For how long the tokens of its logins are good; for ever if zero.
        #[serde(
            rename = "MaxTokenTTL",
            default,
            with = "duration_text",
            skip_serializing_if = "shape::is_zero"
        )]
        pub max_token_ttl: GoDuration,
        /// Its name, unique in its namespace.
        pub name: Str,
        /// `jwt`, `kubernetes`, `aws-iam` or `oidc`.
        #[serde(rename = "Type")]
        pub kind: Str,
        /// Its name for people.
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub display_name: Str,
        /// For people.
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub description: Str,
        /// `global` if its tokens hold in all datacenters, else `local` or empty.
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub token_locality: Str,
        /// Template for the names of its tokens; without one they have no name.
        #[serde(default, skip_serializing_if = "str::is_empty")]
        pub token_name_format: Str,
        /// What its type needs to know.
        #[serde(default)]
        pub config: MethodConfig,
    }
}

/// The settings of an auth method, as they were written. Some are secrets, so `Debug` shows only
/// which there are.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct MethodConfig(pub Map<String, Value>);

impl fmt::Debug for MethodConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

/// The settings that are secrets, at any depth and in any spelling that the decoder accepts.
const SECRETS: [&str; 3] = ["OIDCClientSecret", "ServiceAccountJWT", "PemKey"];

fn is_secret(setting: &str) -> bool {
    SECRETS.iter().any(|secret| is_spelling_of(setting, secret))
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

/// The first secret setting that holds the placeholder instead of a secret.
fn redacted_setting(settings: &Map<String, Value>) -> Option<&str> {
    settings.iter().find_map(|(setting, value)| match value {
        _ if is_secret(setting) && *value == REDACTED => Some(setting.as_str()),
        Value::Object(inner) => redacted_setting(inner),
        Value::Array(items) => items.iter().filter_map(Value::as_object).find_map(redacted_setting),
        _ => None,
    })
}

impl AuthMethod {
    /// The same for those who may not see its secrets.
    #[must_use]
    pub fn redacted(&self) -> Self {
        let mut method = self.clone();
        redact_settings(&mut method.config.0);
        method
    }

    /// What its writer is told, though it is written as it is.
    pub fn warning(&self) -> Option<&'static str> {
        (self.max_token_ttl == GoDuration::ZERO).then_some(
            "the tokens of its logins never end, and pile up unless everybody logs out: set MaxTokenTTL",
        )
    }

    /// Checks all but the type's own settings.
    ///
    /// # Errors
    /// The official reason.
    pub fn validate(&self) -> Result<(), InvalidObject> {
        let invalid =
            |reason: &str| InvalidObject::because(format!("Invalid Auth Method: {reason}"));
        if self.name.is_empty() {
            return invalid("no Name is set");
        }
        if !is_method(&self.name) {
            return invalid("invalid Name. Only alphanumeric characters, '-' and '_' are allowed");
        }
        let ttl = self.max_token_ttl;
        if ttl != GoDuration::ZERO && ttl < SHORTEST_TOKEN_TTL {
            let text = format!("MaxTokenTTL {ttl} cannot be less than {SHORTEST_TOKEN_TTL}");
            return InvalidObject::because(text);
        }
        // Who read it without the right to its secrets would write them away.
        if let Some(setting) = redacted_setting(&self.config.0) {
            return invalid(&format!(
                "{setting} is {REDACTED:?}, which only stands for the secret; write the secret itself"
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
    fn its_settings_are_stored_and_not_shown() {
        let mut method = AuthMethod { name: "m".into(), ..AuthMethod::new(&Tenancy::default()) };
        method.max_token_ttl = GoDuration::from_secs(300);
        method.config.0.insert("OIDCClientSecret".to_owned(), json!("hunter2"));
        let shown = format!("{method:?}");
        assert!(shown.contains("OIDCClientSecret") && !shown.contains("hunter2"), "{shown}");
        let bytes = rmp_serde::to_vec_named(&method).unwrap();
        assert_eq!(rmp_serde::from_slice::<AuthMethod>(&bytes).unwrap(), method);
        assert_eq!(serde_json::to_value(&method).unwrap()["MaxTokenTTL"], "5m0s");
    }

    /// acl/A-27
    #[test]
    fn secrets_are_hidden_in_any_case_and_what_hides_them_is_not_written() {
        let mut method = AuthMethod { name: "m".into(), ..AuthMethod::new(&Tenancy::default()) };
        for setting in ["OIDCClientSecret", "serviceaccountjwt", "Host"] {
            method.config.0.insert(setting.to_owned(), json!("hunter2"));
        }
        assert_eq!(method.validate(), Ok(()));
        let hidden = method.redacted();
        let shown = |name: &str| hidden.config.0[name].as_str().unwrap();
        assert_eq!((shown("OIDCClientSecret"), shown("serviceaccountjwt")), (REDACTED, REDACTED));
        assert_eq!(shown("Host"), "hunter2");
        let refused = hidden.validate().unwrap_err().to_string();
        assert!(refused.contains("write the secret itself"), "{refused}");
    }

    /// acl/A-35
    #[test]
    fn tokens_without_an_end_are_pointed_out() {
        let method = AuthMethod::new(&Tenancy::default());
        assert!(method.warning().unwrap().contains("set MaxTokenTTL"));
        let ending = AuthMethod { max_token_ttl: GoDuration::from_secs(60), ..method };
        assert_eq!(ending.warning(), None);
    }

    #[test]
    fn refusals_are_the_official_ones() {
        let refused = |name: &str, seconds, locality: &str| {
            let method = AuthMethod {
                name: name.into(),
                max_token_ttl: GoDuration::from_secs(seconds),
                token_locality: locality.into(),
                ..AuthMethod::new(&Tenancy::default())
            };
            method.validate().unwrap_err().to_string()
        };
        assert_eq!(refused("", 0, ""), "Invalid Auth Method: no Name is set");
        assert!(refused("a b", 0, "").contains("invalid Name."));
        assert_eq!(refused("a", 1, ""), "MaxTokenTTL 1s cannot be less than 1m0s");
        assert!(refused("a", 0, "nope").contains("TokenLocality should be one of"));
    }
}
