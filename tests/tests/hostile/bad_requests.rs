//! Tests that invalid requests and commands are rejected with a one-line error and change no state.

use std::fs;

use product_tests::http;

use crate::sockets::send_raw_request;
use crate::subject::SeededAgent;

/// Endpoints that take a JSON body, as (method, path, expected error prefix).
const JSON_ENDPOINTS: [(&str, &str, &str); 13] = [
    ("PUT", "/v1/agent/service/register", "Request decode failed: "),
    ("PUT", "/v1/agent/check/register", "Request decode failed: "),
    ("PUT", "/v1/agent/check/update/service:web", "Request decode failed: "),
    ("POST", "/v1/agent/connect/authorize", "Request decode failed: "),
    ("PUT", "/v1/catalog/register", "Request decode failed: "),
    ("PUT", "/v1/catalog/deregister", "Request decode failed: "),
    ("PUT", "/v1/config", "Request decoding failed: "),
    ("POST", "/v1/peering/token", "Body decoding failed: "),
    ("POST", "/v1/peering/establish", "Body decoding failed: "),
    ("PUT", "/v1/partition", "Request decode failed: "),
    ("PUT", "/v1/namespace", "Request decode failed: "),
    ("POST", "/v1/connect/intentions", "Failed to decode request body: "),
    ("PUT", "/v1/connect/intentions/exact?source=a&destination=b", "Request decode failed: "),
];

#[test]
fn rejects_malformed_json_with_line_and_column() {
    let subject = SeededAgent::start("json");
    let deep = "[".repeat(100_000);
    let long = format!("{{\n\n\"Name\": \"{}\n", "x".repeat(100_000));
    for (method, path, prefix) in JSON_ENDPOINTS {
        for (body, expected) in [
            ("{\n \"Name\": oops\n}", "expected value at line 2 column 10"),
            ("{\"Name\": ", "EOF while parsing a value at line 1 column 9"),
            ("{\"Name\": \"\u{1}\"}", "at line 1 column 11"),
            ("not json", "at line 1 column 2"),
            (&*long, "at line 4 column 0"),
            (&*deep, "recursion limit exceeded at line 1 column 128"),
            ("", "EOF"),
        ] {
            let message = subject.expect_rejection(400, method, path, body);
            assert!(
                message.starts_with(prefix) && message.contains(expected),
                "{method} {path}: {message}"
            );
        }
    }
    subject.assert_unaffected();
}

#[test]
fn rejects_unknown_fields_by_name() {
    let subject = SeededAgent::start("unknown");
    for (method, path, prefix) in
        JSON_ENDPOINTS.into_iter().filter(|(_, path, _)| *path != "/v1/config")
    {
        let message = subject.expect_rejection(400, method, path, "{\"Prot\": 1}");
        let expected = format!("{prefix}json: unknown field \"Prot\"");
        assert!(message.starts_with(&expected), "{method} {path}: {message}");
    }
    for (body, expected) in [
        ("{\"Name\": \"x\", \"Check\": {\"TTL\": \"1m\", \"Intervall\": \"1s\"}}", "Intervall"),
        ("{\"Name\": \"x\", \"Connect\": {\"SidecarService\": {\"Portt\": 1}}}", "Portt"),
        ("{\"Name\": \"x\", \"Port\": \"many\"}", "Port"),
        ("{\"Name\": \"x\", \"Tags\": {\"a\": 1}}", "Tags"),
        ("[1, 2]", "expected an object, got a list"),
    ] {
        let message = subject.expect_rejection(400, "PUT", "/v1/agent/service/register", body);
        assert!(message.contains(expected), "{body}: {message}");
    }
    for kind in [
        "service-defaults",
        "proxy-defaults",
        "exported-services",
        "service-resolver",
        "service-intentions",
        "mesh",
    ] {
        let body = format!("{{\"Kind\": \"{kind}\", \"Nope\": 1}}");
        let message = subject.expect_rejection(400, "PUT", "/v1/config", &body);
        assert!(message.contains("\t* invalid config key \"Nope\""), "{kind}: {message}");
    }
    let message =
        subject.expect_rejection(400, "PUT", "/v1/config", "{\"Kind\": \"no-such-kind\"}");
    assert!(message.contains("no-such-kind"), "{message}");
    let message = subject.expect_rejection(400, "PUT", "/v1/config", "{\"Name\": \"x\"}");
    assert!(message.contains("does not contain a kind/Kind key"), "{message}");
    subject.assert_unaffected();
}

#[test]
fn rejects_wrong_method_with_allow_header() {
    let subject = SeededAgent::start("methods");
    let port = subject.agent.spec.http_port;
    for (path, allowed) in [
        ("/v1/agent/service/register", "PUT"),
        ("/v1/agent/service/deregister/web", "PUT"),
        ("/v1/agent/leave", "PUT"),
        ("/v1/agent/services", "GET"),
        ("/v1/catalog/register", "PUT"),
        ("/v1/catalog/deregister", "PUT"),
        ("/v1/catalog/nodes", "GET"),
        ("/v1/config", "PUT"),
        ("/v1/config/service-defaults/web", "GET,DELETE"),
        ("/v1/health/state/any", "GET"),
        ("/v1/kv/ours/1", "GET,PUT,DELETE"),
        ("/v1/partition/team", "GET,PUT,DELETE"),
        ("/v1/partitions", "GET"),
        ("/v1/peering/friend", "GET,DELETE"),
        ("/v1/peering/token", "POST"),
        ("/v1/peerings", "GET"),
    ] {
        for method in ["GET", "PUT", "POST", "DELETE", "PATCH", "TRACE", "BREW"] {
            if allowed.split(',').any(|allowed_method| allowed_method == method) {
                continue;
            }
            let response = http::request(port, method, path, "{}").unwrap();
            assert_eq!(response.status, 405, "{method} {path}: {}", response.body);
            assert_eq!(response.body, format!("method {method} not allowed"));
            let expected = format!("OPTIONS,{allowed}");
            assert_eq!(response.header("Allow"), Some(&*expected), "{method} {path}");
        }
        let head = format!("HEAD {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        let response = send_raw_request(port, head.as_bytes());
        assert!(response.starts_with("HTTP/1.1 405 "), "{path}: {response}");
    }
    for path in ["/v1/no/such/path", "/v1/acl", "/no/such/path", "/v1/kv-store", "/v1/"] {
        subject.expect_rejection(404, "DELETE", path, "");
    }
    subject.assert_unaffected();
}

#[test]
fn rejects_invalid_query_parameters() {
    let subject = SeededAgent::start("questions");
    let web = "/v1/health/service/web";
    let deep = "%28".repeat(20_000);
    for (status, query, expected) in [
        (400, "index=-1", "Invalid index"),
        (400, "index=99999999999999999999", "Invalid index"),
        (400, "wait=soon", "Invalid wait time"),
        (400, "stale&consistent", "conflicting semantics"),
        (500, "dc=nowhere", "No path to datacenter"),
        (500, "filter=%28", "at character 2"),
        (500, &*format!("filter={deep}"), "nests deeper than 100 levels"),
        (500, "filter=Nope+%3D%3D+1", "\"Nope\" is not valid"),
        (500, "filter=%ff", "not UTF-8"),
        (500, "a=1;b=2", "semicolon"),
        (400, "partition=nowhere", "consul partition create -name nowhere"),
        (400, "ns=nowhere", "consul namespace create -name nowhere"),
        (400, "ns=stage&ns=other", "specify only one"),
    ] {
        let message = subject.expect_rejection(status, "GET", &format!("{web}?{query}"), "");
        assert!(message.contains(expected), "{expected}: {message}");
    }
    for (status, path, expected) in [
        (404, "/v1/health/service/?peer=nobody", "Peering not found for \"nobody\""),
        (400, "/v1/health/service/", "Missing service name"),
        (400, "/v1/catalog/node/", "Missing node name"),
        (400, "/v1/kv/", "Missing key name"),
        (400, "/v1/health/state/", "Missing check state"),
    ] {
        let message = subject.expect_rejection(status, "GET", path, "");
        assert!(message.contains(expected), "{path}: {message}");
    }
    for (status, query, expected) in [
        (500, "cas=abc", "expected a number"),
        (500, "flags=-1", "expected a number"),
        (400, "cas=1&acquire=x", "Conflicting flags: acquire=x&cas=1"),
        (500, "acquire=x", "invalid session \"x\""),
    ] {
        let message =
            subject.expect_rejection(status, "PUT", &format!("/v1/kv/ours/1?{query}"), "theirs");
        assert!(message.contains(expected), "{query}: {message}");
    }
    subject.assert_unaffected();
}

#[test]
fn config_write_rejects_unparsable_files_with_position() {
    let subject = SeededAgent::start("entry");
    let head = "Kind = \"exported-services\"\nName = \"default\"\n";
    let deep = format!("{head}Services = {}", "[".repeat(100_000));
    for (name, text, expected) in [
        ("unclosed.hcl", format!("{head}Services = [\n"), "4:1: "),
        ("broken.json", "{\n  \"Kind\": \"mesh\",\n  \"Name\": oops\n}\n".to_owned(), "3:"),
        ("no-kind.hcl", "Name = \"default\"\n".to_owned(), "kind"),
        ("unknown.hcl", format!("{head}Servises = []\n"), "Servises"),
        ("deep.hcl", deep, "3:112: nested deeper than 100 levels"),
        ("empty.hcl", String::new(), "kind"),
        (
            "both.hcl",
            format!(
                "{head}Services = [{{ Name = \"x\" Consumers = [{{ Peer = \"a\" PeerName = \"b\" }}] }}]\n"
            ),
            "PeerName",
        ),
    ] {
        let file = subject.scratch.write(name, &text).unwrap();
        let message =
            subject.expect_command_failure(&["config", "write", &file.display().to_string()]);
        assert!(message.contains(expected), "{name}: {message}");
    }
    let file = subject.scratch.path("bytes.hcl");
    fs::write(&file, b"Kind = \"\xff\xfe\"").unwrap();
    subject.expect_command_failure(&["config", "write", &file.display().to_string()]);
    subject.assert_unaffected();
}

#[test]
fn rejects_invalid_commands() {
    let subject = SeededAgent::start("commands");
    for (args, expected) in [
        (&["peering", "generate-token"][..], "Missing the required -name flag"),
        (&["peering", "read", "-name", "nobody"], "No peering with name nobody found."),
        (&["peering", "generate-token", "-name", "Bad_Name"], "is not a valid peer name"),
        (&["kv", "get", "nothing"], "No key exists at: nothing"),
        (&["config", "read", "-kind", "mesh", "-name", "mesh"], "mesh"),
        (&["config", "write", "no-such-file.hcl"], "no-such-file.hcl"),
        (&["partition", "create", "-name", "a.b"], "invalid partition name"),
        (&["namespace", "read", "nowhere"], "nowhere"),
    ] {
        let message = subject.expect_command_failure(args);
        assert!(message.contains(expected), "{args:?}: {message}");
    }
    subject.assert_unaffected();
}
