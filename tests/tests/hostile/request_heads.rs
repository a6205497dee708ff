//! Tests of unterminated, malformed and incomplete HTTP request heads.

use std::io::Write;
use std::thread;

use crate::sockets::{connect, flood, send_raw_request};
use crate::subject::{SeededAgent, probe_read};

/// Maximum number of bytes sent when simulating an unterminated request head. This is far above the
/// server's size limit.
const FLOOD_BYTES: u64 = 256 << 20;

#[test]
fn rejects_endless_request_head() {
    let subject = SeededAgent::start("head");
    let port = subject.agent.spec.http_port;
    let floods: Vec<_> = [
        ("one header", "GET /v1/status/leader HTTP/1.1\r\nX-Odd: ", "xxxxxxxx"),
        ("one name", "GET /v1/status/leader HTTP/1.1\r\n", "xxxxxxxx"),
        ("headers", "GET /v1/status/leader HTTP/1.1\r\n", "X-Odd: x\r\n"),
        ("a path", "GET /v1/kv/", "xxxxxxxx"),
        ("a query", "GET /v1/kv/a?", "a=1&"),
        ("a method", "", "GETGETGET"),
        ("empty lines", "", "\r\n\r\n\r\n\r\n"),
    ]
    .into_iter()
    .map(|(description, prefix, chunk)| {
        thread::spawn(move || {
            let mut stream = connect(port);
            stream.write_all(prefix.as_bytes()).unwrap();
            (description, flood(&mut stream, chunk.repeat(8_192).as_bytes(), FLOOD_BYTES))
        })
    })
    .collect();
    while !floods.iter().all(|flood| flood.is_finished()) {
        probe_read(port).unwrap();
    }
    for flood in floods {
        let (description, (sent, response)) = flood.join().unwrap();
        assert!(
            sent < FLOOD_BYTES / 8,
            "{description}, repeated endlessly: the server accepted {sent} bytes"
        );
        // A client that is still sending may see the connection close without a response.
        assert!(
            response.is_empty() || response.starts_with("HTTP/1.1 4"),
            "{description}: {response}"
        );
    }
    subject.assert_unaffected();
    subject.assert_memory_bounded(24);
}

/// A client that sends an oversized request head and then stops sending receives an error status.
#[test]
fn rejects_oversized_head_with_431() {
    let subject = SeededAgent::start("large-head");
    let port = subject.agent.spec.http_port;
    let large = "x".repeat(200_000);
    let many_headers = "X-Odd: x\r\n".repeat(2_000);
    for head in [
        format!("GET /v1/status/leader HTTP/1.1\r\nHost: x\r\nX-Odd: {large}\r\n\r\n"),
        format!("GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n{many_headers}\r\n"),
    ] {
        let response = send_raw_request(port, head.as_bytes());
        assert!(
            response.starts_with("HTTP/1.1 431 Request Header Fields Too Large\r\n"),
            "{response}"
        );
    }
    let response = send_raw_request(
        port,
        format!("GET /v1/kv/{large} HTTP/1.1\r\nHost: x\r\n\r\n").as_bytes(),
    );
    assert!(
        response.starts_with("HTTP/1.1 414 ") || response.starts_with("HTTP/1.1 431 "),
        "{response}"
    );
    // A long URL within the size limit is served, because filter expressions can be long.
    let long = format!("/v1/kv/{}", "x".repeat(60_000));
    assert_eq!(subject.agent.request("GET", &long, "").unwrap().status, 404);
    subject.assert_unaffected();
}

#[test]
fn rejects_malformed_request_with_400() {
    let subject = SeededAgent::start("no-request");
    let port = subject.agent.spec.http_port;
    for bytes in [
        &b"no HTTP at all\r\n\r\n"[..],
        b"\x16\x03\x01\x00\x05hello\r\n\r\n",
        b"GET /v1/status/leader HTTP/9.9\r\nHost: x\r\n\r\n",
        b"GET /v1/status/leader HTTP/1.1\r\nHo st: x\r\n\r\n",
        b"GET /v1/status/leader HTTP/1.1\r\nX-Odd: a\0b\r\n\r\n",
        b"GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n folded: y\r\n\r\n",
        b"PUT /v1/kv/ours/1 HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\nxx",
        b"PUT /v1/kv/ours/1 HTTP/1.1\r\nHost: x\r\nContent-Length: -1\r\n\r\nx",
        b"PUT /v1/kv/ours/1 HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: odd\r\n\r\nx",
    ] {
        let response = send_raw_request(port, bytes);
        let request = String::from_utf8_lossy(bytes);
        assert!(response.starts_with("HTTP/1.1 400 "), "{request:?}: {response}");
    }
    // The HTTP/2 preface gets no response, because HTTP/2 is only supported over TLS.
    assert_eq!(send_raw_request(port, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), "");
    subject.assert_unaffected();
}

/// Guards against request smuggling. If the length headers conflict, a proxy and the server could
/// disagree about where the body ends.
#[test]
fn closes_connection_after_conflicting_length_headers() {
    let subject = SeededAgent::start("smuggled");
    let port = subject.agent.spec.http_port;
    // Sends a request with the given length headers, immediately followed by a second request on
    // the same connection. Returns the number of responses.
    let count_responses = |lengths: &str, method: &str| {
        let first = format!("PUT /v1/kv/others HTTP/1.1\r\nHost: x\r\n{lengths}\r\n\r\n0\r\n\r\n");
        let second =
            format!("{method} /v1/kv/ours/2 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        send_raw_request(port, format!("{first}{second}").as_bytes()).matches("HTTP/1.1 ").count()
    };
    assert_eq!(
        count_responses("Transfer-Encoding: chunked", "GET"),
        2,
        "unambiguous pipelined requests are both served"
    );
    for lengths in [
        "Content-Length: 6\r\nTransfer-Encoding: chunked",
        "Transfer-Encoding: chunked\r\nContent-Length: 6",
    ] {
        assert_eq!(
            count_responses(lengths, "DELETE"),
            1,
            "the connection must close after an ambiguous request"
        );
    }
    assert_eq!(subject.agent.request("GET", "/v1/kv/ours/2", "").unwrap().status, 200);
    subject.assert_unaffected();
}
