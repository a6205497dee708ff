//! Settings, stored state and status of the Vault CA provider.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use syntax::decoder::Fields;

use crate::{Secret, Str, Timestamp};

/// Placeholder returned instead of a private key or a Vault credential. Submitting it in an update
/// keeps the stored value.
pub const KEY_PLACEHOLDER: &str = "(kept)";

/// Login parameters that the API reveals. Every other one is treated as a credential.
pub(super) const PUBLIC_PARAMS: [&str; 16] = [
    "filename",
    "header_value",
    "name",
    "path",
    "profile",
    "region",
    "role",
    "role_arn",
    "role_id_file_path",
    "role_session_name",
    "secret_id_file_path",
    "sts_endpoint",
    "token_path",
    "type",
    "username",
    "web_identity_token_file",
];

/// Auth methods whose login path ends with the parameter `username`.
const USERNAME_LOGINS: [&str; 4] = ["ldap", "okta", "radius", "userpass"];

/// The address of Vault, the credentials for it, and the two PKI mounts. Unset values are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VaultSettings {
    pub address: Str,
    pub token: Secret<Str>,
    /// `AuthMethod.Type`. A restored snapshot may name a type that this release does not support.
    pub login_type: Str,
    pub login_mount: Str,
    pub login_params: Secret<BTreeMap<Str, Str>>,
    pub namespace: Str,
    pub root_path: Str,
    pub root_namespace: Str,
    pub intermediate_path: Str,
    pub intermediate_namespace: Str,
    pub ca_file: Str,
    pub ca_path: Str,
    pub cert_file: Str,
    pub key_file: Str,
    pub tls_server_name: Str,
    pub tls_skip_verify: bool,
}

/// The part of the replicated CA state that only the Vault provider has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultState {
    pub settings: VaultSettings,
    /// PEM chain that all servers present to peers; empty until Vault has signed one. It is
    /// replicated so that a server that restarts while Vault is unavailable still has it.
    pub server_chain: String,
    pub server_key: Secret<String>,
}

/// The leader's view of the Vault provider.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VaultStatus {
    pub address: String,
    /// `false` until the leader's first check has finished.
    pub is_checked: bool,
    /// Cause and fix of the last check's failure.
    pub error: Option<String>,
    /// `true` if the leader can sign certificates. It stays `true` despite an `error` if only the
    /// renewal of the Vault token or of the intermediate certificate fails.
    pub can_sign: bool,
    /// Time since which this leader has been unable to sign.
    pub failing_since: Option<Timestamp>,
    pub leaf_ttl_secs: u64,
    pub peering_certificate_expires: Option<Timestamp>,
    pub intermediate_expires: Option<Timestamp>,
    /// Expiry of a configured token that cannot be renewed any further.
    pub token_expires: Option<Timestamp>,
    /// Cause and fix of a problem with the root, which does not stop signing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub root_problem: Option<String>,
}

impl VaultSettings {
    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        let login = fields.nested("AuthMethod", |method| {
            (method.text("Type"), method.text("MountPath"), method.string_map("Params"))
        });
        let (login_type, login_mount, login_params) = login.unwrap_or_default();
        Self {
            address: fields.text("Address"),
            token: Secret::new(fields.text("Token")),
            login_type,
            login_mount,
            login_params: Secret::new(login_params),
            namespace: fields.text("Namespace"),
            root_path: fields.text("RootPKIPath"),
            root_namespace: fields.text("RootPKINamespace"),
            intermediate_path: fields.text("IntermediatePKIPath"),
            intermediate_namespace: fields.text("IntermediatePKINamespace"),
            ca_file: fields.text("CAFile"),
            ca_path: fields.text("CAPath"),
            cert_file: fields.text("CertFile"),
            key_file: fields.text("KeyFile"),
            tls_server_name: fields.text("TLSServerName"),
            tls_skip_verify: fields.flag("TLSSkipVerify").unwrap_or_default(),
        }
    }

    /// Returns the namespace and the path of the root's mount.
    pub fn root_mount(&self) -> (&str, &str) {
        self.mount(&self.root_namespace, &self.root_path)
    }

    /// Returns the namespace and the path of the intermediate's mount.
    pub fn intermediate_mount(&self) -> (&str, &str) {
        self.mount(&self.intermediate_namespace, &self.intermediate_path)
    }

    fn mount<'s>(&'s self, namespace: &'s str, path: &'s str) -> (&'s str, &'s str) {
        let namespace = if namespace.is_empty() { &*self.namespace } else { namespace };
        (namespace, path.trim_matches('/'))
    }

    /// Returns a login parameter, unless it is blank.
    pub fn param(&self, name: &str) -> Option<&str> {
        let value = self.login_params.expose().get(name)?.trim();
        (!value.is_empty()).then_some(value)
    }

    /// Returns the path of the Unix socket, if that is Vault's address.
    pub fn socket_path(&self) -> Option<&str> {
        self.address.strip_prefix("unix://").filter(|path| !path.is_empty())
    }

    /// Returns the API path of the login.
    pub fn login_path(&self) -> String {
        let kind = &*self.login_type;
        let mount = self.login_mount.trim_matches('/');
        let path = format!("auth/{}/login", if mount.is_empty() { kind } else { mount });
        match self.param("username").filter(|_| USERNAME_LOGINS.contains(&kind)) {
            Some(username) => format!("{path}/{username}"),
            None => path,
        }
    }

    /// # Errors
    /// Returns the first problem. The message quotes no value, because the operator may have put a
    /// credential in the wrong setting.
    pub fn validate(&self) -> Result<(), &'static str> {
        let host = ["https://", "http://"].into_iter().find_map(|it| self.address.strip_prefix(it));
        let is_plain = |c: char| c.is_ascii_graphic() && !"@?#".contains(c);
        let is_url = host.is_some_and(|host| !host.is_empty() && host.chars().all(is_plain));
        if !is_url && self.socket_path().is_none() {
            return Err("Address must be a URL without credentials, such as https://vault:8200");
        }
        if self.root_mount().1.is_empty() || self.intermediate_mount().1.is_empty() {
            return Err("set RootPKIPath and IntermediatePKIPath (in an agent's configuration, \
                        root_pki_path and intermediate_pki_path) to the paths of two PKI mounts");
        }
        if self.root_mount() == self.intermediate_mount() {
            return Err("IntermediatePKIPath equals RootPKIPath; give it a mount of its own");
        }
        if self.cert_file.is_empty() != self.key_file.is_empty() {
            return Err("set both CertFile and KeyFile, or neither");
        }
        if self.token.expose().is_empty() == self.login_type.is_empty() {
            return Err("set exactly one of Token and AuthMethod.Type");
        }
        let lacks = |names: &[&str]| names.iter().all(|name| self.param(name).is_none());
        match &*self.login_type {
            "kubernetes" if lacks(&["role"]) => Err("set role in AuthMethod.Params"),
            "jwt" if lacks(&["role", "jwt"]) => Err("set role in AuthMethod.Params"),
            "jwt" if lacks(&["path", "jwt"]) => Err("set path or jwt in AuthMethod.Params"),
            "approle" if lacks(&["role_id_file_path", "role_id"]) => {
                Err("set role_id_file_path or role_id in AuthMethod.Params")
            }
            "azure" | "gcp" if lacks(&["jwt"]) => Err(
                "a login with the identity of an Azure or GCP host is not supported; set jwt in \
                     AuthMethod.Params, or use another AuthMethod.Type",
            ),
            kind if USERNAME_LOGINS.contains(&kind) => {
                if lacks(&["username"]) {
                    Err("set username in AuthMethod.Params")
                } else {
                    Ok(())
                }
            }
            "" | "approle" | "aws" | "azure" | "cert" | "gcp" | "github" | "jwt" | "kubernetes" => {
                Ok(())
            }
            _ => {
                Err("this AuthMethod.Type is not supported; use approle, aws, cert, github, jwt, \
                      kubernetes, ldap, okta, radius or userpass")
            }
        }
    }

    /// Replaces each [`KEY_PLACEHOLDER`] with the stored credential.
    ///
    /// # Errors
    /// Fails if no credential is stored for a placeholder, or if the update changes Vault's
    /// address, which would send the stored credential to another server.
    pub fn keep_credentials(&mut self, stored: Option<&Self>) -> Result<(), &'static str> {
        let stored = stored.filter(|stored| stored.address == self.address);
        let resolve = |value: &Str, previous: Option<&Str>| {
            if &**value != KEY_PLACEHOLDER {
                return Ok(value.clone());
            }
            let previous = previous.filter(|previous| !previous.is_empty()).cloned();
            previous
                .ok_or("a credential is \"(kept)\", but none is stored for this Address; set it")
        };
        self.token = Secret::new(resolve(self.token.expose(), stored.map(|it| it.token.expose()))?);
        let mut params = self.login_params.expose().clone();
        for (name, value) in &mut params {
            *value = resolve(value, stored.and_then(|it| it.login_params.expose().get(name)))?;
        }
        self.login_params = Secret::new(params);
        Ok(())
    }

    /// Returns the text settings that are not secret, with their keys.
    pub(super) fn texts(&self) -> [(&'static str, &Str); 11] {
        [
            ("Address", &self.address),
            ("Namespace", &self.namespace),
            ("RootPKIPath", &self.root_path),
            ("RootPKINamespace", &self.root_namespace),
            ("IntermediatePKIPath", &self.intermediate_path),
            ("IntermediatePKINamespace", &self.intermediate_namespace),
            ("CAFile", &self.ca_file),
            ("CAPath", &self.ca_path),
            ("CertFile", &self.cert_file),
            ("KeyFile", &self.key_file),
            ("TLSServerName", &self.tls_server_name),
        ]
    }

    /// Returns the settings as the API reports them, with [`KEY_PLACEHOLDER`] for credentials.
    pub fn redacted(&self) -> BTreeMap<Str, Value> {
        let texts = self.texts().into_iter().filter(|(_, text)| !text.is_empty());
        let mut config: BTreeMap<Str, Value> =
            texts.map(|(name, text)| (name.into(), Value::from(&**text))).collect();
        if self.tls_skip_verify {
            config.insert("TLSSkipVerify".into(), true.into());
        }
        if !self.token.expose().is_empty() {
            config.insert("Token".into(), KEY_PLACEHOLDER.into());
        }
        if !self.login_type.is_empty() {
            let mut params = self.login_params.expose().clone();
            for (name, value) in &mut params {
                if !value.is_empty() && !PUBLIC_PARAMS.contains(&&**name) {
                    *value = KEY_PLACEHOLDER.into();
                }
            }
            let method =
                json!({"Type": self.login_type, "MountPath": self.login_mount, "Params": params});
            config.insert("AuthMethod".into(), method);
        }
        config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(changes: &Value) -> VaultSettings {
        let mut config =
            json!({"Address": "https://v", "RootPKIPath": "r", "IntermediatePKIPath": "i"});
        config.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        VaultSettings::read(&mut Fields::new("", &config, &mut Vec::new()))
    }

    #[test]
    fn credentials_are_hidden_and_kept_only_for_the_same_address() {
        let login = json!([{"type": "jwt", "params": [{"role": "ca", "jwt": "hunter2"}]}]);
        for credentials in [json!({"token": "hunter2"}), json!({"auth_method": login})] {
            let stored = read(&credentials);
            assert_eq!(stored.validate(), Ok(()));
            let shown = json!(stored.redacted());
            assert!(!format!("{shown} {stored:?}").contains("hunter2"));
            let mut update = read(&shown);
            update.keep_credentials(Some(&stored)).unwrap();
            assert_eq!(update, stored);
            let mut moved = VaultSettings { address: "https://w".into(), ..read(&shown) };
            assert!(moved.keep_credentials(Some(&stored)).is_err());
            assert!(read(&shown).keep_credentials(None).is_err());
        }
    }

    #[test]
    fn incomplete_settings_name_the_fix() {
        for (changes, expected) in [
            (json!({}), "exactly one"),
            (json!({"Token": "t", "AuthMethod": {"Type": "aws"}}), "exactly one"),
            (json!({"Address": "https://user:password@v"}), "without credentials"),
            (json!({"RootPKIPath": "/"}), "set RootPKIPath"),
            (json!({"RootPKIPath": "/i/"}), "a mount of its own"),
            (json!({"CertFile": "c"}), "KeyFile"),
            (json!({"AuthMethod": {"Type": "kubernetes"}}), "set role"),
            (json!({"AuthMethod": {"Type": "approle"}}), "role_id"),
            (json!({"AuthMethod": {"Type": "gcp"}}), "not supported"),
            (json!({"AuthMethod": {"Type": "oci"}}), "not supported"),
            (json!({"AuthMethod": {"Type": "ldap"}}), "set username"),
            (json!({"Address": "unix://"}), "must be a URL"),
        ] {
            assert!(read(&changes).validate().unwrap_err().contains(expected), "{changes}");
        }
    }
}
