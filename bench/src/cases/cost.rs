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

/// CPU time of an answer, in microseconds. A `change` comes before each question, so that no answer
/// that was kept can serve. `wanted` has to be part of the answer.
pub(super) async fn of_question(
    server: &Server,
    (path, wanted): (&str, &str),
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
        if !String::from_utf8_lossy(reply.body).contains(wanted) {
            return Err(format!("the answer to {path} lacks {wanted}"));
        }
    }
    Ok(median(&costs))
}
