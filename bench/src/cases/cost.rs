//! Measures the CPU time of a single request on an otherwise idle server.

use std::time::Duration;

use tokio::time::sleep;

use super::median;
use crate::load::{Connection, request};
use crate::server::Server;
use crate::usage::fine_cpu;

/// Number of measurements per cost. The median is reported.
pub(super) const TIMES: usize = 7;
/// Delay after a write, so that follow-up work such as replication to a peer is included.
pub(super) const SETTLED: Duration = Duration::from_millis(100);

/// Expected response body.
#[derive(Debug, Clone, Copy)]
pub(super) enum Wanted {
    Exactly(&'static str),
    Containing(&'static str),
}

impl Wanted {
    fn fits(self, body: &str) -> bool {
        match self {
            Self::Exactly(text) => body.trim() == text,
            Self::Containing(text) => body.contains(text),
        }
    }
}

/// Returns the CPU time of a write and its follow-up work, in microseconds.
pub(super) async fn of_change(
    server: &Server,
    change: impl Fn(usize) -> Vec<u8>,
) -> Result<f64, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut costs = Vec::new();
    for number in 0..TIMES {
        let before = fine_cpu(server.id())?;
        connection.ask(&change(number)).await?.succeeded()?;
        sleep(SETTLED).await;
        costs.push(fine_cpu(server.id())?.saturating_sub(before));
    }
    Ok(median(&costs))
}

/// Returns the CPU time of a query, in microseconds. A unique `change` precedes each query to
/// invalidate any cached result that depends on it.
pub(super) async fn of_question(
    server: &Server,
    (path, wanted): (&str, Wanted),
    change: impl Fn(&str) -> Vec<u8>,
) -> Result<f64, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut costs = Vec::new();
    for number in 0..TIMES {
        connection.ask(&change(&format!("{path} {number}"))).await?.succeeded()?;
        sleep(SETTLED).await;
        let before = fine_cpu(server.id())?;
        let reply = connection.ask(&request("GET", path, "")).await?;
        costs.push(fine_cpu(server.id())?.saturating_sub(before));
        reply.succeeded()?;
        if !wanted.fits(&String::from_utf8_lossy(reply.body)) {
            return Err(format!("the response to {path} does not match {wanted:?}"));
        }
    }
    Ok(median(&costs))
}
