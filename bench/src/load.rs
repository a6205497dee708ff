//! Closed-loop HTTP load generator over many keep-alive connections. It runs on a single thread, so
//! that the remaining CPU cores are available to the server.

mod connection;
mod dns_query;
mod reply;
mod template;
mod udp;

pub use connection::Connection;
pub use dns_query::{DnsQuery, RecordType};
pub use reply::HttpResponse;
pub use template::{RequestTemplate, encode_request, go_client_request};
pub use udp::{query_once, run_dns_load};

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use tokio::task::JoinSet;

use crate::statistics::percentile;

/// A load-generating client, which produces the requests for one connection and validates the
/// responses.
pub trait Job: Send + 'static {
    /// Returns the bytes of the next request.
    fn request(&mut self) -> &[u8];

    /// Validates a response. An error fails the benchmark case, so that incorrect responses are
    /// never counted as throughput.
    fn check(&mut self, reply: &HttpResponse<'_>) -> Result<(), String>;
}

/// Throughput and latency of a load run.
#[derive(Debug, Default)]
pub struct LoadStats {
    /// Number of validated responses.
    pub responses: u64,
    pub elapsed: Duration,
    /// Latency of each response, in microseconds.
    latencies: Vec<u32>,
}

impl LoadStats {
    /// Returns the responses per second.
    pub fn rate(&self) -> f64 {
        self.responses as f64 / self.elapsed.as_secs_f64().max(1e-9)
    }

    /// Returns the latency percentile, in milliseconds.
    pub fn latency_percentile(&mut self, percent: usize) -> f64 {
        percentile(&mut self.latencies, percent).map_or(0.0, |us| f64::from(us) / 1000.0)
    }

    fn record(&mut self, latency: Duration) {
        self.responses += 1;
        self.latencies.push(u32::try_from(latency.as_micros()).unwrap_or(u32::MAX));
    }

    fn merge(&mut self, other: &Self) {
        self.responses += other.responses;
        self.latencies.extend_from_slice(&other.latencies);
    }
}

/// Runs each job on a separate loopback connection for `window`. All connections are opened before
/// timing starts. Returns the statistics and the jobs, so that the caller can verify their writes.
pub async fn run_load<J: Job>(
    port: u16,
    jobs: Vec<J>,
    window: Duration,
) -> Result<(LoadStats, Vec<J>), String> {
    run_connected(connect(port, jobs).await?, window).await
}

/// Like [`run_load`], but all jobs first make one untimed request at once, so that the TLS
/// handshakes of the proxies on the way do not count as latency.
pub async fn run_warm_load<J: Job>(
    port: u16,
    jobs: Vec<J>,
    window: Duration,
) -> Result<LoadStats, String> {
    let mut ready = connect(port, jobs).await?;
    let warm_up = async |(connection, job): &mut (Connection, J)| {
        let reply = connection.exchange_with_timeout(job.request()).await?;
        job.check(&reply)
    };
    try_join_all(ready.iter_mut().map(warm_up)).await?;
    Ok(run_connected(ready, window).await?.0)
}

async fn connect<J>(port: u16, jobs: Vec<J>) -> Result<Vec<(Connection, J)>, String> {
    let mut ready = Vec::with_capacity(jobs.len());
    for job in jobs {
        ready.push((Connection::open(port).await?, job));
    }
    Ok(ready)
}

async fn run_connected<J: Job>(
    ready: Vec<(Connection, J)>,
    window: Duration,
) -> Result<(LoadStats, Vec<J>), String> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for (connection, job) in ready {
        tasks.spawn(run_client(connection, job, start + window));
    }
    let (mut load, mut jobs) = (LoadStats::default(), Vec::new());
    while let Some(finished) = tasks.join_next().await {
        let (client_stats, job) = finished.map_err(|e| format!("a client task failed: {e}"))??;
        load.merge(&client_stats);
        jobs.push(job);
    }
    load.elapsed = start.elapsed();
    Ok((load, jobs))
}

async fn run_client<J: Job>(
    mut connection: Connection,
    mut job: J,
    deadline: Instant,
) -> Result<(LoadStats, J), String> {
    let mut load = LoadStats::default();
    let mut before = Instant::now();
    loop {
        let reply = connection.exchange(job.request()).await?;
        job.check(&reply)?;
        let now = Instant::now();
        load.record(now - before);
        if now >= deadline {
            return Ok((load, job));
        }
        before = now;
    }
}
