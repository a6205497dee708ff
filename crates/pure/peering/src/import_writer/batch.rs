//! The commands that together complete one or more import requests.

use std::collections::{BTreeSet, VecDeque};

use state::{Command, imports::Withheld};

use crate::{ImportRequest, Ticket, import::qualified_name};

/// An import request that has not been planned yet.
#[derive(Debug)]
pub(super) struct QueuedRequest {
    pub(super) ticket: Ticket,
    pub(super) request: ImportRequest,
    /// Approximate size of a service in the log, or zero for any other request.
    pub(super) bytes: usize,
    /// Time of arrival on the link's clock, in milliseconds.
    pub(super) received_at: u64,
}

/// A plan for the requests at the front of the queue. They stay queued until it is written, so
/// dropping a batch causes them to be planned again.
#[derive(Debug)]
pub(super) struct Batch {
    /// One element for each request that the batch completes: the instances that exceed the quota.
    pub(super) withheld: Vec<Option<Withheld>>,
    /// Unwritten commands, in order.
    pub(super) commands: VecDeque<Command>,
    /// `true` once a command that changes the catalog was started.
    pub(super) is_publishing: bool,
}

impl Batch {
    /// Creates a batch that completes `requests` requests in full.
    pub(super) fn new(requests: usize, commands: impl IntoIterator<Item = Command>) -> Self {
        Self {
            withheld: vec![None; requests],
            commands: commands.into_iter().collect(),
            is_publishing: false,
        }
    }

    pub(super) fn is_staging(&self) -> bool {
        matches!(self.commands.front(), Some(Command::StageImported { .. }))
    }

    /// Gives the next command the sequence number after `last`, if it is a patch or a staged part.
    pub(super) fn number_next(&mut self, last: &mut u64) {
        if let Some(
            Command::StageImported { sequence, .. } | Command::PatchImported { sequence, .. },
        ) = self.commands.front_mut()
        {
            *last += 1;
            *sequence = *last;
        }
    }
}

/// Counts the services and deltas at the front of `queue` that together have at most `max_bytes`.
/// The first is included whatever its size. With `distinct`, a repeated service ends the count.
pub(super) fn count_leading(
    queue: &VecDeque<QueuedRequest>,
    max_bytes: usize,
    distinct: bool,
) -> usize {
    let mut bytes = 0;
    let mut names = BTreeSet::new();
    let leading = queue.iter().enumerate().take_while(|(position, queued)| {
        let Some(service) = queued.request.upserts() else { return false };
        bytes += queued.bytes;
        (*position == 0 || bytes <= max_bytes)
            && (!distinct || names.insert(qualified_name(service).case_folded()))
    });
    leading.count()
}

/// Moves the requests of at most `max_bytes` to the front of `queue`. A request never overtakes an
/// update of a service that it changes or removes.
pub(super) fn prioritize_small(queue: &mut VecDeque<QueuedRequest>, max_bytes: usize) {
    let queue = queue.make_contiguous();
    let mut passed = BTreeSet::new();
    let mut moved = 0;
    for position in 0..queue.len() {
        let QueuedRequest { request, bytes, .. } = &queue[position];
        if let Some(name) = request.upserts().map(|service| qualified_name(service).case_folded())
            && (*bytes > max_bytes || passed.contains(&name))
        {
            passed.insert(name);
            continue;
        }
        match request {
            ImportRequest::List(list) if passed.iter().any(|name| !list.retains(name)) => return,
            ImportRequest::Unchanged(..) | ImportRequest::RemoveProxies(_) => return,
            _ => {}
        }
        queue[moved..=position].rotate_right(1);
        moved += 1;
    }
}
