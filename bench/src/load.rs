//! The load: many keep-alive connections that each ask again as soon as they were answered, on one
//! thread, because the server needs the other core.

mod connection;
mod question;
mod reply;
mod template;
mod udp;

pub use connection::Connection;
pub use question::{Kind, Question};
pub use reply::Reply;
pub use template::{Template, request, request_of_go};
pub use udp::{ask, ask_repeatedly};

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use crate::statistics::percentile;

/// What one connection asks, and whether the answer is right.
pub trait Job: Send + 'static {
    /// The bytes of the next request.
    fn request(&mut self) -> &[u8];

    /// An error ends the case: a wrong answer must not count as a fast one.
    fn check(&mut self, reply: &Reply<'_>) -> Result<(), String>;
}

/// What came of a load.
#[derive(Debug, Default)]
pub struct Load {
    /// Answers, all of them right.
    pub answers: u64,
    /// How long it took.
    pub took: Duration,
    /// The time that each answer took, in microseconds.
    latencies: Vec<u32>,
}

impl Load {
    /// Answers in a second.
    pub fn rate(&self) -> f64 {
        self.answers as f64 / self.took.as_secs_f64().max(1e-9)
    }

    /// The latency that `percent` of the answers did not exceed, in milliseconds.
    pub fn latency(&mut self, percent: usize) -> f64 {
        percentile(&mut self.latencies, percent).map_or(0.0, |us| f64::from(us) / 1000.0)
    }

    fn note(&mut self, latency: Duration) {
        self.answers += 1;
        self.latencies.push(u32::try_from(latency.as_micros()).unwrap_or(u32::MAX));
    }

    fn add(&mut self, other: &Self) {
        self.answers += other.answers;
        self.latencies.extend_from_slice(&other.latencies);
    }
}

/// Runs each job on a connection of its own to a port of the loopback address. All connections are
/// open before the clock starts. Gives the jobs back, so that what they wrote can be looked for.
pub async fn drive<J: Job>(
    port: u16,
    jobs: Vec<J>,
    window: Duration,
) -> Result<(Load, Vec<J>), String> {
    let mut ready = Vec::with_capacity(jobs.len());
    for job in jobs {
        ready.push((Connection::open(port).await?, job));
    }
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for (connection, job) in ready {
        tasks.spawn(repeat(connection, job, start + window));
    }
    let (mut load, mut jobs) = (Load::default(), Vec::new());
    while let Some(ended) = tasks.join_next().await {
        let (part, job) = ended.map_err(|e| format!("a client ended early: {e}"))??;
        load.add(&part);
        jobs.push(job);
    }
    load.took = start.elapsed();
    Ok((load, jobs))
}

async fn repeat<J: Job>(
    mut connection: Connection,
    mut job: J,
    end: Instant,
) -> Result<(Load, J), String> {
    let mut load = Load::default();
    let mut before = Instant::now();
    loop {
        let reply = connection.exchange(job.request()).await?;
        job.check(&reply)?;
        let now = Instant::now();
        load.note(now - before);
        if now >= end {
            return Ok((load, job));
        }
        before = now;
    }
}
