//! Fuzzes the protocols of Consul's client agents against an in-memory server, from the framing to
//! each method's decoder.
//!
//! The input is a connection's first byte and what follows it. An input that starts with `/` is a
//! gRPC call instead: a line with the path, then the message.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use rpc::{ConsulConnection, ConsulProtocol, budget::Budget};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::timeout,
};

use super::http_request::DevAgent;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &["\0", "\x7f", "*", "default", "dc1", "web", "delete", "cas"];

/// Parts of the names of methods that would connect to an address in the request.
const EXCLUDED: [&str; 4] = ["Establish", "ConfigurationSet", "AuthMethodSet", "Login"];
/// Time after which a call is abandoned, because it blocks or its request is incomplete.
const RESPONSE_WAIT: Duration = Duration::from_millis(5);
const MAX_CALLS_PER_AGENT: u32 = 3_000;
const ACL: &str =
    r#"acl { enabled = true default_policy = "allow" tokens { initial_management = "root" } }"#;

static SERVER: Mutex<Option<(DevAgent, u32)>> = Mutex::new(None);

/// Checks that no handler panics, and that a closed connection ends and returns its memory.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let protocol = match data.first() {
        Some(0) => ConsulProtocol::Direct,
        Some(4) => ConsulProtocol::Yamux,
        Some(5) => ConsulProtocol::Snapshot,
        Some(b'/') => ConsulProtocol::Grpc,
        _ => return,
    };
    let text = String::from_utf8_lossy(data);
    if EXCLUDED.iter().any(|name| text.contains(name)) {
        return;
    }
    let mut server = SERVER.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((old, _)) = server.take_if(|(_, calls)| *calls >= MAX_CALLS_PER_AGENT) {
        old.shutdown();
    }
    let (server, calls) = server.get_or_insert_with(|| (DevAgent::start(ACL), 0));
    *calls += 1;
    let handler = consul_rpc::handler(&server.agent).expect("the agent is a server");
    let (near, far) = tokio::io::duplex(1 << 16);
    let budget = Budget::default();
    let remote = ([127, 0, 0, 1], 1).into();
    let connection = ConsulConnection {
        protocol,
        io: Box::new(far),
        remote,
        is_verified: false,
        budget: budget.clone(),
    };
    server.runtime.block_on(async {
        let served = timeout(Duration::from_secs(30), handler.serve(connection));
        let (_, served) = tokio::join!(timeout(RESPONSE_WAIT, Box::pin(send(near, data))), served);
        served.expect("the connection outlived its client");
    });
    assert_eq!(budget.used(), 0);
}

/// Sends the input and waits for the start of a response.
async fn send(mut io: DuplexStream, data: &[u8]) -> Option<()> {
    if !data.starts_with(b"/") {
        io.write_all(&data[1..]).await.ok()?;
        // Longer than yamux's first ping and acknowledgement.
        return io.read_exact(&mut [0; 25]).await.ok().map(drop);
    }
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let request = http::Request::post([b"http://server", parts.next()?].concat()).body(()).ok()?;
    let message = parts.next()?;
    let length = u32::try_from(message.len()).ok()?.to_be_bytes();
    let (mut sender, connection) = h2::client::handshake(io).await.ok()?;
    let (response, mut body) = sender.send_request(request, false).ok()?;
    body.send_data(Bytes::from([&[0][..], &length, message].concat()), true).ok()?;
    tokio::select! {
        _ = connection => None,
        _ = response => Some(()),
    }
}
