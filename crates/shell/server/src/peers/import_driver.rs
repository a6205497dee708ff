//! Drives a stream's [`ImportWriter`]. Its commits and its large plans run beside the stream, which
//! keeps exporting and sending heartbeats meanwhile.

use std::{sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use parking_lot::Mutex;
use peering::{
    Event, ImportRequest, ImportStep, ImportWriter, ImportWriterOptions, Ticket, WriteAttempt,
    WriteError,
};
use raft::rt::{self, Closed, PlantedBug};
use state::{Accepted, Command};
use tonic::{Code, Status};

use super::offload::Offload;
use crate::{RpcError, replica::Replica};

/// Requests that the writer has not seen yet, with their times of arrival. The link's backlog limit
/// covers them.
pub(super) type Requests = Vec<(Ticket, ImportRequest, u64)>;

enum Outcome {
    Committed(Box<Result<Accepted, WriteError>>),
    Planned(Result<(Box<ImportWriter>, Option<Box<ImportStep>>), Closed>),
}

pub(super) struct ImportDriver {
    replica: Replica,
    offload: Arc<Offload>,
    /// The writer's rate debt, which outlasts the stream.
    rate_debt: Arc<Mutex<Duration>>,
    /// `None` while the writer is on the blocking pool.
    writer: Option<Box<ImportWriter>>,
    /// The step that the writer returned on the blocking pool, until it is taken.
    planned: Option<Box<ImportStep>>,
    running: Option<BoxFuture<'static, Outcome>>,
}

impl ImportDriver {
    pub(super) fn new(
        replica: Replica,
        offload: Arc<Offload>,
        rate_debt: Arc<Mutex<Duration>>,
        options: ImportWriterOptions,
    ) -> Self {
        let mut writer = Box::new(ImportWriter::new(options));
        writer.inherit_rate_debt(*rate_debt.lock());
        Self { replica, offload, rate_debt, writer: Some(writer), planned: None, running: None }
    }

    /// Returns the next event for the link, or `None` if the writer is idle or busy.
    ///
    /// # Errors
    /// The status with which the stream must end.
    pub(super) fn next_event(&mut self, requests: &mut Requests) -> Result<Option<Event>, Status> {
        while let Some(step) = self.next_step(requests) {
            match step {
                ImportStep::Write(attempt) => {
                    if let Some(writer) = &self.writer {
                        *self.rate_debt.lock() = writer.rate_debt();
                    }
                    let commit = commit_after_delay(self.replica.clone(), *attempt);
                    self.running = Some(commit.map(Box::new).map(Outcome::Committed).boxed());
                }
                ImportStep::Notify(event) => return Ok(Some(event)),
                ImportStep::End { code, message } => {
                    return Err(Status::new(Code::from_i32(code.number()), message));
                }
            }
        }
        if self.writer.is_none() && self.running.is_none() {
            return Err(Status::internal("failed to plan an import; please report this bug"));
        }
        Ok(None)
    }

    fn next_step(&mut self, requests: &mut Requests) -> Option<ImportStep> {
        if let Some(step) = self.planned.take() {
            return Some(*step);
        }
        let writer = self.writer.as_mut()?;
        for (ticket, request, received_at) in std::mem::take(requests) {
            writer.enqueue(ticket, request, received_at);
        }
        let store = self.replica.store();
        let now = self.replica.clock().millis();
        if self.running.is_some() || !writer.has_large_step(&store) {
            return writer.next_step(&store, now);
        }
        let mut writer = self.writer.take()?;
        let replica = self.replica.clone();
        let plan = move || {
            let step = writer.next_step(&replica.store(), replica.clock().millis());
            (writer, step.map(Box::new))
        };
        let offload = Arc::clone(&self.offload);
        self.running = Some(async move { Outcome::Planned(offload.run(plan).await) }.boxed());
        None
    }

    /// Waits until the running commit or plan has finished. Cancel safe.
    pub(super) async fn advance(&mut self) {
        let Some(running) = &mut self.running else { return std::future::pending().await };
        let outcome = running.await;
        self.running = None;
        match outcome {
            Outcome::Committed(result) => {
                if let Some(writer) = &mut self.writer {
                    writer.on_write_result(*result, &self.replica.store());
                }
            }
            Outcome::Planned(Ok((writer, step))) => {
                self.writer = Some(writer);
                self.planned = step;
            }
            // `next_event` reports the loss of the writer.
            Outcome::Planned(Err(Closed)) => {}
        }
    }
}

/// Waits for `attempt.wait`, then commits the attempt's command.
pub(super) async fn commit_after_delay(
    replica: Replica,
    attempt: WriteAttempt,
) -> Result<Accepted, WriteError> {
    if !attempt.wait.is_zero() {
        rt::sleep(attempt.wait).await;
    }
    if PlantedBug::LostPeerDelta.is_planted()
        && matches!(attempt.command, Command::PatchImported { .. })
        && rt::random().is_multiple_of(4)
    {
        return Ok(Accepted::Bool(true));
    }
    match replica.command(attempt.command).await {
        Ok(reply) => Ok(reply),
        Err(RpcError::Rejected(rejection)) => Err(WriteError::Rejected(rejection)),
        Err(RpcError::TooLarge(text)) => Err(WriteError::TooLarge(text)),
        Err(error) => Err(WriteError::Transient(error.to_string())),
    }
}
