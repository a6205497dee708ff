//! Tests for the requests and Consul-compatible messages of `consul intention`.

use serde_json::json;

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

const EXACT_PATH: &str = "/v1/connect/intentions/exact";
const INTENTIONS_PATH: &str = "/v1/connect/intentions";

fn run_intention(run: &CliRunner, line: &[&str]) -> crate::run::Outcome {
    run.consul(&[&["intention"], line].concat())
}

#[test]
fn creates_intention() {
    let server = MockServer::start(vec![MockResponse::post(INTENTIONS_PATH, json!({ "ID": "x" }))]);
    let run = CliRunner::against(&server);
    let outcome = run_intention(&run, &["create", "-deny", "-meta", "a=b", "web", "n/db"]);
    assert_eq!(outcome, success("Created: web => n/db (deny)\n"));
    let body = json!({
        "SourceType": "consul", "Action": "deny", "SourceName": "web", "DestinationName": "db",
        "DestinationNS": "n", "Meta": { "a": "b" },
    });
    assert_eq!(server.requests()[0].json(), body);
    for (line, text) in [
        (&["create", "web"][..], "Error: Must specify two arguments: source and destination"),
        (&["create", "-allow", "-deny", "a", "b"], "Only one of -allow or -deny may be specified."),
        (
            &["create", "a/b/c/d", "x"],
            "Error: Invalid intention source: \"a/b/c/d\" is not a service name; write \
             [peer:PEER/][NAMESPACE/]SERVICE or PARTITION/NAMESPACE/SERVICE",
        ),
    ] {
        assert_eq!(run_intention(&run, line), failure(1, &format!("{text}\n")));
    }
}

#[test]
fn creates_intentions_from_files() {
    let server = MockServer::start(vec![MockResponse::post(INTENTIONS_PATH, json!({ "ID": "x" }))]);
    let scratch = ScratchDir::new("intentions");
    let row = json!({ "SourceName": "a", "DestinationName": "b", "Action": "allow" });
    scratch.write("one.json", &row.to_string());
    let l7 = json!({ "SourceName": "a", "DestinationName": "b", "Permissions": [{}] });
    scratch.write("l7.json", &l7.to_string());
    let run = CliRunner::against(&server).directory(scratch.path()).stdin(&row.to_string());
    let outcome = run_intention(&run, &["create", "-file", "one.json", "-"]);
    assert_eq!(outcome, success("Created: a => b (allow)\nCreated: a => b (allow)\n"));
    assert_eq!(server.requests()[0].json(), row);
    let text = "Error: cannot create L7 intention from file \"l7.json\" using this CLI; use 'consul \
                config write' instead\n";
    assert_eq!(run_intention(&run, &["create", "-file", "l7.json"]), failure(1, text));
}

#[test]
fn replaces_intention_only_with_replace_flag() {
    let row = json!({ "SourceName": "a", "DestinationName": "b", "Action": "allow" });
    let server = MockServer::start(vec![
        MockResponse::get(EXACT_PATH, row),
        MockResponse::put(EXACT_PATH, true),
    ]);
    let outcome = run_intention(&CliRunner::against(&server), &["create", "-replace", "a", "b"]);
    assert_eq!(outcome, success(""));
    assert_eq!(server.request_lines()[1], format!("PUT {EXACT_PATH}?destination=b&source=a"));
    let duplicate_server = MockServer::start(vec![MockResponse::new(
        "POST",
        INTENTIONS_PATH,
        500,
        "duplicate intention found",
    )]);
    let text = "Error creating intention \"a => b (allow)\": Unexpected response code: 500 \
                (duplicate intention found)\n";
    assert_eq!(
        run_intention(&CliRunner::against(&duplicate_server), &["create", "a", "b"]),
        failure(1, text)
    );
}

#[test]
fn replace_adds_one_source_to_a_config_entry() {
    let legacy_error =
        "cannot use legacy intention API to edit intentions with a destination of \"b\"";
    let server = MockServer::start(vec![
        MockResponse::new("GET", EXACT_PATH, 404, "Intention not found"),
        MockResponse::new("POST", INTENTIONS_PATH, 500, legacy_error),
        MockResponse::put(EXACT_PATH, true),
    ]);
    let outcome = run_intention(&CliRunner::against(&server), &["create", "-replace", "a", "b"]);
    assert_eq!(outcome, success("Created: a => b (allow)\n"));
    assert_eq!(server.request_lines()[2], format!("PUT {EXACT_PATH}?destination=b&source=a"));
}

#[test]
fn create_adds_a_source_to_a_config_entry_but_overwrites_none() {
    let denial = json!({ "SourceName": "a", "DestinationName": "b", "Action": "deny" });
    let server = MockServer::start(vec![
        MockResponse::new("POST", INTENTIONS_PATH, 500, "cannot use legacy intention API"),
        MockResponse::new("GET", EXACT_PATH, 404, "Intention not found"),
        MockResponse::get(EXACT_PATH, denial),
        MockResponse::put(EXACT_PATH, true),
    ]);
    let create = || run_intention(&CliRunner::against(&server), &["create", "a", "b"]);
    assert_eq!(create(), success("Created: a => b (allow)\n"));
    assert_eq!(server.request_lines()[2], format!("PUT {EXACT_PATH}?destination=b&source=a"));
    let repeated = create();
    assert!(repeated.exit == 1 && repeated.stderr.contains("add -replace"), "{repeated:?}");
    assert_eq!(server.request_lines().len(), 5);
}

#[test]
fn replace_keeps_l7_permissions() {
    let row = json!({ "SourceName": "a", "DestinationName": "b", "Permissions": [{}] });
    let server = MockServer::start(vec![MockResponse::get(EXACT_PATH, row)]);
    let outcome = run_intention(&CliRunner::against(&server), &["create", "-replace", "a", "b"]);
    let text = "Error replacing intention with source \"a\" and destination \"b\": its L7 \
                permissions would be lost; edit them with 'consul config write', or run 'consul \
                intention delete' first\n";
    assert_eq!(outcome, failure(1, text));
    assert_eq!(server.requests().len(), 1);
}

#[test]
fn check_sends_described_request() {
    let check = "/v1/connect/intentions/check";
    let server = MockServer::start(vec![MockResponse::get(check, json!({ "Allowed": true }))]);
    let args = ["check", "-method=PUT", "-path=/x", "-header=k:1", "-header=k:2", "a", "b"];
    assert_eq!(run_intention(&CliRunner::against(&server), &args), success("Allowed\n"));
    let request = "header=k%3A1&header=k%3A2&method=PUT&path=%2Fx";
    assert_eq!(
        server.request_lines()[0],
        format!("GET {check}?destination=b&{request}&source=a&source-type=consul")
    );
}

#[test]
fn check_reports_result_in_exit_code() {
    let check = "/v1/connect/intentions/check";
    let server = MockServer::start(vec![
        MockResponse::get(check, json!({ "Allowed": true })),
        MockResponse::get(check, json!({ "Allowed": false })),
        MockResponse::new("GET", check, 500, "no"),
    ]);
    let run = CliRunner::against(&server);
    assert_eq!(run_intention(&run, &["check", "a", "b"]), success("Allowed\n"));
    let denied = run_intention(&run, &["check", "a", "b"]);
    assert_eq!((denied.exit, denied.stdout.as_str()), (1, "Denied\n"));
    let text = "Error checking the connection: Unexpected response code: 500 (no)\n";
    assert_eq!(run_intention(&run, &["check", "a", "b"]), failure(2, text));
    let text = "Error: command requires exactly two arguments: src and dst\n";
    assert_eq!(run_intention(&run, &["check", "a"]), failure(2, text));
    assert_eq!(
        server.request_lines()[0],
        format!("GET {check}?destination=b&source=a&source-type=consul")
    );
}

#[test]
fn match_lists_intentions_in_order() {
    let path = "/v1/connect/intentions/match";
    let row =
        |source: &str| json!({ "SourceName": source, "DestinationName": "db", "Action": "allow" });
    let response = json!({ "db": [row("web"), row("*")] });
    let server = MockServer::start(vec![MockResponse::get(path, response)]);
    let run = CliRunner::against(&server);
    let text = "web => db (allow)\n* => db (allow)\n";
    assert_eq!(run_intention(&run, &["match", "db"]), success(text));
    assert_eq!(run_intention(&run, &["match", "-source", "db"]), success(text));
    assert_eq!(
        server.request_lines(),
        [format!("GET {path}?by=destination&name=db"), format!("GET {path}?by=source&name=db")]
    );
    let text = "Error: only one of -source or -destination may be specified\n";
    assert_eq!(run_intention(&run, &["match", "-source", "-destination", "x"]), failure(1, text));
}

#[test]
fn gets_and_deletes_intention() {
    let row = json!({
        "ID": "", "SourceName": "web", "DestinationName": "db", "Permissions": [{ "Action": "allow" }],
    });
    let server = MockServer::start(vec![
        MockResponse::get(EXACT_PATH, row),
        MockResponse::new("GET", "/v1/connect/intentions/nope", 404, ""),
        MockResponse::delete(EXACT_PATH, true),
    ]);
    let run = CliRunner::against(&server);
    let text = "Source:       web\nDestination:  db\nCreated At:   Monday, 01-Jan-01 00:00:00 UTC\n\
                Permissions:\n[\n  {\n    \"Action\": \"allow\"\n  }\n]\n";
    assert_eq!(run_intention(&run, &["get", "web", "db"]), success(text));
    let text = "Intention not found with ID \"nope\"\n";
    assert_eq!(run_intention(&run, &["get", "nope"]), failure(1, text));
    assert_eq!(run_intention(&run, &["delete", "web", "db"]), success("Intention deleted.\n"));
    let text = "command requires exactly 1 or 2 arguments\n";
    assert_eq!(run_intention(&run, &["get"]), failure(1, text));
    assert_eq!(run_intention(&run, &["delete", "a", "b", "c"]), failure(1, text));
}

#[test]
fn creates_intention_with_peer_source() {
    let legacy_error =
        "cannot use legacy intention API to edit intentions with a destination of \"db\"";
    let server = MockServer::start(vec![
        MockResponse::post(INTENTIONS_PATH, json!({ "ID": "x" })),
        MockResponse::new("POST", INTENTIONS_PATH, 500, legacy_error),
        MockResponse::new("POST", INTENTIONS_PATH, 500, "duplicate intention found: web => db"),
        MockResponse::new("GET", EXACT_PATH, 404, "Intention not found"),
        MockResponse::put(EXACT_PATH, true),
    ]);
    let run = CliRunner::against(&server);
    let create = || run_intention(&run, &["create", "peer:east/web", "db"]);
    for _ in 0..2 {
        assert_eq!(create(), success("Created: web (peer east) => db (allow)\n"));
    }
    let body = json!({
        "SourceType": "consul", "Action": "allow", "SourcePeer": "east", "SourceName": "web",
        "DestinationName": "db",
    });
    assert_eq!(server.requests()[0].json(), body);
    assert_eq!(
        server.request_lines()[3],
        format!("PUT {EXACT_PATH}?destination=db&source=peer%3Aeast%2Fweb")
    );
    assert_eq!(create().exit, 1);
    let remote = run_intention(&run, &["create", "web", "peer:east/db"]);
    assert!(
        remote.exit == 1 && remote.stderr.contains("create the intention in that cluster"),
        "{remote:?}"
    );
    assert_eq!(server.request_lines().len(), 5);
}

#[test]
fn deleting_missing_intention_prints_notice() {
    let absent = MockResponse::new("GET", EXACT_PATH, 404, "Intention not found");
    let server = MockServer::start(vec![absent, MockResponse::delete(EXACT_PATH, true)]);
    let outcome = run_intention(&CliRunner::against(&server), &["delete", "web", "db"]);
    assert_eq!((outcome.exit, &*outcome.stdout), (0, ""));
    assert!(outcome.stderr.starts_with("No intention from \"web\" to \"db\" exists"));
}

#[test]
fn list_marks_http_rules_and_names_an_empty_token_file() {
    let rows = json!([{
        "SourceName": "web", "DestinationName": "db", "Precedence": 9,
        "Permissions": [{"Action": "allow"}],
    }]);
    let server = MockServer::start(vec![MockResponse::get(INTENTIONS_PATH, rows)]);
    let scratch = ScratchDir::new("empty-token");
    scratch.write("token", "\n");
    let run = CliRunner::against(&server).directory(scratch.path());
    let outcome = run_intention(&run, &["list", "-token-file", "token"]);
    let row: Vec<&str> = outcome.stdout.lines().nth(1).unwrap().split_whitespace().collect();
    assert_eq!((outcome.exit, row), (0, vec!["web", "permissions", "db", "9"]));
    assert_eq!(
        outcome.stderr,
        "Warning: the token file \"token\" is empty, and is ignored; with ACLs, write a token to it\n"
    );
}
