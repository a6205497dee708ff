//! Reads a job's results from the KV store: acknowledgements, output and exit codes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout_at};

use crate::client::{Client, ClientError};
use crate::output::terminal;

/// Polling interval while the job's KV prefix is empty.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A job update from one node. The first field of each variant is the node name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum JobUpdate {
    /// The node has acknowledged the job.
    Acknowledged(String),
    /// The job is still running but has produced no new output.
    Heartbeat(String),
    /// Complete lines of output.
    Output(String, Vec<String>),
    /// The job exited with this code.
    Exit(String, i32),
}

/// Job results, aggregated across all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    /// Number of nodes that acknowledged the job.
    pub(super) acknowledged: usize,
    /// Number of nodes that finished the job.
    pub(super) completed: usize,
    /// `true` if any node failed or did not finish.
    pub(super) has_failed: bool,
}

/// A stream of updates from one job.
pub(super) struct JobResults<'a> {
    client: &'a Client,
    job_prefix: &'a str,
    /// Maximum time to wait for the next update.
    wait: Duration,
    index: u64,
    seen: BTreeSet<String>,
    pending: VecDeque<JobUpdate>,
    /// Buffered output that does not yet end in a newline, per node.
    partial_lines: BTreeMap<String, Vec<u8>>,
    acknowledged: usize,
    completed: usize,
    has_failed: bool,
}

impl JobUpdate {
    /// Formats the update as lines to print. The job's own output is printed verbatim, without
    /// terminal escaping.
    pub(super) fn to_lines(&self, verbose: bool) -> Vec<String> {
        let (Self::Acknowledged(node)
        | Self::Heartbeat(node)
        | Self::Output(node, _)
        | Self::Exit(node, _)) = self;
        let node = terminal::escape_cell(node);
        match self {
            Self::Acknowledged(_) if verbose => vec![format!("==> {node}: acknowledged")],
            Self::Heartbeat(_) if verbose => vec![format!("==> {node}: heartbeat received")],
            Self::Acknowledged(_) | Self::Heartbeat(_) => Vec::new(),
            Self::Output(_, lines) => {
                lines.iter().map(|line| format!("    {node}: {line}")).collect()
            }
            Self::Exit(_, code) => vec![format!("==> {node}: finished with exit code {code}")],
        }
    }
}

impl<'a> JobResults<'a> {
    pub(super) fn new(client: &'a Client, job_prefix: &'a str, wait: Duration) -> Self {
        Self {
            client,
            job_prefix,
            wait,
            index: 0,
            seen: BTreeSet::new(),
            pending: VecDeque::new(),
            partial_lines: BTreeMap::new(),
            acknowledged: 0,
            completed: 0,
            has_failed: false,
        }
    }

    /// Returns the next update, or `None` if none arrives in time.
    pub(super) async fn next(&mut self) -> Result<Option<JobUpdate>, ClientError> {
        // Double the timeout while any node is still running the job.
        let timeout = if self.acknowledged > self.completed { 2 * self.wait } else { self.wait };
        let deadline = Instant::now() + timeout;
        loop {
            if let Some(update) = self.pending.pop_front() {
                return Ok(Some(update));
            }
            // The timeout covers only the wait for new keys, not reading them.
            match timeout_at(deadline, self.wait_for_keys()).await {
                Err(_) => return Ok(None),
                Ok(names) => self.queue_updates(names?).await?,
            }
        }
    }

    pub(super) const fn summary(&self) -> Summary {
        let Self { acknowledged, completed, has_failed, .. } = *self;
        Summary { acknowledged, completed, has_failed: has_failed || completed < acknowledged }
    }

    /// Blocks until keys under the job's prefix change, and returns the new ones.
    async fn wait_for_keys(&mut self) -> Result<Vec<String>, ClientError> {
        let path = format!("/v1/kv/{}/", self.job_prefix);
        let wait = format!("{}ms", self.wait.as_millis().max(1));
        let request = self.client.get(&path).query("keys", "").query("wait", wait);
        let request = request.query_if_set("index", &index(self.index));
        let Some(response) = request.send_optional().await? else {
            sleep(POLL_INTERVAL).await;
            return Ok(Vec::new());
        };
        self.index = response.index().unwrap_or_default();
        let keys: Vec<String> = response.json()?;
        let key_prefix = format!("{}/", self.job_prefix);
        let new_keys = keys.iter().filter_map(|key| key.strip_prefix(&key_prefix));
        let mut new_keys: Vec<String> =
            new_keys.filter(|name| !self.seen.contains(*name)).map(str::to_owned).collect();
        // Process each node's `exit` key after its `out/` keys, although `exit` sorts first.
        new_keys.sort_by_key(|name| name.ends_with("/exit"));
        Ok(new_keys)
    }

    async fn queue_updates(&mut self, names: Vec<String>) -> Result<(), ClientError> {
        for name in names {
            let update = self.read_updates(&name).await?;
            self.pending.extend(update);
            self.seen.insert(name);
        }
        Ok(())
    }

    async fn read_updates(&mut self, name: &str) -> Result<Vec<JobUpdate>, ClientError> {
        if let Some(node) = name.strip_suffix("/ack") {
            self.acknowledged += 1;
            return Ok(vec![JobUpdate::Acknowledged(node.to_owned())]);
        }
        let (node, is_exit) = match (name.strip_suffix("/exit"), name.rsplit_once("/out/")) {
            (Some(node), _) => (node.to_owned(), true),
            (None, Some((node, _))) => (node.to_owned(), false),
            // The only other key is the job specification, which is not an update.
            (None, None) => return Ok(Vec::new()),
        };
        let path = format!("/v1/kv/{}/{name}", self.job_prefix);
        let Some(response) = self.client.get(&path).query("raw", "").send_optional().await? else {
            return Ok(Vec::new());
        };
        let value = &*response.body;
        if !is_exit {
            return Ok(vec![self.push_output(node, value)]);
        }
        let code = String::from_utf8_lossy(value).trim().parse().unwrap_or(-1);
        self.completed += 1;
        self.has_failed |= code != 0;
        let rest = self.partial_lines.remove(&node).filter(|rest| !rest.is_empty());
        let rest = rest.map(|rest| vec![String::from_utf8_lossy(&rest).into_owned()]);
        let rest = rest.map(|lines| JobUpdate::Output(node.clone(), lines));
        Ok(rest.into_iter().chain([JobUpdate::Exit(node, code)]).collect())
    }

    /// Buffers a chunk of output and returns an update with any complete lines. An empty chunk is a
    /// heartbeat.
    fn push_output(&mut self, node: String, chunk: &[u8]) -> JobUpdate {
        if chunk.is_empty() {
            return JobUpdate::Heartbeat(node);
        }
        let buffer = self.partial_lines.entry(node.clone()).or_default();
        buffer.extend_from_slice(chunk);
        let complete =
            buffer.iter().rposition(|byte| *byte == b'\n').map_or(0, |newline| newline + 1);
        let complete: Vec<u8> = buffer.drain(..complete).collect();
        let lines = String::from_utf8_lossy(&complete).lines().map(str::to_owned).collect();
        JobUpdate::Output(node, lines)
    }
}

fn index(index: u64) -> String {
    if index == 0 { String::new() } else { index.to_string() }
}
