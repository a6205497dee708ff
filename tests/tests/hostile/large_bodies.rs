//! Tests that oversized request bodies are rejected without being buffered. The error states the
//! body size, the limit and, if there is one, the setting that changes the limit.

use std::io::Write;
use std::net::TcpStream;
use std::thread;

use serde_json::{Value, json};

use crate::sockets::{connect, flood, read_until_closed, send_raw_request};
use crate::subject::{SeededAgent, probe_read};

const MIB: usize = 1 << 20;
/// Maximum number of bytes sent when simulating an endless body.
const FLOOD_BYTES: u64 = 1 << 30;
/// Returns a 512 KiB chunk in chunked transfer encoding.
fn encoded_chunk() -> Vec<u8> {
    [&b"80000\r\n"[..], &vec![b'x'; 0x8_0000], b"\r\n"].concat()
}

fn chunked_request_head(method: &str, path: &str) -> String {
    format!("{method} {path} HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n")
}

#[test]
fn rejects_oversized_body_with_limit_in_error() {
    let subject = SeededAgent::start_with_config("body", "limits { kv_max_value_size = 100000 }");
    let put = |size: usize| subject.agent.request("PUT", "/v1/kv/ours/1", &"x".repeat(size));
    let message = subject.expect_rejection(413, "PUT", "/v1/kv/ours/1", &"x".repeat(100_001));
    assert_eq!(
        message,
        "Request body(100001 bytes) too large, max size: 100000 bytes. See https://developer.hashicorp.com/docs/agent/config/config-files#kv_max_value_size."
    );
    subject.assert_unaffected();
    assert_eq!(put(100_000).unwrap().status, 200);
    assert_eq!(subject.agent.request("PUT", "/v1/kv/ours/1", "\"ours\"").unwrap().status, 200);
    let large = json!({ "Name": "x", "Meta": { "a": "x".repeat(MIB) } }).to_string();
    for (method, path) in [
        ("PUT", "/v1/agent/service/register"),
        ("PUT", "/v1/catalog/register"),
        ("PUT", "/v1/config"),
        ("POST", "/v1/peering/token"),
        ("POST", "/v1/peering/establish"),
        ("PUT", "/v1/partition"),
    ] {
        let message = subject.expect_rejection(413, method, path, &large);
        let expected =
            format!("Request body({} bytes) too large, max size: 1048576 bytes.", large.len());
        assert_eq!(message, expected, "{method} {path}");
    }
    let services = subject.agent.request_json("GET", "/v1/agent/services", "").unwrap();
    assert_eq!(services.as_object().map(serde_json::Map::len), Some(1));
}

/// `kv_max_value_size` can raise the body size limit, but not beyond the maximum size of a Raft
/// entry.
#[test]
fn kv_max_value_size_raises_the_limit() {
    let subject =
        SeededAgent::start_with_config("entry-size", "limits { kv_max_value_size = 100000000 }");
    let head = "PUT /v1/kv/ours/1 HTTP/1.1\r\nHost: x\r\nContent-Length: 33554433\r\n\r\n";
    let message = send_raw_request(subject.agent.spec.http_port, head.as_bytes());
    assert!(message.starts_with("HTTP/1.1 413 "), "{message}");
    assert!(message.contains("(33554433 bytes) too large, max size: 33554432 bytes."), "{message}");
    subject.assert_unaffected();
    let large = "x".repeat(9 * MIB);
    assert_eq!(subject.agent.request("PUT", "/v1/kv/large", &large).unwrap().status, 200);
    let read = subject.agent.request("GET", "/v1/kv/large?raw", "").unwrap();
    assert!(read.body == large, "read back {} bytes", read.body.len());
}

#[test]
fn does_not_buffer_endless_body() {
    let subject = SeededAgent::start("endless");
    let port = subject.agent.spec.http_port;
    let floods: Vec<_> = [
        ("PUT", "/v1/kv/ours/1"),
        ("PUT", "/v1/catalog/register"),
        ("POST", "/v1/peering/establish"),
        ("GET", "/v1/catalog/nodes"),
        ("PATCH", "/v1/catalog/nodes"),
        ("PUT", "/v1/no/such/path"),
    ]
    .into_iter()
    .map(|(method, path)| {
        thread::spawn(move || {
            let mut stream = connect(port);
            stream.write_all(chunked_request_head(method, path).as_bytes()).unwrap();
            (method, path, flood(&mut stream, &encoded_chunk(), FLOOD_BYTES))
        })
    })
    .collect();
    while !floods.iter().all(|flood| flood.is_finished()) {
        probe_read(port).unwrap();
    }
    for flood in floods {
        let (method, path, (sent, _)) = flood.join().unwrap();
        assert!(sent < FLOOD_BYTES / 8, "{method} {path}: the server accepted {sent} bytes");
    }
    subject.assert_unaffected();
    subject.assert_memory_bounded(24);
}

/// The request is rejected based on its `Content-Length`, before the body arrives.
#[test]
fn rejects_oversized_content_length_immediately() {
    let subject = SeededAgent::start("announced");
    let port = subject.agent.spec.http_port;
    for (path, limit) in [("/v1/kv/ours/1", 524_288), ("/v1/catalog/register", 1_048_576)] {
        for size in ["1073741824", "9223372036854775807"] {
            let mut stream = connect(port);
            let head = format!("PUT {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {size}\r\n\r\n");
            stream.write_all(head.as_bytes()).unwrap();
            let response = read_until_closed(&mut stream);
            assert!(response.starts_with("HTTP/1.1 413 "), "{size}: {response}");
            let expected =
                format!("Request body({size} bytes) too large, max size: {limit} bytes.");
            assert!(response.contains(&expected), "{response}");
        }
    }
    subject.assert_unaffected();
    subject.assert_memory_bounded(8);
}

/// Chunk sizes must be valid, and chunk extensions and trailers are bounded.
#[test]
fn rejects_malformed_chunked_encoding() {
    let subject = SeededAgent::start("chunks");
    let port = subject.agent.spec.http_port;
    let put = |body: &[u8]| -> (TcpStream, Result<(), std::io::Error>) {
        let mut stream = connect(port);
        stream.write_all(chunked_request_head("PUT", "/v1/kv/ours/1").as_bytes()).unwrap();
        let sent = stream.write_all(body);
        (stream, sent)
    };
    for body in [
        &b"zz\r\nabc\r\n0\r\n\r\n"[..],
        b"-1\r\n\r\n",
        b"fffffffffffffffff\r\nabc",
        b"3\r\nabcdef\r\n0\r\n\r\n",
    ] {
        let (mut stream, _) = put(body);
        let response = read_until_closed(&mut stream);
        assert!(
            response.starts_with("HTTP/1.1 400 "),
            "{:?}: {response}",
            String::from_utf8_lossy(body)
        );
        assert!(response.contains("failed to read the request body"), "{response}");
    }
    // Send a chunk extension that never ends, and then a trailer that never ends.
    for prefix in [&b"3;"[..], b"0\r\nX-Odd: "] {
        let (mut stream, _) = put(prefix);
        let (sent, _) = flood(&mut stream, &[b'x'; 65_536], FLOOD_BYTES);
        assert!(sent < FLOOD_BYTES / 8, "the server accepted {sent} bytes");
    }
    // A truncated body must not be applied.
    let (mut stream, sent) = put(b"4\r\nthe");
    sent.unwrap();
    stream.shutdown(std::net::Shutdown::Write).unwrap();
    read_until_closed(&mut stream);
    assert_eq!(subject.agent.request_json("GET", "/v1/kv/ours/1?raw", ""), Ok(Value::from("ours")));
    subject.assert_unaffected();
    subject.assert_memory_bounded(16);
}
