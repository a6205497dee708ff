//! Sans-I/O state machine that turns a peer's imports into Raft commands.
//!
//! ```text
//!   requests from the link ─ enqueue ─▶ ImportWriter ─ next_step ─▶ commit a command,
//!   a command's ─ on_write_result ────▶                             notify the link, or
//!   result                                                          end the stream
//! ```
//!
//! At most one command is in flight, so a peer's resources are written in the order received.
//! Transient failures are retried; rejections are reported to the link, which NACKs them.
//!
//! A batch is planned against the store only after the previous one is written, and the stream is
//! the only writer of its peer's rows, so a planned difference stays valid. The epoch fences the
//! writes of a deposed leader, and a sequence number makes a retry harmless if the first attempt
//! was committed after all.
//!
//! The exception to this order is a delta that needs several entries: small updates of other
//! services are written between its staged parts. [`stored_digests`] detects the rare case in which
//! that changes the result.
//!
//! Submodules plan the commands: [`patches`] writes what differs from the store, [`whole_services`]
//! replaces it during an upgrade, and [`list`] removes unlisted services. [`trust_domain`] detects
//! trust bundles that claim another cluster's trust domain, which are rejected.
//! [`admission`] discards the services that the peering's [`AllowList`] excludes.

mod admission;
mod allow_list;
mod batch;
mod entries;
mod list;
mod patches;
mod quota_watch;
mod rate_limit;
mod removals;
mod replacements;
mod stored_digests;
mod trust_domain;
mod whole_services;

use std::collections::VecDeque;

use model::{CheckServiceNode, Scope, Str};
use state::imports::{ImportPlanner, Withheld};
use state::{Accepted, ApplyError, Command, IMPORT_PATCHES_VERSION, Store};

use crate::identity::qualified_proxy_name;
use crate::import::{ImportError, MAX_UPDATE_BYTES, qualified_name};
use crate::link::DeltaMismatch;
use crate::pruning::Pruning;
use crate::resume::stored_fingerprint;
use crate::write_attempt::RETRY_DELAYS_MS;
use crate::{Code, Event, ImportRequest, Ticket, WriteAttempt, WriteError};

pub use allow_list::AllowList;

use admission::Admission;
use batch::{Batch, QueuedRequest};
use quota_watch::QuotaWatch;
use rate_limit::RateLimit;
use replacements::Replacements;
use stored_digests::StoredDigests;

/// Maximum number of times that the same requests are planned again before the stream ends.
const MAX_REPLANS: usize = 8;

/// Total size of queued updates, in bytes, from which planning them counts as a large step, because
/// it takes milliseconds.
const LARGE_STEP_BYTES: usize = 256 * 1024;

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
    /// Size above which a service's difference is staged, in bytes. Servers use
    /// [`state::MAX_IMPORT_BYTES`].
    pub max_entry_bytes: usize,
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
    /// Incomplete import requests, in the order received.
    requests: VecDeque<QueuedRequest>,
    batch: Option<Batch>,
    /// A partly staged delta that waits for the requests that were moved ahead of it.
    suspended: Option<(Ticket, Batch)>,
    /// `None` until the peer sends a delta.
    digests: Option<StoredDigests>,
    replacements: Replacements,
    /// `true` while the first command of the batch is in flight.
    is_writing: bool,
    /// Number of consecutive failed attempts to write the first command of the batch.
    failures: usize,
    /// Number of batches that were discarded and planned again since the last completed batch.
    replans: usize,
    /// Number of requests at the front of the queue that must not share an entry.
    unbatched: usize,
    /// `true` if the store has no capacity to stage the request at the front of the queue.
    is_staging_full: bool,
    /// Sequence number of the last patch or staged part that was written.
    sequence: u64,
    pruning: Pruning,
    admission: Admission,
    quota: QuotaWatch,
    rate_limit: RateLimit,
    /// Set when the rate limit delays a write, and cleared when the queue is empty.
    is_throttled: bool,
    /// Steps not yet returned by `next_step`.
    steps: VecDeque<ImportStep>,
}

impl ImportWriter {
    /// Creates the writer for a new stream.
    pub fn new(options: ImportWriterOptions) -> Self {
        Self {
            options,
            requests: VecDeque::new(),
            batch: None,
            suspended: None,
            digests: None,
            replacements: Replacements::default(),
            is_writing: false,
            failures: 0,
            replans: 0,
            unbatched: 0,
            is_staging_full: false,
            sequence: 0,
            pruning: Pruning::default(),
            admission: Admission::default(),
            quota: QuotaWatch::default(),
            rate_limit: RateLimit::default(),
            is_throttled: false,
            steps: VecDeque::new(),
        }
    }

    /// Queues an import request at time `now` of the link's clock. Unusable CA roots are rejected,
    /// because storing them would make the next dial fail.
    pub fn enqueue(&mut self, ticket: Ticket, request: ImportRequest, now: u64) {
        if let ImportRequest::TrustBundle(bundle, _) = &request
            && let Err(error) = (self.options.check_roots)(&bundle.root_pems)
        {
            return self.notify(Event::Imported { ticket, result: Err(error) });
        }
        let bytes = match &request {
            ImportRequest::Service(service) => {
                let instances = service.instances.iter().map(CheckServiceNode::approximate_bytes);
                service.name.len() + instances.sum::<usize>()
            }
            ImportRequest::Delta(delta) => {
                if self.digests.is_none() {
                    self.digests = Some(StoredDigests::new(self.scope()));
                }
                delta.upserts.name.len() + delta.bytes
            }
            _ => 0,
        };
        if bytes > MAX_UPDATE_BYTES {
            let error = ImportError::UpdateTooLarge { limit: MAX_UPDATE_BYTES }.to_string();
            return self.notify(Event::Imported { ticket, result: Err(error) });
        }
        self.requests.push_back(QueuedRequest { ticket, request, bytes, received_at: now });
    }

    /// Returns `true` if [`Self::next_step`] may take time proportional to a large service.
    pub fn has_large_step(&self, store: &Store) -> bool {
        let has_patches = store.apply_version() >= IMPORT_PATCHES_VERSION;
        let mut deltas = self.requests.iter().filter_map(|queued| queued.request.as_delta());
        !self.is_writing
            && (self.requests.iter().map(|queued| queued.bytes).sum::<usize>() > LARGE_STEP_BYTES
                || deltas.any(|delta| delta.compare || delta.replace.is_some() || !has_patches))
    }

    /// Returns the next step, or `None` if a command is in flight or nothing is queued. `store`
    /// must be the latest state. Call this after every change of the store, which may free quota.
    pub fn next_step(&mut self, store: &Store, now: u64) -> Option<ImportStep> {
        loop {
            self.is_throttled &= !self.requests.is_empty();
            // Report a change of the quota before any import result. Otherwise the link could
            // request a rejected service again, based on free capacity that an import has since
            // used.
            if let Some(quota) = self.quota.poll(store, &self.options, self.is_throttled) {
                return Some(ImportStep::Notify(Event::QuotaChanged(quota)));
            }
            if let Some(step) = self.steps.pop_front() {
                return Some(step);
            }
            if self.is_writing {
                return None;
            }
            if self.batch.is_none() && self.follow_terms(store, now) {
                continue;
            }
            let received_at = self.requests.front()?.received_at;
            if self.batch.is_none() {
                self.plan_batch(store);
            } else if let Some(command) = self.next_command(store) {
                return Some(self.start_write(command, received_at, now));
            } else if self.options.epoch < store.restored_at() {
                // A snapshot restore has discarded the batch's writes, so end the stream instead of
                // acknowledging them.
                self.on_stale_epoch(store);
            } else {
                // The batch is fully written, or the store already had its content.
                self.complete_batch(&Ok(()), store);
            }
        }
    }

    /// Handles the result of the last [`ImportStep::Write`]. `store` must be the latest state.
    pub fn on_write_result(&mut self, result: Result<Accepted, WriteError>, store: &Store) {
        self.is_writing = false;
        let failures = std::mem::take(&mut self.failures);
        let Some(batch) = &mut self.batch else { return };
        match result {
            // The command no longer fits the store: an earlier attempt was committed after all, the
            // quota's capacity has shrunk, or staged parts have expired. Plan the batch again,
            // because only a new comparison with the store shows what is still missing.
            Ok(Accepted::Bool(false)) | Err(WriteError::Rejected(ApplyError::ImportIncomplete)) => {
                self.replan();
            }
            Ok(_) => {
                if let Some(Command::StageImported { .. }) = batch.commands.pop_front() {
                    self.yield_to_small_updates();
                }
            }
            // Other peerings can hold the capacity for minutes. Publish the update in parts, so
            // that its health changes and removals do not wait for them.
            Err(WriteError::Rejected(ApplyError::ImportStagingFull { .. })) => {
                self.is_staging_full = true;
                self.replan();
            }
            // The peer sends each resource only once, so retry transient failures before ending the
            // stream.
            Err(error @ WriteError::Transient(_)) => {
                if failures + 1 < RETRY_DELAYS_MS.len() {
                    self.failures = failures + 1;
                } else {
                    self.end_stream(Code::Unavailable, error.to_string());
                }
            }
            Err(WriteError::Rejected(ApplyError::StaleEpoch | ApplyError::UnknownPeering(_))) => {
                self.on_stale_epoch(store);
            }
            // The batch has several services, and the error may concern only one. Retry them in
            // separate entries, so that the others still succeed.
            Err(_) if batch.withheld.len() > 1 => {
                self.unbatched = batch.withheld.len();
                self.batch = None;
            }
            // A retry would fail in the same way, so NACK the resource. The peer resends the
            // resource when it changes.
            Err(error @ (WriteError::Rejected(_) | WriteError::TooLarge(_))) => {
                // Reset the pruning state, which assumes that all earlier writes succeeded. The
                // next service list is then compared with every stored service.
                self.pruning = Pruning::default();
                self.complete_batch(&Err(error.to_string()), store);
            }
        }
    }

    fn scope(&self) -> Scope {
        Scope::peer(&self.options.partition, &self.options.peer_name)
    }

    /// Suspends a partly staged delta until the small updates that are queued now are written.
    fn yield_to_small_updates(&mut self) {
        let front = self.requests.front_mut();
        let Some(staged) = front.filter(|queued| queued.request.as_delta().is_some()) else {
            return;
        };
        // Make the delta count as large, so that it is not itself moved ahead as a small update. A
        // short delta can need staging if it removes many instances.
        staged.bytes = staged.bytes.max(self.options.max_entry_bytes + 1);
        self.suspended = self.batch.take().map(|batch| (staged.ticket, batch));
        batch::prioritize_small(&mut self.requests, self.options.max_entry_bytes);
    }

    /// Prepares and returns the first unwritten command of the batch.
    fn next_command(&mut self, store: &Store) -> Option<Command> {
        let batch = self.batch.as_mut().filter(|batch| !batch.commands.is_empty())?;
        // Assign a sequence number only on the first attempt. A retry repeats the number, so that
        // the store can recognize a duplicate.
        if self.failures == 0 {
            batch.number_next(&mut self.sequence);
        }
        if batch.is_staging() {
            // Discard the suspended batch, so that it is planned again. The store stages only one
            // update per peering, so this batch replaces its staged parts.
            self.suspended = None;
        } else if !std::mem::replace(&mut batch.is_publishing, true)
            && let Some(digests) = &mut self.digests
        {
            let requests = self.requests.iter().take(batch.withheld.len());
            for upserts in requests.filter_map(|queued| queued.request.upserts()) {
                digests.watch_side_effects(upserts, store);
            }
        }
        let command = batch.commands.front()?;
        if let Command::ReplaceImported { services, .. } = command
            && let Some(digests) = &mut self.digests
        {
            for removed in services.iter().filter(|service| service.instances.is_empty()) {
                digests.remove(&qualified_name(removed).case_folded());
            }
        }
        Some(command.clone())
    }

    fn start_write(&mut self, command: Command, received_at: u64, now: u64) -> ImportStep {
        let mut attempt = WriteAttempt::for_failure_count(self.failures, command);
        match self.quota.limits().max_bytes_per_second {
            Some(rate) if self.failures == 0 => {
                let encoded = rmp_serde::to_vec_named(&attempt.command).unwrap_or_default();
                attempt.wait = self.rate_limit.charge(encoded.len() as u64, rate, received_at, now);
                self.is_throttled |= !attempt.wait.is_zero();
            }
            Some(_) => {}
            None => self.is_throttled = false,
        }
        self.is_writing = true;
        ImportStep::Write(Box::new(attempt))
    }

    /// Plans a batch against the current `store`, rejects the next request, or ends the stream.
    fn plan_batch(&mut self, store: &Store) {
        let Some(next) = self.requests.front() else { return };
        if !self.admission.admits(&next.request) {
            return self.discard_next(store);
        }
        if let Some((_, batch)) = self.suspended.take_if(|(ticket, _)| *ticket == next.ticket) {
            self.batch = Some(batch);
            return;
        }
        let id = self.options.id.clone();
        let epoch = self.options.epoch;
        let commands = match &next.request {
            ImportRequest::Service(_) | ImportRequest::Delta(_) => {
                return self.plan_services(store);
            }
            ImportRequest::Unchanged(name, fingerprint) => {
                // The rows can change after the subscription was sent, for example by a late write
                // of the previous stream.
                if stored_fingerprint(store, &self.scope(), name) != Some(*fingerprint) {
                    let message = "a service changed while the stream resumed; resynchronizing";
                    return self.end_stream(Code::Unknown, message.to_owned());
                }
                self.pruning.record_import(&name.case_folded());
                Vec::new()
            }
            ImportRequest::List(list) => {
                list::remove_unlisted(list, &mut self.pruning, store, &self.options)
            }
            ImportRequest::RemoveProxies(names) => {
                list::remove_proxies(names, store, &self.options)
            }
            ImportRequest::Prune => self.plan_pruning(store),
            ImportRequest::TrustBundle(bundle, removed) => {
                if let Some(conflict) = trust_domain::find_conflict(bundle, &id, store) {
                    let result = Err(conflict.to_string());
                    self.batch = Some(Batch::new(1, []));
                    return self.complete_batch(&result, store);
                }
                let is_new = |hosts: &&Vec<_>| {
                    store.apply_version() >= state::REMOVALS_VERSION
                        && hosts.as_slice() != state::peer_removals::stored(store, &id)
                };
                // Write the hosts first, so that no proxy trusts the roots without denying them.
                let hosts = removed.as_ref().filter(is_new).cloned();
                let put =
                    hosts.map(|hosts| Command::PeerRemovalsPut { id: id.clone(), epoch, hosts });
                put.into_iter()
                    .chain([Command::TrustBundlePut { id, epoch, bundle: bundle.clone() }])
                    .collect()
            }
            ImportRequest::ServerAddresses(addresses) => {
                vec![Command::PeeringAddresses { id, epoch, addresses: addresses.clone() }]
            }
        };
        self.batch = Some(Batch::new(1, commands));
    }

    fn plan_services(&mut self, store: &Store) {
        // Check the epoch while planning. A service that equals the stored one causes no write, so
        // the store would have no opportunity to reject a stale epoch.
        let Ok(mut planner) = ImportPlanner::new(store, &self.options.id, self.options.epoch)
        else {
            return self.on_stale_epoch(store);
        };
        let max_bytes = if self.unbatched > 0 { 0 } else { self.options.max_entry_bytes };
        // If digests are tracked, a batch must not update a service twice, because each delta's
        // digest is compared with the store after the whole batch is written.
        let mut count = batch::count_leading(&self.requests, max_bytes, self.digests.is_some());
        let leading = self.requests.iter().take(count);
        count = leading.take_while(|next| self.admission.admits(&next.request)).count();
        let has_patches = store.apply_version() >= IMPORT_PATCHES_VERSION;
        let first_delta = self.requests.iter().position(|next| next.request.as_delta().is_some());
        if let Some(position) = first_delta.filter(|_| !has_patches) {
            // Without patches, a delta is written as a whole service that is built from the stored
            // one. Give the delta its own batch, so that all earlier updates are stored first.
            count = count.min(position.max(1));
        }
        self.prepare_updates(count, store);
        let requests = self.requests.iter().take(count).map(|queued| &queued.request);
        let mut planned = requests.clone().filter_map(|request| {
            let removed = request.as_delta().map(|delta| delta.removed.as_slice());
            Some(planner.plan_update(request.upserts()?, removed))
        });
        self.batch = Some(if has_patches {
            patches::plan(planned, &self.options, self.is_staging_full)
        } else if first_delta == Some(0)
            && let Some(delta) = planned.next()
        {
            whole_services::plan_patched(delta.patch, store, &self.options)
        } else {
            let services = requests.filter_map(ImportRequest::upserts).cloned();
            whole_services::plan(services.collect(), &self.options)
        });
    }

    /// Records the first `count` updates for pruning, and completes the deltas among them with
    /// replacements and with the removals that their key ranges imply.
    fn prepare_updates(&mut self, count: usize, store: &Store) {
        for QueuedRequest { request, .. } in self.requests.iter_mut().take(count) {
            let Some(upserts) = request.upserts() else { continue };
            let name = qualified_name(upserts).case_folded();
            self.pruning.record_import(&name);
            let ImportRequest::Delta(delta) = request else {
                self.replacements.remove(&name);
                continue;
            };
            self.replacements.add_to(&name, delta);
            if let Some((ranges, digests)) = delta.replace.take().zip(self.digests.as_mut()) {
                delta.removed.extend(digests.keys_in(&name, &ranges, store));
            }
        }
    }

    fn replan(&mut self) {
        self.batch = None;
        self.replans += 1;
        if self.replans > MAX_REPLANS {
            let message = "an import was repeatedly applied only in part; resynchronizing";
            self.end_stream(Code::Unavailable, message.to_owned());
        }
    }

    /// Dequeues the requests of the batch, and reports `result` to the link for each of them.
    fn complete_batch(&mut self, result: &Result<(), String>, store: &Store) {
        let Some(batch) = self.batch.take() else { return };
        self.replans = 0;
        self.is_staging_full = false;
        self.unbatched = self.unbatched.saturating_sub(1);
        for withheld in batch.withheld {
            let Some(QueuedRequest { ticket, request, .. }) = self.requests.pop_front() else {
                break;
            };
            let event = match result {
                Ok(()) => self.on_written(ticket, &request, withheld, store),
                Err(_) => Event::Imported { ticket, result: result.clone() },
            };
            self.notify(event);
        }
        if let Some(names) = self.digests.as_mut().and_then(|all| all.poll_diverged(store)) {
            // Report diverged services ahead of the import results. Otherwise the link would send
            // the ACKs first. The peer responds to them with a proof that the imported data is
            // current, and the link could accept it although the stored services differ.
            self.steps.push_front(ImportStep::Notify(Event::Diverged(names)));
        }
    }

    /// Updates the digests for a request that was written, and returns its result for the link.
    fn on_written(
        &mut self,
        ticket: Ticket,
        request: &ImportRequest,
        withheld: Option<Withheld>,
        store: &Store,
    ) -> Event {
        let mut event = Event::Imported { ticket, result: Ok(()) };
        match request {
            ImportRequest::Prune => event = Event::Pruning { is_done: true },
            ImportRequest::List(list) => self.admission.retain_listed(list),
            _ => {}
        }
        if let Some(withheld) = withheld {
            self.quota.watch_capacity();
            if let Some(delta) = request.as_delta() {
                self.replacements.insert(&delta.upserts, store, &self.scope());
            }
            event = Event::OverQuota { ticket, withheld };
        }
        let Some(digests) = &mut self.digests else { return event };
        match request {
            ImportRequest::Delta(delta) => {
                if let Some(mismatch) = digests.verify(delta, store) {
                    let mismatch = DeltaMismatch { withheld, ..mismatch };
                    event = Event::Mismatched { ticket, mismatch };
                }
            }
            ImportRequest::Service(service) if withheld.is_none() => digests.expect(service),
            ImportRequest::Service(service) => {
                digests.remove(&qualified_name(service).case_folded())
            }
            ImportRequest::Unchanged(name, _) => digests.remove(&name.case_folded()),
            ImportRequest::List(list) => {
                digests.retain_listed(list);
                self.replacements.retain_listed(list);
            }
            ImportRequest::RemoveProxies(names) => {
                for name in names {
                    digests.remove(&qualified_proxy_name(name));
                }
            }
            ImportRequest::Prune
            | ImportRequest::TrustBundle(..)
            | ImportRequest::ServerAddresses(_) => {}
        }
        event
    }

    /// Handles a write that the store rejected because of a restore, a deleted peering or a newer
    /// stream.
    fn on_stale_epoch(&mut self, store: &Store) {
        // Check for a restore first. Otherwise a peering that the restored archive lacks would be
        // treated as deleted.
        if self.options.epoch < store.restored_at() {
            let message = "a snapshot was restored; resynchronizing";
            return self.end_stream(Code::FailedPrecondition, message.to_owned());
        }
        let row = store.peering_by_id(&self.options.id);
        if row.is_some_and(|row| row.peering.state.is_live()) {
            return self.end_stream(Code::Aborted, "superseded by a newer stream".to_owned());
        }
        self.clear();
        self.notify(Event::LocalDelete);
    }

    fn end_stream(&mut self, code: Code, message: String) {
        self.clear();
        self.steps.push_back(ImportStep::End { code, message });
    }

    fn clear(&mut self) {
        self.requests.clear();
        self.suspended = None;
        self.batch = None;
    }

    fn notify(&mut self, event: Event) {
        self.steps.push_back(ImportStep::Notify(event));
    }
}

#[cfg(test)]
mod tests;
