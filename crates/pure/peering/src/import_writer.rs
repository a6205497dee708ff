//! Sans-I/O state machine that turns a peer's imports into Raft commands.
//!
//! ```text
//!   import requests from the link ─ take ─▶ ImportWriter ─ next_step ─▶ commit a command,
//!   result of the last command ─ written ─▶                             notify the link, or
//!                                                                       end the stream
//! ```
//!
//! At most one command is in flight, so a peer's resources are written in the order received.
//! Transient failures are retried; rejections are reported to the link, which NACKs them.
//!
//! Submodules plan the commands: [`batch`] packs services into log entries, [`list`] removes
//! unlisted services, and [`narrowing`] omits unchanged nodes. [`trust_domain`] detects trust
//! bundles that claim another cluster's trust domain, which are rejected.

mod batch;
mod entries;
mod list;
mod narrowing;
mod removals;
mod trust_domain;

use std::collections::VecDeque;

use model::{Scope, Str};
use state::{ApplyError, Command, Store};

use crate::import::qualified_name;
use crate::pruning::Pruning;
use crate::resume::stored_fingerprint;
use crate::write_attempt::RETRY_DELAYS_MS;
use crate::{Code, Event, ImportRequest, Ticket, WriteAttempt, WriteError};

use narrowing::Narrowing;

/// Configuration of an [`ImportWriter`], identifying its peering and stream.
#[derive(Clone, Debug)]
pub struct ImportWriterOptions {
    /// Local ID of the peering.
    pub id: Str,
    /// Import epoch of the stream. The store rejects imports from earlier epochs.
    pub epoch: u64,
    /// Partition of the peering.
    pub partition: Str,
    /// Local name of the peer.
    pub peer_name: Str,
    /// Validates a peer's CA roots, returning the reason if they are unusable.
    pub check_roots: fn(&[String]) -> Result<(), String>,
}

/// An action for the caller to perform.
#[derive(Clone, Debug)]
pub enum ImportStep {
    /// Instructs the caller to commit this command and report the result to
    /// [`ImportWriter::on_write_result`].
    Write(Box<WriteAttempt>),
    /// Instructs the caller to pass this event to the link.
    Notify(Event),
    /// Instructs the caller to end the stream. The next stream resynchronizes all resources.
    End { code: Code, message: String },
}

/// Plans the writes for one stream's imports. See the module documentation.
#[derive(Debug)]
pub struct ImportWriter {
    options: ImportWriterOptions,
    /// Pending import requests, in the order received.
    requests: VecDeque<(Ticket, ImportRequest)>,
    /// Planned batches, in write order. The queue holds more than one batch only after a batch was
    /// split.
    batches: VecDeque<Batch>,
    /// `true` while the first command of the first batch is in flight.
    is_writing: bool,
    /// Number of consecutive failed attempts to write the first command of the first batch.
    failures: usize,
    narrowing: Narrowing,
    pruning: Pruning,
    /// Steps not yet returned by `next_step`.
    steps: VecDeque<ImportStep>,
}

/// Commands that together complete one or more import requests, identified by their tickets.
#[derive(Debug)]
struct Batch {
    tickets: Vec<Ticket>,
    commands: VecDeque<PlannedCommand>,
}

/// A Raft command that is waiting to be written. If `narrowed` is set, it holds an equivalent of
/// `full` with only the changed nodes, and is tried first.
#[derive(Debug)]
struct PlannedCommand {
    narrowed: Option<Command>,
    full: Command,
}

impl ImportWriter {
    /// Creates the writer for a new stream.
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

    /// Queues an import request. Unusable CA roots are rejected, because storing them would make
    /// the next dial fail.
    pub fn enqueue(&mut self, ticket: Ticket, request: ImportRequest) {
        if let ImportRequest::TrustBundle(bundle) = &request
            && let Err(error) = (self.options.check_roots)(&bundle.root_pems)
        {
            return self.report_result(ticket, Err(error));
        }
        self.requests.push_back((ticket, request));
    }

    /// Returns the next step, or `None` if a command is in flight or nothing is queued. `store`
    /// must be the latest state.
    pub fn next_step(&mut self, store: &Store) -> Option<ImportStep> {
        loop {
            if let Some(step) = self.steps.pop_front() {
                return Some(step);
            }
            if self.is_writing {
                return None;
            }
            if self.batches.is_empty() {
                if self.reject_conflicting_bundle(store) {
                    continue;
                }
                match self.plan_next_batch(store)? {
                    Ok(batch) => self.batches.push_back(batch),
                    Err(message) => {
                        self.end_stream(Code::Unknown, message);
                        continue;
                    }
                }
            }
            if let Some(planned) = self.batches.front()?.commands.front() {
                let command = planned.narrowed.as_ref().unwrap_or(&planned.full);
                self.is_writing = true;
                let attempt = WriteAttempt::for_failure_count(self.failures, command.clone());
                return Some(ImportStep::Write(Box::new(attempt)));
            }
            // The batch is fully written, or was empty.
            self.complete_batch(&Ok(()));
        }
    }

    /// Handles the result of the last [`ImportStep::Write`]. `store` must be the latest state.
    pub fn on_write_result(&mut self, result: Result<(), WriteError>, store: &Store) {
        self.is_writing = false;
        let failures = std::mem::take(&mut self.failures);
        let Some(batch) = self.batches.front_mut() else { return };
        match result {
            Ok(()) => {
                batch.commands.pop_front();
            }
            // The peer sends each resource only once, so retry transient failures before ending the
            // stream.
            Err(WriteError::Transient(_)) if failures + 1 < RETRY_DELAYS_MS.len() => {
                self.failures = failures + 1;
            }
            Err(WriteError::Transient(message)) => self.end_stream(Code::Unavailable, message),
            Err(WriteError::Rejected(ApplyError::StaleEpoch | ApplyError::UnknownPeering(_))) => {
                self.on_stale_epoch(store);
            }
            // A diff writes only the changed nodes, but the rows that it replaces still count
            // against the peer's size budget. The full command may therefore fit even though the
            // diff did not.
            Err(WriteError::Rejected(ApplyError::PeerTooLarge { .. })) if batch.is_narrowed() => {
                batch.fall_back_to_full();
            }
            Err(WriteError::Rejected(ApplyError::PeerTooLarge { .. }))
                if batch.tickets.len() > 1 =>
            {
                self.split_batch();
            }
            // A retry would fail in the same way, so NACK the resource. The peer resends the
            // resource when it changes.
            Err(error @ (WriteError::Rejected(_) | WriteError::TooLarge(_))) => {
                self.complete_batch(&Err(error.to_string()));
            }
        }
    }

    /// Rejects the next queued request if it is a trust bundle that claims another cluster's trust
    /// domain. Returns `true` if a request was rejected.
    fn reject_conflicting_bundle(&mut self, store: &Store) -> bool {
        let Some((ticket, ImportRequest::TrustBundle(bundle))) = self.requests.front() else {
            return false;
        };
        let Some(conflict) = trust_domain::find_conflict(bundle, &self.options.id, store) else {
            return false;
        };
        let ticket = *ticket;
        self.requests.pop_front();
        self.report_result(ticket, Err(conflict.to_string()));
        true
    }

    /// Plans the commands for the next requests against the current `store`. An error ends the
    /// stream.
    fn plan_next_batch(&mut self, store: &Store) -> Option<Result<Batch, String>> {
        let (ticket, request) = self.requests.pop_front()?;
        let (id, epoch) = (self.options.id.clone(), self.options.epoch);
        let mut tickets = vec![ticket];
        let commands = match request {
            ImportRequest::Service(first) => {
                let entries = batch::next_entries(first, &mut self.requests, &mut tickets);
                for service in entries.iter().flatten() {
                    self.pruning.record_import(&qualified_name(service).case_folded());
                }
                let command =
                    |services| Command::ReplaceImported { id: id.clone(), epoch, services };
                entries.into_iter().map(command).collect()
            }
            ImportRequest::Unchanged(name, fingerprint) => {
                // The rows can change after the subscription was sent, for example by a late write
                // of the previous stream.
                let scope = Scope::peer(&self.options.partition, &self.options.peer_name);
                if stored_fingerprint(store, &scope, &name) != Some(fingerprint) {
                    let message = "a service changed while the stream resumed; resynchronizing";
                    return Some(Err(message.to_owned()));
                }
                self.pruning.record_import(&name.case_folded());
                Vec::new()
            }
            ImportRequest::List(list) => {
                list::remove_unlisted(&list, &mut self.pruning, store, &self.options)
            }
            ImportRequest::RemoveProxies(names) => {
                list::remove_proxies(&names, store, &self.options)
            }
            ImportRequest::TrustBundle(bundle) => {
                vec![Command::TrustBundlePut { id, epoch, bundle }]
            }
            ImportRequest::ServerAddresses(addresses) => {
                vec![Command::PeeringAddresses { id, epoch, addresses }]
            }
        };
        let commands = commands
            .into_iter()
            .map(|full| PlannedCommand { narrowed: self.narrowing.narrow(&full, store), full })
            .collect();
        Some(Ok(Batch { tickets, commands }))
    }

    /// Completes the first batch and reports `result` to the link for each of its tickets.
    fn complete_batch(&mut self, result: &Result<(), String>) {
        let Some(batch) = self.batches.pop_front() else { return };
        if result.is_err() {
            self.reset_incremental_state();
        }
        for ticket in batch.tickets {
            self.report_result(ticket, result.clone());
        }
    }

    /// Splits the first batch into one batch per service, so that a service that exceeds the peer's
    /// budget does not fail the others.
    fn split_batch(&mut self) {
        self.reset_incremental_state();
        let Some(Batch { tickets, commands }) = self.batches.pop_front() else { return };
        let services = commands.into_iter().flat_map(|planned| split_by_service(planned.full));
        self.batches = tickets
            .into_iter()
            .zip(services)
            .map(|(ticket, full)| Batch {
                tickets: vec![ticket],
                commands: [PlannedCommand { narrowed: None, full }].into(),
            })
            .collect();
    }

    /// Handles a write that the store rejected because the peering was deleted or a newer stream
    /// superseded this one.
    fn on_stale_epoch(&mut self, store: &Store) {
        let row = store.peering_by_id(&self.options.id);
        if row.is_some_and(|row| row.peering.state.is_live()) {
            return self.end_stream(Code::Aborted, "superseded by a newer stream".to_owned());
        }
        self.clear();
        self.steps.push_back(ImportStep::Notify(Event::LocalDelete));
    }

    fn end_stream(&mut self, code: Code, message: String) {
        self.clear();
        self.steps.push_back(ImportStep::End { code, message });
    }

    fn clear(&mut self) {
        self.requests.clear();
        self.batches.clear();
    }

    /// Resets the state used to write only changes (`narrowing` and `pruning`), because that state
    /// assumes that all earlier writes succeeded. Afterwards each service is written in full again,
    /// and the next service list is compared with all stored services.
    fn reset_incremental_state(&mut self) {
        self.pruning = Pruning::default();
        self.narrowing = Narrowing::new(&self.options.partition, &self.options.peer_name);
    }

    fn report_result(&mut self, ticket: Ticket, result: Result<(), String>) {
        self.steps.push_back(ImportStep::Notify(Event::Imported { ticket, result }));
    }
}

impl Batch {
    /// Returns `true` if the batch's next command is a diff that writes only the changed nodes of a
    /// service.
    fn is_narrowed(&self) -> bool {
        self.commands.front().is_some_and(|planned| planned.narrowed.is_some())
    }

    /// Discards the diff of the next command, so that the full command is written instead.
    fn fall_back_to_full(&mut self) {
        if let Some(planned) = self.commands.front_mut() {
            planned.narrowed = None;
        }
    }
}

/// Splits an import command into one command per service.
fn split_by_service(command: Command) -> Vec<Command> {
    let Command::ReplaceImported { id, epoch, services } = command else { return Vec::new() };
    let single =
        |service| Command::ReplaceImported { id: id.clone(), epoch, services: vec![service] };
    services.into_iter().map(single).collect()
}

#[cfg(test)]
mod tests;
