//! The benchmark cases, one per module, plus the shared `cost` and `pair`. Each case reports values
//! under the IDs in [`crate::metric::METRICS`].

mod calls;
mod churn;
mod cluster;
mod compare;
mod connections;
mod consul_clients;
mod consul_queries;
mod cost;
mod dataplanes;
mod deltas;
mod deploy;
mod dns;
mod doctor;
mod doctor_peers;
mod entries;
mod expiry;
mod exports;
mod failover;
mod gateways;
mod group;
mod growth;
mod health;
mod hub;
mod idle;
mod keys;
mod kv;
mod links;
mod local;
mod lock;
mod pair;
mod peering;
mod peers;
mod preview;
mod readers;
mod register;
mod removals;
mod reporting;
mod session;
mod setup;
mod single_writer;
mod small_writes;
mod snapshots;
mod start;
mod subscribers;
mod sync;
mod tokens;
mod tunnels;
mod txn;
mod xds;

use std::time::Duration;

use product_tests::poll::WAIT_TIMEOUT;

use crate::case::Case;
use crate::harness::{Harness, Target};
use crate::load::{Job, LoadStats, run_load};
use crate::server::Server;
use crate::statistics::percentile;

pub use links::measure_slow_link;
pub use setup::time_quick_start;

/// Measured values by metric ID.
pub type Measurements = Vec<(&'static str, f64)>;

/// Runs one case on fresh servers. An incorrect response is an error.
pub async fn run(case: Case, harness: &Harness, target: &Target) -> Result<Measurements, String> {
    let work = Box::pin(async {
        match case {
            Case::Start => start::run(harness, target).await,
            Case::Idle => idle::run(harness, target).await,
            Case::Kv => kv::run(harness, target).await,
            Case::SingleWriter => single_writer::run(harness, target).await,
            Case::Snapshots => snapshots::run(harness, target).await,
            Case::Txn => txn::run(harness, target).await,
            Case::Session => session::run(harness, target).await,
            Case::Lock => lock::run(harness, target).await,
            Case::Expiry => expiry::run(harness, target).await,
            Case::Register => register::run(harness, target).await,
            Case::Health => health::run(harness, target).await,
            Case::Tokens => tokens::run(harness, target).await,
            Case::Dns => dns::run(harness, target).await,
            Case::BlockingQueries => readers::run(harness, target).await,
            Case::Peering => peering::run(harness, target).await,
            Case::SidecarCalls => calls::run(harness, target).await,
            Case::Gateways => gateways::run(harness, target).await,
            Case::Tunnels => Box::pin(tunnels::run(harness, target)).await,
            Case::Links => Box::pin(links::run(harness, target)).await,
            Case::Xds => xds::run(harness, target).await,
            Case::Dataplanes => Box::pin(dataplanes::run(harness, target)).await,
            Case::Reporting => Box::pin(reporting::run(harness, target)).await,
            Case::Removals => Box::pin(removals::run(harness, target)).await,
            Case::Reports => Box::pin(dataplanes::run_reports(harness, target)).await,
            Case::Exports => exports::run(harness, target).await,
            Case::Growth => growth::run(harness, target).await,
            Case::Keys => keys::run(harness, target).await,
            Case::ConfigEntries => entries::run(harness, target).await,
            Case::Hub => hub::run(harness, target).await,
            Case::Deltas => Box::pin(deltas::run(harness, target)).await,
            Case::Deploy => Box::pin(deploy::run(harness, target)).await,
            Case::Sync => Box::pin(sync::run(harness, target, None)).await,
            Case::SlowSync => {
                Box::pin(sync::run(harness, target, Some(sync::SLOW_BYTES_PER_SECOND))).await
            }
            Case::Peers => Box::pin(peers::run(harness, target)).await,
            Case::Group => Box::pin(group::run(harness, target)).await,
            Case::Subscribers => Box::pin(subscribers::run(harness, target)).await,
            Case::Local => Box::pin(local::run(harness, target)).await,
            Case::Cluster => cluster::run(harness, target).await,
            Case::Failover => failover::run(harness, target).await,
            Case::SmallWrites => Box::pin(small_writes::run(harness, target)).await,
            Case::Compare => Box::pin(compare::run(harness, target)).await,
            Case::Churn => Box::pin(churn::run(harness, target)).await,
            Case::ConsulChurn => Box::pin(churn::run_with_consul_agent(harness, target)).await,
            Case::ConsulClients => Box::pin(consul_clients::run(harness, target)).await,
            Case::ConsulQueries => Box::pin(consul_queries::run(harness, target)).await,
            Case::Doctor => Box::pin(doctor::run(harness, target)).await,
            Case::DoctorPeers => Box::pin(doctor_peers::run(harness, target)).await,
            Case::Preview => Box::pin(preview::run(harness, target)).await,
            Case::Setup => setup::run(harness, target),
            Case::Connections => connections::run(harness, target).await,
        }
    });
    // Each wait within a case has a separate timeout. This overall timeout catches a case that
    // hangs for another reason.
    let waits = match case {
        Case::Churn => 10,
        Case::SmallWrites | Case::SlowSync | Case::Group | Case::DoctorPeers | Case::Preview => 4,
        _ => 2,
    };
    let timeout = waits * WAIT_TIMEOUT + 12 * harness.window;
    let outcome = tokio::time::timeout(timeout, work).await;
    outcome.unwrap_or_else(|_| Err(format!("timed out after {timeout:?}")))
}

/// Runs `jobs` against `server` for `window`. Returns the load statistics, the finished jobs, and
/// the server's CPU time per response in microseconds.
async fn measure_load<J: Job>(
    server: &Server,
    jobs: Vec<J>,
    window: Duration,
) -> Result<(LoadStats, Vec<J>, f64), String> {
    let before = server.cpu_time()?;
    let outcome = run_load(server.ports.http, jobs, window).await;
    let (load, jobs) = outcome.map_err(|error| server.error_with_log(&error))?;
    let cpu_micros = cpu_per_response(server.cpu_time()?.saturating_sub(before), load.responses);
    Ok((load, jobs, cpu_micros))
}

/// Returns the CPU time per response, in microseconds.
fn cpu_per_response(cpu_used: Duration, responses: u64) -> f64 {
    cpu_used.as_secs_f64() * 1e6 / (responses.max(1) as f64)
}

/// Returns the median, in microseconds.
fn median_micros(durations: &[Duration]) -> f64 {
    let mut durations: Vec<u32> =
        durations.iter().map(|duration| duration.as_micros() as u32).collect();
    f64::from(percentile(&mut durations, 50).unwrap_or(0))
}

fn to_millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}
