//! Measures what a change costs the processes that it passes through.

use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::poll::WAIT_TIMEOUT;
use tokio::time::sleep;

use crate::harness::Harness;
use crate::raft_log::RaftLog;
use crate::server::Server;
use crate::tcp_relay::TcpRelay;
use crate::usage::CpuTimer;

/// Number of changes that are averaged, unless they take longer than `--seconds`.
const MAX_CHANGES: usize = 100;
const MIN_CHANGES: usize = 2;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Time after the last change that is still measured, so that deferred work counts.
pub(crate) const DEFERRED_WORK_DELAY: Duration = Duration::from_millis(250);

/// The connections whose bytes are counted, in both directions.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Traffic<'a> {
    None,
    Relayed(&'a TcpRelay),
    /// The open connections to a server's RPC port. Agents learn that port through gossip, so a
    /// relay cannot be put in between.
    Rpc(&'a Server),
}

impl Traffic<'_> {
    pub(crate) fn bytes(self) -> Result<u64, String> {
        match self {
            Self::None => Ok(0),
            Self::Relayed(relay) => Ok(relay.bytes()),
            Self::Rpc(server) => socket_bytes(server.agent_spec()?.server_port),
        }
    }
}

fn socket_bytes(port: u16) -> Result<u64, String> {
    let output = Command::new("ss").args(["-tinH", &format!("sport = :{port}")]).output();
    let output = output.map_err(|e| format!("cannot run `ss`: {e}; install iproute2"))?;
    let parse = |field: &str| match field.split_once(':')? {
        ("bytes_sent" | "bytes_received", count) => count.parse::<u64>().ok(),
        _ => None,
    };
    match String::from_utf8_lossy(&output.stdout).split_whitespace().filter_map(parse).sum() {
        0 => Err(format!("`ss` reports no traffic on port {port}")),
        bytes => Ok(bytes),
    }
}

/// The processes, connections and Raft log to measure.
#[derive(Debug)]
pub(crate) struct Meter<'a> {
    pub(crate) pids: Vec<u32>,
    pub(crate) traffic: Traffic<'a>,
    pub(crate) log: Option<&'a Server>,
}

/// The counters at the start of a measurement.
#[derive(Debug)]
pub(crate) struct Reading {
    log: RaftLog,
    bytes: u64,
    timers: Vec<CpuTimer>,
    time: Instant,
}

/// The mean cost of one change.
#[derive(Debug)]
pub(crate) struct Cost {
    /// CPU time of each of the meter's processes, in microseconds.
    pub(crate) cpu: Vec<f64>,
    pub(crate) bytes: f64,
    /// Bytes appended to the Raft log. `None` for Consul.
    pub(crate) logged: Option<f64>,
    pub(crate) seconds: f64,
}

impl Cost {
    pub(crate) fn total_cpu(&self) -> f64 {
        self.cpu.iter().sum()
    }
}

impl Meter<'_> {
    pub(crate) fn start(&self) -> Result<Reading, String> {
        let log = self.read_log();
        Ok(Reading {
            log,
            bytes: self.traffic.bytes()?,
            timers: self.timers()?,
            time: Instant::now(),
        })
    }

    pub(crate) fn cost_since(&self, start: &Reading, changes: usize) -> Result<Cost, String> {
        let changes = changes as f64;
        let micros =
            |timer: &CpuTimer| timer.elapsed().map(|cpu| cpu.as_secs_f64() * 1e6 / changes);
        let seconds = start.time.elapsed().as_secs_f64() / changes;
        let cpu = start.timers.iter().map(micros).collect::<Result<_, _>>()?;
        let bytes = self.traffic.bytes()?.checked_sub(start.bytes);
        let bytes = bytes.ok_or("a connection closed during the measurement")? as f64 / changes;
        let logged = self.read_log().bytes_since(&start.log).map(|bytes| bytes as f64 / changes);
        Ok(Cost { cpu, bytes, logged, seconds })
    }

    /// Repeats `change` with the numbers from 0, and returns its mean cost. `change` must wait for
    /// its effect, because changes that overlap are coalesced and look cheaper than they are.
    pub(crate) async fn measure(
        &self,
        harness: &Harness,
        mut change: impl AsyncFnMut(usize) -> Result<(), String>,
    ) -> Result<Cost, String> {
        let (max_changes, delay) = if harness.is_smoke_test() {
            (MIN_CHANGES, POLL_INTERVAL)
        } else {
            (MAX_CHANGES, DEFERRED_WORK_DELAY)
        };
        self.wait_until_idle_for(delay).await?;
        let start = self.start()?;
        let mut changes = 0;
        while changes < MIN_CHANGES
            || changes < max_changes && start.time.elapsed() < harness.window
        {
            Box::pin(change(changes)).await?;
            changes += 1;
        }
        self.wait_until_idle_for(delay).await?;
        self.cost_since(&start, changes)
    }

    /// Waits until the processes pause, so that one read usually suffices to confirm a change.
    pub(crate) async fn wait_until_idle(&self) -> Result<(), String> {
        self.wait_until_idle_for(POLL_INTERVAL).await
    }

    async fn wait_until_idle_for(&self, period: Duration) -> Result<(), String> {
        loop {
            let timers = self.timers()?;
            let start = Instant::now();
            sleep(period).await;
            let used = timers.iter().map(CpuTimer::elapsed).sum::<Result<Duration, _>>()?;
            if used < start.elapsed() / 5 {
                return Ok(());
            }
        }
    }

    fn timers(&self) -> Result<Vec<CpuTimer>, String> {
        self.pids.iter().copied().map(CpuTimer::start).collect()
    }

    fn read_log(&self) -> RaftLog {
        self.log.map(|server| RaftLog::read(&server.data_dir)).unwrap_or_default()
    }
}

/// Polls `condition`, less often as time passes. Fails if it does not come true.
pub(crate) async fn wait_until(
    description: &str,
    mut condition: impl AsyncFnMut() -> Result<bool, String>,
) -> Result<(), String> {
    let start = Instant::now();
    while !Box::pin(condition()).await? {
        if start.elapsed() > WAIT_TIMEOUT {
            return Err(format!("timed out after {WAIT_TIMEOUT:?} waiting until {description}"));
        }
        sleep(POLL_INTERVAL.max(start.elapsed() / 50)).await;
    }
    Ok(())
}
