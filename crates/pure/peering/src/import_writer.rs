//! What of a peer's data is written next, and what follows from each attempt.
//!
//! ```text
//!   what the link wants written ─ take ─────▶ ImportWriter ─ next_step ─▶ commit this command,
//!   how the last command fared ── written ──▶                             tell the link, or
//!                                                                         end the stream
//! ```
//!
//! One command is on its way at a time: a peer's resources are written in its order. What is
//! written for a resource is decided by the files below: [`batch`] packs services into entries,
//! [`list`] removes what a list does not name, [`narrowing`] leaves out what has not changed.
//! [`rival`] finds roots that are to speak for another cluster, which are refused.

mod batch;
mod entries;
mod list;
mod narrowing;
mod removals;
mod rival;

use std::collections::VecDeque;

use model::Str;
use state::{Command, Refusal, Store};

use crate::import::qualified_name;
use crate::pruning::Pruning;
use crate::write_attempt::ATTEMPT_WAITS_MS;
use crate::{Code, Event, ImportRequest, Ticket, WriteAttempt, WriteError};

use narrowing::Narrowing;

/// Whose data are written, and for which stream.
#[derive(Clone, Debug)]
pub struct ImportWriterOptions {
    /// Our id of the peering.
    pub id: Str,
    /// The epoch of the stream's imports: the store refuses those of an earlier stream.
    pub epoch: u64,
    /// The partition of the peering.
    pub partition: Str,
    /// Our name for the peer.
    pub peer_name: Str,
    /// Whether a peer's roots can be used; the text says why not.
    pub check_roots: fn(&[String]) -> Result<(), String>,
}

/// Something that the caller must do.
#[derive(Clone, Debug)]
pub enum ImportStep {
    /// Commit this, and report with [`ImportWriter::written`].
    Write(Box<WriteAttempt>),
    /// Hand this to the link.
    Tell(Event),
    /// End the stream; the next one brings everything anew.
    End {
        /// The status code.
        code: Code,
        /// The status text.
        message: String,
    },
}

/// Writes what comes on one stream; see the module.
#[derive(Debug)]
pub struct ImportWriter {
    options: ImportWriterOptions,
    /// What the link wants written, in its order.
    requests: VecDeque<(Ticket, ImportRequest)>,
    /// What was made of the first requests. There are several only after a batch was taken apart.
    batches: VecDeque<Batch>,
    /// The first command of the first batch is on its way.
    is_writing: bool,
    /// Failed attempts to write it, one after the other.
    failures: usize,
    narrowing: Narrowing,
    pruning: Pruning,
    /// What follows from the last outcomes, and was not asked for yet.
    steps: VecDeque<ImportStep>,
}

/// Commands that together fulfil some tickets.
#[derive(Debug)]
struct Batch {
    tickets: Vec<Ticket>,
    commands: VecDeque<Planned>,
}

/// A command, and a shorter one with the same effect if there is one. That is tried first.
#[derive(Debug)]
struct Planned {
    narrowed: Option<Command>,
    whole: Command,
}

impl ImportWriter {
    /// For a stream that begins.
    pub fn new(options: ImportWriterOptions) -> Self {
        let narrowing = Narrowing::new(&options.partition, &options.peer_name);
        Self {
            options,
            requests: VecDeque::new(),
            batches: VecDeque::new(),
            is_writing: false,
            failures: 0,
            narrowing,
            pruning: Pruning::default(),
            steps: VecDeque::new(),
        }
    }

    /// Takes what the link wants written. Roots that cannot be used are refused: stored, they would
    /// lock the next dial out.
    pub fn take(&mut self, ticket: Ticket, request: ImportRequest) {
        if let ImportRequest::TrustBundle(bundle) = &request
            && let Err(error) = (self.options.check_roots)(&bundle.root_pems)
        {
            return self.tell(ticket, Err(error));
        }
        self.requests.push_back((ticket, request));
    }

    /// The next thing to do; `None` while a command is on its way or nothing waits. `store` is the
    /// newest version.
    pub fn next_step(&mut self, store: &Store) -> Option<ImportStep> {
        loop {
            if let Some(step) = self.steps.pop_front() {
                return Some(step);
            }
            if self.is_writing {
                return None;
            }
            if self.batches.is_empty() {
                if self.refuse_rival(store) {
                    continue;
                }
                let batch = self.plan(store)?;
                self.batches.push_back(batch);
            }
            if let Some(planned) = self.batches.front()?.commands.front() {
                let command = planned.narrowed.as_ref().unwrap_or(&planned.whole);
                self.is_writing = true;
                let attempt = WriteAttempt::after(self.failures, command.clone());
                return Some(ImportStep::Write(Box::new(attempt)));
            }
            // All of it is written, or there was nothing to write.
            self.settle(&Ok(()));
        }
    }

    /// Takes the outcome of the last [`ImportStep::Write`]. `store` is the newest version.
    pub fn written(&mut self, result: Result<(), WriteError>, store: &Store) {
        self.is_writing = false;
        let failures = std::mem::take(&mut self.failures);
        let Some(batch) = self.batches.front_mut() else { return };
        match result {
            Ok(()) => {
                batch.commands.pop_front();
            }
            // The peer sends a resource only once: what may work a little later is tried again
            // before the stream is given up.
            Err(WriteError::Unable(_)) if failures + 1 < ATTEMPT_WAITS_MS.len() => {
                self.failures = failures + 1;
            }
            Err(WriteError::Unable(message)) => self.end(Code::Unavailable, message),
            Err(WriteError::Refused(Refusal::StaleEpoch | Refusal::UnknownPeering(_))) => {
                self.outdated(store);
            }
            // What a narrowed command replaces still counts in the peer's budget: the whole service
            // may fit where it did not.
            Err(WriteError::Refused(Refusal::PeerTooLarge { .. })) if batch.is_narrowed() => {
                batch.widen();
            }
            Err(WriteError::Refused(Refusal::PeerTooLarge { .. })) if batch.tickets.len() > 1 => {
                self.take_apart();
            }
            // Our rules would refuse it again: the peer is told, and sends it when it changes.
            Err(refused @ (WriteError::Refused(_) | WriteError::TooLarge(_))) => {
                self.settle(&Err(refused.to_string()));
            }
        }
    }

    /// Refuses the next request if its roots are to speak for a cluster that is somebody else.
    fn refuse_rival(&mut self, store: &Store) -> bool {
        let Some((ticket, ImportRequest::TrustBundle(bundle))) = self.requests.front() else {
            return false;
        };
        let Some(rival) = rival::rival(bundle, &self.options.id, store) else { return false };
        let ticket = *ticket;
        self.requests.pop_front();
        self.tell(ticket, Err(rival.to_string()));
        true
    }

    /// Makes commands of the next requests, as `store` needs them.
    fn plan(&mut self, store: &Store) -> Option<Batch> {
        let (ticket, request) = self.requests.pop_front()?;
        let (id, epoch) = (self.options.id.clone(), self.options.epoch);
        let mut tickets = vec![ticket];
        let commands = match request {
            ImportRequest::Service(first) => {
                let entries = batch::next_entries(first, &mut self.requests, &mut tickets);
                for service in entries.iter().flatten() {
                    self.pruning.hold(&qualified_name(service).folded());
                }
                let command =
                    |services| Command::ReplaceImported { id: id.clone(), epoch, services };
                entries.into_iter().map(command).collect()
            }
            ImportRequest::List(list) => {
                list::without_unlisted(&list, &mut self.pruning, store, &self.options)
            }
            ImportRequest::Unproxied(names) => list::without_proxies(&names, store, &self.options),
            ImportRequest::TrustBundle(bundle) => {
                vec![Command::TrustBundlePut { id, epoch, bundle }]
            }
            ImportRequest::ServerAddresses(addresses) => {
                vec![Command::PeeringAddresses { id, epoch, addresses }]
            }
        };
        let commands = commands
            .into_iter()
            .map(|whole| Planned { narrowed: self.narrowing.narrowed(&whole, store), whole })
            .collect();
        Some(Batch { tickets, commands })
    }

    /// The first batch is decided: the link hears of each of its tickets.
    fn settle(&mut self, result: &Result<(), String>) {
        let Some(batch) = self.batches.pop_front() else { return };
        if result.is_err() {
            self.forget_what_is_stored();
        }
        for ticket in batch.tickets {
            self.tell(ticket, result.clone());
        }
    }

    /// One service of several is more than the peer may still have here; the others must not suffer
    /// for it. Each becomes a batch of its own.
    fn take_apart(&mut self) {
        self.forget_what_is_stored();
        let Some(Batch { tickets, commands }) = self.batches.pop_front() else { return };
        let services = commands.into_iter().flat_map(|planned| single_services(planned.whole));
        self.batches = tickets
            .into_iter()
            .zip(services)
            .map(|(ticket, whole)| Batch {
                tickets: vec![ticket],
                commands: [Planned { narrowed: None, whole }].into(),
            })
            .collect();
    }

    /// The store takes nothing of this stream any more: its peering was deleted, or another stream
    /// has its place.
    fn outdated(&mut self, store: &Store) {
        let row = store.peering_with_id(&self.options.id);
        if row.is_some_and(|row| row.peering.state.is_live()) {
            return self.end(Code::Aborted, "another stream took this one's place".to_owned());
        }
        self.clear();
        self.steps.push_back(ImportStep::Tell(Event::LocalDelete));
    }

    fn end(&mut self, code: Code, message: String) {
        self.clear();
        self.steps.push_back(ImportStep::End { code, message });
    }

    fn clear(&mut self) {
        self.requests.clear();
        self.batches.clear();
    }

    /// Narrowing and pruning build on what was written before. After a failure nobody knows that
    /// here: every service is written as a whole once more, and the next list is compared with all
    /// that is stored.
    fn forget_what_is_stored(&mut self) {
        self.pruning = Pruning::default();
        self.narrowing = Narrowing::new(&self.options.partition, &self.options.peer_name);
    }

    fn tell(&mut self, ticket: Ticket, result: Result<(), String>) {
        self.steps.push_back(ImportStep::Tell(Event::Imported { ticket, result }));
    }
}

impl Batch {
    /// Whether a narrowed command is next.
    fn is_narrowed(&self) -> bool {
        self.commands.front().is_some_and(|planned| planned.narrowed.is_some())
    }

    /// Has the whole written instead of the narrowed command.
    fn widen(&mut self) {
        if let Some(planned) = self.commands.front_mut() {
            planned.narrowed = None;
        }
    }
}

/// A command for each service of this one.
fn single_services(command: Command) -> Vec<Command> {
    let Command::ReplaceImported { id, epoch, services } = command else { return Vec::new() };
    let alone =
        |service| Command::ReplaceImported { id: id.clone(), epoch, services: vec![service] };
    services.into_iter().map(alone).collect()
}

#[cfg(test)]
mod tests;
