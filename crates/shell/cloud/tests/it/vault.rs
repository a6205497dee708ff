//! Logins, token renewal and the errors of the Vault client.

use cloud::vault::{PkiMount, VaultClient};
use model::connect::CaSettings;
use serde_json::{Value, json};

use crate::mock::Mock;

const FIRST: (u16, &str) = (200, r#"{"auth": {"client_token": "first"}}"#);
const SECOND: (u16, &str) = (200, r#"{"auth": {"client_token": "second"}}"#);
const SIGNED: (u16, &str) = (200, r#"{"data": {"certificate": "leaf", "issuing_ca": "ca"}}"#);
const DENIED: (u16, &str) = (403, "{}");

fn client(mock: &Mock, mut config: Value) -> VaultClient {
    config["Address"] = json!(format!("http://127.0.0.1:{}/", mock.port));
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
    mock.serve(Box::pin(mount.sign_leaf("csr", 60)), responses).await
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
