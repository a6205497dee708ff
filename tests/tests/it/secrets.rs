//! Tests that secrets in requests are never logged, even at trace level.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;

const VALID_TOKEN: &str = "7e57f00d-0000-4000-8000-00000000c0de";
const UNKNOWN_TOKEN: &str = "7e57f00d-1111-4000-8000-00000000c0de";

/// Covers acl/A-28 in `tests/inventory/acl.md`.
#[test]
fn tokens_are_never_logged() {
    let scratch = Scratch::new("secrets").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "secrets", "dc1");
    let tokens = format!("tokens {{ initial_management = \"{VALID_TOKEN}\" }}");
    spec.extra_hcl = format!(
        "log_level = \"trace\"\nacl {{ enabled = true default_policy = \"deny\" {tokens} }}"
    );
    let agent = Agent::start(&scratch, spec).unwrap();
    let self_token_path = format!("/v1/acl/token/self?token={VALID_TOKEN}");
    let exists = |token: &serde_json::Value| token["SecretID"] == VALID_TOKEN;
    agent.wait_for(&self_token_path, "the initial management token exists", exists);

    let default = json!({"Token": VALID_TOKEN}).to_string();
    let login = json!({"AuthMethod": "none", "BearerToken": UNKNOWN_TOKEN}).to_string();
    for (method, path, body, status) in [
        ("PUT", format!("/v1/kv/a?token={VALID_TOKEN}"), "x", 200),
        ("PUT", format!("/v1/agent/token/default?token={VALID_TOKEN}"), &*default, 200),
        ("GET", format!("/v1/kv/a?token={UNKNOWN_TOKEN}"), "", 403),
        ("GET", format!("/v1/nothing?token={UNKNOWN_TOKEN}"), "", 404),
        ("POST", "/v1/acl/login".to_owned(), &*login, 403),
    ] {
        let response = agent.request(method, &path, body).unwrap();
        assert_eq!(response.status, status, "{method} {path}: {}", response.body);
    }
    let read = agent.cli(&["kv", "get", "-token", VALID_TOKEN, "a"]).unwrap();
    assert_eq!(read.stdout, b"x\n", "{read:?}");

    let log = agent.process.log();
    assert!(
        log.contains("passed its token in the query string"),
        "the expected query-string warning is missing"
    );
    assert!(!log.contains(VALID_TOKEN) && !log.contains(UNKNOWN_TOKEN), "a token is in the log");
}
