//! A running server: an agent of the binary under test, or the baseline server.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use product_tests::agent::AgentSpec;
use product_tests::log;
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::process::Process;
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::load::{Connection, encode_request};
use crate::sampler::Sampler;
use crate::usage;

/// Retry interval while waiting for the first acknowledged write.
const RETRY_INTERVAL: Duration = Duration::from_millis(2);
/// Initial per-attempt timeout for the first write. A write that arrives before the leader election
/// may block for seconds after it, whereas a retry succeeds immediately.
const INITIAL_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(100);
/// Idle threshold, as (observation period, fraction of one CPU core). A server is idle if its usage
/// stays below that fraction for the period.
const IDLE_THRESHOLD: (Duration, f64) = (Duration::from_millis(250), 0.1);

/// A successful response with its body parsed.
#[derive(Debug)]
pub struct JsonReply {
    /// Value of `X-Consul-Index`, or 0 if absent.
    pub index: u64,
    pub json: Value,
    /// Body length, in bytes.
    pub length: usize,
}

/// Loopback ports of a server.
#[derive(Debug, Clone, Copy)]
pub struct Ports {
    pub http: u16,
    /// UDP port for DNS.
    pub dns: u16,
}

/// A server process. Dropping it kills the process and removes its data.
#[derive(Debug)]
pub struct Server {
    pub ports: Ports,
    /// Attached profiler, if any.
    pub(crate) sampler: Option<Sampler>,
    /// Agent parameters, or `None` for the baseline server.
    pub(crate) spec: Option<AgentSpec>,
    pub(crate) process: Process,
    pub(crate) data_dir: PathBuf,
}

impl Server {
    pub(crate) fn new(
        process: Process,
        ports: Ports,
        data_dir: PathBuf,
        spec: Option<AgentSpec>,
    ) -> Self {
        Self { ports, sampler: None, spec, process, data_dir }
    }

    pub const fn is_baseline(&self) -> bool {
        self.spec.is_none()
    }

    /// Returns `true` for a Proconsul server, by a file that Consul does not have.
    pub(crate) fn is_proconsul(&self) -> bool {
        self.data_dir.join("raft/raft.db.watermark").exists()
    }

    pub(crate) fn agent_spec(&self) -> Result<&AgentSpec, String> {
        self.spec.as_ref().ok_or_else(|| "the baseline server is not an agent".to_owned())
    }

    pub(crate) async fn connect(&self) -> Result<Connection, String> {
        Connection::open(self.ports.http).await
    }

    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Stops the process with SIGTERM, keeping its data.
    pub(crate) fn stop(&mut self) -> Result<(), String> {
        self.finish_profile();
        self.process
            .send_signal("TERM")
            .map_err(|e| self.error_with_log(&format!("cannot be stopped: {e}")))?;
        self.process.wait(WAIT_TIMEOUT).map(drop)
    }

    fn finish_profile(&mut self) {
        if let Some(sampler) = self.sampler.take() {
            // Ignore errors, because missing profiler output is noticed when the report is
            // generated.
            drop(sampler.finish(self.pid()));
        }
    }

    /// Retries a KV write until it is acknowledged. Fails if the process exits or on timeout.
    pub async fn wait_for_first_write(&mut self) -> Result<(), String> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let mut attempt_timeout = INITIAL_ATTEMPT_TIMEOUT;
        loop {
            let error = match timeout(attempt_timeout, self.write_once()).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => error,
                Err(_) => format!("timed out after {attempt_timeout:?}"),
            };
            attempt_timeout = WAIT_TIMEOUT.min(attempt_timeout + attempt_timeout / 50);
            if let Some(status) = self.process.exit_status() {
                return Err(self.error_with_log(&format!("exited ({status})")));
            }
            if Instant::now() > deadline {
                return Err(self.error_with_log(&format!("did not acknowledge a write: {error}")));
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn write_once(&self) -> Result<(), String> {
        let mut connection = Connection::open(self.ports.http).await?;
        let reply = connection
            .exchange_with_timeout(&encode_request("PUT", "/v1/kv/first", "first"))
            .await?;
        reply.ensure_success()
    }

    /// Sends a request and parses its JSON response. Any status other than 200 is an error.
    pub async fn request_json(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<JsonReply, String> {
        let mut connection = Connection::open(self.ports.http).await?;
        let reply = connection.exchange_with_timeout(&encode_request(method, path, body)).await?;
        reply.ensure_success().map_err(|error| format!("{method} {path} {error}"))?;
        let (index, length) = (reply.index.unwrap_or(0), reply.body.len());
        Ok(JsonReply {
            index,
            json: serde_json::from_slice(reply.body).unwrap_or(Value::Null),
            length,
        })
    }

    /// Like [`Self::request_json`], but retries while a newly started server is not ready.
    pub async fn request_with_retry(
        &self,
        method: &str,
        path: &str,
        body: &str,
    ) -> Result<JsonReply, String> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            match self.request_json(method, path, body).await {
                Err(_) if Instant::now() < deadline => sleep(10 * RETRY_INTERVAL).await,
                outcome => return outcome,
            }
        }
    }

    /// Waits until the server's CPU usage shows that it is idle.
    pub async fn wait_until_idle(&self) -> Result<(), String> {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        let (duration, max_cpu_fraction) = IDLE_THRESHOLD;
        loop {
            let (before, start) = (usage::precise_cpu_time(self.pid())?, Instant::now());
            sleep(duration).await;
            let cpu_used = usage::precise_cpu_time(self.pid())?.saturating_sub(before);
            if cpu_used < start.elapsed().mul_f64(max_cpu_fraction) {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(
                    self.error_with_log(&format!("did not become idle within {WAIT_TIMEOUT:?}"))
                );
            }
        }
    }

    /// Returns the CPU time used so far.
    pub fn cpu_time(&self) -> Result<Duration, String> {
        usage::cpu_time(self.pid())
    }

    /// Returns the resident memory, in MB (1,000,000 bytes).
    pub fn resident_mb(&self) -> Result<f64, String> {
        Ok(usage::resident_bytes(self.pid())? as f64 / 1e6)
    }

    /// Returns the number of bytes written to disk so far.
    pub fn bytes_written(&self) -> Result<u64, String> {
        usage::bytes_written(self.pid())
    }

    /// Returns the names of the complete snapshots, which are files for Proconsul and directories
    /// for Consul.
    pub fn snapshot_names(&self) -> BTreeSet<String> {
        let raft = self.data_dir.join("raft");
        let names = |dir: PathBuf| std::fs::read_dir(dir).into_iter().flatten().flatten();
        let proconsul_snapshots = names(raft.clone())
            .filter(|file| file.file_name().to_string_lossy().starts_with("snapshot-"));
        let snapshots = proconsul_snapshots.chain(names(raft.join("snapshots")));
        let snapshots = snapshots.map(|file| file.file_name().to_string_lossy().into_owned());
        snapshots.filter(|name| !name.ends_with(".tmp")).collect()
    }

    /// Formats an error with the server's name and the tail of its log.
    pub fn error_with_log(&self, message: &str) -> String {
        format!("{} {message}\n{}", self.process.name(), log::tail(&self.process.log(), 8))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.finish_profile();
        // Ignore errors, because the harness removes any remaining data when the run ends.
        if self.process.kill().is_ok() {
            drop(std::fs::remove_dir_all(&self.data_dir));
        }
    }
}
