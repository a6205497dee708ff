//! Measures the CPU time of a single request on an otherwise idle server.

use std::time::Duration;

use tokio::time::sleep;

use super::median_micros;
use crate::fleet::{Fleet, alternating_status};
use crate::harness::Harness;
use crate::load::{Connection, encode_request};
use crate::meter::{Meter, Traffic};
use crate::server::Server;
use crate::usage::precise_cpu_time;

/// Number of times each request is measured. The median is reported.
pub(super) const REPETITIONS: usize = 7;
/// Time to wait after a write, so that the measurement includes follow-up work such as replication
/// to a peer.
pub(super) const SETTLE_DELAY: Duration = Duration::from_millis(100);

/// Expected response body.
#[derive(Debug, Clone, Copy)]
pub(super) enum ExpectedBody {
    Exactly(&'static str),
    Containing(&'static str),
}

impl ExpectedBody {
    fn matches(self, body: &str) -> bool {
        match self {
            Self::Exactly(text) => body.trim() == text,
            Self::Containing(text) => body.contains(text),
        }
    }
}

/// Returns the median CPU time of a write and its follow-up work, in microseconds.
pub(super) async fn measure_write_cost(
    server: &Server,
    make_write: impl Fn(usize) -> Vec<u8>,
) -> Result<f64, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut costs = Vec::new();
    for number in 0..REPETITIONS {
        let before = precise_cpu_time(server.pid())?;
        connection.exchange_with_timeout(&make_write(number)).await?.ensure_success()?;
        sleep(SETTLE_DELAY).await;
        costs.push(precise_cpu_time(server.pid())?.saturating_sub(before));
    }
    Ok(median_micros(&costs))
}

/// Returns the median CPU time of a query, in microseconds. Each query is preceded by a unique
/// write, which invalidates any cached result.
pub(super) async fn measure_query_cost(
    server: &Server,
    (path, expected): (&str, ExpectedBody),
    make_write: impl Fn(&str) -> Vec<u8>,
) -> Result<f64, String> {
    let mut connection = Connection::open(server.ports.http).await?;
    let mut costs = Vec::new();
    for number in 0..REPETITIONS {
        connection
            .exchange_with_timeout(&make_write(&format!("{path} {number}")))
            .await?
            .ensure_success()?;
        sleep(SETTLE_DELAY).await;
        let before = precise_cpu_time(server.pid())?;
        let reply = connection.exchange_with_timeout(&encode_request("GET", path, "")).await?;
        costs.push(precise_cpu_time(server.pid())?.saturating_sub(before));
        reply.ensure_success()?;
        if !expected.matches(&String::from_utf8_lossy(reply.body)) {
            return Err(format!("the response to {path} does not match {expected:?}"));
        }
    }
    Ok(median_micros(&costs))
}

/// Returns the mean CPU time of a change to the check of a passing instance, in microseconds.
pub(super) async fn measure_local_check(
    harness: &Harness,
    server: &Server,
    fleet: Fleet,
    instance: usize,
) -> Result<f64, String> {
    let meter = Meter { pids: vec![server.pid()], traffic: Traffic::None, log: None };
    let mut writer = server.connect().await?;
    let change = async |number| {
        fleet.set_status(&mut writer, instance, alternating_status(number)).await?;
        meter.wait_until_idle().await
    };
    Ok(meter.measure(harness, change).await?.total_cpu())
}
