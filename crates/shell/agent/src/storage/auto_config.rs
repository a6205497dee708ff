//! `auto-config.json`, in Consul's format, so that either program can replace the other without a
//! valid intro token. Consul rejects unknown fields in it.

use std::path::Path;

use model::{Secret, connect::CaRoots, tenancy::DEFAULT};
use pki::AgentId;
use serde_json::{Value, json};
use server::{AutoConfigured, SignedLeaf};

use crate::{StartError, storage::small_file};

/// Pairs of a field under `Config` in the file, and the agent setting whose default it supplies.
const SETTINGS: [(&str, &str); 16] = [
    ("/Datacenter", "datacenter"),
    ("/PrimaryDatacenter", "primary_datacenter"),
    ("/NodeName", "node_name"),
    ("/Partition", "partition"),
    ("/ACL/Enabled", "acl.enabled"),
    ("/ACL/TokenTTL", "acl.token_ttl"),
    ("/ACL/DownPolicy", "acl.down_policy"),
    ("/ACL/DefaultPolicy", "acl.default_policy"),
    ("/ACL/EnableKeyListPolicy", "acl.enable_key_list_policy"),
    ("/ACL/Tokens/Agent", "acl.tokens.agent"),
    ("/Gossip/RetryJoinLAN", "retry_join"),
    ("/Gossip/Encryption/Key", "encrypt"),
    ("/Gossip/Encryption/VerifyIncoming", "encrypt_verify_incoming"),
    ("/Gossip/Encryption/VerifyOutgoing", "encrypt_verify_outgoing"),
    ("/TLS/VerifyServerHostname", "tls.defaults.verify_server_hostname"),
    ("/TLS/CipherSuites", "tls.defaults.tls_cipher_suites"),
];

/// The servers' response with the current certificate. Always a JSON object; holds secrets.
#[derive(Clone)]
pub(crate) struct ResponseFile(Value);

impl ResponseFile {
    pub(crate) fn new(id: &AgentId, response: &AutoConfigured, key: &Secret<String>) -> Self {
        let settings = &response.settings;
        let tokens = response.agent_token.as_ref().map(|token| json!({"Agent": token.expose()}));
        let encryption = response.gossip_key.as_ref().map(|key| {
            json!({
                "Key": key.expose(),
                "VerifyIncoming": settings.encrypt_verify_incoming,
                "VerifyOutgoing": settings.encrypt_verify_outgoing,
            })
        });
        let mut file = Self(json!({"Config": {
            "Datacenter": settings.datacenter,
            "PrimaryDatacenter": settings.primary_datacenter,
            "NodeName": id.node,
            "Partition": if &*id.partition == DEFAULT { "" } else { &*id.partition },
            "ACL": {
                "Enabled": settings.acl_enabled,
                "PolicyTTL": settings.policy_ttl,
                "RoleTTL": settings.role_ttl,
                "TokenTTL": settings.token_ttl,
                "DownPolicy": settings.down_policy,
                "DefaultPolicy": settings.default_policy,
                "EnableKeyListPolicy": settings.key_list_policy,
                "Tokens": tokens,
            },
            "Gossip": {"Encryption": encryption, "RetryJoinLAN": response.retry_join},
            "TLS": {
                "VerifyOutgoing": settings.verify_outgoing,
                "VerifyServerHostname": settings.verify_server_hostname,
                "CipherSuites": settings.tls_cipher_suites,
                "MinVersion": settings.tls_min_version,
            },
        }}));
        file.set_roots(&response.roots, response.roots_index);
        file.set_certificate(id, &response.leaf, key);
        file
    }

    /// Reads the file. Returns `None` if it is missing or empty.
    pub(crate) fn read(path: &Path) -> Result<Option<Self>, StartError> {
        let text = small_file::read(path)?;
        if text.is_empty() {
            return Ok(None);
        }
        let document: Value = serde_json::from_str(&text).unwrap_or_default();
        // Treat a file without this field as damaged, or the agent would serve its API as if ACLs
        // were disabled.
        if document["Config"]["ACL"]["Enabled"].is_boolean() {
            return Ok(Some(Self(document)));
        }
        let path = path.display();
        Err(StartError::AutoConfig(format!("{path} is damaged; delete it to request a new one")))
    }

    pub(crate) fn write(&self, path: &Path) -> Result<(), StartError> {
        small_file::replace_secret(path, &format!("{:#}\n", self.0))
    }

    /// Returns the settings as a JSON configuration file.
    pub(crate) fn settings(&self) -> String {
        let mut settings = json!({});
        for (field, key) in SETTINGS {
            let value = self.0["Config"].pointer(field);
            if let Some(value) = value.filter(|it| !it.is_null() && it.as_str() != Some("")) {
                *key.split('.').fold(&mut settings, |at, name| &mut at[name]) = value.clone();
            }
        }
        // Copy only TLS 1.3, because no other version raises the default. Consul's servers send it
        // under a deprecated name.
        if matches!(self.0["Config"]["TLS"]["MinVersion"].as_str(), Some("tls13" | "TLSv1_3")) {
            settings["tls"]["defaults"]["tls_min_version"] = "TLSv1_3".into();
        }
        settings.to_string()
    }

    /// Returns the certificate chain and its private key, in PEM.
    pub(crate) fn certificate(&self) -> Option<(&str, Secret<String>)> {
        let field = |name: &str| self.0["Certificate"][name].as_str();
        Some((field("CertPEM")?, Secret::new(field("PrivateKeyPEM")?.to_owned())))
    }

    pub(crate) fn set_certificate(
        &mut self,
        id: &AgentId,
        leaf: &SignedLeaf,
        key: &Secret<String>,
    ) {
        self.0["Certificate"] = json!({
            "SerialNumber": leaf.serial_hex,
            "CertPEM": leaf.chain_pem,
            "PrivateKeyPEM": key.expose(),
            "Agent": id.node,
            "AgentURI": leaf.uri,
            "ValidAfter": leaf.not_before,
            "ValidBefore": leaf.not_after,
            "RaftIndex": {"CreateIndex": leaf.index, "ModifyIndex": leaf.index},
        });
    }

    /// Records the CA roots. Only Consul reads them, to fill its cache at startup.
    pub(crate) fn set_roots(&mut self, roots: &CaRoots, index: u64) {
        let rows = roots.roots.iter().map(|root| {
            json!({
                "ID": root.id,
                "Name": root.name,
                "SerialNumber": root.serial_number.to_string(),
                "SigningKeyID": root.signing_key_id,
                "ExternalTrustDomain": root.external_trust_domain,
                "NotBefore": root.not_before,
                "NotAfter": root.not_after,
                "RootCert": root.root_cert,
                "IntermediateCerts": root.intermediate_certs,
                "Active": root.active,
                "PrivateKeyType": root.private_key_type,
                "PrivateKeyBits": root.private_key_bits,
                "RaftIndex": {"CreateIndex": root.create_index, "ModifyIndex": root.modify_index},
            })
        });
        self.0["CARoots"] = json!({
            "ActiveRootID": roots.active_root_id,
            "TrustDomain": roots.trust_domain,
            "Roots": rows.collect::<Vec<_>>(),
            "QueryMeta": {"Index": index},
        });
    }
}

#[test]
fn unset_fields_and_deprecated_names_of_consul_become_no_settings() {
    for (version, tls) in [("tls12", json!(null)), ("tls13", json!({"tls_min_version": "TLSv1_3"}))]
    {
        let file = ResponseFile(json!({"Config": {
            "ACL": {"Enabled": false, "TokenTTL": "", "Tokens": null},
            "TLS": {"CipherSuites": "", "MinVersion": version},
        }}));
        let settings: Value = serde_json::from_str(&file.settings()).unwrap();
        assert_eq!(settings["acl"], json!({"enabled": false}));
        assert_eq!(settings["tls"]["defaults"], tls);
    }
}
