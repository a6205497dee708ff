//! Importing half of a link. Resources are imported in order, and each is ACKed or NACKed once its
//! import completes (docs/internals/peering-protocol.md, "Acknowledgements").

mod decode;
mod deltas;

use std::collections::{BTreeSet, VecDeque};

use model::QualifiedName;
use model::catalog::SIDECAR_SUFFIX;
use model::import_quota::ImportLimits;
use state::{ImportedService, imports::Withheld};
use wire::Message;
use wire::peerstream::replication_message::{Mismatch, Proof, Request, Response};
use wire::status::Status;

use super::event::{Effect, Ticket};
use super::open_updates::OpenUpdates;
use super::over_quota::OverQuotaServices;
use super::repairs::Repairs;
use super::status::{LinkStatus, NackRecord};
use super::window::MAX_IN_FLIGHT_FRAMES;
use crate::identity::qualified_proxy_name;
use crate::import::{
    self, ListReader, LocalNames, SkippedInstances, instance_cost, qualified_name,
};
use crate::proof::{self, Digest, ImportedDigests, ProofKey};
use crate::truncate::truncate_untrusted;
use crate::{Code, ImportRequest, PeerList, Resource};

use deltas::{MismatchCause, PendingDelta};

/// Number of pending imports at which the caller should stop reading.
const PAUSE_THRESHOLD_IMPORTS: usize = 256;
/// Total size of pending imports and acknowledgements, in bytes, at which the caller should stop
/// reading.
const PAUSE_THRESHOLD_BYTES: usize = 8 * 1024 * 1024;

/// Number of unsent acknowledgements at which the caller should stop reading. The value is far
/// larger than the peer's send window, so that the two ends cannot deadlock.
const PAUSE_THRESHOLD_ACKS: usize = 16 * 1024;

/// Total size of pending imports and acknowledgements at which the stream is failed, in bytes. The
/// limit exceeds the pause threshold by more than the largest frame, so it is reached only if the
/// caller ignores backpressure, or if the peer ignores its send window.
const MAX_BACKLOG_BYTES: usize = 256 * 1024 * 1024;
/// Maximum number of pending imports and acknowledgements before the stream fails.
const MAX_PENDING: usize = 64 * 1024;

/// Fixed overhead charged per pending response or acknowledgement, in bytes.
const ENTRY_OVERHEAD_BYTES: usize = 256;

/// Maximum number of synthetic proxies tracked before the first service list arrives. Above this
/// limit, stale proxies from an earlier stream are not detected.
const MAX_TRACKED_PROXIES: usize = 65_536;

/// Maximum number of rejected resources that are tracked. With a well-behaved peer, only a few
/// resources are ever rejected.
const MAX_TRACKED_REJECTED: usize = 1_024;
/// Maximum number of tracked services that were received but are missing from the peer's service
/// list.
const MAX_TRACKED_UNLISTED: usize = 1_024;

/// Maximum length of a response nonce, in bytes. The length is limited because the nonce is echoed
/// in the ACK. Consul's nonces are 8 bytes long.
const MAX_NONCE_LEN: usize = 256;

#[derive(Debug)]
pub(super) struct Importer {
    local: LocalNames,
    /// `true` on the dialer, which is the only side that accepts server addresses.
    is_dialer: bool,
    next_ticket: u64,
    lists: ListReader,
    imported: ImportedDigests,
    /// Lowercase names of the synthetic proxies received before the peer's first list; `None`
    /// afterwards.
    proxies: Option<BTreeSet<QualifiedName>>,
    /// `true` if the peer sends its synthetic proxies before its first service list. Consul sends
    /// the list first.
    proxies_come_first: bool,
    /// The peer's latest service list. It is updated when the list is received, before the list is
    /// committed.
    listed: Option<PeerList>,
    /// Resources that were rejected, other than by a quota, and have not been imported since.
    rejected: BTreeSet<ProofKey>,
    pub(super) over_quota: OverQuotaServices,
    /// `true` while the rate limit delays the imports of a peer that has a send window. The window
    /// bounds the backlog, so reading continues and the peer's probes are answered.
    pub(super) reads_whole_window: bool,
    /// Services that the peer sent but that are missing from its latest service list.
    unlisted: BTreeSet<QualifiedName>,
    pending: VecDeque<PendingResponse>,
    acks: VecDeque<Request>,
    backlog_bytes: usize,
    open: OpenUpdates,
    /// Size of the pending deltas that arrived in several parts.
    buffered_bytes: usize,
    pub(super) repairs: Repairs,
}

/// Reason for rejecting a response or failing the stream.
#[derive(Debug)]
pub(super) struct Rejection {
    pub(super) code: Code,
    pub(super) message: String,
}

/// A response that has not been ACKed or NACKed yet.
#[derive(Debug)]
struct PendingResponse {
    ticket: Ticket,
    resource: Option<Resource>,
    /// Resource URL from the peer's response, truncated to a bounded length.
    url: String,
    id: String,
    nonce: String,
    bytes: usize,
    /// The decoded names, if the response is a service list.
    list: Option<PeerList>,
    /// The resource's key and digest, used to verify the peer's freshness proofs.
    proof_entry: Option<(ProofKey, Digest)>,
    result: Option<Result<(), Rejection>>,
    /// The reason for rejecting a service that is imported without its invalid instances.
    skipped: Option<String>,
    /// The instances that exceeded the quota, if that is the reason for the rejection.
    withheld: Option<Withheld>,
    delta: Option<PendingDelta>,
    mismatch: Option<MismatchCause>,
}

impl PendingResponse {
    /// Returns the lowercase name of the response's service.
    const fn service(&self) -> Option<&QualifiedName> {
        if let Some((ProofKey::Service(name), _)) = &self.proof_entry { Some(name) } else { None }
    }
}

impl Importer {
    pub(super) fn new(local: LocalNames, is_dialer: bool) -> Self {
        Self {
            local,
            is_dialer,
            next_ticket: 0,
            lists: ListReader::default(),
            imported: ImportedDigests::default(),
            proxies: Some(BTreeSet::new()),
            proxies_come_first: false,
            listed: None,
            rejected: BTreeSet::new(),
            over_quota: OverQuotaServices::default(),
            reads_whole_window: false,
            unlisted: BTreeSet::new(),
            pending: VecDeque::new(),
            acks: VecDeque::new(),
            backlog_bytes: 0,
            open: OpenUpdates::default(),
            buffered_bytes: 0,
            repairs: Repairs::default(),
        }
    }

    pub(super) fn is_ready(&self) -> bool {
        let is_in_window = self.reads_whole_window && self.pending.len() <= MAX_IN_FLIGHT_FRAMES;
        self.pending.len() < PAUSE_THRESHOLD_IMPORTS
            && self.acks.len() < PAUSE_THRESHOLD_ACKS
            && (self.backlog_bytes < PAUSE_THRESHOLD_BYTES || is_in_window)
            && self.has_delta_capacity()
    }

    pub(super) const fn backlog_bytes(&self) -> usize {
        self.backlog_bytes
    }

    pub(super) fn clear(&mut self) {
        self.pending = VecDeque::new();
        self.acks = VecDeque::new();
        self.backlog_bytes = 0;
        self.open = OpenUpdates::default();
        self.buffered_bytes = 0;
    }

    /// Records that the peer sends its synthetic proxies before its first service list, as
    /// Proconsul does.
    pub(super) const fn expect_proxies_first(&mut self) {
        self.proxies_come_first = true;
    }

    /// Decodes a response and returns the imports to perform. An invalid response yields no imports
    /// and is NACKed. If this method returns an error, the stream must end.
    pub(super) fn on_response(&mut self, response: Response) -> Result<Vec<Effect>, Rejection> {
        let entries = self.pending.len().saturating_add(self.acks.len());
        let length = response.encoded_len();
        let mut skipped = SkippedInstances::default();
        let is_alias = self.lists.is_alias(&response.resource_id);
        let decoded = self.decode(&response, is_alias, &mut skipped);
        let bytes = decoded
            .as_ref()
            .map_or(0, estimate_row_bytes)
            .saturating_add(length + ENTRY_OVERHEAD_BYTES);
        if self.backlog_bytes.saturating_add(bytes) > MAX_BACKLOG_BYTES || entries >= MAX_PENDING {
            let message =
                "too many unacknowledged resources; wait for acknowledgements before sending more"
                    .to_owned();
            return Err(Rejection { code: Code::ResourceExhausted, message });
        }
        if response.nonce.len() > MAX_NONCE_LEN {
            let message = format!("nonce longer than {MAX_NONCE_LEN} bytes");
            return Err(Rejection { code: Code::InvalidArgument, message });
        }
        let ticket = self.allocate_ticket();
        let mut pending = PendingResponse {
            ticket,
            resource: Resource::from_url(&response.resource_url),
            url: truncate_untrusted(&response.resource_url).to_owned(),
            id: response.resource_id.clone(),
            nonce: response.nonce.clone(),
            bytes,
            list: None,
            proof_entry: proof_entry(&response, is_alias),
            result: None,
            skipped: None,
            withheld: None,
            delta: None,
            mismatch: None,
        };
        let mut effects = Vec::new();
        match self.assemble(&response, decoded, skipped, &mut pending) {
            Ok(None) => {
                let Response { nonce: response_nonce, resource_url, .. } = response;
                self.queue_ack(Request { response_nonce, resource_url, ..Request::default() });
                return Ok(effects);
            }
            Ok(Some(mut request)) => {
                self.clear_instances_if_unlisted(&mut request)?;
                if let Some(request) = self.stale_proxy_removal(&request) {
                    effects.push(Effect::Import(self.allocate_ticket(), request));
                }
                if let ImportRequest::List(names) = &request {
                    pending.list = Some(names.clone());
                }
                effects.push(Effect::Import(ticket, request));
            }
            Err(rejection) => pending.result = Some(Err(rejection)),
        }
        self.backlog_bytes = self.backlog_bytes.saturating_add(pending.bytes);
        self.pending.push_back(pending);
        Ok(effects)
    }

    fn allocate_ticket(&mut self) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket = self.next_ticket.wrapping_add(1);
        ticket
    }

    /// Drops the instances of a service that is not on the peer's latest service list.
    ///
    /// Consul sends its list before its services, but it may send a final update for a service
    /// after a list that omits the service. Those instances would remain until the next list.
    /// Proconsul peers send the list after the services, so their updates are left unchanged.
    ///
    /// # Errors
    /// Fails if a later list names a service whose instances were dropped. The peer assumes that
    /// the service was imported, and resends it only on a new stream.
    fn clear_instances_if_unlisted(
        &mut self,
        request: &mut ImportRequest,
    ) -> Result<(), Rejection> {
        if self.proxies_come_first {
            return Ok(());
        }
        match request {
            ImportRequest::List(listed) => {
                if self.unlisted.iter().any(|name| listed.contains(name)) {
                    let message = "an unexported service was exported again; resynchronizing";
                    return Err(Rejection { code: Code::Unknown, message: message.to_owned() });
                }
                self.unlisted.clear();
                self.listed = Some(listed.clone());
            }
            ImportRequest::Service(service) if !self.is_listed(service) => {
                service.instances.clear();
                if self.unlisted.len() < MAX_TRACKED_UNLISTED {
                    self.unlisted.insert(qualified_name(service).case_folded());
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns `true` if the service is on the peer's latest list, is a proxy, or no list has
    /// arrived yet.
    fn is_listed(&self, service: &ImportedService) -> bool {
        let name = qualified_name(service).case_folded();
        service.name.ends_with(SIDECAR_SUFFIX)
            || self.listed.as_ref().is_none_or(|listed| listed.contains(&name))
    }

    /// Returns a request to remove stale proxies left by an earlier stream, if `request` is the
    /// first service list of a Proconsul peer. Until that list arrives, records each proxy
    /// received.
    ///
    /// A peer withdraws only proxies that it sent on the current stream, and service lists never
    /// include proxies, so a proxy removed while the peer was disconnected would go unnoticed. If a
    /// listed service's proxy has not arrived before the first list, the service no longer has a
    /// proxy.
    fn stale_proxy_removal(&mut self, request: &ImportRequest) -> Option<ImportRequest> {
        match request {
            ImportRequest::Service(service) => {
                self.track_if_proxy(&qualified_name(service));
                None
            }
            ImportRequest::Unchanged(name, _) => {
                self.track_if_proxy(name);
                None
            }
            ImportRequest::List(list) => {
                let received = self.proxies.take().filter(|_| self.proxies_come_first)?;
                let unproxied =
                    list.names().filter(|name| !received.contains(&qualified_proxy_name(name)));
                let unproxied: Vec<QualifiedName> = unproxied.cloned().collect();
                (!unproxied.is_empty()).then_some(ImportRequest::RemoveProxies(unproxied))
            }
            _ => None,
        }
    }

    fn track_if_proxy(&mut self, name: &QualifiedName) {
        if let Some(proxies) = self.proxies.as_mut().filter(|_| name.name.ends_with(SIDECAR_SUFFIX))
        {
            proxies.insert(name.case_folded());
        }
        self.proxies.take_if(|proxies| proxies.len() > MAX_TRACKED_PROXIES);
    }

    /// Records the result of an import. Unknown tickets are ignored.
    pub(super) fn on_import_result(
        &mut self,
        ticket: Ticket,
        result: Result<(), String>,
        now: u64,
        status: &mut LinkStatus,
    ) {
        if let Some(pending) = self.pending.iter_mut().find(|pending| pending.ticket == ticket) {
            pending.complete(result);
        }
        self.ack_completed(now, status);
    }

    /// Records that a service was imported without some of its instances. It is NACKed, so that the
    /// peer sends no proof until the service is complete.
    pub(super) fn on_over_quota(
        &mut self,
        ticket: Ticket,
        withheld: Withheld,
        limits: ImportLimits,
    ) {
        let found = self.pending.iter_mut().find(|pending| pending.ticket == ticket);
        let Some(pending) = found.filter(|pending| pending.result.is_none()) else { return };
        let limits: Vec<String> =
            [(limits.max_instances, "instances"), (limits.max_bytes, "bytes")]
                .into_iter()
                .filter_map(|(limit, unit)| Some(format!("{} {unit}", limit?)))
                .collect();
        let message = format!(
            "service {:?} exceeds the import quota (for this peering: {}), so {} of its instances \
             are missing or outdated; export less, or raise the quota in the importing cluster",
            truncate_untrusted(&pending.id),
            limits.join(", "),
            withheld.instances
        );
        pending.result = Some(Err(Rejection { code: Code::ResourceExhausted, message }));
        pending.withheld = Some(withheld);
    }

    /// Queues an ACK or NACK for each completed import that need not wait for an earlier response.
    pub(super) fn ack_completed(&mut self, now: u64, status: &mut LinkStatus) {
        while let Some(response) = self.take_completed() {
            if let Some(delta) = response.delta {
                self.buffered_bytes -= delta.buffered_bytes;
                status.deltas_received += u64::from(!delta.is_comparison);
            }
            self.backlog_bytes = self.backlog_bytes.saturating_sub(response.bytes);
            let had_rejections = !self.rejected.is_empty();
            let ack = self.acknowledge(response, now, status);
            if had_rejections && self.rejected.is_empty() {
                status.last_rejection = None;
            }
            status.over_quota = self.over_quota.status();
            self.queue_ack(ack);
        }
        let rejected = self.rejected.iter().filter_map(ProofKey::service);
        if !rejected.clone().eq(&status.rejected_services) {
            status.rejected_services = rejected.cloned().collect();
        }
        status.importing = !self.pending.is_empty() || !self.open.is_empty();
        status.received_all = self.imported.is_complete() && self.over_quota.is_empty();
    }

    fn queue_ack(&mut self, ack: Request) {
        self.backlog_bytes = self.backlog_bytes.saturating_add(ack_cost(&ack));
        self.acks.push_back(ack);
    }

    fn track_rejected(&mut self, key: ProofKey) {
        if self.rejected.len() < MAX_TRACKED_REJECTED {
            self.rejected.insert(key);
        }
    }

    /// Records the result of a completed response, and returns its ACK or NACK.
    fn acknowledge(
        &mut self,
        response: PendingResponse,
        now: u64,
        status: &mut LinkStatus,
    ) -> Request {
        let PendingResponse {
            resource,
            url,
            id,
            nonce,
            list,
            proof_entry,
            result,
            withheld,
            mismatch,
            ..
        } = response;
        // Neither a quota nor a mismatch that the peer can still repair counts as an error.
        let mut is_error = withheld.is_none();
        if let Some((ProofKey::Service(name), _)) = &proof_entry {
            if let Some(cause) = &mismatch {
                let is_failure = matches!(cause, MismatchCause::Failed);
                status.repairs += u64::from(is_failure);
                is_error = self.repairs.on_mismatch(name, is_failure);
            } else {
                self.repairs.clear_mismatch(name);
                match withheld {
                    Some(withheld) => self.over_quota.insert(name.clone(), id, withheld, now),
                    None => self.over_quota.remove(name),
                }
            }
        }
        let error = if let Some(Err(Rejection { code, message })) = result {
            if is_error {
                status.last_rejection = Some(NackRecord { at: now, message: message.clone() });
            } else {
                status.proof_withheld = true;
            }
            if let Some((key, _)) = proof_entry {
                self.imported.invalidate(&key);
                if withheld.is_some() {
                    self.rejected.remove(&key);
                } else if is_error {
                    self.track_rejected(key);
                }
            }
            Some(Status { code: code.number(), message })
        } else {
            status.last_receive = Some(now);
            if let Some((key, digest)) = proof_entry {
                self.rejected.remove(&key);
                self.imported.put(key, digest);
            }
            if let Some(list) = list {
                self.on_list_imported(list, status);
            }
            None
        };
        let resource_url = resource.map_or(url, |resource| resource.url().to_owned());
        let mismatch = mismatch.map(|cause| match cause {
            MismatchCause::Compared(ranges) => Mismatch { ranges },
            MismatchCause::OutOfSequence | MismatchCause::Failed => Mismatch::default(),
        });
        Request { response_nonce: nonce, resource_url, error, mismatch, ..Request::default() }
    }

    /// Records a committed service list, and clears the rejections of services that are no longer
    /// listed, and of their synthetic proxies.
    fn on_list_imported(&mut self, list: PeerList, status: &mut LinkStatus) {
        self.rejected.retain(|key| match key {
            ProofKey::Service(name) => list.retains(name),
            ProofKey::Singleton(_) => true,
        });
        self.over_quota.retain_listed(&list);
        self.repairs.retain_listed(&list);
        self.imported.apply_list(&list);
        status.imported = list;
        status.omitted_imports = self.lists.problem().map(str::to_owned);
    }

    /// Returns `true` if the digest in the peer's freshness proof matches the digest of the
    /// imported resources, and no service is known to be incomplete.
    pub(super) fn verify_proof(&mut self, proof: &Proof) -> bool {
        if !self.imported.matches_proof(proof)
            || !self.open.is_empty()
            || self.repairs.needs_new_stream()
        {
            return false;
        }
        self.over_quota.clear_untracked();
        self.over_quota.is_empty()
    }

    pub(super) fn next_ack(&mut self) -> Option<Request> {
        let ack = self.acks.pop_front()?;
        self.backlog_bytes = self.backlog_bytes.saturating_sub(ack_cost(&ack));
        Some(ack)
    }
}

/// Returns the key and digest that a response contributes to freshness proof verification, or
/// `None` for an unknown resource type.
fn proof_entry(response: &Response, is_alias: bool) -> Option<(ProofKey, Digest)> {
    let resource = Resource::from_url(&response.resource_url)?;
    let key = match resource {
        // The rejection of an alias must not mark the other service as outdated.
        Resource::ExportedService if is_alias => {
            ProofKey::Service(QualifiedName::in_default_namespace(&response.resource_id))
        }
        Resource::ExportedService => {
            ProofKey::Service(import::imported_name(&response.resource_id).case_folded())
        }
        other => ProofKey::Singleton(other),
    };
    if response.delta.is_some() {
        // Use a placeholder digest for a delta. The real one is set when its last part arrives.
        return Some((key, Digest::default()));
    }
    if let Some(unchanged) = &response.unchanged {
        return Some((key, Digest::from_be_bytes(unchanged.digest[..].try_into().ok()?)));
    }
    let payload = response.resource.as_ref().map_or(&[][..], |payload| &payload.value);
    Some((key, proof::digest(resource, &response.resource_id, payload)))
}

/// Estimates the memory used by a request's decoded rows, in bytes. For a very small instance, this
/// can be a hundred times the wire size.
fn estimate_row_bytes(request: &ImportRequest) -> usize {
    let ImportRequest::Service(service) = request else { return 0 };
    service.instances.iter().map(instance_cost).sum()
}

fn ack_cost(ack: &Request) -> usize {
    ENTRY_OVERHEAD_BYTES.saturating_add(ack.encoded_len())
}

/// Builds the rejection of an upsert, using Consul's wording.
fn upsert_error(url: &str, id: &str, cause: &str) -> Rejection {
    // An exporter keeps only the start of the message, which must still include the cause.
    const MAX_ID_BYTES: usize = 64;
    let id = &id[..id.floor_char_boundary(MAX_ID_BYTES)];
    let message = format!("upsert error, ResourceURL: {url:?}, ResourceID: {id:?}: {cause}");
    Rejection { code: Code::Internal, message }
}

#[cfg(test)]
mod tests;
