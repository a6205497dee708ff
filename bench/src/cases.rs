//! The benchmark cases, one per module, plus the shared `cost` helpers. Each case reports values
//! under the IDs in [`crate::metric::METRICS`].

mod calls;
mod cost;
mod dns;
mod entries;
mod expiry;
mod exports;
mod growth;
mod health;
mod hub;
mod idle;
mod keys;
mod kv;
mod lock;
mod lone;
mod peering;
mod readers;
mod register;
mod session;
mod snapshots;
mod start;
mod tokens;
mod txn;

use std::time::Duration;

use product_tests::poll::PATIENCE;

use crate::bed::{Bed, Maker};
use crate::case::Case;
use crate::load::{Job, Load, drive};
use crate::server::Server;
use crate::statistics::percentile;

/// Measured values by metric ID.
pub type Numbers = Vec<(&'static str, f64)>;

/// Runs one case on fresh servers. An incorrect response is an error.
pub async fn run(case: Case, bed: &Bed, maker: &Maker) -> Result<Numbers, String> {
    let work = Box::pin(async {
        match case {
            Case::Start => start::run(bed, maker).await,
            Case::Idle => idle::run(bed, maker).await,
            Case::Kv => kv::run(bed, maker).await,
            Case::Lone => lone::run(bed, maker).await,
            Case::Snapshots => snapshots::run(bed, maker).await,
            Case::Txn => txn::run(bed, maker).await,
            Case::Session => session::run(bed, maker).await,
            Case::Lock => lock::run(bed, maker).await,
            Case::Expiry => expiry::run(bed, maker).await,
            Case::Register => register::run(bed, maker).await,
            Case::Health => health::run(bed, maker).await,
            Case::Tokens => tokens::run(bed, maker).await,
            Case::Dns => dns::run(bed, maker).await,
            Case::Readers => readers::run(bed, maker).await,
            Case::Peering => peering::run(bed, maker).await,
            Case::Calls => calls::run(bed, maker).await,
            Case::Exports => exports::run(bed, maker).await,
            Case::Growth => growth::run(bed, maker).await,
            Case::Keys => keys::run(bed, maker).await,
            Case::Entries => entries::run(bed, maker).await,
            Case::Hub => hub::run(bed, maker).await,
        }
    });
    // Each wait has its own timeout. This one is a backstop for a case that hangs anyway.
    let patience = 2 * PATIENCE + 3 * bed.window;
    let outcome = tokio::time::timeout(patience, work).await;
    outcome.unwrap_or_else(|_| Err(format!("timed out after {patience:?}")))
}

/// Runs a load and returns its statistics, its jobs and the server's CPU microseconds per response.
async fn measured<J: Job>(
    server: &Server,
    jobs: Vec<J>,
    window: Duration,
) -> Result<(Load, Vec<J>, f64), String> {
    let before = server.cpu()?;
    let outcome = drive(server.ports.http, jobs, window).await;
    let (load, jobs) = outcome.map_err(|why| server.with_log(&why))?;
    let each = each(server.cpu()?.saturating_sub(before), load.answers);
    Ok((load, jobs, each))
}

/// Returns the CPU time per response, in microseconds.
fn each(used: Duration, answers: u64) -> f64 {
    used.as_secs_f64() * 1e6 / (answers.max(1) as f64)
}

/// Returns the median, in microseconds.
fn median(spans: &[Duration]) -> f64 {
    let mut spans: Vec<u32> = spans.iter().map(|span| span.as_micros() as u32).collect();
    f64::from(percentile(&mut spans, 50).unwrap_or(0))
}

fn milliseconds(span: Duration) -> f64 {
    span.as_secs_f64() * 1e3
}
