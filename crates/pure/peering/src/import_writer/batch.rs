//! The commands that together complete one or more import requests.

use std::collections::VecDeque;

use state::{Command, ImportedService, imports::Withheld};

use crate::{ImportRequest, Ticket};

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
}

impl Batch {
    /// Creates a batch that completes `requests` requests in full.
    pub(super) fn new(requests: usize, commands: impl IntoIterator<Item = Command>) -> Self {
        Self { withheld: vec![None; requests], commands: commands.into_iter().collect() }
    }
}

/// Iterates over the services at the front of `queue` that together have at most `max_bytes`. The
/// first service is included whatever its size.
pub(super) fn leading_services(
    queue: &VecDeque<QueuedRequest>,
    max_bytes: usize,
) -> impl Iterator<Item = &ImportedService> {
    let mut bytes = 0;
    queue.iter().enumerate().map_while(move |(position, queued)| {
        let ImportRequest::Service(service) = &queued.request else { return None };
        bytes += queued.bytes;
        (position == 0 || bytes <= max_bytes).then_some(service)
    })
}
