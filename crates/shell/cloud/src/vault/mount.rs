//! The calls to a PKI secrets engine. Durations are in seconds, and certificates in PEM.

use http::Method;
use model::connect::CaKeyKind;
use serde_json::{Value, json};

use super::client::{Call, VaultClient};

/// One PKI mount.
#[derive(Clone, Copy, Debug)]
pub struct PkiMount<'m> {
    client: &'m VaultClient,
    namespace: &'m str,
    path: &'m str,
}

/// The names, key type and lifetime of a new root or intermediate.
#[derive(Debug)]
pub struct CaSubject {
    pub common_name: String,
    pub uri: String,
    pub key_kind: CaKeyKind,
    pub ttl: u64,
}

impl CaSubject {
    fn to_json(&self) -> Value {
        let (key_type, key_bits) = self.key_kind.type_and_bits();
        json!({
            "common_name": self.common_name, "exclude_cn_from_sans": true, "uri_sans": self.uri,
            "key_type": key_type, "key_bits": key_bits, "ttl": self.ttl,
        })
    }
}

impl<'m> PkiMount<'m> {
    pub fn root(client: &'m VaultClient) -> Self {
        let (namespace, path) = client.settings().root_mount();
        Self { client, namespace, path }
    }

    pub fn intermediate(client: &'m VaultClient) -> Self {
        let (namespace, path) = client.settings().intermediate_mount();
        Self { client, namespace, path }
    }

    fn call(&self, method: Method, path: &str, body: Value) -> Call<'m> {
        Call { method, namespace: self.namespace, path: format!("{}/{path}", self.path), body }
    }

    async fn write(&self, path: &str, body: Value) -> Result<Value, String> {
        Ok(self.client.json(&self.call(Method::POST, path, body)).await?["data"].clone())
    }

    fn field(&self, data: &Value, name: &str) -> Result<String, String> {
        let missing = || {
            let path = self.path;
            self.client.error(&format!("returned no {name}; check that {path:?} is a PKI mount"))
        };
        data[name].as_str().map(str::to_owned).ok_or_else(missing)
    }

    /// Returns the default issuer: empty if there is none, and `None` if the mount is missing.
    pub async fn certificate(&self) -> Result<Option<String>, String> {
        self.read_pem("ca/pem").await
    }

    /// Returns the default issuer, followed by its chain, which may repeat it.
    pub async fn chain(&self) -> Result<String, String> {
        let parts = [self.certificate().await?, self.read_pem("ca_chain").await?];
        Ok(parts.map(Option::unwrap_or_default).join("\n"))
    }

    async fn read_pem(&self, path: &str) -> Result<Option<String>, String> {
        let call = self.call(Method::GET, path, Value::Null);
        let response = self.client.send(&call).await?;
        match response.status {
            200 | 204 => Ok(Some(response.body)),
            // A PKI mount serves these paths to every caller, so a denial means that the mount is
            // missing.
            403 | 404 => Ok(None),
            _ => Err(self.client.explain(&call, &response)),
        }
    }

    /// Creates the mount. This is the only call that needs `sys/mounts`, so a token that is denied
    /// that path still works with an existing mount.
    pub async fn create(&self, max_ttl: u64) -> Result<(), String> {
        let call = Call {
            method: Method::POST,
            namespace: self.namespace,
            path: format!("sys/mounts/{}", self.path),
            body: json!({"type": "pki", "config": {"max_lease_ttl": format!("{max_ttl}s")}}),
        };
        let created = self.client.json(&call).await;
        created.map(drop).map_err(|error| format!("{error}, or create that PKI mount"))
    }

    pub async fn generate_root(&self, subject: &CaSubject) -> Result<(), String> {
        self.write("root/generate/internal", subject.to_json()).await.map(drop)
    }

    /// Generates an intermediate under `root`, makes it the default issuer, and returns it.
    pub async fn generate_intermediate(
        &self,
        root: Self,
        subject: &CaSubject,
    ) -> Result<String, String> {
        let key = self.write("intermediate/generate/internal", subject.to_json()).await?;
        let csr = self.field(&key, "csr")?;
        let request = json!({"csr": csr, "use_csr_values": true, "ttl": subject.ttl});
        let signed = root.write("root/sign-intermediate", request).await;
        if signed.is_err()
            && let Some(id) = key["key_id"].as_str()
        {
            // Delete the unused key, or each retry would leave one behind in Vault.
            let delete = self.call(Method::DELETE, &format!("key/{id}"), Value::Null);
            drop(self.client.send(&delete).await);
        }
        let certificate = root.field(&signed?, "certificate")?;
        let imported =
            self.write("intermediate/set-signed", json!({"certificate": certificate})).await?;
        // Make the imported certificate the default issuer. Since Vault 1.11, a mount can have
        // several issuers, and an import does not change the default.
        if let Some(issuer) = imported["imported_issuers"][0].as_str() {
            self.write("config/issuers", json!({"default": issuer})).await?;
        }
        Ok(certificate)
    }

    /// Signs a copy of another root, which must be self-signed.
    pub async fn cross_sign(&self, root: &str) -> Result<String, String> {
        let signed = self.write("root/sign-self-issued", json!({"certificate": root})).await?;
        self.field(&signed, "certificate")
    }

    /// Writes the role for leaf certificates. It takes the names from the CSR, so that a Consul
    /// cluster that uses the same mount keeps working.
    pub async fn write_leaf_role(&self, max_ttl: u64) -> Result<(), String> {
        let role = json!({
            "allow_any_name": true, "allowed_uri_sans": "spiffe://*", "key_type": "any",
            "max_ttl": max_ttl, "no_store": true, "require_cn": false,
            // Accept names that are not valid host names, because a datacenter's name may contain
            // underscores.
            "enforce_hostnames": false,
        });
        self.write("roles/leaf-cert", role).await.map(drop)
    }

    /// Returns a leaf certificate and its issuer.
    pub async fn sign_leaf(
        &self,
        csr: &str,
        common_name: Option<&str>,
        ttl: u64,
    ) -> Result<(String, String), String> {
        let mut request = json!({"csr": csr, "ttl": ttl});
        if let Some(name) = common_name {
            request["common_name"] = name.into();
            request["exclude_cn_from_sans"] = true.into();
        }
        let signed = self.write("sign/leaf-cert", request).await?;
        Ok((self.field(&signed, "certificate")?, self.field(&signed, "issuing_ca")?))
    }
}
