//! Proposing: a command gets the leader's time, waits for room, and goes to Raft until it is
//! decided.

use std::{sync::Arc, time::Duration};

use openraft::{
    Raft,
    errors::{ClientWriteError, Fatal, ForwardToLeader, RaftError},
};
use state::{Command, Envelope, FORMAT, Reply, RequestId, WALL_CLOCK};

use crate::{
    error::ProposeError,
    failure::Failure,
    leader_time::LeaderTime,
    machine::Machine,
    options::Options,
    rt::{
        self, Instant,
        channel::{OwnedSemaphorePermit, Semaphore},
    },
    types::{Outcome, TypeConfig, Write},
};

/// Size of the largest encoded command, in bytes, unless the options say otherwise: the largest
/// value of a key (512 KiB), and [room for the rest](ROOM_BESIDE_VALUE).
pub const MAX_COMMAND_BYTES: usize = (512 << 10) + ROOM_BESIDE_VALUE;
/// Number of bytes that a command may have beside the value of a key.
pub const ROOM_BESIDE_VALUE: usize = 64 << 10;

/// Number of bytes for which a waiting proposal counts at least. Even a short one takes memory for
/// its task and its channel. With 64 MiB, at most 65,536 proposals wait.
const LEAST_WAITING_BYTES: u32 = 1 << 10;

/// How long a proposal waits for somebody to lead.
const LEADER_WAIT: Duration = Duration::from_secs(2);
/// Pause between two attempts during that time.
const RETRY_AFTER: Duration = Duration::from_millis(5);

/// The state that all proposals share.
#[derive(Clone)]
pub(crate) struct Proposer {
    raft: Raft<TypeConfig, Machine>,
    machine: Machine,
    failure: Failure,
    /// Room for commands under way: one permit a byte.
    room: Arc<Semaphore>,
    capacity: u32,
    /// Size of the largest command, in bytes.
    largest: usize,
    /// Room for commands that wait to begin: one permit a byte.
    line: Arc<Semaphore>,
    line_capacity: u32,
    /// The newest version of commands that this server knows.
    apply_version: u32,
    pub(crate) time: Arc<LeaderTime>,
}

impl Proposer {
    pub(crate) fn new(
        raft: Raft<TypeConfig, Machine>,
        machine: Machine,
        failure: Failure,
        options: &Options,
    ) -> Self {
        let Options { in_flight_bytes, waiting_bytes, .. } = *options;
        Self {
            raft,
            machine,
            failure,
            room: Arc::new(Semaphore::new(in_flight_bytes as usize)),
            capacity: in_flight_bytes,
            largest: options.max_command_bytes,
            line: Arc::new(Semaphore::new(waiting_bytes as usize)),
            line_capacity: waiting_bytes,
            apply_version: options.apply_version,
            time: Arc::new(LeaderTime::start()),
        }
    }

    pub(crate) async fn propose(
        &self,
        request_id: RequestId,
        command: Command,
    ) -> Result<Reply, ProposeError> {
        let agreed = self.machine.publisher().version().store.apply_version();
        // A server must not agree on newer commands than it knows itself, or it would stop.
        let (needs, agreed) = match command {
            Command::RaiseApplyVersion { version } => (version, self.apply_version),
            _ => (command.since(), agreed),
        };
        check_version(needs, command.name(), agreed)?;
        let (now, wall_clock) = self.now();
        let envelope = Envelope { format: FORMAT, now, request_id, command };
        let bytes = envelope.encode_with_wall_clock(wall_clock)?;
        let size = bytes.len();
        if size > self.largest {
            return Err(ProposeError::TooLarge { size, limit: self.largest });
        }
        if let Some(reason) = self.failure.refusal() {
            return Err(ProposeError::Failed { reason });
        }
        let room = self.room_for(size).await?;
        // The command takes room until it is decided, even if the caller has gone.
        let attempt = rt::Uncancelled::new(self.clone().write(Write(bytes.into()), room));
        tokio::select! {
            biased;
            result = attempt => result,
            reason = self.failure.refuses() => Err(ProposeError::Unconfirmed { reason }),
        }
    }

    /// Takes room for `size` bytes. If there is none, waits in line, unless the line is full as
    /// well.
    async fn room_for(&self, size: usize) -> Result<OwnedSemaphorePermit, ProposeError> {
        let size = u32::try_from(size).unwrap_or(u32::MAX);
        let wanted = size.min(self.capacity);
        if let Ok(room) = self.room.clone().try_acquire_many_owned(wanted) {
            return Ok(room);
        }
        let place = self.line.clone().try_acquire_many_owned(size.max(LEAST_WAITING_BYTES));
        let place = place.map_err(|_| ProposeError::Busy { limit: self.line_capacity })?;
        let room = tokio::select! {
            biased;
            room = self.room.clone().acquire_many_owned(wanted) => room,
            reason = self.failure.refuses() => return Err(ProposeError::Failed { reason }),
        };
        drop(place);
        room.map_err(|_| ProposeError::Stopped)
    }

    /// The log time, and the wall time if it differs and every server can apply it.
    pub(crate) fn now(&self) -> (u64, Option<u64>) {
        let store = self.machine.publisher().version().store.clone();
        let (now, wall) = self.time.now(store.now());
        (now, (wall != now && store.apply_version() >= WALL_CLOCK).then_some(wall))
    }

    /// Tries until the command is applied or refused. Trying again is safe, because the store knows
    /// the request id.
    async fn write(self, write: Write, room: OwnedSemaphorePermit) -> Result<Reply, ProposeError> {
        let deadline = rt::now() + LEADER_WAIT;
        let result = loop {
            let error = match self.raft.client_write(write.clone()).await {
                Ok(written) => match written.data {
                    Outcome::Reply(reply) => break Ok(reply),
                    // Cannot happen: a command is always answered with its reply.
                    Outcome::Nothing => break Err(ProposeError::Stopped),
                },
                Err(error) => error,
            };
            if let Err(refused) = self.may_retry(error, deadline) {
                break Err(refused);
            }
            rt::sleep_until(rt::now() + RETRY_AFTER).await;
        };
        drop(room);
        result
    }

    fn may_retry(
        &self,
        error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        match error {
            RaftError::APIError(
                ClientWriteError::ForwardToLeader(to) | ClientWriteError::LogEntryDiscarded(to),
            ) => self.forwarded(to, deadline),
            RaftError::APIError(other) => {
                Err(ProposeError::Failed { reason: other.to_string().into() })
            }
            RaftError::Fatal(fatal) => Err(self.ended(&fatal)),
        }
    }

    /// A new leader may still name nobody or itself as the leader. Then the write is tried again
    /// until the deadline.
    fn forwarded(
        &self,
        to: ForwardToLeader<TypeConfig>,
        deadline: Instant,
    ) -> Result<(), ProposeError> {
        let own = Some(*self.raft.node_id());
        match to.leader_node {
            Some(leader) if to.leader_id != own => {
                Err(ProposeError::NotLeader { leader: leader.addr })
            }
            _ if rt::now() < deadline => Ok(()),
            _ => Err(ProposeError::NoLeader),
        }
    }

    fn ended(&self, fatal: &Fatal<TypeConfig>) -> ProposeError {
        match (self.failure.get(), fatal) {
            (Some(reason), _) => ProposeError::Unconfirmed { reason },
            (None, Fatal::Stopped) => ProposeError::Stopped,
            (None, fatal) => {
                let reason = format!("consensus has failed: {fatal}; start the agent anew");
                self.failure.set(&reason);
                ProposeError::Unconfirmed { reason: reason.into() }
            }
        }
    }
}

/// Refuses a command that some server of the cluster does not know yet.
const fn check_version(needs: u32, command: &'static str, agreed: u32) -> Result<(), ProposeError> {
    if needs > agreed {
        return Err(ProposeError::TooNew { command, needs, agreed });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_not_every_server_knows_is_refused_in_one_line() {
        assert!(check_version(2, "KvPut", 2).is_ok());
        let error = check_version(3, "KvPut", 2).unwrap_err().to_string();
        assert_eq!(
            error,
            "KvPut needs servers that know commands of version 3, the cluster agreed on version 2; start the newer release on every server"
        );
    }
}
