//! Request secrets never reach the log, even at trace level.

use product_tests::agent::{Agent, AgentSpec};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul;

const KNOWN: &str = "7e57f00d-0000-4000-8000-00000000c0de";
const UNKNOWN: &str = "7e57f00d-1111-4000-8000-00000000c0de";

/// Covers acl/A-28.
#[test]
fn tokens_are_never_logged() {
    let scratch = Scratch::new("secrets").unwrap();
    let mut plan = AgentSpec::new(&consul(), "secrets", "dc1");
    let tokens = format!("tokens {{ initial_management = \"{KNOWN}\" }}");
    plan.extra_hcl = format!(
        "log_level = \"trace\"\nacl {{ enabled = true default_policy = \"deny\" {tokens} }}"
    );
    let agent = Agent::start(&scratch, plan).unwrap();
    let self_token_path = format!("/v1/acl/token/self?token={KNOWN}");
    let exists = |token: &serde_json::Value| token["SecretID"] == KNOWN;
    agent
        .await_json(&self_token_path, WAIT_TIMEOUT, "the initial management token exists", exists)
        .unwrap();

    let default = json!({"Token": KNOWN}).to_string();
    let login = json!({"AuthMethod": "none", "BearerToken": UNKNOWN}).to_string();
    for (method, path, body, status) in [
        ("PUT", format!("/v1/kv/a?token={KNOWN}"), "x", 200),
        ("PUT", format!("/v1/agent/token/default?token={KNOWN}"), &*default, 200),
        ("GET", format!("/v1/kv/a?token={UNKNOWN}"), "", 403),
        ("GET", format!("/v1/nothing?token={UNKNOWN}"), "", 404),
        ("POST", "/v1/acl/login".to_owned(), &*login, 403),
    ] {
        let response = agent.request(method, &path, body).unwrap();
        assert_eq!(response.status, status, "{method} {path}: {}", response.body);
    }
    let read = agent.cli(&["kv", "get", "-token", KNOWN, "a"]).unwrap();
    assert_eq!(read.stdout, b"x\n", "{read:?}");

    let log = agent.process.log();
    assert!(
        log.contains("has its token in the query string"),
        "the expected query-string warning is missing"
    );
    assert!(!log.contains(KNOWN) && !log.contains(UNKNOWN), "a token is in the log");
}
