//! The destination's application: a server that speaks only HTTP/1.1.
//!
//! It polls its connections and responds one round after it has read a request, so short timeouts
//! always expire.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use product_tests::mesh::Traffic;
use serde_json::Value;

use crate::backend;

pub(super) const BODY: &str = "three orders";

/// Serves until the result is dropped. `settings` has the `Port`, `State` and `Status`.
pub(super) fn start(settings: Value) -> Traffic {
    let listener = backend::listen(u16::try_from(settings["Port"].as_u64().unwrap()).unwrap());
    listener.set_nonblocking(true).unwrap();
    let mut connections = Vec::new();
    Traffic::start(move || {
        while let Ok((stream, _)) = listener.accept() {
            stream.set_nonblocking(true).unwrap();
            connections.push((stream, String::new()));
        }
        connections.retain_mut(|(stream, request)| serve(stream, request, &settings));
        Ok(())
    })
}

/// Returns `true` if the connection stays open.
fn serve(stream: &mut TcpStream, request: &mut String, settings: &Value) -> bool {
    if request.contains("\r\n\r\n") && settings["State"] != "hanging" {
        if settings["State"] == "closing" || !request.contains(" HTTP/1.1\r\n") {
            return false;
        }
        // A status is no failure of a TCP service, whose sidecar adds no header.
        let is_http = request.to_lowercase().contains("x-forwarded-client-cert");
        let status = settings["Status"].as_u64().filter(|_| is_http).unwrap_or(200);
        let mut response =
            format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{BODY}", BODY.len());
        if settings["State"] == "stalling" {
            // A TCP proxy cannot know where a response ends, so it gets none.
            response.truncate(if is_http { response.len() - 1 } else { 0 });
        }
        request.clear();
        return stream.write_all(response.as_bytes()).is_ok();
    }
    let mut buffer = [0; 16_384];
    match stream.read(&mut buffer) {
        Ok(length) => {
            request.push_str(&String::from_utf8_lossy(&buffer[..length]));
            length > 0
        }
        Err(error) => error.kind() == ErrorKind::WouldBlock,
    }
}
