//! The CPU time of one request on a server that is otherwise at rest.

use std::time::Duration;

use tokio::time::sleep;

use super::median;
use crate::load::{Connection, request};
use crate::server::Server;
use crate::usage::fine_cpu;

/// How often each cost is measured. The result is the median.
pub(super) const TIMES: usize = 7;
/// Pause after a change, so that what follows from it counts too, such as telling the peer.
pub(super) const SETTLED: Duration = Duration::from_millis(100);

/// What a right answer is.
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

/// CPU time of a change and of all that follows from it, in microseconds.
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

/// CPU time of an answer, in microseconds. A `change` comes before each question, with a new text
/// each time: an answer that was kept cannot serve where it depends on what has changed.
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
            return Err(format!("the answer to {path} is not {wanted:?}"));
        }
    }
    Ok(median(&costs))
}
