//! Tests for the long-running commands `consul monitor` and `consul watch`.

use std::io::{Read, Write};
use std::net::TcpListener;

use serde_json::json;

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

#[test]
fn monitor_streams_until_agent_closes() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let agent = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 4096];
        let length = stream.read(&mut request).unwrap();
        // Line boundaries need not match chunk boundaries.
        let response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n\
                      9\r\n[INFO] a\n\r\n7\r\n[INFO] \r\n6\r\nb\nlast\r\n0\r\n\r\n";
        stream.write_all(response.as_bytes()).unwrap();
        String::from_utf8_lossy(&request[..length]).into_owned()
    });
    let line = ["monitor", "-log-level=debug", "-log-json", "-http-addr", &address];
    let outcome = CliRunner::default().consul(&line);
    let text = "[INFO] a\n[INFO] b\nlast\n\nRemote side ended the monitor! This usually means that \
                the\nremote side has exited or crashed.\n";
    assert_eq!((outcome.exit, outcome.stdout.as_str()), (1, text));
    let request = agent.join().unwrap();
    assert!(request.starts_with("GET /v1/agent/monitor?logjson=true&loglevel=debug "), "{request}");
}

#[test]
fn monitor_fails_on_permission_denied() {
    let server = MockServer::start(vec![MockResponse::new("GET", "/v1/agent/monitor", 403, "no")]);
    let text = "Error starting monitor: Unexpected response code: 403 (no)\n";
    assert_eq!(CliRunner::against(&server).consul(&["monitor"]), failure(1, text));
}

fn leader_response() -> MockResponse {
    MockResponse::get("/v1/status/leader", "127.0.0.1:8300")
}

#[test]
fn watch_without_handler_prints_first_result() {
    let row = json!({ "Key": "k", "Value": "aGk=" });
    let server = MockServer::start(vec![
        leader_response(),
        MockResponse::get("/v1/kv/k", vec![row]).index(5),
        MockResponse::get("/v1/catalog/services", json!({ "web": ["a"] })).index(5),
        MockResponse::new("GET", "/v1/kv/absent", 404, "").index(5),
    ]);
    let run = CliRunner::against(&server);
    let watch = |line: &[&str]| run.consul(&[&["watch"], line].concat());
    let text = "{\n    \"Key\": \"k\",\n    \"Value\": \"aGk=\",\n    \"Session\": \"\"\n}\n";
    assert_eq!(watch(&["-type=key", "-key=k"]), success(text));
    let text = "{\n    \"web\": [\n        \"a\"\n    ]\n}\n";
    assert_eq!(watch(&["-type=services"]), success(text));
    assert_eq!(watch(&["-type=key", "-key=absent"]), success("null\n"));
}

#[test]
fn watch_runs_handler_on_each_change_until_it_fails() {
    let response =
        |services, index| MockResponse::get("/v1/catalog/services", services).index(index);
    let server = MockServer::start(vec![
        leader_response(),
        response(json!({ "a": [] }), 5),
        response(json!({ "a": [] }), 6),
        response(json!({ "a": [], "b": [] }), 7),
    ]);
    let scratch = ScratchDir::new("watch");
    let log = scratch.path().join("log");
    // The handler logs its input and fails once it sees service `b`.
    let script = format!(
        "read line; echo \"$CONSUL_INDEX $line\" >> {}; case $line in *b*) exit 3;; esac",
        log.display()
    );
    let outcome = CliRunner::against(&server).consul(&["watch", "-type=services", &script]);
    assert_eq!(outcome, failure(1, "Error executing handler: exit status 3\n"));
    let record = std::fs::read_to_string(log).unwrap();
    assert_eq!(record, "5 {\"a\":[]}\n7 {\"a\":[],\"b\":[]}\n");
    assert_eq!(
        server.request_lines()[1..],
        [
            "GET /v1/catalog/services",
            "GET /v1/catalog/services?index=5",
            "GET /v1/catalog/services?index=6",
        ]
    );
}

#[test]
fn watch_reports_bad_flags_and_agent_errors() {
    let outcome = CliRunner::default().consul(&["watch"]);
    assert_eq!(outcome.exit, 1);
    assert!(outcome.stderr.starts_with("Watch type must be specified\n\nUsage: consul watch "));
    let outcome =
        CliRunner::default().consul(&["watch", "-type=service", "-service=x", "-passingonly=x"]);
    assert_eq!(outcome, failure(1, "Failed to parse passingonly flag: \"x\" is not a boolean\n"));
    let server = MockServer::start(vec![MockResponse::new("GET", "/v1/status/leader", 500, "no")]);
    let text = "Error querying Consul agent: Unexpected response code: 500 (no)\n";
    assert_eq!(CliRunner::against(&server).consul(&["watch", "-type=nodes"]), failure(1, text));
}
