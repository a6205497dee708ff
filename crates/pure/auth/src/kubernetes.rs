//! The `kubernetes` auth method, which authenticates service accounts through the TokenReview API.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use syntax::{
    decoder::Fields,
    filter::{Field, Kind},
};

use super::{Attributes, Jwt};
use model::{Secret, Str, acl::InvalidObject};

/// Service account annotation that overrides the service name.
const SERVICE_NAME_ANNOTATION: &str = "consul.hashicorp.com/service-name";

const ACCOUNT_FIELDS: &[Field] = &[
    Field::new("namespace", Kind::String),
    Field::new("name", Kind::String),
    Field::new("uid", Kind::String),
];
const SELECTOR_FIELDS: &[Field] = &[Field::new("serviceaccount", Kind::Object(ACCOUNT_FIELDS))];

/// Configuration of a `kubernetes` auth method.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KubernetesSettings {
    /// The URL of the API server.
    pub host: Str,
    /// PEM CA certificates for the API server.
    pub ca: Str,
    /// Bearer token for requests to the API server.
    pub token: Secret<String>,
}

/// A service account authenticated by the API server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServiceAccount {
    /// Kubernetes namespace.
    pub namespace: String,
    /// Name of the service account, or the value of its service name annotation if it has one.
    pub name: String,
    pub uid: String,
}

impl KubernetesSettings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Result<Self, InvalidObject> {
        let host = fields.text("Host");
        let ca = fields.text("CACert");
        let token = fields.text("ServiceAccountJWT");
        for (value, field) in [(&host, "Host"), (&ca, "CACert"), (&token, "ServiceAccountJWT")] {
            if value.is_empty() {
                return InvalidObject::err(format!("Config.{field} is required"));
            }
        }
        if let Err(reason) = Jwt::parse(&token) {
            let text = format!("Config.ServiceAccountJWT is not a valid JWT: {reason}");
            return InvalidObject::err(text);
        }
        // A bare host defaults to HTTPS.
        let host = if host.contains("://") { host } else { format!("https://{host}").into() };
        Ok(Self { host, ca, token: Secret::new(token.to_string()) })
    }
}

impl ServiceAccount {
    /// Builds the body of the TokenReview request for a caller's bearer token.
    pub fn token_review_request(bearer: &str) -> Value {
        json!({
            "kind": "TokenReview",
            "apiVersion": "authentication.k8s.io/v1",
            "spec": {"token": bearer},
        })
    }

    /// Extracts the account from a TokenReview response.
    ///
    /// # Errors
    /// Fails if the token is invalid or does not belong to a service account.
    pub fn from_review(response: &Value) -> Result<Self, InvalidObject> {
        let failed = |reason: &str| InvalidObject::err(format!("lookup failed: {reason}"));
        let status = &response["status"];
        if let Some(error) = status["error"].as_str().filter(|error| !error.is_empty()) {
            return failed(error);
        }
        if status["authenticated"] != true {
            return failed("service account jwt not valid");
        }
        let user = status["user"]["username"].as_str().unwrap_or_default();
        let parts: Vec<&str> = user.split(':').collect();
        let ["system", "serviceaccount", namespace, name] = parts[..] else {
            return failed(match parts.len() {
                4 => "username returned is not a service account",
                _ => "unexpected username format",
            });
        };
        let is_unsafe_segment = |part: &str| part.is_empty() || part.contains(['/', '?', '#', '%']);
        if is_unsafe_segment(namespace) || is_unsafe_segment(name) {
            return failed("unexpected username format");
        }
        let uid = status["user"]["uid"].as_str().unwrap_or_default().to_owned();
        Ok(Self { namespace: namespace.to_owned(), name: name.to_owned(), uid })
    }

    /// Replaces the name with the service name annotation of `account`, if present.
    #[must_use]
    pub fn with_annotated_name(self, account: &Value) -> Self {
        match account["metadata"]["annotations"][SERVICE_NAME_ANNOTATION].as_str() {
            Some(name) => Self { name: name.to_owned(), ..self },
            None => self,
        }
    }
}

impl From<ServiceAccount> for Attributes {
    fn from(ServiceAccount { namespace, name, uid }: ServiceAccount) -> Self {
        let selector_document =
            json!({"serviceaccount": {"namespace": namespace, "name": name, "uid": uid}});
        let values = BTreeMap::from([
            ("serviceaccount.namespace".to_owned(), namespace),
            ("serviceaccount.name".to_owned(), name),
            ("serviceaccount.uid".to_owned(), uid),
        ]);
        Self { selector_document, fields: SELECTOR_FIELDS, values }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account_for_user(user: &str) -> Result<ServiceAccount, String> {
        let user = json!({"username": user, "uid": "u1"});
        let response = json!({"status": {"authenticated": true, "user": user}});
        ServiceAccount::from_review(&response).map_err(|error| error.to_string())
    }

    #[test]
    fn accepts_only_service_accounts() {
        let account = account_for_user("system:serviceaccount:shop:web").unwrap();
        assert_eq!((&*account.namespace, &*account.name), ("shop", "web"));
        let annotated =
            json!({"metadata": {"annotations": {SERVICE_NAME_ANNOTATION: "web-renamed"}}});
        assert_eq!(account.clone().with_annotated_name(&annotated).name, "web-renamed");
        assert_eq!(account.clone().with_annotated_name(&json!({})), account);
        assert_eq!(
            account_for_user("ann").unwrap_err(),
            "lookup failed: unexpected username format"
        );
        assert!(account_for_user("system:node:a:b").unwrap_err().contains("not a service account"));
        assert!(account_for_user("system:serviceaccount:a/..:b").is_err());
        let error = ServiceAccount::from_review(&json!({"status": {"user": {}}})).unwrap_err();
        assert_eq!(error.to_string(), "lookup failed: service account jwt not valid");
    }
}
