//! Logins to Vault. It checks those of Kubernetes and AWS against mocks on loopback.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use product_tests::mesh::{self, ClusterSpec};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use super::pair::{CONFIGURATION, assert_hidden, sign, wait_for_finding};
use super::server::{Vault, text};

const ACCOUNT: &str = "system:serviceaccount:mesh:server";
const ARN: &str = "arn:aws:iam::123456789012:user/server";
const AWS_SECRET: &str = "not-a-real-aws-secret";

/// Returns the URL of a server that responds to every request with `body`.
fn mock(content_type: &'static str, body: String) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut reader = BufReader::new(&stream);
            let mut head = String::new();
            while reader.read_line(&mut head).unwrap() > 2 {}
            let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
            let mut request = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            reader.read_exact(&mut request).unwrap();
            write!(&stream, "HTTP/1.0 200 OK\r\nContent-Type: {content_type}\r\n\r\n{body}")
                .unwrap();
        }
    });
    url
}

fn jwt(key: &rcgen::KeyPair, expires: u64) -> String {
    let claims = json!({
        "sub": ACCOUNT, "aud": ["vault"], "iat": 1, "nbf": 1, "exp": expires,
        "kubernetes.io": {"namespace": "mesh", "serviceaccount": {"name": "server", "uid": "1"}},
    });
    let parts = [json!({"alg": "RS256"}), claims].map(|it| URL_SAFE_NO_PAD.encode(it.to_string()));
    let message = parts.join(".");
    let signature = pki::sign_rs256(&key.serialize_pem(), message.as_bytes()).unwrap();
    format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
}

/// Enables each auth method at `auth/mesh-TYPE`, with the role `ca`.
fn enable_methods(vault: &Vault, key: &rcgen::KeyPair) {
    let user = json!({"username": ACCOUNT, "uid": "1"});
    let review = json!({"status": {"authenticated": true, "user": user, "audiences": ["vault"]}});
    let kubernetes = mock("application/json", review.to_string());
    let identity = format!(
        "<GetCallerIdentityResponse><GetCallerIdentityResult><Arn>{ARN}</Arn><UserId>U</UserId>\
         <Account>123456789012</Account></GetCallerIdentityResult></GetCallerIdentityResponse>"
    );
    let aws = mock("text/xml", identity);
    let enable = |kind: &str, config: Option<(&str, Value)>, mut role: Value| {
        vault.write(&format!("sys/auth/mesh-{kind}"), &json!({"type": kind}));
        if let Some((path, config)) = config {
            vault.write(&format!("auth/mesh-{kind}/{path}"), &config);
        }
        role["token_policies"] = json!(["ca"]);
        vault.write(&format!("auth/mesh-{kind}/role/ca"), &role);
    };
    enable("approle", None, json!({"role_id": "server"}));
    let config = json!({"jwt_validation_pubkeys": [key.public_key_pem()]});
    let role = json!({"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"});
    enable("jwt", Some(("config", config)), role);
    let config = json!({"kubernetes_host": kubernetes, "disable_local_ca_jwt": true});
    let role = json!({
        "bound_service_account_names": "server", "bound_service_account_namespaces": "mesh",
        "audience": "vault",
    });
    enable("kubernetes", Some(("config", config)), role);
    let config = json!({
        "endpoint": aws, "sts_endpoint": aws, "iam_endpoint": aws, "sts_region": "us-east-1",
        "access_key": "a", "secret_key": "b", "iam_server_id_header_value": "vault.test",
    });
    let role = json!({"bound_iam_principal_arn": ARN, "resolve_aws_unique_ids": false});
    enable("aws", Some(("config/client", config)), role);
}

#[test]
#[ignore = "release: ecosystem"]
fn each_auth_method_logs_in_again_when_its_token_is_revoked() {
    let scratch = Scratch::new("vault-logins").unwrap();
    let vault = Vault::start(&scratch);
    vault.create_mounts();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    enable_methods(&vault, &key);
    let [valid, expired] = [4_000_000_000, 1_000].map(|expires| jwt(&key, expires));
    let jwt_file = scratch.write("jwt", &format!("{valid}\n")).unwrap();
    let secret_id = vault.write("auth/mesh-approle/role/ca/secret-id", &json!({}));
    let secret_id = text(&secret_id["data"]["secret_id"]);
    let approle = json!({
        "role_id_file_path": scratch.write("role-id", "server\n").unwrap(),
        "secret_id_file_path": scratch.write("secret-id", &secret_id).unwrap(),
    });
    let aws = json!({
        "role": "ca", "access_key": "AKIDEXAMPLE", "secret_key": AWS_SECRET,
        "region": "us-east-1", "header_value": "vault.test",
    });
    let revoke = |kind: &str| {
        vault.write(&format!("sys/leases/revoke-prefix/auth/mesh-{kind}"), &json!({"sync": true}));
    };
    let east = ClusterSpec::new("east").start(&scratch);
    for (kind, params) in [
        ("approle", approle),
        ("approle", json!({"role_id": "server", "secret_id": secret_id})),
        ("aws", aws),
        ("kubernetes", json!({"role": "ca", "token_path": jwt_file})),
        ("jwt", json!({"role": "ca", "jwt": valid})),
        ("jwt", json!({"role": "ca", "path": jwt_file})),
    ] {
        let method = json!({"Type": kind, "MountPath": format!("mesh-{kind}"), "Params": params});
        east.request("PUT", CONFIGURATION, &vault.provider(&json!({"AuthMethod": method})));
        revoke(kind);
        sign(&east).unwrap_or_else(|error| panic!("{kind}: {error}"));
        for secret in [valid.as_str(), secret_id.as_str(), AWS_SECRET] {
            assert_hidden(&east, secret);
        }
    }

    scratch.write("jwt", &expired).unwrap();
    revoke("jwt");
    let error = sign(&east).unwrap_err();
    assert!(error.contains("expired") && !error.contains(&expired), "{error}");
    wait_for_finding(&east, "rejects the login");
    assert_hidden(&east, &expired);
    scratch.write("jwt", &valid).unwrap();
    mesh::wait("the new JWT is used", || sign(&east));
}
