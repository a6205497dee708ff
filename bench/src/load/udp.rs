//! Closed-loop DNS load over many UDP sockets.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use product_tests::poll::PATIENCE;
use tokio::net::UdpSocket;
use tokio::task::JoinSet;

use super::Load;
use super::question::Question;

const LARGEST: usize = 4096;

/// Sends queries from `clients` sockets for `window`. With `echo`, each response must equal its
/// query.
pub async fn ask_repeatedly(
    port: u16,
    question: &Question,
    clients: u16,
    window: Duration,
    echo: bool,
) -> Result<Load, String> {
    let mut sockets = Vec::new();
    for _ in 0..clients {
        sockets.push(connect(port).await.map_err(|e| format!("UDP port {port}: {e}"))?);
    }
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for socket in sockets {
        tasks.spawn(repeat(socket, question.clone(), start + window, echo));
    }
    let mut load = Load::default();
    while let Some(ended) = tasks.join_next().await {
        load.add(&ended.map_err(|e| format!("a client ended early: {e}"))??);
    }
    load.took = start.elapsed();
    Ok(load)
}

/// Sends one query and returns the response.
pub async fn ask(port: u16, question: &mut Question) -> Result<Vec<u8>, String> {
    let socket = connect(port).await.map_err(|e| format!("UDP port {port}: {e}"))?;
    let mut buffer = vec![0; LARGEST];
    let length = exchange(&socket, question.with_id(1), &mut buffer).await?;
    buffer.truncate(length);
    Ok(buffer)
}

async fn connect(port: u16) -> std::io::Result<UdpSocket> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    socket.connect((Ipv4Addr::LOCALHOST, port)).await?;
    Ok(socket)
}

async fn repeat(
    socket: UdpSocket,
    mut question: Question,
    end: Instant,
    echo: bool,
) -> Result<Load, String> {
    let mut load = Load::default();
    let mut buffer = vec![0; LARGEST];
    let mut before = Instant::now();
    for id in (0..=u16::MAX).cycle() {
        let length = exchange(&socket, question.with_id(id), &mut buffer).await?;
        let answer = buffer.get(..length).unwrap_or_default();
        if echo {
            if answer != question.with_id(id) {
                return Err("the echo differs from the query".to_owned());
            }
        } else {
            question.is_answered_by(answer)?;
        }
        let now = Instant::now();
        load.note(now - before);
        if now >= end {
            break;
        }
        before = now;
    }
    Ok(load)
}

async fn exchange(socket: &UdpSocket, packet: &[u8], buffer: &mut [u8]) -> Result<usize, String> {
    socket.send(packet).await.map_err(|e| format!("cannot send a query: {e}"))?;
    let received = tokio::time::timeout(PATIENCE, socket.recv(buffer)).await;
    let received = received.map_err(|_| format!("no DNS response within {PATIENCE:?}"))?;
    received.map_err(|e| format!("cannot read a response: {e}"))
}
