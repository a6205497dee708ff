//! A running server: an agent of the binary under measurement, or the limit's server in its place.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use product_tests::agent::Plan;
use product_tests::log;
use product_tests::poll::PATIENCE;
use product_tests::process::Process;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::load::{Connection, request};
use crate::sampler::Sampler;
use crate::usage;

/// Pause between two attempts at the first write.
const ATTEMPT: Duration = Duration::from_millis(2);
/// How long one attempt may take at first. A server without a leader may hold a write for seconds
/// beyond its election; who asks again is answered at once.
const HOLD: Duration = Duration::from_millis(100);
/// A server is at rest when it needs no more than this share of a core in such a span.
const REST: (Duration, f64) = (Duration::from_millis(250), 0.1);

/// An answer to a single question.
#[derive(Debug)]
pub struct Answer {
    /// `X-Consul-Index`, 0 without one.
    pub index: u64,
    /// The body as JSON.
    pub json: Value,
    /// The body's length in bytes.
    pub length: usize,
}

/// Where a server listens on the loopback address.
#[derive(Debug, Clone, Copy)]
pub struct Ports {
    /// The HTTP API.
    pub http: u16,
    /// DNS over UDP.
    pub dns: u16,
}

/// A server. Dropping it kills it and removes its data.
#[derive(Debug)]
pub struct Server {
    /// Its ports.
    pub ports: Ports,
    /// A profiler beside it.
    pub(crate) sampler: Option<Sampler>,
    /// What an agent was started with.
    pub(crate) plan: Option<Plan>,
    pub(crate) process: Process,
    pub(crate) data: PathBuf,
}

impl Server {
    pub(crate) fn new(process: Process, ports: Ports, data: PathBuf, plan: Option<Plan>) -> Self {
        Self { ports, sampler: None, plan, process, data }
    }

    /// Whether it is the limit's.
    pub const fn is_limit(&self) -> bool {
        self.plan.is_none()
    }

    /// Its process.
    pub fn id(&self) -> u32 {
        self.process.id()
    }

    /// Ends the process as a service manager does. The data stay.
    pub(crate) fn end(&mut self) -> Result<(), String> {
        self.finish_profile();
        self.process.signal("TERM").map_err(|e| self.with_log(&format!("cannot be ended: {e}")))?;
        self.process.wait(PATIENCE).map(drop)
    }

    fn finish_profile(&mut self) {
        if let Some(sampler) = self.sampler.take() {
            // The report says what is missing.
            drop(sampler.finish(self.id()));
        }
    }

    /// Writes a key until that is acknowledged; an error when the process ends or never does.
    pub async fn first_write(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + PATIENCE;
        let mut patience = HOLD;
        loop {
            let why = match timeout(patience, self.write_once()).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(why)) => why,
                Err(_) => format!("no answer within {patience:?}"),
            };
            patience += patience / 50;
            if let Some(status) = self.process.ended() {
                return Err(self.with_log(&format!("has ended ({status})")));
            }
            if Instant::now() > deadline {
                return Err(self.with_log(&format!("acknowledges no write: {why}")));
            }
            sleep(ATTEMPT).await;
        }
    }

    async fn write_once(&self) -> Result<(), String> {
        let mut connection = Connection::open(self.ports.http).await?;
        let reply = connection.ask(&request("PUT", "/v1/kv/first", "first")).await?;
        reply.succeeded()
    }

    /// One request that has to succeed.
    pub async fn ask(&self, method: &str, path: &str, body: &str) -> Result<Answer, String> {
        let mut connection = Connection::open(self.ports.http).await?;
        let reply = connection.ask(&request(method, path, body)).await?;
        reply.succeeded().map_err(|why| format!("{method} {path} {why}"))?;
        let (index, length) = (reply.index.unwrap_or(0), reply.body.len());
        Ok(Answer {
            index,
            json: serde_json::from_slice(reply.body).unwrap_or(Value::Null),
            length,
        })
    }

    /// Like [`Self::ask`], again and again while a server that has just started is not ready for
    /// it.
    pub async fn ask_until_done(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<Answer, String> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.ask(method, path, body).await {
                Err(_) if Instant::now() < deadline => sleep(10 * ATTEMPT).await,
                outcome => return outcome,
            }
        }
    }

    /// Waits until the server has nothing to do.
    pub async fn rest(&self) -> Result<(), String> {
        let deadline = Instant::now() + PATIENCE;
        let (span, share) = REST;
        loop {
            let (before, start) = (usage::fine_cpu(self.id())?, Instant::now());
            sleep(span).await;
            let used = usage::fine_cpu(self.id())?.saturating_sub(before);
            if used < start.elapsed().mul_f64(share) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(self.with_log(&format!("is busy for {PATIENCE:?} though nobody asks")));
            }
        }
    }

    /// CPU time so far.
    pub fn cpu(&self) -> Result<Duration, String> {
        usage::cpu(self.id())
    }

    /// Resident memory in MB of 1,000,000 bytes.
    pub fn megabytes(&self) -> Result<f64, String> {
        Ok(usage::resident(self.id())? as f64 / 1e6)
    }

    /// Number of bytes that it gave to the disk so far.
    pub fn written(&self) -> Result<u64, String> {
        usage::written(self.id())
    }

    /// The names of the snapshots in its data directory: files of ours, folders of official builds.
    pub fn snapshots(&self) -> BTreeSet<String> {
        let raft = self.data.join("raft");
        let names = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
        let own = names(raft.clone())
            .filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"));
        let all = own.chain(names(raft.join("snapshots")));
        let all = all.map(|file| file.file_name().to_string_lossy().into_owned());
        all.filter(|name| !name.ends_with(".tmp")).collect()
    }

    /// A message with the end of the server's log.
    pub fn with_log(&self, what: &str) -> String {
        format!("{} {what}\n{}", self.process.name(), log::tail(&self.process.log(), 8))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.finish_profile();
        // What cannot be removed here is removed by the keeper of the run.
        if self.process.kill().is_ok() {
            drop(std::fs::remove_dir_all(&self.data));
        }
    }
}
