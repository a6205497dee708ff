//! Agent side of `consul exec`. The CLI writes a job to the KV store and fires an event; each
//! targeted agent reads the job, runs it, and writes the results under the job's prefix. All keys
//! are locked by the CLI's session and are deleted when it ends. An agent looks for the job in its
//! own partition, so a job reaches only the partition in which it was written.

mod job;
mod output;

use std::{path::PathBuf, time::Duration};

use bytes::Bytes;
use checks::Program;
use job::{ExecEvent, Job, PreparedJob};
use model::{Caller, KvEntry, Str, Tenancy, UserEvent};
use output::OutputChunks;
use server::{Consistency, ReadOptions, RpcError};
use state::{Command, query};

use crate::Agent;

/// Minimum interval between heartbeats, which are sent while a program produces no output.
const MIN_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(100);
/// Exit code reported when the program cannot be started.
const START_FAILURE_CODE: i32 = 255;

/// Failure to run a job or to report its result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ExecError {
    /// The event payload or the job is malformed.
    #[error("failed to decode the remote exec {0}")]
    Malformed(&'static str),
    /// The job does not exist, or the agent token lacks permission to read it.
    #[error("no job found at {0:?}; the agent token needs read permission on that key")]
    JobNotFound(String),
    #[error("cannot read the job: {0}")]
    Read(RpcError),
    /// The key cannot be written, for example because the agent token lacks write permission.
    #[error("cannot write {key:?}: {cause}")]
    Write { key: String, cause: RpcError },
    /// The CLI's session has ended.
    #[error("the remote exec session has ended")]
    SessionEnded,
}

/// Writes this agent's results for one job to the KV store.
struct JobReporter<'a> {
    agent: &'a Agent,
    /// The agent token, used for all KV access because the event carries no token.
    caller: Caller,
    /// Key prefix, ending in the node name.
    prefix: String,
    session: Str,
}

/// Runs the job that an event refers to in the background, unless remote exec is disabled.
pub(crate) fn spawn(agent: &Agent, event: &UserEvent) {
    if agent.startup_config().disable_remote_exec {
        tracing::info!(id = %event.id, "ignoring remote exec event, disabled.");
        return;
    }
    let handle = agent.clone();
    let payload = event.payload.clone();
    agent.spawn(async move {
        let work = Box::pin(run(&handle, &payload));
        // Shutdown kills a running command.
        if let Some(Err(error)) = handle.stopping().run_until_cancelled(work).await {
            tracing::error!(%error, "remote exec failed");
        }
    });
}

async fn run(agent: &Agent, payload: &[u8]) -> Result<(), ExecError> {
    let event = ExecEvent::parse(payload).ok_or(ExecError::Malformed("event"))?;
    let caller = agent.agent_tokens().agent_caller();
    let key = event.key("job");
    let tenancy = Tenancy::of_partition(&agent.local().node().partition);
    let query = query::KvGet { tenancy, key: key.as_str().into() };
    // The event can arrive before a follower has applied the job, so a stale read would miss it.
    let options = ReadOptions { consistency: Consistency::Default, ..ReadOptions::STALE };
    let entry = match agent.cluster().query(&caller, &query, options).await {
        Ok(found) => found.result.value().clone(),
        Err(RpcError::PermissionDenied(_)) => None,
        Err(error) => return Err(ExecError::Read(error)),
    };
    let entry = entry.ok_or(ExecError::JobNotFound(key))?;
    let job = Job::parse(&entry.value).ok_or(ExecError::Malformed("job"))?;
    let prefix = event.key(&agent.local().node().node);
    let reporter = JobReporter { agent, caller, prefix, session: event.session };
    reporter.write("ack", Bytes::new()).await?;
    tracing::info!(session = &*reporter.session, "running remote exec job");
    let code = reporter.execute(&job).await?;
    reporter.write("exit", code.to_string().into()).await
}

impl JobReporter<'_> {
    /// Runs the job, writes its output and returns its exit code.
    async fn execute(&self, job: &Job) -> Result<i32, ExecError> {
        let started =
            job.prepare().and_then(|prepared| Ok((Program::start(&prepared.args)?, prepared)));
        let (program, prepared) = match started {
            Ok(started) => started,
            Err(cause) => {
                self.write("out/00000", format!("{cause}\n").into()).await?;
                return Ok(START_FAILURE_CODE);
            }
        };
        let _script: PreparedJob = prepared;
        let Program { mut child, output, mut group } = program;
        let mut chunks = OutputChunks::new(output, job.wait.max(MIN_HEARTBEAT_INTERVAL));
        let mut number = 0_u32;
        while let Some(chunk) = chunks.next().await {
            self.write(&format!("out/{number:05x}"), chunk).await?;
            number += 1;
        }
        let status = child.wait().await;
        group.disarm();
        Ok(status.ok().and_then(|status| status.code()).unwrap_or(-1))
    }

    async fn write(&self, name: &str, value: Bytes) -> Result<(), ExecError> {
        let key = format!("{}/{name}", self.prefix);
        let Tenancy { partition, namespace } =
            Tenancy::of_partition(&self.agent.local().node().partition);
        let entry = KvEntry {
            lock_index: 0,
            key: key.as_str().into(),
            flags: 0,
            value: value.to_vec(),
            session: self.session.clone(),
            partition,
            namespace,
            create_index: 0,
            modify_index: 0,
        };
        let written =
            self.agent.cluster().command(&self.caller, Command::KvAcquire { entry }).await;
        match written {
            Ok(accepted) if accepted.is_success() => Ok(()),
            Ok(_) => Err(ExecError::SessionEnded),
            Err(cause) => Err(ExecError::Write { key, cause }),
        }
    }
}

/// A file that is deleted on drop.
#[derive(Debug)]
struct TempFile(PathBuf);

impl Drop for TempFile {
    fn drop(&mut self) {
        // The file may already have been removed.
        let _ = std::fs::remove_file(&self.0);
    }
}
