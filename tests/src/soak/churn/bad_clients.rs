//! Workload that sends invalid requests and wrong-protocol bytes, and abandons connections.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use super::{StepContext, Workload};
use crate::http;
use crate::poll::WAIT_TIMEOUT;
use crate::random::Random;
use crate::soak::side::Side;
use crate::soak::tally::Counter;

/// Requests that must be rejected with an error status.
const INVALID_REQUESTS: [(&str, &str, &str); 8] = [
    ("PUT", "/v1/catalog/register", "{"),
    ("PUT", "/v1/agent/service/register", r#"{"Port": {}}"#),
    ("PUT", "/v1/config", r#"{"Kind": "no-such-kind", "Name": "x"}"#),
    ("POST", "/v1/peering/establish", r#"{"PeerName": "x", "PeeringToken": "AAAA"}"#),
    ("GET", "/v1/health/service/base-1?filter=%28", ""),
    ("GET", "/v1/kv/soak/1?index=x", ""),
    ("PATCH", "/v1/kv/soak/1", ""),
    ("GET", "/v1/no/such/path", ""),
];

/// Incomplete or malformed requests that the client sends before it abandons the connection.
const PARTIAL_REQUESTS: [&[u8]; 7] = [
    b"",
    b"GET /v1/kv/x HT",
    b"GET /v1/kv/x HTTP/1.1\r\nHost: x\r\n",
    b"PUT /v1/kv/strange HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nabc",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    // A TLS record header announcing a 512-byte ClientHello.
    b"\x16\x03\x01\x02\x00\x01\x00",
    b"\x00\xff\x00\xff\x00\xff\x00\xff\x00\xff",
];

#[derive(Debug)]
pub(in crate::soak) struct BadClient {
    side: Side,
    random: Random,
}

impl BadClient {
    pub(in crate::soak) fn new(side: &Side, seed: u64) -> Self {
        Self { side: side.clone(), random: Random::seeded(seed) }
    }

    fn send_invalid_request(&mut self) -> Result<(), String> {
        let (method, path, body) =
            INVALID_REQUESTS[self.random.below(INVALID_REQUESTS.len() as u64) as usize];
        let response = http::request(self.side.http, method, path, body)?;
        match response.status {
            400.. => Ok(()),
            status => Err(format!("{method} {path} unexpectedly returned {status}")),
        }
    }

    fn abandon_connection(&mut self, context: StepContext<'_>) -> std::io::Result<()> {
        let ports = [self.side.http, self.side.http, self.side.grpc_tls, self.side.dns];
        let port = ports[self.random.below(4) as usize];
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut stream = TcpStream::connect_timeout(&address, WAIT_TIMEOUT)?;
        let partial = PARTIAL_REQUESTS[self.random.below(PARTIAL_REQUESTS.len() as u64) as usize];
        stream.write_all(partial)?;
        context.stop.pause(Duration::from_millis(self.random.below(3_000)));
        // Close the connection with or without unread data. The server must handle both cases.
        if self.random.below(2) == 0 {
            stream.set_nonblocking(true)?;
            let _ = stream.read(&mut [0; 4096]);
        }
        Ok(())
    }
}

impl Workload for BadClient {
    fn name(&self) -> &'static str {
        "strangers"
    }

    fn interval(&self) -> Duration {
        Duration::from_millis(50)
    }

    fn step(&mut self, context: StepContext<'_>) -> Result<(), String> {
        if self.random.below(2) == 0 {
            self.send_invalid_request()?;
            context.count(Counter::Read);
        } else {
            self.abandon_connection(context)
                .map_err(|e| format!("abandoning a connection: {e}"))?;
            context.count(Counter::AbortedConnection);
        }
        Ok(())
    }
}
