//! Logins, token renewal and the errors of the Vault client.

use cloud::vault::{PkiMount, VaultClient};
use model::connect::CaSettings;
use serde_json::{Value, json};

use crate::mock::{Mock, respond};

const FIRST: (u16, &str) = (200, r#"{"auth": {"client_token": "first"}}"#);
const SECOND: (u16, &str) = (200, r#"{"auth": {"client_token": "second"}}"#);
const SIGNED: (u16, &str) = (200, r#"{"data": {"certificate": "leaf", "issuing_ca": "ca"}}"#);
const DENIED: (u16, &str) = (403, "{}");

fn client(mock: &Mock, mut config: Value) -> VaultClient {
    if config["Address"].is_null() {
        config["Address"] = json!(format!("http://127.0.0.1:{}/", mock.port));
    }
    config["RootPKIPath"] = json!("root");
    config["IntermediatePKIPath"] = json!("/mesh/leaves/");
    VaultClient::new(CaSettings::split_vault_config(&config).1, mock.environment.clone()).unwrap()
}

fn login(kind: &str, params: &Value) -> Value {
    json!({"AuthMethod": {"Type": kind, "Params": params}})
}

async fn sign(
    mock: &Mock,
    client: &VaultClient,
    responses: &[(u16, &str)],
) -> (Result<(String, String), String>, Vec<String>) {
    let mount = PkiMount::intermediate(client);
    mock.serve(Box::pin(mount.sign_leaf("csr", None, 60)), responses).await
}

#[tokio::test]
async fn logs_in_again_for_an_invalid_token_but_not_for_a_denied_path() {
    let mut mock = Mock::bind().await;
    mock.set_file("token", "old.jwt\n");
    let mut config = login("kubernetes", &json!({"role": "ca"}));
    config["Namespace"] = json!("team");
    config["IntermediatePKINamespace"] = json!("team/mesh");
    let client = client(&mock, config);
    let (signed, requests) = sign(&mock, &client, &[FIRST, DENIED, (200, "{}")]).await;
    assert!(signed.unwrap_err().contains(r#"denies POST "mesh/leaves/sign/leaf-cert""#));
    assert_eq!(requests.len(), 3);
    assert!(requests[0].starts_with("POST /v1/auth/kubernetes/login "), "{requests:?}");
    assert!(requests[0].contains("namespace: team\r") && requests[0].contains(r#""old.jwt""#));
    assert!(requests[1].contains("namespace: team/mesh\r"), "{requests:?}");

    mock.set_file("token", "new.jwt");
    let (signed, requests) = sign(&mock, &client, &[DENIED, DENIED, SECOND, SIGNED]).await;
    assert_eq!(signed.unwrap().0, "leaf");
    assert!(requests[2].contains("new.jwt") && requests[3].contains("x-vault-token: second\r"));
}

#[tokio::test]
async fn errors_give_the_fix_and_never_a_credential() {
    let mut mock = Mock::bind().await;
    mock.set_file("config", "token = hunter2");
    let token = || json!({"Token": "hunter2"});
    let echo = (400, r#"{"errors": ["bad\nhunter2"]}"#);
    for (config, response, expected) in [
        (token(), (503, r#"{"errors": ["Vault is sealed"]}"#), "is sealed; unseal it"),
        (token(), DENIED, "set a new Token"),
        (token(), echo, "status 400 (bad hidden)"),
        (token(), (200, "hunter2"), "no JSON"),
        (token(), (307, ""), "set Address to its active node"),
        (login("jwt", &json!({"role": "r", "jwt": "hunter2"})), echo, "400 (bad hidden)"),
        (login("approle", &json!({"role_id": "r", "secret_id": "hunter2"})), echo, "400; check"),
        (login("jwt", &json!({"role": "r", "path": "config"})), echo, "only the credential"),
    ] {
        let error = sign(&mock, &client(&mock, config), &[response; 2]).await.0.unwrap_err();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn token_is_renewed_at_half_life_and_replaced_at_its_maximum() {
    let mock = Mock::bind().await;
    let fresh = (200, r#"{"data": {"ttl": 301, "creation_ttl": 600, "renewable": true}}"#);
    let aged = (200, r#"{"data": {"ttl": 300, "creation_ttl": 600, "renewable": true}}"#);
    let extended = (200, r#"{"auth": {"lease_duration": 600}}"#);
    let capped = (200, r#"{"auth": {"lease_duration": 299}}"#);
    let token = || json!({"Token": "t"});
    for (config, responses, expires) in [
        (token(), vec![fresh], None),
        (token(), vec![aged, extended], None),
        (token(), vec![aged, capped], Some(299)),
        (login("approle", &json!({"role_id": "r"})), vec![FIRST, aged, capped, SECOND], None),
    ] {
        let client = client(&mock, config);
        let renew = async { client.renew_token(client.look_up_token().await.unwrap()).await };
        let (result, requests) = mock.serve(Box::pin(renew), &responses).await;
        assert_eq!((result, requests.len()), (Ok(expires), responses.len()));
    }
}

fn set_variables(mock: &mut Mock, variables: &[(&str, &str)]) {
    mock.environment.variables =
        variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
}

#[tokio::test]
async fn variables_supply_the_tls_settings_that_are_unset() {
    let mut mock = Mock::bind().await;
    let other = mock.enable_tls("vault.test");
    let pem = mock.enable_tls("vault.test");
    mock.set_file("other", &other);
    std::fs::create_dir_all(mock.environment.directory.join("cas/nested")).unwrap();
    mock.set_file("cas/nested/ca", &pem);
    let name = ("VAULT_TLS_SERVER_NAME", "vault.test");
    let file = ("VAULT_CACERT", "cas/nested/ca");
    for (variables, ca_file, expected) in [
        (vec![name, file], "", Ok(())),
        (vec![name, ("VAULT_CACERT_BYTES", pem.as_str())], "", Ok(())),
        (vec![name, ("VAULT_CAPATH", "cas")], "", Ok(())),
        (vec![("VAULT_SKIP_VERIFY", "1")], "other", Ok(())),
        (vec![name, file], "other", Err("is unreachable")),
        (vec![file, ("VAULT_SKIP_VERIFY", "0")], "", Err("is unreachable")),
        (vec![("VAULT_SKIP_VERIFY", "yes")], "", Err("true or false")),
        (vec![name, file, ("VAULT_CLIENT_CERT", "other")], "", Err("VAULT_CLIENT_KEY")),
        (vec![("VAULT_CLIENT_CERT", "other"), ("VAULT_CLIENT_KEY", "key")], "", Err("read key")),
    ] {
        set_variables(&mut mock, &variables);
        let address = format!("https://127.0.0.1:{}", mock.port);
        let client = client(&mock, json!({"Address": address, "Token": "t", "CAFile": ca_file}));
        match (sign(&mock, &client, &[SIGNED]).await.0, expected) {
            (Ok(_), Ok(())) => {}
            (Err(error), Err(expected)) if error.contains(expected) => {}
            other => panic!("{variables:?}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn one_redirect_is_followed_unless_it_drops_tls() {
    let mut mock = Mock::bind().await;
    let active = format!("http://127.0.0.1:{}/v1/active", mock.port);
    let redirect = (307, active.as_str());
    let plain = client(&mock, json!({"Token": "t"}));
    let (signed, requests) = sign(&mock, &plain, &[redirect, SIGNED]).await;
    assert_eq!(signed.unwrap().0, "leaf");
    assert!(requests[1].starts_with("POST /v1/active "), "{requests:?}");
    assert!(requests[1].contains("x-vault-token: t\r") && requests[1].contains(r#""csr""#));
    let (signed, requests) = sign(&mock, &plain, &[redirect; 3]).await;
    assert!(signed.unwrap_err().contains("no active node") && requests.len() == 2);

    mock.enable_tls("vault.test");
    let address = format!("https://127.0.0.1:{}", mock.port);
    let secure = client(&mock, json!({"Address": address, "Token": "t", "TLSSkipVerify": true}));
    let error = sign(&mock, &secure, &[redirect]).await.0.unwrap_err();
    assert!(error.contains("without TLS"), "{error}");
}

#[tokio::test]
async fn proxy_variables_apply_to_a_vault_without_tls() {
    let mut mock = Mock::bind().await;
    let proxy = format!("http://127.0.0.1:{}", mock.port);
    let config = json!({"Address": "http://vault.invalid:8200", "Token": "t"});
    for name in ["VAULT_PROXY_ADDR", "VAULT_HTTP_PROXY", "HTTP_PROXY"] {
        set_variables(&mut mock, &[(name, proxy.as_str())]);
        let (signed, requests) = sign(&mock, &client(&mock, config.clone()), &[SIGNED]).await;
        assert_eq!(signed.unwrap().0, "leaf");
        assert!(requests[0].starts_with("POST http://vault.invalid:8200/v1/"), "{requests:?}");
    }
    set_variables(&mut mock, &[("VAULT_PROXY_ADDR", proxy.replace("http", "socks5").as_str())]);
    let error = sign(&mock, &client(&mock, config), &[]).await.0.unwrap_err();
    assert!(error.contains("VAULT_PROXY_ADDR is not supported"), "{error}");
}

#[tokio::test]
async fn address_may_be_a_unix_socket() {
    let mock = Mock::bind().await;
    let path = mock.environment.directory.join("s");
    let listener = tokio::net::UnixListener::bind(&path).unwrap();
    let address = format!("unix://{}", path.display());
    let client = client(&mock, json!({"Address": address, "Token": "t"}));
    let mount = PkiMount::intermediate(&client);
    let mut requests = Vec::new();
    let serve = async {
        for response in [(307, "/v1/active"), SIGNED] {
            respond(listener.accept().await.unwrap().0, response, &mut requests).await;
        }
        std::future::pending::<()>().await;
    };
    let signed = tokio::select! {
        signed = Box::pin(mount.sign_leaf("csr", None, 60)) => signed,
        () = serve => unreachable!(),
    };
    assert_eq!(signed.unwrap().0, "leaf");
    assert!(requests[0].starts_with("POST /v1/mesh/leaves/sign/leaf-cert "), "{requests:?}");
    assert!(requests[1].starts_with("POST /v1/active "), "{requests:?}");
}

#[tokio::test]
async fn logins_send_their_parameters_in_the_namespace_of_the_environment() {
    let mut mock = Mock::bind().await;
    set_variables(&mut mock, &[("VAULT_NAMESPACE", "team")]);
    for (kind, params, path) in [
        ("cert", json!({}), "cert/login"),
        ("github", json!({"token": "t"}), "github/login"),
        ("gcp", json!({"jwt": "j", "role": "r"}), "gcp/login"),
        ("jwt", json!({"jwt": "j"}), "jwt/login"),
        ("userpass", json!({"password": "p", "username": "a b"}), "userpass/login/a%20b"),
    ] {
        let client = client(&mock, login(kind, &params));
        let (signed, requests) = sign(&mock, &client, &[FIRST, SIGNED]).await;
        assert_eq!(signed.unwrap().0, "leaf");
        assert!(requests[0].starts_with(&format!("POST /v1/auth/{path} ")), "{requests:?}");
        assert!(requests[0].ends_with(&params.to_string()), "{requests:?}");
        assert!(requests[0].contains("namespace: team\r") && !requests[1].contains("namespace"));
    }
}
