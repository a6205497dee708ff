//! What the server does around a link: a model of its pump, one event at a time.

use std::collections::VecDeque;

use model::Str;
use peering::{ExportsChanged, ImportStep, ImportWriter, ImportWriterOptions, Link, WriteError};
use state::{Command, Reply, Store};

/// Something that the server tells a running stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Control {
    Delete,
    Replaced,
}

/// How a stream ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum End {
    Done,
    Replaced,
    Broken { code: i32, message: String },
}

impl End {
    pub(crate) fn broken(code: i32, message: &str) -> Self {
        Self::Broken { code, message: message.to_owned() }
    }
}

/// One running stream at one side.
pub(crate) struct Pump {
    pub(crate) link: Link,
    pub(crate) id: Str,
    pub(crate) epoch: u64,
    /// Number of the dial loop, at a dialer.
    pub(crate) dialed_by: Option<u32>,
    pub(crate) writer: ImportWriter,
    /// Waits for the commit of a termination, and does nothing else.
    pub(crate) terminating: bool,
    pub(crate) peer_open: bool,
    pub(crate) may_send: bool,
    pub(crate) control: VecDeque<Control>,
    /// Changes that are told, and when.
    pub(crate) changes: VecDeque<(u64, ExportsChanged)>,
    /// The changes fell behind: everything is to be looked at again.
    pub(crate) lagged: bool,
}

impl Pump {
    /// `names` are this side's name for the peer, and its partition.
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

    pub(crate) fn changed(&mut self, change: ExportsChanged, now: u64) {
        // The telling takes some time, and a queue of changes has an end.
        if self.changes.len() >= 12 {
            self.changes.clear();
            self.lagged = true;
        }
        self.changes.push_back((now + 2, change));
    }

    /// Takes the writer's steps: the command to commit next, and whether there was any step.
    pub(crate) fn import(
        &mut self,
        store: &Store,
        now: u64,
    ) -> Result<(Option<Command>, bool), End> {
        let (mut command, mut moved) = (None, false);
        while let Some(step) = self.writer.next_step(store) {
            moved = true;
            match step {
                ImportStep::Write(attempt) => command = Some(attempt.command),
                ImportStep::Tell(event) => self.link.handle(event, now),
                ImportStep::End { code, message } => {
                    return Err(End::broken(code.number(), &message));
                }
            }
        }
        Ok((command, moved))
    }

    /// The last command was answered, or was not.
    pub(crate) fn written(&mut self, reply: Option<&Reply>, store: &Store) {
        let result = match reply {
            None => Err(WriteError::Unable("no quorum".to_owned())),
            Some(Reply::Refused(refusal)) => Err(refusal.clone().into()),
            Some(_) => Ok(()),
        };
        self.writer.written(result, store);
    }

    /// Whether nothing is left to do but to live on.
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
