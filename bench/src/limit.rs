//! The limit: what this machine and these libraries allow a server that has nothing to think about.
//! Fixed answers over hyper, writes that are answered after a bare group commit, readers that all
//! wake at once, writes that go on to a second server, and echoes over UDP.

mod commit;
mod http;
mod relay;

use std::net::Ipv4Addr;
use std::path::Path;
use std::sync::Arc;

use tokio::net::{TcpListener, UdpSocket};

use crate::load::request;
use commit::Log;

/// Length of an answer about a key with a value of 128 bytes, roughly.
pub const KEY_BYTES: usize = 266;
/// Length of an answer about the health of 20 instances, roughly.
pub const HEALTH_BYTES: usize = 15_800;
/// Length of the same answer compressed, roughly.
pub const PACKED_HEALTH_BYTES: usize = 1_600;

/// A request for so many bytes.
pub fn fixed(bytes: usize) -> Vec<u8> {
    request("GET", &format!("/fixed/{bytes}"), "")
}

/// A request for so many bytes that is answered when there was a [`waking`] after the first `seen`
/// ones. A request that comes after that waking is answered at once.
pub fn waiting(bytes: usize, seen: usize) -> Vec<u8> {
    request("GET", &format!("/waiting/{bytes}/{seen}"), "")
}

/// The request that answers all that wait.
pub fn waking() -> Vec<u8> {
    request("PUT", "/waking", "")
}

/// A write that answers all that wait, once it is on disk.
pub fn waking_write(body: &str) -> Vec<u8> {
    request("PUT", relay::LANDING, body)
}

/// A write that is passed on, once it is on disk, to the limit's server at this port, where it is
/// written too before it answers all that wait there.
pub fn relayed(port: u16, body: &str) -> Vec<u8> {
    request("PUT", &format!("/relayed/{port}"), body)
}

/// Serves until the process is ended.
pub fn serve(http: u16, udp: u16, folder: &Path) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(|e| format!("cannot start the runtime: {e}"))?;
    let log = Log::open(&folder.join("log")).map_err(|e| format!("the log: {e}"))?;
    runtime.block_on(async {
        let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, http)).await;
        let listener = bound.map_err(|e| format!("port {http}: {e}"))?;
        let bound = UdpSocket::bind((Ipv4Addr::LOCALHOST, udp)).await;
        let socket = bound.map_err(|e| format!("UDP port {udp}: {e}"))?;
        let outcome = tokio::join!(http::accept(listener, Arc::new(log)), echo(socket));
        outcome.0.and(outcome.1).map_err(|e| format!("cannot go on: {e}"))
    })
}

async fn echo(socket: UdpSocket) -> std::io::Result<()> {
    let mut buffer = vec![0; 4096];
    loop {
        let (length, from) = socket.recv_from(&mut buffer).await?;
        socket.send_to(&buffer[..length], from).await?;
    }
}
