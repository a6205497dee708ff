//! Tests that invalid peering tokens are rejected with a one-line error, create no peering and are
//! never logged.

use model::{PeeringToken, Secret};
use product_tests::peers::Cluster;
use serde_json::json;

use crate::fake_dialer::{dial, exchange_secret};
use crate::guarded::{GuardedCluster, establish};

const JWT: &str = "eyJhbGciOiJIUzI1NiJ9.eyJzdWIiOiJhZG1pbiIsImF1ZCI6IlNvbHIifQ.5T7L_L1MPfQ_5FjKGa1fTPqrzwK4bNSM812nW6oyjb8";
/// A base64-encoded kubeconfig, which resembles a peering token.
const KUBECONFIG_BASE64: &str =
    "eyJhcGlWZXJzaW9uIjoidjEiLCJraW5kIjoiQ29uZmlnIiwiY2x1c3RlcnMiOltdfQ==";
const NEW_TOKEN_REQUIRED: &str =
    "a new peering token must be generated: invalid peering establishment secret";

/// Asserts that establishing a peering with `token` fails with a short error, does not echo the
/// token, and creates no peering. Returns the error.
fn expect_rejection(guarded: &GuardedCluster, token: &str) -> String {
    let message = guarded.establish("wrong", token).expect_err("taken").trim().to_owned();
    assert!(
        message.len() < 1_000,
        "{} bytes: {}",
        message.len(),
        message.chars().take(1_000).collect::<String>()
    );
    let prefix = token.get(..token.len().min(40)).unwrap_or(token);
    assert!(
        prefix.len() < 8 || !message.contains(prefix),
        "the error must not echo the token: {message}"
    );
    assert_eq!(guarded.peering_names(), ["beta"], "{message}");
    message
}

/// Generates an encoded token on `beta` for the peer `name`.
fn generate_beta_token(guarded: &GuardedCluster, name: &str) -> String {
    let body = json!({ "PeerName": name }).to_string();
    let response = guarded.beta.request_json("POST", "/v1/peering/token", &body);
    response["PeeringToken"].as_str().unwrap().to_owned()
}

/// Asserts that neither the token nor its secret appears in the log.
fn assert_not_logged(cluster: &Cluster, token: &str) {
    let (log, decoded) = (cluster.agent.process.log(), PeeringToken::decode(token).unwrap());
    assert!(!log.contains(token) && !log.contains(decoded.establishment_secret.expose()));
}

/// Covers peering/I-29 in `tests/inventory/peering.md`.
#[test]
fn rejects_malformed_tokens_with_one_line_error() {
    let guarded = GuardedCluster::start("no-token");
    let valid_token = generate_beta_token(&guarded, "extra");
    // Truncated tokens.
    for length in (0..valid_token.len()).step_by(97) {
        expect_rejection(&guarded, &valid_token[..length]);
    }
    // Tokens with one corrupted character.
    for offset in (0..valid_token.len()).step_by(211) {
        let mut garbled = valid_token.clone().into_bytes();
        garbled[offset] = if garbled[offset] == b'!' { b'?' } else { b'!' };
        expect_rejection(&guarded, &String::from_utf8(garbled).unwrap());
    }
    // Credentials of other products.
    assert!(expect_rejection(&guarded, JWT).contains("this looks like a JWT, not a peering token"));
    assert_eq!(
        expect_rejection(&guarded, KUBECONFIG_BASE64),
        "peering token server addresses value is empty"
    );
    for other in ["", "\0\0\0\0", "hvs.CAESIJ3x", "-----BEGIN CERTIFICATE-----", "[]", "W10="] {
        expect_rejection(&guarded, other);
    }
    // The CLI rejects malformed tokens in the same way.
    for invalid_token in ["not-base64!", JWT, &valid_token[..valid_token.len() / 2 / 4 * 4]] {
        let args = ["peering", "establish", "-name", "wrong", "-peering-token", invalid_token];
        let output = guarded.alpha.agent.cli(&args).unwrap();
        let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        assert_eq!(output.status.code(), Some(1), "{message}");
        assert!(message.starts_with("Error establishing peering for wrong:"), "{message}");
        assert!(message.lines().count() == 1 && !message.contains(invalid_token), "{message}");
    }
    // The rejected attempts did not consume the valid token.
    guarded.establish("extra", &valid_token).unwrap();
    guarded.wait_for_state("extra", "ACTIVE");
    for cluster in [&guarded.alpha, &guarded.beta] {
        assert_not_logged(cluster, &valid_token);
    }
    guarded.assert_unaffected(64);
}

#[test]
fn rejects_huge_tokens_without_echoing_them() {
    let guarded = GuardedCluster::start("huge-token");
    for megabytes in [10, 100] {
        let body = json!({ "PeerName": "wrong", "PeeringToken": "eHh4".repeat(megabytes << 18) });
        let message =
            guarded.alpha.agent.request("POST", "/v1/peering/establish", &body.to_string());
        // The server does not drain the request body, so a connection reset may discard the
        // response.
        if let Ok(response) = message {
            assert_eq!(response.status, 413, "{}", response.body);
            assert!(
                response.body.contains("too large, max size: 1048576 bytes"),
                "{}",
                response.body
            );
        }
    }
    // These tokens are large but within the body size limit.
    let huge = "x".repeat(600_000);
    expect_rejection(&guarded, &huge);
    let decoded = PeeringToken::decode(&generate_beta_token(&guarded, "extra")).unwrap();
    for change in [
        |token: &mut PeeringToken, huge: &str| token.server_name = huge.into(),
        |token: &mut PeeringToken, huge: &str| token.server_addresses = vec![huge.into()],
        |token: &mut PeeringToken, huge: &str| token.server_addresses = vec![format!("{huge}:1")],
        |token: &mut PeeringToken, huge: &str| token.ca = vec![huge.into()],
        |token: &mut PeeringToken, huge: &str| token.peer_id = huge.into(),
        |token: &mut PeeringToken, huge: &str| {
            token.establishment_secret = Secret::new(huge.into());
        },
    ] {
        let mut token = decoded.clone();
        change(&mut token, &huge);
        expect_rejection(&guarded, &token.encode());
    }
    // Given tens of thousands of unreachable addresses, the dialer tries only a few.
    let unreachable = (0..40_000).map(|n| format!("127.0.0.1:{}", n % 9 + 1)).collect();
    let unreachable = PeeringToken { server_addresses: unreachable, ..decoded };
    let message = guarded.establish("wrong", &unreachable.encode()).expect_err("taken");
    assert!(message.len() < 5_000 && message.contains("Connection refused"), "{message}");
    assert_eq!(guarded.peering_names(), ["beta"]);
    guarded.assert_unaffected(64);
}

/// Covers peering/T-22 and peering/I-3 in `tests/inventory/peering.md`.
#[test]
fn rejects_own_superseded_and_used_tokens() {
    let guarded = GuardedCluster::start("used-token");
    let own_token = guarded.generate_token("extra").encode();
    let message = guarded.establish("self", &own_token).unwrap_err();
    assert!(message.starts_with("cannot create a peering within the same cluster"), "{message}");
    guarded.delete_peering("extra");

    let (superseded, valid_token) =
        (generate_beta_token(&guarded, "extra"), generate_beta_token(&guarded, "extra"));
    assert!(expect_rejection(&guarded, &superseded).contains(NEW_TOKEN_REQUIRED));
    guarded.establish("extra", &valid_token).unwrap();
    for name in ["extra", "other"] {
        let message = guarded.establish(name, &valid_token).expect_err("used");
        assert!(message.contains(NEW_TOKEN_REQUIRED), "{message}");
    }
    assert_eq!(guarded.peering_names(), ["beta", "extra"]);
    guarded.wait_for_state("extra", "ACTIVE");
    // A token cannot be generated for a peer name that this cluster already uses as a dialer.
    let body = json!({ "PeerName": "extra" }).to_string();
    let message = guarded.alpha.agent.request("POST", "/v1/peering/token", &body).unwrap();
    assert!(message.body.contains("there is already an established peering"), "{}", message.body);
    for cluster in [&guarded.alpha, &guarded.beta] {
        [&own_token, &superseded, &valid_token]
            .iter()
            .for_each(|token| assert_not_logged(cluster, token));
    }
    guarded.assert_unaffected(64);
}

/// Covers peering/I-3 in `tests/inventory/peering.md`.
#[test]
fn acceptor_rejects_token_of_deleted_peering() {
    let guarded = GuardedCluster::start("orphan-token");
    let orphan = guarded.generate_token("extra").encode();
    guarded.delete_peering("extra");
    let rejection = |token: &str| establish(&guarded.beta, "wrong", token).expect_err("taken");
    assert!(rejection(&orphan).contains(NEW_TOKEN_REQUIRED));
    // The old token is not valid for a new peering of the same name either.
    let new_token = guarded.generate_token("extra").encode();
    assert!(rejection(&orphan).contains(NEW_TOKEN_REQUIRED));
    establish(&guarded.beta, "extra", &new_token).unwrap();
    guarded.wait_for_state("extra", "ACTIVE");
    guarded.assert_unaffected(64);
}

/// If the response to the secret exchange is lost, the establishment secret is still consumed. A
/// retry fails with an error that asks for a new token. Covers peering/T-37 and peering/I-5 in
/// `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_secret_exchange_requires_new_token() {
    let guarded = GuardedCluster::start("lost-exchange");
    let consumed_token = guarded.generate_token("extra");
    exchange_secret(&consumed_token).await.unwrap();
    let message = establish(&guarded.beta, "extra", &consumed_token.encode()).unwrap_err();
    assert!(message.contains("a new peering token must be generated: "), "{message}");
    establish(&guarded.beta, "extra", &guarded.generate_token("extra").encode()).unwrap();
    guarded.wait_for_state("extra", "ACTIVE");
    guarded.assert_unaffected(64);
}

/// Only one of two dialers with the same token gets a stream secret.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_one_concurrent_exchange_succeeds() {
    let guarded = GuardedCluster::start("two-exchanges");
    let token = guarded.generate_token("mallory");
    let (first, second) = tokio::join!(exchange_secret(&token), exchange_secret(&token));
    assert_ne!(first.is_ok(), second.is_ok());
    let rejection = first.err().or_else(|| second.err()).unwrap();
    assert_eq!(rejection.code(), tonic::Code::PermissionDenied, "{rejection:?}");
    // A new token works.
    drop(dial(&guarded.generate_token("mallory")).await);
    guarded.assert_unaffected(64);
}
