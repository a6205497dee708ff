//! Sans-I/O state machine for one replication stream with a peer.
//!
//! ```text
//!   frames, changes, results, time                   effects (poll_effect)
//!        ── handle(event, now) ──▶  Link  ──────────▶ import a resource, end the stream, …
//!   send capacity                   │
//!        ── poll_transmit(now, src) ┴───────────────▶ one frame
//! ```
//!
//! The caller must:
//!
//! - drain [`Link::poll_effect`] and [`Link::poll_inquiry`] after every [`Link::handle`];
//! - call [`Link::poll_transmit`] whenever it can send;
//! - deliver [`Event::Timer`] at [`Link::next_timeout`];
//! - read frames from the peer only while [`Link::is_ready`] returns `true`. This is the only
//!   inbound flow control.
//!
//! Times are in milliseconds on any monotonic clock.

mod event;
mod export_list;
mod exporter;
mod frame;
mod importer;
mod inquiries;
mod open_updates;
mod over_quota;
mod oversized;
mod payload;
mod queue;
mod quota_report;
mod removal_feed;
mod repairs;
mod request;
mod status;
mod timers;
mod transfer;
mod transfers;
mod tunnel;
mod window;

use std::collections::VecDeque;

use model::{Secret, Str};
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::{Payload, Proof, Request, Resend, Response};

use crate::import::LocalNames;
use crate::truncate::truncate_untrusted;
use crate::{Code, ExportSource, StoredServices};

pub use event::{DeltaMismatch, Effect, Event, ExportsChanged, LocalQuota, Ticket};
pub use frame::{loss_notice, restart_notice};
pub use inquiries::{InquiryEffect, InquiryError, MAX_OPEN_INQUIRIES};
pub use removal_feed::RemovalStatus;
pub use status::{LinkStatus, NackRecord, VerifiedProof};

use exporter::Exporter;
use importer::Importer;
use inquiries::Inquiries;
use over_quota::Recovery;
use quota_report::QuotaReporter;
use timers::Timers;

/// Time to wait for the peer to close the stream after a `Terminated` frame, in milliseconds.
/// Closing the stream earlier could lose that frame (`peering/T-18` in
/// `tests/inventory/peering.md`).
pub const DRAIN_TIMEOUT_MS: u64 = 30_000;

/// The local cluster's role on the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// This cluster opened the stream, and sends an `Open` message as its first frame.
    Dialer {
        /// The acceptor's ID of the peering, from the peering token.
        remote_id: Str,
        /// Stream secret obtained in the secret exchange.
        secret: Secret<String>,
        /// Name of the local datacenter. The acceptor shows it in its peering details.
        datacenter: Str,
    },
    /// The peer opened the stream, and this server has accepted the peer's `Open` message.
    Acceptor,
}

/// Parameters for creating a [`Link`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkOptions {
    pub role: Role,
    /// Local name of the peer.
    pub peer_name: Str,
    /// Partition of the peering.
    pub partition: Str,
}

/// Sans-I/O state machine for one replication stream. See the module documentation.
#[derive(Debug)]
pub struct Link {
    /// Peer ID that the dialer expects in subscriptions; `None` on an acceptor.
    remote_id: Option<Str>,
    peer_name: Str,
    phase: Phase,
    timers: Timers,
    /// Queue of control frames (`Open`, subscriptions, freshness proof requests and `Terminated`).
    /// They are sent before any other frame.
    control: VecDeque<ReplicationMessage>,
    importer: Importer,
    exporter: Exporter,
    inquiries: Inquiries,
    quota: QuotaReporter,
    /// Resource IDs of the services to request again.
    resend_requests: VecDeque<String>,
    effects: VecDeque<Effect>,
    status: LinkStatus,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Running,
    /// A `Terminated` frame was queued, sent or received. Incoming frames are discarded until the
    /// peer closes the stream or the time `until` is reached.
    Draining {
        until: u64,
    },
    Closed,
}

impl Link {
    /// Creates a link at time `now` and queues its initial frames: the `Open` message (dialer only)
    /// and the subscriptions.
    pub fn new(options: LinkOptions, now: u64) -> Self {
        Self::resume(options, &StoredServices::default(), now)
    }

    /// Creates a link like [`Self::new`], and asks the peer not to resend the `stored` services.
    pub fn resume(options: LinkOptions, stored: &StoredServices, now: u64) -> Self {
        let LinkOptions { role, peer_name, partition } = options;
        let control = frame::initial_frames(&role, &partition, stored);
        let remote_id = match role {
            Role::Dialer { remote_id, .. } => Some(remote_id),
            Role::Acceptor => None,
        };
        let local = LocalNames { peer_name: peer_name.clone(), partition };
        Self {
            importer: Importer::new(local, remote_id.is_some()),
            remote_id,
            peer_name,
            phase: Phase::Running,
            timers: Timers::new(now),
            control,
            exporter: Exporter::default(),
            inquiries: Inquiries::default(),
            quota: QuotaReporter::default(),
            resend_requests: VecDeque::new(),
            effects: VecDeque::new(),
            status: LinkStatus::new(now),
        }
    }

    /// Omits the ability `Removals` from the unsent subscriptions, for a store that cannot hold
    /// them until an upgrade is complete.
    pub fn withhold_removals(&mut self) {
        for frame in &mut self.control {
            if let Some(Payload::Request(Request { abilities: Some(own), .. })) = &mut frame.payload
            {
                own.removals = false;
            }
        }
    }

    /// Announces the ability that [`Self::withhold_removals`] has omitted.
    pub fn accept_removals(&mut self) {
        if self.phase == Phase::Running {
            self.control.push_back(frame::late_subscription());
        }
    }

    /// Processes one event. Its output is available from [`Self::poll_effect`] and
    /// [`Self::poll_transmit`].
    pub fn handle(&mut self, event: Event, now: u64) {
        if self.phase == Phase::Closed {
            return;
        }
        match event {
            Event::Frame(frame) => self.on_frame(frame, now),
            Event::ExportsChanged(change) => self.exporter.on_exports_changed(change),
            Event::Imported { ticket, result } => {
                self.importer.on_import_result(ticket, result, now, &mut self.status);
            }
            Event::OverQuota { ticket, withheld } => {
                self.importer.on_over_quota(ticket, withheld, self.quota.limits());
                self.importer.ack_completed(now, &mut self.status);
            }
            Event::Mismatched { ticket, mismatch } => {
                self.importer.on_mismatch(ticket, mismatch, self.quota.limits());
                self.importer.ack_completed(now, &mut self.status);
            }
            Event::Diverged(names) => self.importer.repairs.set_diverged(names, now),
            Event::Pruning { is_done } => self.on_pruning(is_done),
            Event::QuotaChanged(quota) => {
                self.quota.update(quota);
                self.status.throttled = quota.throttled;
                self.importer.reads_whole_window = quota.throttled && self.status.supports_proofs;
                self.importer.over_quota.set_available(quota.available, now);
            }
            Event::RequestProof { number } => self.request_proof(number),
            Event::Inquire { number, body } => self.inquiries.inquire(number, body),
            Event::Reply { number, body } => self.inquiries.reply(number, body),
            Event::WriteHealth { cannot_write } => {
                if std::mem::replace(&mut self.status.cannot_write, cannot_write) != cannot_write {
                    self.exporter.schedule_proof();
                }
            }
            Event::PeriodChanged(period) => {
                self.status.period = period;
                self.timers.request_heartbeat();
            }
            Event::LocalDelete => self.on_local_delete(now),
            Event::PeerEof => self.on_peer_eof(),
            Event::Timer => self.on_timer(now),
        }
        self.timers.set_reading(self.importer.is_ready(), now);
        self.exporter.update_status(&mut self.status);
    }

    /// Returns the next action for the caller to perform.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the next inquiry from the peer, or the next result of an inquiry sent to it.
    pub fn poll_inquiry(&mut self) -> Option<InquiryEffect> {
        self.inquiries.poll_effect()
    }

    /// Returns the next frame to send. Heartbeats and acknowledgements take priority over exports.
    pub fn poll_transmit(
        &mut self,
        now: u64,
        source: &dyn ExportSource,
    ) -> Option<ReplicationMessage> {
        if self.phase == Phase::Closed {
            return None;
        }
        if let Some(frame) = self.control.pop_front() {
            if matches!(frame.payload, Some(Payload::Terminated(_))) {
                self.half_close();
            }
            return Some(frame);
        }
        if self.phase != Phase::Running {
            return None;
        }
        if self.timers.take_heartbeat(now) {
            let proof = self.exporter.build_proof(&self.status);
            return Some(self.heartbeat(proof));
        }
        if let Some(ack) = self.importer.next_ack() {
            self.timers.set_reading(self.importer.is_ready(), now);
            return Some(frame::request(ack));
        }
        // Send resend requests after the pending ACKs and NACKs, because the peer ignores a request
        // that arrives before the service's NACK.
        if let Some(resource_id) = self.resend_requests.pop_front() {
            return Some(frame::frame(Payload::Resend(Resend { resource_id })));
        }
        if let Some(payload) = self.inquiries.poll_transmit() {
            return Some(frame::frame(payload));
        }
        self.exporter.refresh_removals(source, now);
        if let Some(response) =
            self.exporter.next_response(source, &self.peer_name, &mut self.status)
        {
            self.status.last_send = Some(now);
            return Some(frame::response(response));
        }
        if self.quota.is_due(self.status.over_quota.as_ref()) {
            let proof = self.exporter.build_proof(&self.status);
            return Some(self.heartbeat(proof));
        }
        let proof = self.exporter.take_due_proof(&self.status);
        (proof.is_some() || self.exporter.is_report_due(&self.status))
            .then(|| self.heartbeat(proof))
    }

    fn heartbeat(&mut self, proof: Option<Proof>) -> ReplicationMessage {
        let (oversized, cannot_write) = self.exporter.take_report(&self.status);
        let quota = self.quota.take(self.status.over_quota.as_ref());
        frame::heartbeat(proof, oversized, cannot_write, quota, self.status.period)
    }

    /// Returns the time at which [`Event::Timer`] is due, or `None` once the stream has ended.
    pub fn next_timeout(&self) -> Option<u64> {
        match self.phase {
            Phase::Running => {
                let recovery = self.importer.over_quota.next_timeout().unwrap_or(u64::MAX);
                let removals = self.exporter.removals.next_timeout().unwrap_or(u64::MAX);
                Some(self.timers.next_deadline().min(recovery).min(removals))
            }
            Phase::Draining { until } => Some(until),
            Phase::Closed => None,
        }
    }

    /// Returns `true` if the caller may read the next frame. Returns `false` while too many imports
    /// await commit or too many acknowledgements are unsent; HTTP/2 flow control then applies
    /// backpressure to the peer.
    pub fn is_ready(&self) -> bool {
        self.phase != Phase::Running || self.importer.is_ready()
    }

    pub const fn set_follows_addresses(&mut self, follows: bool) {
        self.status.follows_addresses = follows;
    }

    pub const fn set_may_need_grpc_port(&mut self, may_need: bool) {
        self.status.may_need_grpc_port = may_need;
    }

    /// Returns the stream's status for reporting.
    pub const fn status(&self) -> &LinkStatus {
        &self.status
    }

    /// Returns the size of pending imports and acknowledgements, in bytes.
    pub fn backlog_bytes(&self) -> usize {
        self.importer.backlog_bytes()
    }

    fn on_frame(&mut self, frame: ReplicationMessage, now: u64) {
        self.status.last_frame = Some(now);
        if self.phase != Phase::Running {
            return;
        }
        match frame.payload {
            Some(Payload::Request(request)) => self.on_request(&request, now),
            Some(Payload::Response(response)) => self.on_response(response, now),
            Some(Payload::Heartbeat(heartbeat)) if heartbeat.restart => {
                self.fail(Code::FailedPrecondition, "the peer is resynchronizing".to_owned());
            }
            Some(Payload::Heartbeat(heartbeat)) if heartbeat.lost => {
                let message = "the peer restored a snapshot without this peering; it must restore \
                               one that has it, or peer again";
                self.fail(Code::Unknown, message.to_owned());
            }
            Some(Payload::Heartbeat(heartbeat)) => {
                self.status.last_heartbeat = Some(now);
                self.timers.on_heartbeat(now);
                if heartbeat.ask > 0 {
                    self.exporter.on_proof_request(heartbeat.ask);
                } else {
                    self.status.too_large_at_peer = oversized::from_wire(&heartbeat.oversized);
                    self.status.peer_cannot_write = heartbeat.cannot_write;
                    self.status.peer_period = frame::announced_period(&heartbeat);
                    self.status.quota_at_peer = heartbeat
                        .quota
                        .map(|report| quota_report::from_wire(&report, self.exporter.over_quota()));
                }
                match heartbeat.proof {
                    Some(proof) => self.on_proof(&proof, now),
                    // A heartbeat without a freshness proof means that the peer still has data to
                    // deliver, unless the heartbeat is itself a request for a proof.
                    None => self.status.proof_withheld |= heartbeat.ask == 0,
                }
            }
            Some(Payload::Inquiry(inquiry)) => self.inquiries.on_inquiry(inquiry, now),
            Some(Payload::InquiryReply(reply)) => self.inquiries.on_reply(reply),
            Some(Payload::Resend(request)) => self.exporter.on_resend_request(&request.resource_id),
            Some(Payload::Terminated(_)) => self.on_terminated(now),
            Some(Payload::Progress(_)) => {
                self.status.proof_withheld = true;
                self.timers.on_progress(now);
            }
            // Ignore a repeated `Open` message and any frame without a payload.
            Some(Payload::Open(_)) | None => {}
        }
    }

    /// Queues a request for a freshness proof. An earlier unsent request is dropped, because the
    /// reply to the latest request also satisfies earlier ones.
    fn request_proof(&mut self, number: u64) {
        if self.phase != Phase::Running {
            return;
        }
        self.control.retain(|frame| !matches!(frame.payload, Some(Payload::Heartbeat(_))));
        self.control.push_back(frame::proof_request(number));
    }

    fn on_request(&mut self, request: &Request, now: u64) {
        match request::classify(request, self.remote_id.as_deref(), self.exporter.subscriptions()) {
            Ok(request::RequestKind::Subscription(resource)) => {
                let abilities = request.abilities.unwrap_or_default();
                self.exporter.subscribe(resource, &abilities, StoredServices::decode(request));
                self.inquiries.is_supported |= abilities.inquiries;
                self.quota.is_supported |= abilities.quotas;
                self.status.peer_accepts_tunnel |= abilities.tunnels;
                if abilities.proofs {
                    self.importer.expect_proxies_first();
                }
                self.status.last_ack = Some(now);
            }
            Ok(request::RequestKind::Ack) => {
                self.exporter.on_ack(&request.response_nonce);
                self.status.last_ack = Some(now);
            }
            Ok(request::RequestKind::Nack(message)) => {
                if let Some(mismatch) = &request.mismatch {
                    let has_given_up =
                        self.exporter.on_mismatch(&request.response_nonce, &mismatch.ranges);
                    if has_given_up {
                        self.status.last_nack = Some(NackRecord { at: now, message });
                    }
                    return;
                }
                let code = request.error.as_ref().map(|error| error.code);
                let is_over_quota = code == Some(Code::ResourceExhausted.number());
                self.exporter.on_nack(&request.response_nonce, is_over_quota);
                // A peer that supports quotas reports these rejections in its heartbeats.
                if !(is_over_quota && self.quota.is_supported) {
                    self.status.last_nack = Some(NackRecord { at: now, message });
                }
            }
            Err(message) => self.fail(Code::InvalidArgument, message),
        }
        if request.abilities.is_some_and(|abilities| abilities.removals) {
            self.exporter.enable_removals();
        }
    }

    fn on_response(&mut self, response: Response, now: u64) {
        match self.importer.on_response(response) {
            Ok(imports) => self.effects.extend(imports),
            Err(rejection) => return self.fail(rejection.code, rejection.message),
        }
        self.importer.ack_completed(now, &mut self.status);
    }

    /// Checks the peer's freshness proof, a digest of its exports, against the imported data.
    ///
    /// The digest covers only acknowledged resources, so all of them are already committed locally.
    /// A mismatch means that imported data is missing, extra or outdated. The stream is then
    /// failed, so that the peer resends everything on a new stream.
    fn on_proof(&mut self, proof: &Proof, now: u64) {
        if self.importer.verify_proof(proof) {
            if self.importer.repairs.has_diverged() {
                return self.request_diverged(now);
            }
            self.importer.repairs.on_valid_proof();
            let Proof { index, answers: request_number, .. } = *proof;
            self.status.proof_withheld = false;
            // The digests match for all resources, so any resource that was rejected earlier has
            // since been imported or unexported.
            self.status.last_rejection = None;
            self.status.over_quota = None;
            self.status.verified = Some(VerifiedProof { at: now, index, request_number });
        } else {
            let message = "imported data does not match the peer's exports; resynchronizing";
            self.fail(Code::Unknown, message.to_owned());
        }
    }

    /// Asks the peer to resend the diverged services. Their stored rows differ from the
    /// acknowledged version, so the peer would not send them by itself.
    fn request_diverged(&mut self, now: u64) {
        self.status.proof_withheld = true;
        if let Some(name) = self.importer.repairs.unrepaired() {
            let message = format!(
                "imported service {:?} still differs after repeated repairs, because the peer's \
                 services disagree about a node or an instance ID; restart the peer's leader",
                truncate_untrusted(&name.to_string())
            );
            self.status.last_rejection = Some(NackRecord { at: now, message });
        }
        if self.resend_requests.is_empty() {
            self.resend_requests = self.importer.repairs.request_diverged(now).into();
            self.status.repairs += self.resend_requests.len() as u64;
        }
    }

    /// Restarts the stream after a pruning if a service is rejected. That service may be excluded
    /// now, but the peer would neither resend it nor send a proof.
    fn on_pruning(&mut self, is_done: bool) {
        self.status.pruning = !is_done;
        let has_rejections =
            self.status.over_quota.is_some() || !self.status.rejected_services.is_empty();
        if is_done && has_rejections && self.phase == Phase::Running {
            let message = "the peering's terms may exclude a rejected service; resynchronizing";
            self.fail(Code::FailedPrecondition, message.to_owned());
        }
    }

    fn on_terminated(&mut self, now: u64) {
        self.start_draining(now);
        self.effects.push_back(Effect::Terminated);
        self.half_close();
    }

    fn on_local_delete(&mut self, now: u64) {
        if self.phase != Phase::Running {
            return;
        }
        // Keep the unsent control frames. If the `Open` message is among them, it must precede
        // `Terminated`, or the acceptor would reject the stream.
        let unsent = std::mem::take(&mut self.control);
        self.start_draining(now);
        self.control = unsent;
        self.control.push_back(frame::terminated());
    }

    fn on_peer_eof(&mut self) {
        if self.phase == Phase::Running {
            self.fail(Code::Unknown, "stream ended unexpectedly".to_owned());
        } else {
            self.end();
        }
    }

    fn on_timer(&mut self, now: u64) {
        match self.phase {
            Phase::Running if self.timers.poll_timeout(now) => {
                self.fail(Code::Unknown, "heartbeat timeout".to_owned());
            }
            Phase::Running => {
                self.importer.expire_updates(now, &mut self.status);
                self.exporter.removals.on_timer(now);
                self.recover_over_quota(now);
                if self.resend_requests.is_empty() {
                    self.resend_requests = self.importer.repairs.request_overdue(now).into();
                    self.status.repairs += self.resend_requests.len() as u64;
                }
            }
            Phase::Draining { until } if now >= until => self.end(),
            _ => {}
        }
    }

    /// Makes the peer resend the services that exceeded the import quota earlier and now fit.
    fn recover_over_quota(&mut self, now: u64) {
        // Wait until the earlier resend requests are sent. Otherwise they would pile up while the
        // peer does not read the stream.
        if !self.resend_requests.is_empty() {
            return self.importer.over_quota.postpone(now);
        }
        let age = now.saturating_sub(self.status.connected_at);
        match self.importer.over_quota.poll(self.quota.is_supported, age, now) {
            Some(Recovery::Resend(ids)) => self.resend_requests = ids.into(),
            // Restart only if no import is pending. A pending import may use up the free capacity,
            // and a restart would discard it.
            Some(Recovery::Restart) if !self.status.importing => {
                let message = "the import quota admits rejected instances now; resynchronizing";
                self.fail(Code::FailedPrecondition, message.to_owned());
            }
            Some(Recovery::Restart) | None => {}
        }
    }

    /// Half-closes the stream on a dialer. Does nothing on an acceptor, which closes its side by
    /// returning the gRPC status.
    fn half_close(&mut self) {
        if self.remote_id.is_some() {
            self.effects.push_back(Effect::HalfClose);
        }
    }

    /// Stops importing and exporting and enters the draining phase. Import effects that the caller
    /// has not polled are dropped.
    fn start_draining(&mut self, now: u64) {
        self.discard_pending();
        self.phase = Phase::Draining { until: now.saturating_add(DRAIN_TIMEOUT_MS) };
    }

    fn end(&mut self) {
        self.discard_pending();
        self.phase = Phase::Closed;
        self.effects.push_back(Effect::Ended);
    }

    fn fail(&mut self, code: Code, message: String) {
        self.discard_pending();
        self.phase = Phase::Closed;
        self.effects.push_back(Effect::Fail { code, message });
    }

    fn discard_pending(&mut self) {
        self.control.clear();
        self.effects.retain(|effect| !matches!(effect, Effect::Import(..)));
        self.importer.clear();
        self.exporter = Exporter::default();
    }
}

#[cfg(test)]
mod tests;
