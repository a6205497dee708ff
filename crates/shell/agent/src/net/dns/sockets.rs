//! Binds one TCP listener per address and one UDP socket per core. The kernel balances clients
//! across the UDP sockets (`SO_REUSEPORT`).

use std::{
    io,
    net::{SocketAddr, TcpListener},
    thread::available_parallelism,
    time::Duration,
};

use socket2::{Protocol, Type};

use super::datagrams::DatagramSocket;
use crate::net::bind;

/// Read timeout of the UDP sockets. After each timeout the receiving thread checks for shutdown, in
/// case the shutdown did not wake it. On Linux, shutting down an unconnected socket does wake it.
const SHUTDOWN_POLL_INTERVAL: Duration =
    Duration::from_secs(if cfg!(target_os = "linux") { 30 } else { 1 });
/// Number of attempts to find an ephemeral port that is free for both UDP and TCP.
const BIND_ATTEMPTS: u32 = 16;

/// The bound sockets of the DNS listener.
#[derive(Debug)]
pub(crate) struct DnsSockets {
    /// Blocking sockets, several for each address.
    pub(super) udp: Vec<DatagramSocket>,
    /// Non-blocking listeners, one for each address.
    pub(super) tcp: Vec<TcpListener>,
}

impl DnsSockets {
    /// Binds UDP and TCP on each address.
    ///
    /// # Errors
    /// Fails on the first address that cannot be bound. The message names the transport and the
    /// address.
    pub(crate) fn bind(addresses: &[SocketAddr]) -> io::Result<Self> {
        let mut sockets = Self { udp: Vec::new(), tcp: Vec::new() };
        for address in addresses {
            let attempts = if address.port() == 0 { BIND_ATTEMPTS } else { 1 };
            let (udp, tcp) = (1..attempts)
                .find_map(|_| bind(*address).ok())
                .map_or_else(|| bind(*address), Ok)?;
            sockets.udp.extend(udp);
            sockets.tcp.push(tcp);
        }
        Ok(sockets)
    }
}

/// Binds the TCP listener and the UDP sockets for one address. TCP is bound first to detect port
/// conflicts, because UDP sockets with `SO_REUSEPORT` would silently share another agent's port.
fn bind(address: SocketAddr) -> io::Result<(Vec<DatagramSocket>, TcpListener)> {
    let with_context = |transport: &'static str| {
        move |error: io::Error| {
            io::Error::new(error.kind(), format!("{transport} {address}: {error}"))
        }
    };
    let tcp = bind::listen(address).map_err(with_context("TCP"))?;
    let address = tcp.local_addr()?;
    let count = available_parallelism().map_or(1, usize::from);
    let udp: io::Result<Vec<DatagramSocket>> = (0..count).map(|_| bind_udp(address)).collect();
    Ok((udp.map_err(with_context("UDP"))?, tcp))
}

fn bind_udp(address: SocketAddr) -> io::Result<DatagramSocket> {
    let socket = bind::bind(address, Type::DGRAM, Protocol::UDP, |socket| {
        socket.set_reuse_port(true)?;
        socket.set_read_timeout(Some(SHUTDOWN_POLL_INTERVAL))
    })?;
    DatagramSocket::new(socket.into())
}
