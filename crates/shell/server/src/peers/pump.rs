//! I/O driver for a [`Link`]. It feeds the link frames, store changes, import results and timers,
//! and executes its effects. It contains no protocol logic.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream::BoxStream};
use model::{Elapsed, PeerName, Str, peering::TunnelRole};
use peering::{
    ConnectEvent, Effect, Event, ImportRequest, ImportWriterOptions, Link, LinkOptions, Role,
    Termination,
    link::{loss_notice, restart_notice},
};
use raft::rt::{
    self, Instant,
    channel::mpsc::{self, error::TrySendError},
};
use state::{MAX_IMPORT_BYTES, REMOVALS_VERSION, Reader};
use tonic::{Code, Status};
use wire::{Message, peerstream::ReplicationMessage};

use super::{
    PeeringManager,
    addresses::preferred_addresses,
    dispatcher::Inbox,
    gateways::AdvertisedGateways,
    import_driver::{ImportDriver, Requests, commit_after_delay},
    inquiries::{InquiryDriver, StreamIdentity},
    outbound::Outbound,
    streams::Control,
};

/// Size above which a frame is handled on the blocking pool, in bytes.
const MAX_INLINE_FRAME_BYTES: usize = 128 * 1024;

/// Time to wait for the peer to close a restarted stream. Dropping the stream earlier could discard
/// the notice.
const RESTART_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason why a stream ended.
#[derive(Debug)]
pub(crate) enum StreamEnd {
    /// The peering was deleted by either side.
    Done {
        /// `true` if the peer also closed its half of the stream, confirming the deletion.
        peer_notified: bool,
    },
    /// A newer stream replaced this stream, or the server is stopping.
    Replaced,
    /// Either side ended the stream on purpose, so that a new one resynchronizes the peers.
    Restart { reason: String },
    /// The stream failed.
    Broken {
        /// Error from the transport or the link.
        status: Status,
    },
}

/// Frames from the peer, received directly or through a follower.
pub(crate) type Inbound = BoxStream<'static, Result<ReplicationMessage, Status>>;

/// The I/O driver of one running peering stream.
pub(crate) struct Pump {
    pub(crate) peerings: PeeringManager,
    pub(crate) link: Link,
    /// Local ID of the peering.
    pub(crate) id: Str,
    pub(crate) partition: Str,
    pub(crate) peer_name: PeerName,
    /// Import epoch of this stream. The store rejects imports from older epochs.
    pub(crate) epoch: u64,
    /// Raft term in which the epoch was proposed. The stream ends with it.
    pub(crate) term: u64,
    pub(crate) inbound: Inbound,
    pub(crate) outbound: Option<Outbound>,
    pub(crate) control: mpsc::Receiver<Control>,
    pub(super) changes: Inbox,
    pub(super) gateways: AdvertisedGateways,
    /// This cluster's role when the stream opened. The stream ends when the role changes.
    pub(super) tunnel: Option<TunnelRole>,
}

impl Pump {
    /// Drives the stream until it ends, and records the outcome.
    pub(crate) async fn run(&mut self) -> StreamEnd {
        let (peerings, id, epoch) = (self.peerings.clone(), self.id.clone(), self.epoch);
        let (mut leadership, term) = (peerings.replica.consensus().leadership(), self.term);
        let deposed = async move {
            drop(leadership.wait_for(|now| !now.holds_term || now.term != term).await);
        };
        let end = tokio::select! {
            biased;
            () = deposed => None,
            end = self.run_event_loop() => Some(end),
        };
        let end = end.unwrap_or_else(|| self.fail(leadership_lost()));
        let error = match &end {
            // Either the reconciler or the import writer notices a restore first.
            StreamEnd::Replaced | StreamEnd::Restart { .. } if self.is_lost() => {
                Box::pin(self.announce(loss_notice, "a restore has removed the peering")).await;
                None
            }
            StreamEnd::Broken { status } => Some(status.message().to_owned()),
            StreamEnd::Done { .. } | StreamEnd::Replaced => None,
            StreamEnd::Restart { reason } => {
                tracing::info!(peer_name = %self.peer_name, %reason, "restarting the peering stream");
                peerings.streams.end_for_restart(&id, epoch, peerings.replica.clock().millis());
                Box::pin(self.announce(restart_notice, reason)).await;
                return end;
            }
        };
        // Errors are expected once the peering has ended.
        if let Some(error) = error.as_ref().filter(|_| peerings.is_live(&id)) {
            failures::notice!(warn, peer_name = %self.peer_name, peering_id = %id, %error, "peering stream failed");
        }
        peerings.streams.end(&id, epoch, error, peerings.replica.clock().millis());
        end
    }

    /// Returns `true` if a restore has removed the peering.
    fn is_lost(&self) -> bool {
        let store = self.peerings.replica.store();
        store.peering_by_id(&self.id).is_none_or(|row| !row.peering.state.is_live())
            && !state::peering::is_deleted(&store, &self.id)
    }

    /// Tells the peer why the stream ends, and that a dialer may reconnect at once.
    async fn announce(&mut self, notice: fn() -> ReplicationMessage, reason: &str) {
        let Some(outbound) = self.outbound.take() else { return };
        let inbound = &mut self.inbound;
        let closing = async move {
            drop(outbound.send(Box::new(Ok(notice()))).await);
            drop(outbound.send(Box::new(Err(Status::failed_precondition(reason)))).await);
            while inbound.next().await.is_some_and(|frame| frame.is_ok()) {}
        };
        // The peer may not be reading; the stream ends regardless.
        let _ = rt::timeout_at(rt::now() + RESTART_TIMEOUT, closing).await;
    }

    async fn run_event_loop(&mut self) -> StreamEnd {
        let mut imports = self.new_import_driver();
        let mut requests = Requests::new();
        let mut peer_open = true;
        let mut finished_exports = self.peerings.offload.finished_exports();
        let mut inquiries = self.new_inquiry_driver();
        let mut health = self.peerings.replica.consensus().health();
        let mut recorded = [0; 2];
        let mut withholds_removals = !self.can_store_removals();
        if withholds_removals {
            self.link.withhold_removals();
        }
        loop {
            if withholds_removals && self.can_store_removals() {
                withholds_removals = false;
                self.link.accept_removals();
            }
            self.record_metrics(&mut recorded);
            inquiries.drain(&mut self.link);
            let cannot_write = health.borrow_and_update().rejection_reason().is_some();
            if cannot_write != self.link.status().cannot_write {
                self.handle(Event::WriteHealth { cannot_write });
            }
            finished_exports.mark_unchanged();
            let blocked = match self.flush_during_commit(&mut imports, &mut requests).await {
                Ok(blocked) => blocked,
                Err(StreamEnd::Done { .. }) => {
                    return StreamEnd::Done { peer_notified: !peer_open };
                }
                Err(end) => return end,
            };
            match self.drive_imports(&mut imports, &mut requests) {
                // The link received an import result and may have responses to send, so flush
                // again.
                Ok(true) => continue,
                Ok(false) => {}
                Err(end) => return end,
            }
            let timeout =
                self.link.next_timeout().map(|at| self.peerings.replica.clock().to_instant(at));
            let read = peer_open && self.link.is_ready();
            let has_unsent = self.link.status().unsent > 0;
            let event = tokio::select! {
                frame = self.inbound.next(), if read => match frame.transpose() {
                    Ok(Some(frame)) if frame.encoded_len() > MAX_INLINE_FRAME_BYTES => {
                        match Box::pin(self.handle_large_frame(frame)).await {
                            Ok(()) => continue,
                            Err(status) => return self.fail(status),
                        }
                    }
                    Ok(Some(frame)) => Event::Frame(frame),
                    Ok(None) => {
                        peer_open = false;
                        Event::PeerEof
                    }
                    Err(status) => return self.fail(status),
                },
                () = self.changes.changed() => continue,
                () = imports.advance() => continue,
                Ok(()) = finished_exports.changed(), if has_unsent => continue,
                control = self.control.recv() => match control {
                    Some(Control::Delete) => Event::LocalDelete,
                    Some(Control::RequestProof { number }) => Event::RequestProof { number },
                    Some(Control::Unresponsive) => {
                        return self.fail(Status::unavailable("the peer's server stopped responding"));
                    }
                    Some(Control::Replaced) | None => return StreamEnd::Replaced,
                },
                event = inquiries.next() => {
                    // A diagnosis sends several at once, and they can share one flush.
                    self.handle(event);
                    inquiries.ready().for_each(|event| self.handle(event));
                    continue;
                }
                Ok(()) = health.changed() => continue,
                () = sleep_until(timeout) => Event::Timer,
                () = wait_for_capacity(self.outbound.as_ref()), if blocked => continue,
                () = self.peerings.tasks.stopping() => return StreamEnd::Replaced,
            };
            self.handle(event);
        }
    }

    fn can_store_removals(&self) -> bool {
        self.peerings.replica.store().apply_version() >= REMOVALS_VERSION
    }

    fn new_import_driver(&self) -> ImportDriver {
        let options = ImportWriterOptions {
            id: self.id.clone(),
            epoch: self.epoch,
            partition: self.partition.clone(),
            peer_name: self.peer_name.clone().into(),
            max_entry_bytes: MAX_IMPORT_BYTES,
            check_roots: |pems| {
                pki::canonical_roots(pems).map(drop).map_err(|error| error.to_string())
            },
        };
        ImportDriver::new(
            self.peerings.replica.clone(),
            Arc::clone(&self.peerings.offload),
            self.peerings.streams.rate_debt(&self.id),
            options,
        )
    }

    fn new_inquiry_driver(&self) -> InquiryDriver {
        let stream = StreamIdentity {
            id: self.id.clone(),
            epoch: self.epoch,
            partition: self.partition.clone(),
            peer_name: self.peer_name.clone(),
        };
        let PeeringManager { inquiries, replica, .. } = &self.peerings;
        InquiryDriver::new(
            Arc::clone(inquiries),
            replica.clone(),
            self.peerings.leader_view(),
            stream,
        )
    }

    fn handle(&mut self, event: Event) {
        self.link.handle(event, self.peerings.replica.clock().millis());
    }

    /// Adds to the server's counters what the link has counted since `recorded`.
    fn record_metrics(&self, recorded: &mut [u64; 2]) {
        let status = self.link.status();
        let counters = [
            ("peering.deltas_received", status.deltas_received),
            ("peering.repairs", status.repairs),
        ];
        for ((name, count), recorded) in counters.into_iter().zip(recorded) {
            let added = count.saturating_sub(std::mem::replace(recorded, count));
            if added > 0 {
                self.peerings.replica.metrics().add(name, added as f64);
            }
        }
    }

    /// Passes a large frame to the link on the blocking pool, so that decoding does not stall the
    /// runtime. Such a frame holds a whole large service, which only a peer without deltas sends.
    async fn handle_large_frame(&mut self, frame: ReplicationMessage) -> Result<(), Status> {
        let now = self.peerings.replica.clock().millis();
        // Move the link to the blocking pool. Its placeholder is never used, because the stream
        // ends unless the link comes back.
        let options =
            LinkOptions { role: Role::Acceptor, peer_name: "".into(), partition: "".into() };
        let mut link = std::mem::replace(&mut self.link, Link::new(options, now));
        let handling = rt::run_blocking(move || {
            link.handle(Event::Frame(frame), now);
            link
        });
        let failed = |_| Status::internal("failed to decode a service; please report this bug");
        self.link = handling.await.map_err(failed)?;
        Ok(())
    }

    /// Runs the writer until it is busy or idle. Returns `true` if the link received an event.
    fn drive_imports(
        &mut self,
        imports: &mut ImportDriver,
        requests: &mut Requests,
    ) -> Result<bool, StreamEnd> {
        let mut has_notified = false;
        let was_over_quota = self.link.status().over_quota.is_some();
        while let Some(event) = imports.next_event(requests).map_err(Self::ended_by_writer)? {
            if let Event::Imported { result: Err(error), .. } = &event {
                failures::notice!(warn, peer_name = %self.peer_name, %error, "import rejected");
            }
            self.handle(event);
            has_notified = true;
        }
        self.changes.await_capacity(self.link.status().over_quota.is_some());
        let peer = &self.peer_name;
        match &self.link.status().over_quota {
            Some(services) if !was_over_quota => failures::notice!(
                warn,
                "peer {peer} exceeds the import quota, so instances of {services} are missing; \
                 run `consul peering doctor`"
            ),
            None if was_over_quota => {
                tracing::info!("peer {peer} is within the import quota again")
            }
            _ => {}
        }
        Ok(has_notified)
    }

    /// Runs [`Self::flush`] while continuing to poll `imports`. Otherwise the two could deadlock,
    /// because an effect may need Raft log capacity that the pending commit holds.
    async fn flush_during_commit(
        &mut self,
        imports: &mut ImportDriver,
        requests: &mut Requests,
    ) -> Result<bool, StreamEnd> {
        let mut flushing = std::pin::pin!(self.flush(requests));
        tokio::select! {
            biased;
            flushed = &mut flushing => flushed,
            () = imports.advance() => flushing.await,
        }
    }

    /// Executes effects and sends frames until none are left. Returns `true` if the send queue is
    /// full.
    async fn flush(&mut self, requests: &mut Requests) -> Result<bool, StreamEnd> {
        loop {
            while let Some(effect) = self.link.poll_effect() {
                self.apply_effect(effect, requests).await?;
            }
            // Without the lease, another leader may have newer exports, and a freshness proof for
            // this server's store would be false.
            if self.peerings.replica.wait_ready().await.is_err() {
                return Err(self.fail(leadership_lost()));
            }
            let (sent, blocked) = self.transmit();
            if self.has_new_role() {
                let message = "the dialer's mesh gateways have changed direction; resynchronizing";
                return Err(StreamEnd::Restart { reason: message.to_owned() });
            }
            self.peerings.offload.start_exports(&self.peerings.export_cache, &self.peerings.tasks);
            let connect_event =
                self.peerings.streams.update(&self.id, self.epoch, self.link.status());
            self.log_connect_event(connect_event);
            if blocked || !sent {
                return Ok(blocked);
            }
        }
    }

    fn has_new_role(&self) -> bool {
        let row = self.peerings.replica.store().peering_by_id(&self.id);
        row.is_some_and(|row| {
            row.is_dialer() && row.peering.state.is_live() && row.tunnel != self.tunnel
        })
    }

    fn log_connect_event(&self, connect_event: Option<ConnectEvent>) {
        let peer = &self.peer_name;
        match connect_event.filter(|_| self.peerings.is_live(&self.id)) {
            None => {}
            Some(ConnectEvent::Connected) => tracing::info!("peer {peer} is connected"),
            Some(ConnectEvent::Reconnected { downtime_ms }) => {
                tracing::info!("peer {peer} reconnected after {}", Elapsed(downtime_ms));
            }
        }
    }

    async fn apply_effect(
        &mut self,
        effect: Effect,
        requests: &mut Requests,
    ) -> Result<(), StreamEnd> {
        match effect {
            Effect::Import(ticket, mut request) => {
                // The writer rejects roots that have no canonical form.
                if let ImportRequest::TrustBundle(bundle, _) = &mut request
                    && let Ok(roots) = pki::canonical_roots(&bundle.root_pems)
                {
                    bundle.root_pems = roots;
                }
                requests.push((ticket, request, self.peerings.replica.clock().millis()));
            }
            Effect::Terminated => {
                tracing::info!(peer_name = %self.peer_name, "peer deleted the peering");
                Box::pin(self.terminate()).await?;
            }
            Effect::HalfClose => self.outbound = None,
            Effect::Ended => return Err(StreamEnd::Done { peer_notified: false }),
            Effect::Fail { code: peering::Code::FailedPrecondition, message } => {
                return Err(StreamEnd::Restart { reason: message });
            }
            Effect::Fail { code, message } => {
                return Err(self.fail(Status::new(Code::from_i32(code.number()), message)));
            }
        }
        Ok(())
    }

    /// Commits the peer's termination of the peering. The stream is paused meanwhile.
    async fn terminate(&mut self) -> Result<(), StreamEnd> {
        let mut termination = Termination::new(self.id.clone(), self.epoch);
        loop {
            let result = tokio::select! {
                result = commit_after_delay(self.peerings.replica.clone(), termination.next_write()) => result,
                () = self.peerings.tasks.stopping() => return Err(StreamEnd::Replaced),
            };
            let error = result.as_ref().err().map(ToString::to_string);
            match termination.on_write_result(result.map(drop)) {
                Ok(true) => return Ok(()),
                Ok(false) if termination.next_write().wait.is_zero() => {
                    failures::notice!(
                        warn,
                        peer_name = %self.peer_name, error,
                        "failed to commit the termination of a peering; retrying"
                    );
                }
                Ok(false) => {}
                Err(message) => return Err(Self::broken(Status::internal(message))),
            }
        }
    }

    /// Sends frames while the queue has capacity. Returns whether any were sent and whether the
    /// queue is full.
    fn transmit(&mut self) -> (bool, bool) {
        // The changes are taken under the lease and after every received frame, so that a freshness
        // proof covers all commits that preceded its request.
        let (store, change) = self.changes.take();
        self.handle(Event::ExportsChanged(change));
        let terms = Reader::new(&store).peering_terms(&self.partition, &self.peer_name);
        let period = terms.map(|terms| terms.period()).unwrap_or_default();
        if period != self.link.status().period {
            self.handle(Event::PeriodChanged(period));
        }
        let mut exports = self.peerings.exports_to(&self.partition, &self.peer_name);
        exports.former_gateways = self.gateways.former(&store, &self.peer_name);
        // Consul serves no TLS on `ports.grpc`, so that port would delay a peer after a rollback.
        if !self.link.status().may_need_grpc_port || state::migration::frozen(&store).is_some() {
            exports.server_addresses = preferred_addresses;
        }
        exports.store = store;
        exports.suspended |= self.link.withholds_exports(self.tunnel);
        let mut sent = false;
        while let Some(outbound) = &self.outbound {
            let permit = match outbound.try_reserve() {
                Ok(permit) => permit,
                Err(TrySendError::Full(())) => return (sent, true),
                // The transport is closed; the next read reports the error.
                Err(TrySendError::Closed(())) => return (false, false),
            };
            match self.link.poll_transmit(self.peerings.replica.clock().millis(), &exports) {
                Some(frame) => permit.send(Box::new(Ok(frame))),
                None => return (sent, false),
            }
            sent = true;
        }
        (sent, false)
    }

    /// Ends the stream with `status`, and sends the status to the peer if possible.
    fn fail(&self, status: Status) -> StreamEnd {
        if let Some(outbound) = &self.outbound {
            // The peer may not be reading; the stream ends regardless.
            let _ = outbound.try_send(Box::new(Err(status.clone())));
        }
        Self::broken(status)
    }

    fn ended_by_writer(status: Status) -> StreamEnd {
        if status.code() == Code::FailedPrecondition {
            StreamEnd::Restart { reason: status.message().to_owned() }
        } else {
            Self::broken(status)
        }
    }

    const fn broken(status: Status) -> StreamEnd {
        StreamEnd::Broken { status }
    }
}

/// Consul's status for a lost leadership, after which dialers retry without delay.
pub(super) fn leadership_lost() -> Status {
    Status::failed_precondition("node is not a leader anymore; cannot continue streaming")
}

async fn sleep_until(at: Option<Instant>) {
    match at {
        Some(at) => rt::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Waits until the send queue has capacity or is closed.
async fn wait_for_capacity(outbound: Option<&Outbound>) {
    if let Some(outbound) = outbound {
        drop(outbound.reserve().await);
    }
}
