//! Proposes commands. Each command is timestamped, waits for in-flight capacity, and is then
//! submitted to Raft, with retries, until it is applied or rejected.

use std::{sync::Arc, time::Duration};

use model::{Str, join::RemovalChange};
use openraft::{
    Raft,
    async_runtime::watch::WatchReceiver,
    errors::{ClientWriteError, Fatal, ForwardToLeader, RaftError},
};
use state::{
    Annotations, Command, Envelope, FORMAT, RUNNING_TIME_VERSION, Reply, RequestId,
    WALL_CLOCK_VERSION,
};

use crate::{
    error::ProposeError,
    failure::HealthTracker,
    leader_time::LogClock,
    leadership::ClusterView,
    machine::StateMachine,
    options::Options,
    rt::{
        self, Instant,
        channel::{OwnedSemaphorePermit, Semaphore},
    },
    types::{DecodedCommand, EncodedCommand, Outcome, TypeConfig},
    version_limit,
};

/// Minimum size charged for a queued proposal, in bytes, to account for the memory of its task and
/// channel. With the default queue limit of 64 MiB, at most 65,536 proposals can be queued.
const MIN_QUEUED_BYTES: u32 = 1 << 10;

/// Size of all in-flight commands, in encoded bytes, above which a new one keeps no decoded copy.
const MAX_DECODED_BYTES: usize = 2 << 20;

/// Maximum time that a proposal waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay between attempts while waiting for a leader.
const RETRY_INTERVAL: Duration = Duration::from_millis(5);

/// State shared by all proposals.
#[derive(Clone)]
pub(crate) struct Proposer {
    raft: Raft<TypeConfig, StateMachine>,
    view: Arc<ClusterView>,
    health: HealthTracker,
    /// Capacity for in-flight commands, one permit per byte.
    in_flight: Arc<Semaphore>,
    in_flight_capacity: u32,
    /// Maximum command size, in bytes.
    max_command_bytes: usize,
    /// Capacity for queued commands, one permit per byte.
    queue: Arc<Semaphore>,
    queue_capacity: u32,
    /// Highest apply version that this server supports.
    apply_version: u32,
    pub(crate) time: Arc<LogClock>,
}

impl Proposer {
    pub(crate) fn new(
        raft: Raft<TypeConfig, StateMachine>,
        view: Arc<ClusterView>,
        health: HealthTracker,
        options: &Options,
    ) -> Self {
        let Options { max_in_flight_bytes, max_queued_bytes, .. } = *options;
        let time = Arc::clone(&view.time);
        Self {
            raft,
            view,
            health,
            in_flight: Arc::new(Semaphore::new(max_in_flight_bytes as usize)),
            in_flight_capacity: max_in_flight_bytes,
            max_command_bytes: options.max_command_bytes,
            queue: Arc::new(Semaphore::new(max_queued_bytes as usize)),
            queue_capacity: max_queued_bytes,
            apply_version: options.apply_version,
            time,
        }
    }

    pub(crate) async fn propose(
        &self,
        request_id: RequestId,
        command: &Command,
        first_attempt_index: Option<u64>,
        accessor: Option<Str>,
    ) -> Result<Reply, ProposeError> {
        let current = self.view.publisher.version().store.apply_version();
        // Check `RaiseApplyVersion` against this server's highest supported version, because
        // applying a higher version would stop this server.
        let (required, current) = match *command {
            Command::RaiseApplyVersion { version } => (version, self.apply_version),
            _ => (command.since(), current),
        };
        if required > current {
            let remedy = version_limit::remedy(&self.view, required);
            return Err(ProposeError::TooNew {
                command: command.name(),
                required,
                current,
                remedy,
            });
        }
        let (now, wall_clock) = self.time_of(command);
        let annotations = Annotations { wall_clock, first_attempt_index, accessor };
        let bytes = command.encode_entry(FORMAT, now, request_id, annotations.clone())?;
        let size = bytes.len();
        if size > self.max_command_bytes {
            return Err(ProposeError::TooLarge { size, limit: self.max_command_bytes });
        }
        if let Some(reason) = self.health.rejection_reason() {
            return Err(ProposeError::Failed { reason });
        }
        let permit = self.acquire(size).await?;
        let write = EncodedCommand::new(bytes.into());
        let in_flight = self.in_flight_capacity as usize - self.in_flight.available_permits();
        let has_room = in_flight <= MAX_DECODED_BYTES;
        let decoded = if command.round_trips() {
            has_room.then(|| {
                let envelope =
                    Envelope { format: FORMAT, now, request_id, command: command.clone() };
                Arc::new(DecodedCommand(Box::new((envelope, annotations))))
            })
        } else {
            // Decode before writing, because an unreadable entry would stop every server.
            let decoded = write.decode().map_err(|_| ProposeError::Unreadable)?;
            has_room.then_some(decoded)
        };
        // The command holds its permit until it is resolved, even if the caller is cancelled.
        let attempt = rt::SpawnOnDrop::new(self.clone().write_with_retry(write, decoded, permit));
        tokio::select! {
            biased;
            result = attempt => result,
            reason = self.health.wait_for_rejection() => Err(ProposeError::Unconfirmed { reason }),
            error = self.wait_for_failure() => Err(error),
        }
    }

    /// Like [`Self::wait_for_quorum_loss`], but first lets committed entries be applied and then
    /// waits again. The proposal may be among those entries, and applying a restore can exceed any
    /// timeout.
    async fn wait_for_failure(&self) -> ProposeError {
        loop {
            let error = self.wait_for_quorum_loss().await;
            let committed = self.raft.data_metrics().borrow_watched().local_committed;
            let committed = committed.map_or(0, |id| id.index);
            if matches!(error, ProposeError::Stopped)
                || committed <= self.view.publisher.applied_index()
            {
                return error;
            }
            Box::pin(self.view.publisher.wait_applied(committed)).await;
        }
    }

    /// Resolves once a proposal should stop waiting for other servers: this server has lacked the
    /// lease for a lease period, or a quorum responds but does not commit.
    async fn wait_for_quorum_loss(&self) -> ProposeError {
        // A sole voter waits only for its own disk, and needs no timer.
        if self.view.is_sole_voter() {
            return std::future::pending().await;
        }
        let timers = self.view.timers;
        let mut leadership = self.view.leadership.clone();
        let lost = async {
            while leadership.wait_for(|now| !now.is_leader).await.is_ok() {
                let regained = leadership.wait_for(|now| now.is_leader);
                if rt::timeout_at(rt::now() + timers.lease(), regained).await.is_err() {
                    return ProposeError::NoLeader;
                }
            }
            ProposeError::Stopped
        };
        let lost = Box::pin(rt::timeout_at(rt::now() + timers.commit_timeout(), lost)).await;
        lost.unwrap_or_else(|_| {
            let reason = if state::restore::has_staged_restore(&self.view.publisher.version().store) {
                "the servers are busy with a snapshot restore, and a quorum did not store it in time"
            } else {
                "a quorum of servers did not store it in time; check their disks"
            };
            ProposeError::Unconfirmed { reason: reason.into() }
        })
    }

    /// Acquires in-flight capacity for `size` bytes. Waits in the queue if none is available, and
    /// fails if the queue is also full.
    async fn acquire(&self, size: usize) -> Result<OwnedSemaphorePermit, ProposeError> {
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        let permits = size.min(self.in_flight_capacity);
        if let Ok(permit) = self.in_flight.clone().try_acquire_many_owned(permits) {
            return Ok(permit);
        }
        let queue_permit = self.queue.clone().try_acquire_many_owned(size.max(MIN_QUEUED_BYTES));
        let queue_permit =
            queue_permit.map_err(|_| ProposeError::Busy { limit: self.queue_capacity })?;
        let permit = tokio::select! {
            biased;
            permit = self.in_flight.clone().acquire_many_owned(permits) => permit,
            reason = self.health.wait_for_rejection() => return Err(ProposeError::Failed { reason }),
            error = self.wait_for_failure() => return Err(error),
        };
        drop(queue_permit);
        permit.map_err(|_| ProposeError::Stopped)
    }

    /// Returns the current log time and wall time, in milliseconds. The wall time is `None` if it
    /// equals the log time, or if the cluster's apply version predates `WALL_CLOCK_VERSION`.
    pub(crate) fn now(&self) -> (u64, Option<u64>) {
        let store = self.view.publisher.version().store.clone();
        if store.apply_version() >= RUNNING_TIME_VERSION {
            self.time.resume(store.now());
        }
        let (now, wall) = self.time.now(store.now());
        (now, (wall != now && store.apply_version() >= WALL_CLOCK_VERSION).then_some(wall))
    }

    /// Like [`Self::now`], but a command that sets a deadline is dated like certificates. The time
    /// that a majority has passed can be that of one slow clock, which would shorten a denial.
    pub(crate) fn time_of(&self, command: &Command) -> (u64, Option<u64>) {
        let (now, passed) = self.now();
        let sets_deadline = matches!(
            command,
            Command::Removal(RemovalChange::Remove(_))
                | Command::CaReplace { .. }
                | Command::PeeringTermsPut { .. }
        );
        if !sets_deadline
            || self.view.publisher.version().store.apply_version() < WALL_CLOCK_VERSION
        {
            return (now, passed);
        }
        (now, u64::try_from(self.time.clock.cluster_time().estimate.0 / 1_000_000).ok())
    }

    /// Retries until the command is applied or rejected. Retries are safe because the store
    /// deduplicates by request ID.
    async fn write_with_retry(
        self,
        mut write: EncodedCommand,
        decoded: Option<Arc<DecodedCommand>>,
        permit: OwnedSemaphorePermit,
    ) -> Result<Reply, ProposeError> {
        if let Some(decoded) = &decoded {
            write.attach(decoded);
        }
        let deadline = rt::now() + LEADER_TIMEOUT;
        let mut was_discarded = false;
        let result = loop {
            let error = match self.raft.client_write(write.clone()).await {
                Ok(written) => match written.data {
                    Outcome::Reply(reply) => break Ok(reply),
                    Outcome::ReplyEvicted => break Err(ProposeError::ReplyEvicted),
                    // Unreachable: applying a command always produces a reply.
                    Outcome::NoReply => break Err(ProposeError::Stopped),
                },
                Err(error) => error,
            };
            was_discarded |=
                matches!(error, RaftError::APIError(ClientWriteError::LogEntryDiscarded(_)));
            if let Err(error) = self.check_retryable(error, deadline) {
                break Err(if was_discarded { into_unconfirmed(error) } else { error });
            }
            rt::sleep_until(rt::now() + RETRY_INTERVAL).await;
        };
        drop(decoded);
        drop(permit);
        result
    }

    fn check_retryable(
        &self,
        error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        match error {
            RaftError::APIError(
                ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to),
            ) => self.handle_redirect(to, deadline),
            RaftError::APIError(other) => {
                Err(ProposeError::Failed { reason: other.to_string().into() })
            }
            RaftError::Fatal(fatal) => Err(self.fatal_error(&fatal)),
        }
    }

    /// Handles Raft's request to forward a write to the leader. Fails with `NotLeader` if another
    /// server is the leader. Right after an election, the leader may be unknown or may be this
    /// server. In that case this returns `Ok` until `deadline`, so that the write is retried.
    fn handle_redirect(
        &self,
        to: ForwardToLeader<TypeConfig>,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        let local_id = Some(*self.raft.node_id());
        match to.leader_node {
            Some(leader) if to.leader_id != local_id => {
                Err(ProposeError::NotLeader { leader: leader.address })
            }
            _ if rt::now() < deadline => Ok(()),
            _ => Err(ProposeError::NoLeader),
        }
    }

    fn fatal_error(&self, fatal: &Fatal<TypeConfig>) -> ProposeError {
        match (self.health.fatal_reason(), fatal) {
            (Some(reason), _) => ProposeError::Unconfirmed { reason },
            (None, Fatal::Stopped) => ProposeError::Stopped,
            (None, fatal) => {
                let reason = format!("Raft failed: {fatal}; restart the agent");
                self.health.set_failed(&reason);
                ProposeError::Unconfirmed { reason: reason.into() }
            }
        }
    }
}

/// Converts an error that claims nothing was written into `Unconfirmed`. Used when this server has
/// discarded the entry, because the entry may already have been replicated and another leader could
/// still commit it.
fn into_unconfirmed(error: ProposeError) -> ProposeError {
    match error {
        ProposeError::NotLeader { .. } | ProposeError::Failed { .. } => {
            ProposeError::Unconfirmed { reason: error.to_string().into() }
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirect_after_discarded_entry_leaves_outcome_unknown() {
        let error = into_unconfirmed(ProposeError::NotLeader { leader: "10.0.0.1:8300".into() });
        let ProposeError::Unconfirmed { reason } = error else { panic!("{error:?}") };
        assert!(reason.contains("10.0.0.1:8300"), "{reason}");
    }
}
