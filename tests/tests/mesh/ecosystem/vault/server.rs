//! A real Vault on loopback, with storage in memory. Tests use its HTTP port, and agents its HTTPS
//! port.

use std::{path::PathBuf, process::Command};

use product_tests::{mesh, ports, process::Process, scratch::Scratch};
use serde_json::{Value, json};

use crate::call::HttpCall;

/// The policy of the guide for mounts that the operator has created.
pub(super) const POLICY: &str = r#"
    path "root/root/sign-intermediate" { capabilities = ["update"] }
    path "root/root/sign-self-issued" { capabilities = ["update", "sudo"] }
    path "leaves/*" { capabilities = ["create", "read", "update", "delete"] }"#;

pub(crate) struct Vault {
    pub(crate) root_token: String,
    unseal_key: String,
    port: u16,
    tls_port: u16,
    ca_file: PathBuf,
    _process: Process,
}

pub(super) fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("not a string: {value}")).to_owned()
}

fn post(port: u16, token: &str, path: &str, body: &Value) -> Result<Value, String> {
    let call = HttpCall::new("POST", &format!("/v1/{path}")).header("x-vault-token", token);
    let response = call.body(&body.to_string()).send(port)?;
    match response.status {
        200 | 204 => Ok(serde_json::from_str(&response.body).unwrap_or_default()),
        status => Err(format!("{path}: {status} {}", response.body)),
    }
}

impl Vault {
    pub(crate) fn start(scratch: &Scratch) -> Self {
        let [port, tls_port] = [(); 2].map(|()| ports::free_port());
        let identity = rcgen::generate_simple_self_signed(["vault.test".to_owned()]).unwrap();
        let ca_file = scratch.write("vault.pem", &identity.cert.pem()).unwrap();
        let key_file = scratch.write("vault.key", &identity.signing_key.serialize_pem()).unwrap();
        let config = format!(
            r#"storage "inmem" {{}}
            disable_mlock = true
            listener "tcp" {{ address = "127.0.0.1:{port}"  tls_disable = true }}
            listener "tcp" {{
              address = "127.0.0.1:{tls_port}"
              tls_cert_file = {ca_file:?}
              tls_key_file = {key_file:?}
            }}"#
        );
        let mut command = Command::new("vault");
        command.args(["server", "-config"]).arg(scratch.write("vault.hcl", &config).unwrap());
        command.env("AWS_EC2_METADATA_DISABLED", "true");
        let process = scratch.spawn("vault", command).expect("vault is on PATH");
        let shares = json!({"secret_shares": 1, "secret_threshold": 1});
        let keys = mesh::wait("Vault is initialized", || post(port, "", "sys/init", &shares));
        let root_token = text(&keys["root_token"]);
        let unseal_key = text(&keys["keys"][0]);
        let vault = Self { root_token, unseal_key, port, tls_port, ca_file, _process: process };
        vault.unseal();
        vault.write("sys/policies/acl/ca", &json!({"policy": POLICY}));
        vault
    }

    pub(super) fn try_write(&self, path: &str, body: &Value) -> Result<Value, String> {
        post(self.port, &self.root_token, path, body)
    }

    #[track_caller]
    pub(super) fn write(&self, path: &str, body: &Value) -> Value {
        self.try_write(path, body).unwrap()
    }

    pub(super) fn seal(&self) {
        self.write("sys/seal", &json!({}));
    }

    pub(super) fn unseal(&self) {
        self.write("sys/unseal", &json!({"key": self.unseal_key}));
    }

    /// Creates the mount `root` under a corporate root, and the empty mount `leaves`.
    pub(super) fn create_mounts(&self) {
        for mount in ["corporate", "root", "leaves"] {
            let engine = json!({"type": "pki", "config": {"max_lease_ttl": "87600h"}});
            self.write(&format!("sys/mounts/{mount}"), &engine);
        }
        let subject =
            json!({"common_name": "Example Root", "ttl": "87600h", "not_before_duration": "400h"});
        self.write("corporate/root/generate/internal", &subject);
        // This ends before the default IntermediateCertTTL.
        self.create_issuer("root", "corporate", "4000h", "300h");
    }

    /// Gives `mount` a new default issuer under `parent`, which has been valid for `age`.
    pub(super) fn create_issuer(&self, mount: &str, parent: &str, ttl: &str, age: &str) -> String {
        let name = format!("Example {mount}");
        let subject = json!({"common_name": name, "key_type": "ec"});
        let key =
            self.write(&format!("{mount}/intermediate/generate/internal"), &subject)["data"].take();
        let request =
            json!({"csr": key["csr"], "common_name": name, "ttl": ttl, "not_before_duration": age});
        let signed =
            self.write(&format!("{parent}/root/sign-intermediate"), &request)["data"].take();
        let import = |pem: &Value| {
            self.write(&format!("{mount}/intermediate/set-signed"), &json!({"certificate": pem}))
        };
        let issuer = import(&signed["certificate"])["data"]["imported_issuers"][0].take();
        import(&signed["issuing_ca"]);
        self.write(&format!("{mount}/config/issuers"), &json!({"default": issuer}));
        text(&signed["certificate"])
    }

    /// Creates a renewable token with [`POLICY`].
    pub(super) fn create_token(&self, ttl: &str, max_ttl: &str) -> String {
        let request = json!({"policies": ["ca"], "ttl": ttl, "explicit_max_ttl": max_ttl});
        text(&self.write("auth/token/create", &request)["auth"]["client_token"])
    }

    /// Returns a body for `/v1/connect/ca/configuration`, with `settings` added to its `Config`.
    pub(crate) fn provider(&self, settings: &Value) -> Value {
        let mut config = json!({
            "Address": format!("https://127.0.0.1:{}", self.tls_port), "CAFile": self.ca_file,
            "TLSServerName": "vault.test", "RootPKIPath": "root", "IntermediatePKIPath": "leaves/",
        });
        config.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        json!({"Provider": "vault", "Config": config})
    }

    /// Returns the equivalent of [`Self::provider`] for an agent's configuration.
    pub(crate) fn hcl(&self, token: &str) -> String {
        format!(
            r#"connect {{ ca_provider = "vault"  ca_config {{
              address = "https://127.0.0.1:{}"  ca_file = {:?}  tls_server_name = "vault.test"
              root_pki_path = "root"  intermediate_pki_path = "leaves/"  token = "{token}"
            }} }}"#,
            self.tls_port, self.ca_file
        )
    }
}
