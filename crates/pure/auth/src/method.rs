//! Typed configuration of an auth method.

use serde_json::Value;
use syntax::{
    decoder::{Fields, is_zero_value, read_object},
    duration::GoDuration,
};

use super::{
    Attributes, AwsIamSettings, JwtSettings, KeySource, KubernetesSettings, OidcSettings,
    check_token_name_format, namespace_rules::check_namespace_rules,
};
use model::acl::{AuthMethod, InvalidObject};

pub const METHOD_TYPES: [&str; 4] = ["aws-iam", "jwt", "kubernetes", "oidc"];

/// Settings that apply only to type `oidc`. Consul's Go client also sends them, with zero values,
/// for type `jwt`.
const OIDC_ONLY_SETTINGS: [&str; 7] = [
    "OIDCClientID",
    "OIDCClientSecret",
    "OIDCClientAssertion",
    "OIDCClientUsePKCE",
    "OIDCScopes",
    "OIDCACRValues",
    "AllowedRedirectURIs",
];

/// Settings that apply only to type `jwt`. Consul's Go client also sends them, with zero values,
/// for type `oidc`.
const JWT_ONLY_SETTINGS: [&str; 7] = [
    "JWKSURL",
    "JWKSCACert",
    "JWTValidationPubKeys",
    "BoundIssuer",
    "ExpirationLeeway",
    "NotBeforeLeeway",
    "ClockSkewLeeway",
];

/// The parsed configuration of an auth method, by type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Method {
    /// Verifies a JWT against the signer's public keys.
    Jwt(JwtSettings),
    /// Delegates to a Kubernetes API server.
    Kubernetes(KubernetesSettings),
    /// Delegates to AWS STS and IAM.
    AwsIam(AwsIamSettings),
    /// Delegates to an OIDC provider through a browser login.
    Oidc(OidcSettings),
}

impl Method {
    /// Parses the configuration of `method`.
    ///
    /// # Errors
    /// Fails with Consul's message if the type is unknown or the configuration is invalid.
    pub fn parse(method: &AuthMethod) -> Result<Self, InvalidObject> {
        let config = Value::Object(method.config.0.clone());
        let mut problems = Vec::new();
        let parsed = read_object("", &config, &mut problems, |fields| match &*method.kind {
            "jwt" => {
                let settings = JwtSettings::read(fields);
                reject_if_set(fields, &OIDC_ONLY_SETTINGS, "jwt").and(settings).map(Self::Jwt)
            }
            "kubernetes" => KubernetesSettings::read(fields).map(Self::Kubernetes),
            "aws-iam" => AwsIamSettings::read(fields).map(Self::AwsIam),
            "oidc" => {
                let settings = OidcSettings::read(fields);
                reject_if_set(fields, &JWT_ONLY_SETTINGS, "oidc").and(settings).map(Self::Oidc)
            }
            _ => InvalidObject::err(format!("Type should be one of: [{}]", METHOD_TYPES.join(" "))),
        });
        let invalid = |reason: String| InvalidObject(format!("Invalid Auth Method: {reason}"));
        if &*method.kind == "oidc" && method.max_token_ttl == GoDuration::ZERO {
            return Err(invalid("MaxTokenTTL must be set for type \"oidc\"".to_owned()));
        }
        let is_known = METHOD_TYPES.contains(&&*method.kind);
        match problems.first().filter(|_| is_known) {
            Some(problem) => Err(invalid(format!("error decoding config: {problem}"))),
            None => parsed.map_err(|InvalidObject(reason)| invalid(reason)),
        }
    }

    /// Parses like [`Self::parse`], with the additional checks that apply when an auth method is
    /// written. Stored auth methods skip these checks, because the errors that they detect affect
    /// only some logins.
    pub fn parse_strict(method: &AuthMethod) -> Result<Self, InvalidObject> {
        let parsed = Self::parse(method)?;
        let checked = match &parsed {
            Self::AwsIam(settings) => settings.validate(),
            _ => Ok(()),
        };
        checked
            .and_then(|()| check_token_name_format(method, &parsed.blank_attributes()))
            .and_then(|()| {
                check_namespace_rules(method, parsed.blank_attributes()).map_err(InvalidObject)
            })
            .map_err(|reason| InvalidObject(format!("Invalid Auth Method: {reason}")))?;
        Ok(parsed)
    }

    /// Returns a warning if a stored auth method has a configuration that would now be rejected on
    /// write. Only checks that need no network access are run.
    pub fn warning(method: &AuthMethod) -> Option<String> {
        let parsed = match Self::parse(method) {
            Ok(parsed) => parsed,
            Err(error) => {
                return Some(format!("logins fail until the auth method is updated: {error}"));
            }
        };
        if let Err(error) = Self::parse_strict(method) {
            return Some(format!(
                "no longer accepted for new auth methods, and some logins may fail: {error}"
            ));
        }
        let ca = match &parsed {
            Self::Jwt(JwtSettings {
                source: KeySource::KeySet { ca, .. } | KeySource::Discovery { ca, .. },
                ..
            })
            | Self::Oidc(OidcSettings { ca, .. })
            | Self::Kubernetes(KubernetesSettings { ca, .. }) => &**ca,
            Self::Jwt(_) | Self::AwsIam(_) => "",
        };
        (!ca.is_empty() && !ca.contains("CERTIFICATE-----")).then(|| {
            "logins over HTTPS fail until the auth method is updated: the CA setting contains no PEM certificate"
                .to_owned()
        })
    }

    /// Returns all attributes this method can provide, with empty values.
    pub fn blank_attributes(&self) -> Attributes {
        match self {
            Self::Jwt(settings) => settings.blank_attributes(),
            Self::Oidc(settings) => settings.id_token_settings.blank_attributes(),
            Self::Kubernetes(_) => super::ServiceAccount::default().into(),
            Self::AwsIam(settings) => settings.attributes(&super::AwsIdentity::default()),
        }
    }
}

/// Marks the settings in `names` as read, and returns an error if any of them is set. These
/// settings do not apply to auth methods of type `kind`.
fn reject_if_set(
    fields: &mut Fields<'_, '_>,
    names: &[&'static str],
    kind: &str,
) -> Result<(), InvalidObject> {
    let mut result = Ok(());
    for name in names {
        if fields.take(name).is_some_and(|(_, value)| !is_zero_value(value)) && result.is_ok() {
            result = InvalidObject::err(format!("'{name}' must not be set for type {kind:?}"));
        }
    }
    result
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use model::{Tenancy, acl::MethodConfig};

    fn parse_error(kind: &str, config: &Value) -> String {
        let config = MethodConfig(config.as_object().unwrap().clone());
        let method = AuthMethod {
            kind: kind.into(),
            config,
            max_token_ttl: GoDuration::from_secs(60),
            ..AuthMethod::new(&Tenancy::default())
        };
        Method::parse(&method).unwrap_err().to_string()
    }

    #[test]
    fn config_errors_name_the_invalid_setting() {
        for (kind, config, expected) in [
            ("nope", json!({}), "Type should be one of: [aws-iam jwt kubernetes oidc]"),
            ("jwt", json!({}), "exactly one of 'JWTValidationPubKeys', 'JWKSURL'"),
            ("jwt", json!({"Nope": 1}), "error decoding config: "),
            (
                "jwt",
                json!({"JWTValidationPubKeys": ["k"], "JWKSURL": "http://127.0.0.1:1"}),
                "exactly one of",
            ),
            (
                "jwt",
                json!({"JWTValidationPubKeys": "k", "JWTSupportedAlgs": ["HS256"]}),
                "Invalid supported algorithm: HS256",
            ),
            (
                "jwt",
                json!({"JWTValidationPubKeys": ["k"], "ClaimMappings": {"a": "x", "b": "x"}}),
                "ClaimMappings contains multiple mappings for key \"x\"",
            ),
            ("kubernetes", json!({}), "Config.Host is required"),
            ("kubernetes", json!({"Host": "h"}), "Config.CACert is required"),
            (
                "oidc",
                json!({"OIDCDiscoveryURL": "u"}),
                "'OIDCClientID' must be set for type \"oidc\"",
            ),
            ("aws-iam", json!({}), "BoundIAMPrincipalARNs is required and must have at least 1"),
        ] {
            let text = parse_error(kind, &config);
            let has_prefix = text.starts_with("Invalid Auth Method: ");
            assert!(has_prefix && text.contains(expected), "{text}");
        }
    }
}
