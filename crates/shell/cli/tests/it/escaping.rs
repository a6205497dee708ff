//! Tests that names and check output are escaped for the terminal, and that KV data is printed
//! unmodified.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

use crate::run::{CliRunner, success};
use crate::server::{MockResponse, MockServer};

const NAME_WITH_CONTROL_CHARS: &str = "x\x1b[2J\x07\u{9b}\nforged";
const ESCAPED_NAME: &str = r"x\u001b[2J\u0007\u009b\nforged";

#[test]
fn escapes_control_characters_in_tables_and_messages() {
    let diagnosis = json!([{
        "Name": "east", "Verdict": "IMPAIRED", "Summary": NAME_WITH_CONTROL_CHARS, "Details": [NAME_WITH_CONTROL_CHARS],
        "Steps": [{"Purpose": NAME_WITH_CONTROL_CHARS, "Place": "", "Command": "c", "Remark": NAME_WITH_CONTROL_CHARS}],
        "Findings": [], "Addresses": [], "Imported": [], "Exported": [],
    }]);
    let peering = json!({"ID": "1", "Name": "east", "State": "ACTIVE", "Meta": {"k": NAME_WITH_CONTROL_CHARS},
        "StreamStatus": {"ExportedServices": [NAME_WITH_CONTROL_CHARS]}});
    let named = json!([{"ID": "1", "Name": NAME_WITH_CONTROL_CHARS, "Description": NAME_WITH_CONTROL_CHARS}]);
    let cases: [(&str, &str, Value); 13] = [
        ("peering doctor", "/v1/peering/doctor/", diagnosis),
        ("peering list", "/v1/peerings", json!([peering])),
        ("peering read -name east", "/v1/peering/east", peering.clone()),
        ("peering exported-services -name east", "/v1/peering/east", peering),
        (
            "services imported-services",
            "/v1/imported-services",
            json!([{"Service": NAME_WITH_CONTROL_CHARS}]),
        ),
        ("catalog services", "/v1/catalog/services", json!({NAME_WITH_CONTROL_CHARS: []})),
        (
            "catalog services -tags",
            "/v1/catalog/services",
            json!({"web": [NAME_WITH_CONTROL_CHARS]}),
        ),
        ("catalog nodes", "/v1/catalog/nodes", json!([{"Node": NAME_WITH_CONTROL_CHARS}])),
        (
            "intention list",
            "/v1/connect/intentions",
            json!([{"SourceName": NAME_WITH_CONTROL_CHARS}]),
        ),
        ("config list -kind service-defaults", "/v1/config/service-defaults", named.clone()),
        ("acl policy list", "/v1/acl/policies", named.clone()),
        ("acl token list", "/v1/acl/tokens", named.clone()),
        ("namespace list", "/v1/namespaces", named),
    ];
    for (command, path, body) in cases {
        let server = MockServer::start(vec![MockResponse::get(path, body)]);
        let outcome = CliRunner::against(&server).consul(&command.split(' ').collect::<Vec<_>>());
        assert!(outcome.stdout.contains(ESCAPED_NAME), "{command}: {outcome:?}");
        let is_raw = outcome.stdout.contains(['\x1b', '\x07', '\u{9b}']);
        assert!(!is_raw && !outcome.stdout.contains("\nforged"), "{command}: {outcome:?}");
    }
}

#[test]
fn escapes_agent_error_messages() {
    let server =
        MockServer::start(vec![MockResponse::new("GET", "/v1/catalog/services", 500, "a\x1b[2J")]);
    let outcome = CliRunner::against(&server).consul(&["catalog", "services"]);
    assert!(outcome.stderr.contains(r"(a\u001b[2J)"), "{outcome:?}");
}

#[test]
fn kv_keys_and_values_stay_raw() {
    let server = MockServer::start(vec![
        MockResponse::get(
            "/v1/kv/k",
            json!([{"Key": "k", "Value": STANDARD.encode(NAME_WITH_CONTROL_CHARS)}]),
        ),
        MockResponse::get("/v1/kv/dir", json!([NAME_WITH_CONTROL_CHARS])),
    ]);
    let (run, raw) =
        (CliRunner::against(&server), success(&format!("{NAME_WITH_CONTROL_CHARS}\n")));
    assert_eq!(run.consul(&["kv", "get", "k"]), raw);
    assert_eq!(run.consul(&["kv", "get", "-keys", "dir"]), raw);
}
