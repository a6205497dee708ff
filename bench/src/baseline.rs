//! The baseline server. It has no application logic, so it shows the best result achievable with
//! this machine and these libraries.
//!
//! The server returns canned responses over hyper, acknowledges writes after a minimal group
//! commit, wakes all blocked readers at once, relays writes to a second baseline server, and echoes
//! UDP datagrams.

mod commit;
mod http;
mod relay;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use tokio::net::{TcpListener, UdpSocket};

use crate::load::encode_request;
use commit::CommitLog;

/// Approximate size of a KV response for a 128-byte value, in bytes.
pub const KV_RESPONSE_BYTES: usize = 266;
/// Approximate size of a health response with 20 instances, in bytes.
pub const HEALTH_RESPONSE_BYTES: usize = 15_800;
/// Approximate size of a gzipped health response with 20 instances, in bytes.
pub const GZIPPED_HEALTH_RESPONSE_BYTES: usize = 1_600;

/// Returns a request for a response of `bytes` bytes.
pub fn fixed_request(bytes: usize) -> Vec<u8> {
    encode_request("GET", &format!("/fixed/{bytes}"), "")
}

/// Returns a blocking request for a response of `bytes` bytes. The baseline server responds once
/// its wakeup count exceeds `seen`. See [`wake_request`].
pub fn blocking_request(bytes: usize, seen: usize) -> Vec<u8> {
    encode_request("GET", &format!("/waiting/{bytes}/{seen}"), "")
}

/// Returns a request that wakes all blocked readers.
pub fn wake_request() -> Vec<u8> {
    encode_request("PUT", "/waking", "")
}

/// Returns a write request that wakes all blocked readers once the write is on disk.
pub fn write_and_wake_request(body: &str) -> Vec<u8> {
    encode_request("PUT", relay::RELAY_PATH, body)
}

/// Returns a write request that the receiving server commits and then relays to a second baseline
/// server on `port`. The second server commits the write and wakes its blocked readers.
pub fn relayed_write_request(port: u16, body: &str) -> Vec<u8> {
    encode_request("PUT", &format!("/relayed/{port}"), body)
}

/// Runs the baseline server on the given HTTP and UDP ports until the process exits.
pub fn serve(http: u16, udp: u16, dir: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|e| format!("cannot start the runtime: {e}"))?;
    let log = CommitLog::open(&dir.join("log")).map_err(|e| format!("cannot open the log: {e}"))?;
    runtime.block_on(async {
        let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, http)).await;
        let listener = bound.map_err(|e| format!("port {http}: {e}"))?;
        let bound = UdpSocket::bind((Ipv4Addr::LOCALHOST, udp)).await;
        let socket = bound.map_err(|e| format!("UDP port {udp}: {e}"))?;
        let outcome = tokio::join!(http::serve_connections(listener, Arc::new(log)), echo(socket));
        outcome.0.and(outcome.1).map_err(|e| format!("server failed: {e}"))
    })
}

async fn echo(socket: UdpSocket) -> std::io::Result<()> {
    let mut buffer = vec![0; 4096];
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        socket.send_to(&buffer[..length], from).await?;
    }
}
