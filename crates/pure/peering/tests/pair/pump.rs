//! Model of the server's stream pump, which drives a link one event at a time.

use std::collections::VecDeque;

use model::Str;
use peering::{
    ExportsChanged, ImportStep, ImportWriter, ImportWriterOptions, Link, WriteAttempt, WriteError,
};
use state::{Reply, Store};

/// Control message from the server to a running stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    Delete,
    Replaced,
}

/// Outcome of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    Done,
    Replaced,
    Broken { code: i32, message: String },
}

impl StreamEnd {
    pub(crate) fn broken(code: i32, message: &str) -> Self {
        Self::Broken { code, message: message.to_owned() }
    }
}

/// Driver for one side of a running replication stream.
pub(crate) struct Pump {
    pub(crate) link: Link,
    pub(crate) id: Str,
    pub(crate) epoch: u64,
    /// Number of the dial loop that opened this stream, or `None` on an acceptor.
    pub(crate) dialed_by: Option<u32>,
    pub(crate) writer: ImportWriter,
    /// `true` while the pump waits for the peering's termination to be committed.
    pub(crate) terminating: bool,
    pub(crate) peer_open: bool,
    pub(crate) may_send: bool,
    pub(crate) control: VecDeque<Control>,
    /// Pending change notifications with their delivery times.
    pub(crate) changes: VecDeque<(u64, ExportsChanged)>,
    /// `true` if the notification queue overflowed, so all exports must be re-read.
    pub(crate) lagged: bool,
}

impl Pump {
    /// Creates a pump. `names` holds the local name of the peer and the partition.
    pub(crate) fn new(
        link: Link,
        id: Str,
        names: (Str, Str),
        epoch: u64,
        dialed_by: Option<u32>,
    ) -> Self {
        let (peer_name, partition) = names;
        let options = ImportWriterOptions {
            id: id.clone(),
            epoch,
            partition,
            peer_name,
            // About two instances, so that many updates are staged.
            max_entry_bytes: 3_000,
            check_roots: |_| Ok(()),
        };
        Self {
            link,
            id,
            epoch,
            dialed_by,
            writer: ImportWriter::new(options),
            terminating: false,
            peer_open: true,
            may_send: true,
            control: VecDeque::new(),
            changes: VecDeque::new(),
            lagged: false,
        }
    }

    pub(crate) fn queue_change(&mut self, change: ExportsChanged, now: u64) {
        // Notifications are delayed, and their queue is bounded.
        if self.changes.len() >= 12 {
            self.changes.clear();
            self.lagged = true;
        }
        self.changes.push_back((now + 2, change));
    }

    /// Processes all available steps of the import writer. Returns the next command to commit, if
    /// any, and a flag that is `true` if any step was processed.
    pub(crate) fn drain_import_steps(
        &mut self,
        store: &Store,
        now: u64,
    ) -> Result<(Option<WriteAttempt>, bool), StreamEnd> {
        let (mut command, mut progressed) = (None, false);
        while let Some(step) = self.writer.next_step(store, now) {
            progressed = true;
            match step {
                ImportStep::Write(attempt) => command = Some(*attempt),
                ImportStep::Notify(event) => self.link.handle(event, now),
                ImportStep::End { code, message } => {
                    return Err(StreamEnd::broken(code.number(), &message));
                }
            }
        }
        Ok((command, progressed))
    }

    /// Reports the result of the last command; `None` means that no reply arrived.
    pub(crate) fn on_write_result(&mut self, reply: Option<&Reply>, store: &Store) {
        let result = match reply {
            None => Err(WriteError::Transient("no quorum".to_owned())),
            Some(reply) => reply.clone().into_result().map_err(Into::into),
        };
        self.writer.on_write_result(result, store);
    }

    /// Returns `true` if the stream has no work apart from heartbeats.
    pub(crate) fn is_idle(&self) -> bool {
        let status = self.link.status();
        !status.importing
            && !self.terminating
            && self.control.is_empty()
            && self.changes.is_empty()
            && !self.lagged
            && status.unsent == 0
            && status.unacknowledged == 0
    }
}
