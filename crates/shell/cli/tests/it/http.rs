//! The HTTP client: headers, addresses, TLS, and Consul-compatible errors.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::net::UnixListener;
use std::sync::Arc;

use rcgen::{CertifiedKey, generate_simple_self_signed};
use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use crate::run::{CliRunner, ScratchDir, failure, success};
use crate::server::{MockResponse, MockServer};

const NO_PEERINGS_MESSAGE: &str = "There are no peering connections.\n";

fn start_server_without_peerings() -> MockServer {
    MockServer::start(vec![MockResponse::get("/v1/peerings", json!([]))])
}

#[test]
fn token_is_sent_only_in_header() {
    let server = start_server_without_peerings();
    let run = CliRunner::against(&server).variable("CONSUL_HTTP_TOKEN", "s3cret");
    assert_eq!(run.consul(&["peering", "list"]), success(NO_PEERINGS_MESSAGE));
    let requests = server.requests();
    assert_eq!(requests[0].headers["x-consul-token"], "s3cret");
    assert_eq!(requests[0].line, "GET /v1/peerings?details=");
    // The token does not appear in errors either.
    let denying_server =
        MockServer::start(vec![MockResponse::new("GET", "/v1/peerings", 403, "Permission denied")]);
    let outcome = CliRunner::against(&denying_server).consul(&["peering", "list", "-token=s3cret"]);
    let text = "Error listing peerings: Unexpected response code: 403 (Permission denied)\n";
    assert_eq!(outcome, failure(1, text));
    let outcome = CliRunner::default().consul(&[
        "peering",
        "list",
        "-token=s3cret",
        "-http-addr=127.0.0.1:1",
    ]);
    assert!(!outcome.stderr.contains("s3cret"), "{}", outcome.stderr);
}

#[test]
fn auth_headers_are_sent_only_when_configured() {
    let server = start_server_without_peerings();
    CliRunner::against(&server).consul(&["peering", "list"]);
    let headers = &server.requests()[0].headers;
    assert!(!headers.contains_key("x-consul-token") && !headers.contains_key("authorization"));
    let run = CliRunner::against(&server).variable("CONSUL_HTTP_AUTH", "me:pass");
    run.consul(&["peering", "list"]);
    assert_eq!(server.requests()[1].headers["authorization"], "Basic bWU6cGFzcw==");
}

#[test]
fn shared_flags_become_query_parameters() {
    let server =
        MockServer::start(vec![MockResponse::get("/v1/catalog/services", json!({ "a": [] }))]);
    let line = [
        "catalog",
        "services",
        "-datacenter=dc2",
        "-stale",
        "-namespace",
        "n",
        "-partition=p",
        "-node-meta=a=b c",
    ];
    assert_eq!(CliRunner::against(&server).consul(&line), success("a\n"));
    assert_eq!(
        server.request_lines(),
        ["GET /v1/catalog/services?dc=dc2&node-meta=a%3Ab+c&ns=n&partition=p&stale="]
    );
}

#[test]
fn connection_refused_uses_go_wording_with_hint() {
    let port = {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap().port()
    };
    let address = format!("http://127.0.0.1:{port}");
    let outcome = CliRunner::default().consul(&["peering", "list", "-http-addr", &address]);
    let text = format!(
        "Error listing peerings: Get \"{address}/v1/peerings?details=\": dial tcp \
         127.0.0.1:{port}: connect: connection refused; no agent is listening at this address: \
         start one (`consul agent -dev`), or set -http-addr\n"
    );
    assert_eq!(outcome, failure(1, &text));
    let outcome =
        CliRunner::default().consul(&["peering", "list", "-http-addr=unix:///no/such.sock"]);
    let text = "Error listing peerings: Get \"http://localhost/v1/peerings?details=\": dial unix \
                /no/such.sock: connect: no such file or directory\n";
    assert_eq!(outcome, failure(1, text));
}

#[test]
fn closed_connection_is_reported_as_eof() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut request = [0; 1024];
        assert!(stream.read(&mut request).unwrap() > 0);
    });
    let outcome = CliRunner::default().consul(&["reload", "-http-addr", &address]);
    let text = format!("Error reloading: Put \"http://{address}/v1/agent/reload\": EOF\n");
    assert_eq!(outcome, failure(1, &text));
    server.join().unwrap();
}

#[test]
fn address_path_prefix_is_prepended() {
    let server = MockServer::start(vec![MockResponse::get("/proxy/v1/peerings", json!([]))]);
    let address = format!("http://{}/proxy/", server.address);
    let outcome = CliRunner::default().consul(&["peering", "list", "-http-addr", &address]);
    assert_eq!(outcome, success(NO_PEERINGS_MESSAGE));
}

#[test]
fn connects_over_unix_socket() {
    let scratch = ScratchDir::new("socket");
    let path = scratch.path().join("consul.sock");
    let listener = UnixListener::bind(&path).unwrap();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        serve_empty_list(&mut stream)
    });
    let address = format!("unix://{}", path.display());
    let outcome =
        CliRunner::default().variable("CONSUL_HTTP_ADDR", &address).consul(&["peering", "list"]);
    assert_eq!(outcome, success(NO_PEERINGS_MESSAGE));
    assert!(server.join().unwrap().contains("host: localhost\r\n"));
}

/// Reads one request, responds with `[]`, and returns the request.
fn serve_empty_list(stream: &mut (impl Read + Write)) -> String {
    let mut request = Vec::new();
    let mut buffer = [0; 1024];
    while !request.ends_with(b"\r\n\r\n") {
        let length = stream.read(&mut buffer).unwrap();
        assert!(length > 0, "the request ended early");
        request.extend_from_slice(&buffer[..length]);
    }
    stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n[]").unwrap();
    String::from_utf8_lossy(&request).to_ascii_lowercase()
}

#[test]
fn reports_invalid_addresses_and_responses() {
    let list = |address: &str| {
        CliRunner::default().consul(&["peering", "list", "-http-addr", address]).stderr
    };
    assert_eq!(list("ftp://x"), "Error connecting to Consul agent: Unknown protocol scheme: ftp\n");
    assert!(!list("http://me:s3cret@x:1").contains("s3cret"));
    let server = MockServer::start(vec![MockResponse::new("GET", "/v1/peerings", 200, "<html>")]);
    let text = list(&server.address);
    assert!(
        text.starts_with("Error listing peerings: unexpected response from the agent"),
        "{text}"
    );
}

#[test]
fn reuses_one_connection_for_many_requests() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    // The server accepts only one connection, so the test would hang if the client opened a second
    // connection.
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let mut requests = 0;
        let mut buffer = [0; 4096];
        while stream.read(&mut buffer).unwrap_or(0) > 0 {
            requests += 1;
            stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ntrue").unwrap();
        }
        requests
    });
    let data = json!([{ "key": "a" }, { "key": "b" }, { "key": "c" }]).to_string();
    let outcome = CliRunner::default().consul(&["kv", "import", "-http-addr", &address, &data]);
    assert_eq!(outcome, success("Imported: a\nImported: b\nImported: c\n"));
    assert_eq!(server.join().unwrap(), 3);
}

/// Starts an HTTPS server that accepts the given number of connections. Returns its port and
/// certificate.
fn start_https_server(connections: usize) -> (u16, String) {
    let CertifiedKey { cert, signing_key } =
        generate_simple_self_signed(vec!["agent.example".to_owned()]).unwrap();
    let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    let config = Arc::new(config);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    std::thread::spawn(move || {
        for stream in listener.incoming().take(connections).flatten() {
            let session = ServerConnection::new(Arc::clone(&config)).unwrap();
            let mut stream = StreamOwned::new(session, stream);
            // The handshake fails if the client does not trust the certificate.
            if stream.conn.complete_io(&mut stream.sock).is_ok() {
                serve_empty_list(&mut stream);
            }
        }
    });
    (port, cert.pem())
}

#[test]
fn https_with_a_ca_file_and_a_server_name() {
    let (port, pem) = start_https_server(1);
    let scratch = ScratchDir::new("https");
    scratch.write("ca.pem", &pem);
    let run = CliRunner::default()
        .directory(scratch.path())
        .variable("CONSUL_HTTP_ADDR", &format!("https://127.0.0.1:{port}"))
        .variable("CONSUL_CACERT", "ca.pem");
    let outcome = run.consul(&["peering", "list", "-tls-server-name=agent.example"]);
    assert_eq!(outcome, success(NO_PEERINGS_MESSAGE));
}

#[test]
fn https_with_a_directory_of_cas() {
    let (port, pem) = start_https_server(1);
    let scratch = ScratchDir::new("https-directory");
    scratch.write("ca.pem", &pem);
    scratch.write("notes.txt", "not a certificate");
    let address = format!("127.0.0.1:{port}");
    let run = CliRunner::default().directory(scratch.path()).variable("CONSUL_HTTP_SSL", "true");
    let line = ["peering", "list", "-http-addr", &address, "-ca-path", "."];
    assert_eq!(
        run.consul(&[&line[..], &["-tls-server-name", "agent.example"]].concat()),
        success(NO_PEERINGS_MESSAGE)
    );
}

#[test]
fn https_rejects_untrusted_certificates_by_default() {
    let (port, pem) = start_https_server(3);
    let address = format!("https://127.0.0.1:{port}");
    let line = ["peering", "list", "-http-addr", &address];
    let scratch = ScratchDir::new("https-distrust");
    scratch.write("ca.pem", &pem);
    // The first command does not trust the CA. The second trusts the CA but expects a server name
    // that the certificate lacks.
    let start = format!("Error listing peerings: Get \"{address}/v1/peerings?details=\": tls: ");
    let run = CliRunner::default().directory(scratch.path());
    for line in [line.to_vec(), [&line[..], &["-ca-file=ca.pem"]].concat()] {
        let outcome = run.consul(&line);
        assert_eq!(outcome.exit, 1);
        assert!(outcome.stderr.starts_with(&start), "{}", outcome.stderr);
    }
    let run = run.variable("CONSUL_HTTP_SSL_VERIFY", "false");
    assert_eq!(run.consul(&line), success(NO_PEERINGS_MESSAGE));
    let outcome = CliRunner::default().consul(&[&line[..], &["-ca-file=/no/such"]].concat());
    let text = "Error connecting to Consul agent: Error loading CA file /no/such: no such file or directory\n";
    assert_eq!(outcome, failure(1, text));
}
