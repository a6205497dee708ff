//! Tests for the requests and Consul-compatible messages of `consul kv`.

use serde_json::json;

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

fn kv_pair(key: &str, value: &str) -> serde_json::Value {
    json!({
        "LockIndex": 0, "Key": key, "Flags": 7, "Value": value, "CreateIndex": 10, "ModifyIndex": 11,
    })
}

fn start_kv_put_server(written: bool) -> MockServer {
    MockServer::start(vec![MockResponse::put("/v1/kv/a/b", written)])
}

fn run_put(server: &MockServer, line: &[&str]) -> crate::run::Outcome {
    CliRunner::against(server).stdin("from stdin").consul(&[&["kv", "put"], line].concat())
}

#[test]
fn put_reads_value_from_argument_file_or_stdin() {
    let scratch = ScratchDir::new("kv");
    scratch.write("value", "from file\n");
    let at_file = format!("@{}", scratch.path().join("value").display());
    for (line, body) in [
        (&["a/b", "5"][..], "5"),
        (&["a/b", "-5"], "-5"),
        (&["a/b"], ""),
        (&["a/b", ""], ""),
        (&["a/b", "-"], "from stdin"),
        (&["a/b", &at_file], "from file\n"),
        (&["-base64", "a/b", "aGk="], "hi"),
        (&["-base64", "a/b", "aG\r\nk=\n"], "hi"),
        (&["/a/b", "x"], "x"),
    ] {
        let server = start_kv_put_server(true);
        let key = line.iter().find(|word| word.ends_with("a/b")).unwrap();
        assert_eq!(run_put(&server, line), success(&format!("Success! Data written to: {key}\n")));
        let requests = server.requests();
        assert_eq!(requests[0].line, "PUT /v1/kv/a/b");
        assert_eq!(String::from_utf8_lossy(&requests[0].body), body);
    }
}

#[test]
fn put_sends_lock_and_cas_parameters() {
    for (line, request, message) in [
        (&["-flags=42"][..], "PUT /v1/kv/a/b?flags=42", "Data written to"),
        (&["-cas", "-modify-index=3"], "PUT /v1/kv/a/b?cas=3", "Data written to"),
        (&["-acquire", "-session=s"], "PUT /v1/kv/a/b?acquire=s", "Lock acquired on"),
        (&["-release", "-session", "s"], "PUT /v1/kv/a/b?release=s", "Lock released on"),
    ] {
        let server = start_kv_put_server(true);
        let outcome = run_put(&server, &[line, &["a/b", "v"]].concat());
        assert_eq!(outcome, success(&format!("Success! {message}: a/b\n")));
        assert_eq!(server.request_lines(), [request]);
    }
}

#[test]
fn failed_put_reports_the_reason() {
    for (line, text) in [
        (&["-cas", "-modify-index=3"][..], "Did not write to a/b: CAS failed"),
        (&["-cas"], "Did not write to a/b: CAS performed with index=0 and key already exists."),
        (&["-acquire", "-session=s"], "Did not acquire lock"),
        (&["-release", "-session=s"], "Did not release lock"),
    ] {
        let server = start_kv_put_server(false);
        let outcome = run_put(&server, &[line, &["a/b", "v"]].concat());
        assert_eq!(outcome, failure(1, &format!("Error! {text}\n")));
    }
    let server = start_kv_put_server(true);
    for (line, text) in [
        (&["-acquire", "k"][..], "Missing -session (required with -acquire and -release)"),
        (&[], "Missing KEY argument"),
        (&["a", "b", "c"], "Too many arguments (expected 1 or 2, got 3)"),
        (&["k", "@/no/such"], "Failed to read file: open /no/such: no such file or directory"),
    ] {
        assert_eq!(run_put(&server, line), failure(1, &format!("Error! {text}\n")));
    }
    assert_eq!(server.request_lines(), Vec::<String>::new());
}

#[test]
fn get_prints_one_key_in_each_format() {
    let server = MockServer::start(vec![MockResponse::get("/v1/kv/a", vec![kv_pair("a", "aGk=")])]);
    let run = CliRunner::against(&server);
    assert_eq!(run.consul(&["kv", "get", "/a"]), success("hi\n"));
    assert_eq!(run.consul(&["kv", "get", "-base64", "a"]), success("aGk=\n"));
    let detailed = "CreateIndex      10\nFlags            7\nKey              a\n\
                    LockIndex        0\nModifyIndex      11\nSession          -\n\
                    Value            hi\n";
    assert_eq!(run.consul(&["kv", "get", "-detailed", "a"]), success(detailed));
    assert_eq!(run.consul(&["kv", "get"]), failure(1, "Error! Missing KEY argument\n"));
    let text = "Too many arguments (expected 1, got 2)\n";
    assert_eq!(run.consul(&["kv", "get", "a", "b"]), failure(1, text));
}

#[test]
fn get_prints_prefix_in_each_format() {
    let rows = vec![kv_pair("a/x", "MQ=="), kv_pair("a/y", "Mg==")];
    let recurse = || MockResponse::get("/v1/kv/a/", rows.clone());
    let server = MockServer::start(vec![recurse(), recurse(), recurse()]);
    let run = CliRunner::against(&server);
    assert_eq!(run.consul(&["kv", "get", "-recurse", "a/"]), success("a/x:1\na/y:2\n"));
    assert_eq!(run.consul(&["kv", "get", "-recurse", "-keys", "a/"]), success("a/x\na/y\n"));
    let detailed = run.consul(&["kv", "get", "-recurse", "-detailed", "a/"]).stdout;
    assert!(detailed.contains("Value            1\n\nCreateIndex"), "{detailed}");
    assert!(detailed.ends_with("Value            2\n"), "{detailed}");
    let keys = MockServer::start(vec![MockResponse::get("/v1/kv/a/", json!(["a/x", "a/y"]))]);
    assert_eq!(
        CliRunner::against(&keys).consul(&["kv", "get", "-keys", "a/"]),
        success("a/x\na/y\n")
    );
    assert_eq!(keys.request_lines(), ["GET /v1/kv/a/?keys=&separator=%2F"]);
    let empty_server = MockServer::start(vec![MockResponse::new("GET", "/v1/kv/", 404, "")]);
    assert_eq!(CliRunner::against(&empty_server).consul(&["kv", "get", "-recurse"]), success(""));
}

#[test]
fn deletes_keys_and_prefixes() {
    let server = MockServer::start(vec![MockResponse::delete("/v1/kv/a", true)]);
    let run = CliRunner::against(&server);
    assert_eq!(run.consul(&["kv", "delete", "a"]), success("Success! Deleted key: a\n"));
    assert_eq!(
        run.consul(&["kv", "delete", "-recurse", "a"]),
        success("Success! Deleted keys with prefix: a\n")
    );
    assert_eq!(server.request_lines(), ["DELETE /v1/kv/a", "DELETE /v1/kv/a?recurse="]);
    let cas_failure_server = MockServer::start(vec![MockResponse::delete("/v1/kv/a", false)]);
    let text = "Error! Did not delete key a: CAS failed\n";
    assert_eq!(
        CliRunner::against(&cas_failure_server).consul(&[
            "kv",
            "delete",
            "-cas",
            "-modify-index=2",
            "a"
        ]),
        failure(1, text)
    );
    assert_eq!(run.consul(&["kv", "delete"]), failure(1, "Error! Missing KEY argument\n"));
    let text = "Cannot specify -modify-index without -cas!\n";
    assert_eq!(run.consul(&["kv", "delete", "-modify-index=2", "a"]), failure(1, text));
}

#[test]
fn export_and_import_round_trip() {
    let rows = vec![kv_pair("a/x", "MQ=="), kv_pair("a/d/", "")];
    let server = MockServer::start(vec![
        MockResponse::get("/v1/kv/a", rows),
        MockResponse::put("/v1/kv/p/a/x", true),
        MockResponse::put("/v1/kv/p/a/d/", true),
    ]);
    let run = CliRunner::against(&server);
    let export = run.consul(&["kv", "export", "a"]).stdout;
    let text = "[\n\t{\n\t\t\"key\": \"a/x\",\n\t\t\"flags\": 7,\n\t\t\"value\": \"MQ==\"\n\t},\n";
    assert!(export.starts_with(text), "{export}");
    let imported = run.stdin(&export).consul(&["kv", "import", "-prefix=p", "-"]);
    assert_eq!(imported, success("Imported: p/a/x\nImported: p/a/d/\n"));
    let requests = server.requests();
    assert_eq!(requests[1].line, "PUT /v1/kv/p/a/x?flags=7");
    assert_eq!(requests[1].body, b"1");
}

#[test]
fn imports_api_response_without_normalizing_keys() {
    let puts = ["/v1/kv/a/%2Fb", "/v1/kv/%2Fv9/", "/v1/kv/%2E%2E/x"];
    let server = MockServer::start(puts.map(|path| MockResponse::put(path, true)).into());
    let mut rows = [kv_pair("a//b", "MQ=\r\n=\n"), kv_pair("/v9/", ""), kv_pair("../x", "Mg==")];
    rows[1]["Value"] = json!(null);
    // Encode the file as UTF-16 with a byte order mark, as PowerShell does.
    let text = json!(rows).to_string();
    let scratch = ScratchDir::new("kv-utf16");
    let bytes: Vec<u8> =
        "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    std::fs::write(scratch.path().join("kv.json"), bytes).unwrap();
    let run = CliRunner::against(&server).directory(scratch.path());
    let imported = run.consul(&["kv", "import", "@kv.json"]);
    assert_eq!(imported, success("Imported: a//b\nImported: /v9/\nImported: ../x\n"));
    let requests = server.requests();
    let lines: Vec<_> = requests.iter().map(|request| request.line.as_str()).collect();
    assert_eq!(lines, puts.map(|path| format!("PUT {path}?flags=7")));
    assert_eq!(requests[0].body, b"1");
}

#[test]
fn export_preserves_namespace() {
    let mut pair = kv_pair("a", "MQ==");
    pair["Namespace"] = json!("team");
    let server = MockServer::start(vec![
        MockResponse::get("/v1/kv/", vec![pair]),
        MockResponse::put("/v1/kv/a", true),
    ]);
    let export = CliRunner::against(&server).consul(&["kv", "export"]).stdout;
    let run = CliRunner::against(&server).variable("CONSUL_NAMESPACE", "other").stdin(&export);
    assert_eq!(run.consul(&["kv", "import", "-"]).exit, 0);
    assert_eq!(server.request_lines()[1], "PUT /v1/kv/a?flags=7&ns=team");
}

#[test]
fn failed_import_keeps_earlier_output() {
    let server = MockServer::start(vec![
        MockResponse::put("/v1/kv/a", true),
        MockResponse::new("PUT", "/v1/kv/b", 413, "too large"),
    ]);
    let data = json!([{ "key": "a" }, { "key": "b", "value": "MQ==" }]).to_string();
    let outcome = CliRunner::against(&server).consul(&["kv", "import", &data]);
    assert_eq!((outcome.exit, outcome.stdout.as_str()), (1, "Imported: a\n"));
    let text = "Error! Failed writing data for key b: Unexpected response code: 413 (too large)\n";
    assert_eq!(outcome.stderr, text);
}
