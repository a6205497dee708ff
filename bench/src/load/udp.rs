//! Closed-loop DNS load over many UDP sockets.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use product_tests::poll::WAIT_TIMEOUT;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::LoadStats;
use super::dns_query::DnsQuery;

const MAX_DATAGRAM_BYTES: usize = 4096;

/// Sends queries from `clients` sockets for `window`. If `echo` is `true`, each response must equal
/// its query.
pub async fn run_dns_load(
    port: u16,
    query: &DnsQuery,
    clients: u16,
    window: Duration,
    echo: bool,
) -> Result<LoadStats, String> {
    let mut sockets = Vec::new();
    for _ in 0..clients {
        sockets.push(connect(port).await.map_err(|e| format!("UDP port {port}: {e}"))?);
    }
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for socket in sockets {
        tasks.spawn(run_client(socket, query.clone(), start + window, echo));
    }
    let mut load = LoadStats::default();
    while let Some(finished) = tasks.join_next().await {
        load.merge(&finished.map_err(|e| format!("a client task failed: {e}"))??);
    }
    load.elapsed = start.elapsed();
    Ok(load)
}

/// Sends one query and returns the response.
pub async fn query_once(port: u16, query: &mut DnsQuery) -> Result<Vec<u8>, String> {
    let socket = connect(port).await.map_err(|e| format!("UDP port {port}: {e}"))?;
    let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
    let length = exchange(&socket, query.with_id(1), &mut buffer).await?;
    buffer.truncate(length);
    Ok(buffer)
}

async fn connect(port: u16) -> std::io::Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    socket.connect((Ipv4Addr::LOCALHOST, port)).await?;
    Ok(socket)
}

async fn run_client(
    socket: UdpSocket,
    mut query: DnsQuery,
    deadline: Instant,
    echo: bool,
) -> Result<LoadStats, String> {
    let mut load = LoadStats::default();
    let mut buffer = vec![0; MAX_DATAGRAM_BYTES];
    let mut before = Instant::now();
    for id in (0..=u16::MAX).cycle() {
        let length = exchange(&socket, query.with_id(id), &mut buffer).await?;
        let response = buffer.get(..length).unwrap_or_default();
        if echo {
            if response != query.with_id(id) {
                return Err("the echo differs from the query".to_owned());
            }
        } else {
            query.check_response(response)?;
        }
        let now = Instant::now();
        load.record(now - before);
        if now >= deadline {
            break;
        }
        before = now;
    }
    Ok(load)
}

async fn exchange(socket: &UdpSocket, packet: &[u8], buffer: &mut [u8]) -> Result<usize, String> {
    socket.send(packet).await.map_err(|e| format!("cannot send a query: {e}"))?;
    let received = tokio::time::timeout(WAIT_TIMEOUT, socket.recv(buffer)).await;
    let received = received.map_err(|_| format!("DNS query timed out after {WAIT_TIMEOUT:?}"))?;
    received.map_err(|e| format!("cannot read a response: {e}"))
}
