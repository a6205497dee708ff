//! Clients that could make an agent leak a task or a descriptor: blocking queries, of which half
//! are abandoned, invalid requests, and connections that end in the middle of a message.

use std::io::{self, Read, Write};
use std::net::Ipv4Addr;
use std::time::Duration;

use product_tests::random::Random;

use crate::load::{Stop, Tally, Worker};
use crate::node::Node;
use crate::testbed::{HTTP_PORT, Testbed};

/// Requests that must be rejected with an error status.
const INVALID_REQUESTS: [(&str, &str, &str); 8] = [
    ("PUT", "/v1/catalog/register", "{"),
    ("PUT", "/v1/agent/service/register", r#"{"Port": {}}"#),
    ("PUT", "/v1/config", r#"{"Kind": "no-such-kind", "Name": "x"}"#),
    ("POST", "/v1/peering/establish", r#"{"PeerName": "x", "PeeringToken": "AAAA"}"#),
    ("GET", "/v1/health/service/http-builtin?filter=%28", ""),
    ("GET", "/v1/kv/invalid?index=x", ""),
    ("PATCH", "/v1/kv/invalid", ""),
    ("GET", "/v1/no/such/path", ""),
];

/// Incomplete or malformed messages that the client sends before it abandons the connection.
const PARTIAL_MESSAGES: [&[u8]; 7] = [
    b"",
    b"GET /v1/kv/x HT",
    b"GET /v1/kv/x HTTP/1.1\r\nHost: x\r\n",
    b"PUT /v1/kv/strange HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\nabc",
    b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    // A TLS record header announcing a 512-byte ClientHello.
    b"\x16\x03\x01\x02\x00\x01\x00",
    b"\x00\xff\x00\xff\x00\xff\x00\xff\x00\xff",
];

const GRPC_PORT: u16 = 8502;
const GRPC_TLS_PORT: u16 = 8503;
const DNS_PORT: u16 = 8600;

/// Maximum time for which an abandoned connection stays open, in milliseconds.
const MAX_HOLD_MS: u64 = 2_000;

pub(crate) fn workers<'a>(
    testbed: &'a Testbed,
    tally: &'a Tally,
    node: Node,
    seeds: &mut Random,
) -> Vec<Worker<'a>> {
    let mut client = || Client { testbed, node, random: Random::seeded(seeds.next_u64()) };
    let mut reader = client();
    let mut sender = client();
    let pause = testbed.settings.pause(500);
    vec![
        tally.worker(format!("pairs of blocking queries: {node}"), pause, move |stop| {
            reader.wait_for_change()?;
            reader.abandon_query(stop)
        }),
        tally.worker(format!("malformed requests: {node}"), pause, move |stop| {
            sender.abandon_message(stop)
        }),
        tally.worker(format!("sets of invalid requests: {node}"), 6 * pause, move |_| {
            send_invalid_requests(testbed, node)
        }),
    ]
}

fn send_invalid_requests(testbed: &Testbed, node: Node) -> Result<(), String> {
    INVALID_REQUESTS.iter().try_for_each(|(method, path, body)| {
        match testbed.request(node, method, path, body)?.status {
            400.. => Ok(()),
            status => Err(format!("{node} {method} {path}: expected an error, got {status}")),
        }
    })
}

struct Client<'a> {
    testbed: &'a Testbed,
    node: Node,
    random: Random,
}

impl Client<'_> {
    /// Returns a path with a query string, so that `&index=` can be appended.
    fn random_path(&mut self) -> String {
        let peer = self.node.cluster.first_peer();
        match self.random.below(7) {
            0 => "/v1/health/service/http-builtin?passing".to_owned(),
            1 => format!("/v1/health/service/tcp-envoy?peer={peer}"),
            2 => format!("/v1/health/service/absent-{}?stale", self.random.next_u64()),
            3 => format!("/v1/health/state/critical?peer={peer}"),
            4 => "/v1/kv/churn/?recurse".to_owned(),
            5 => "/v1/catalog/services?consistent".to_owned(),
            _ => "/v1/peerings?stale".to_owned(),
        }
    }

    fn wait_for_change(&mut self) -> Result<(), String> {
        let path = self.random_path();
        let read = |path: &str| -> Result<String, String> {
            let reply = self.testbed.request(self.node, "GET", path, "")?;
            match reply.status {
                200 | 404 => Ok(reply.header("X-Consul-Index").unwrap_or("1").to_owned()),
                status => Err(format!("{} GET {path}: {status} {}", self.node, reply.body.trim())),
            }
        };
        let index = read(&path)?;
        read(&format!("{path}&index={index}&wait=2s")).map(drop)
    }

    /// Starts a blocking query with an index that the cluster will never reach, and disconnects.
    fn abandon_query(&mut self, stop: &Stop) -> Result<(), String> {
        let path = self.random_path();
        let token = self.testbed.management_token(self.node.cluster)?;
        let request = format!(
            "GET {path}&index=99999999999&wait=10m HTTP/1.1\r\nHost: 127.0.0.1\r\n\
             X-Consul-Token: {token}\r\n\r\n"
        );
        self.abandon(Ipv4Addr::LOCALHOST, HTTP_PORT, request.as_bytes(), stop)
            .map_err(|error| format!("{} GET {path}: {error}", self.node))
    }

    fn abandon_message(&mut self, stop: &Stop) -> Result<(), String> {
        let (address, port) = match self.random.below(5) {
            0 if self.node.is_server => (self.testbed.host(self.node).address, GRPC_TLS_PORT),
            1 => (Ipv4Addr::LOCALHOST, GRPC_PORT),
            2 => (Ipv4Addr::LOCALHOST, DNS_PORT),
            _ => (Ipv4Addr::LOCALHOST, HTTP_PORT),
        };
        let message = PARTIAL_MESSAGES[self.random.below(PARTIAL_MESSAGES.len() as u64) as usize];
        self.abandon(address, port, message, stop)
            .map_err(|error| format!("port {port} of {}: {error}", self.node))
    }

    fn abandon(
        &mut self,
        address: Ipv4Addr,
        port: u16,
        bytes: &[u8],
        stop: &Stop,
    ) -> io::Result<()> {
        let mut stream = self.testbed.host(self.node).connect(address, port)?;
        stream.write_all(bytes)?;
        stop.pause(Duration::from_millis(self.random.below(MAX_HOLD_MS)));
        // Closing with unread data resets the connection. The agent must handle both endings.
        if self.random.below(2) == 0 {
            stream.set_nonblocking(true)?;
            let _ = stream.read(&mut [0; 4096]);
        }
        Ok(())
    }
}
