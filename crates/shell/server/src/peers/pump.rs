//! I/O driver for a [`Link`] and its [`ImportWriter`]. It feeds them frames, store changes, commit
//! results and timers, and executes their effects. It contains no protocol logic.

use std::{future::Future, pin::Pin, sync::Arc};

use futures_util::{FutureExt, StreamExt, stream::BoxStream};
use model::{Elapsed, PeerName, Str};
use peering::{
    ConnectEvent, Effect, Event, ExportsChanged, ImportRequest, ImportStep, ImportWriter,
    ImportWriterOptions, Link, Termination, WriteAttempt, WriteError,
};
use raft::{
    Change, Subscription,
    rt::{
        self, Instant,
        channel::mpsc::{self, error::TrySendError},
    },
};
use state::{Accepted, MAX_IMPORT_BYTES, exports::Affected};
use tonic::{Code, Status};
use wire::peerstream::ReplicationMessage;

use super::{
    PeeringManager,
    gateways::AdvertisedGateways,
    inquiries::{InquiryDriver, StreamIdentity},
    streams::Control,
};
use crate::RpcError;

/// Capacity of the outbound frame queue.
pub(crate) const OUTBOUND_QUEUE_CAPACITY: usize = 16;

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
    /// The stream failed.
    Broken {
        /// Error from the transport or the link.
        status: Status,
    },
}

/// Sender of frames to the peer. On the acceptor, sending an error ends the stream with that gRPC
/// status.
pub(crate) type Outbound = mpsc::Sender<Result<ReplicationMessage, Status>>;

/// Frames from the peer, received directly or through a follower.
pub(crate) type Inbound = BoxStream<'static, Result<ReplicationMessage, Status>>;

/// An in-flight commit.
type PendingCommit = Pin<Box<dyn Future<Output = Result<Accepted, WriteError>> + Send>>;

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
    pub(crate) changes: Subscription,
    pub(super) gateways: AdvertisedGateways,
}

impl Pump {
    /// Drives the stream until it ends, and records the outcome.
    pub(crate) async fn run(mut self) -> StreamEnd {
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
            StreamEnd::Broken { status } => Some(status.message().to_owned()),
            StreamEnd::Done { .. } | StreamEnd::Replaced => None,
        };
        // Errors are expected once the peering has ended.
        if let Some(error) = error.as_ref().filter(|_| peerings.is_live(&id)) {
            tracing::warn!(peer_name = %self.peer_name, peering_id = %id, %error, "peering stream failed");
        }
        peerings.streams.end(&id, epoch, error, peerings.replica.clock().millis());
        end
    }

    async fn run_event_loop(&mut self) -> StreamEnd {
        let mut writer = self.new_import_writer();
        let mut commit: Option<PendingCommit> = None;
        let mut peer_open = true;
        // Give the link the store's current index. Later changes arrive incrementally through the
        // subscription.
        let index = self.peerings.replica.store().index();
        self.handle(Event::ExportsChanged(ExportsChanged { index, ..ExportsChanged::default() }));
        let mut inquiries = self.new_inquiry_driver();
        let mut health = self.peerings.replica.consensus().health();
        loop {
            inquiries.drain(&mut self.link);
            let cannot_write = health.borrow_and_update().rejection_reason().is_some();
            if cannot_write != self.link.status().cannot_write {
                self.handle(Event::WriteHealth { cannot_write });
            }
            let blocked = match self.flush_during_commit(&mut writer, &mut commit).await {
                Ok(blocked) => blocked,
                Err(StreamEnd::Done { .. }) => {
                    return StreamEnd::Done { peer_notified: !peer_open };
                }
                Err(end) => return end,
            };
            match self.drive_imports(&mut writer, &mut commit) {
                // The link received an import result and may have responses to send, so flush
                // again.
                Ok(true) => continue,
                Ok(false) => {}
                Err(end) => return end,
            }
            let timeout =
                self.link.next_timeout().map(|at| self.peerings.replica.clock().to_instant(at));
            let read = peer_open && self.link.is_ready();
            let event = tokio::select! {
                frame = self.inbound.next(), if read => match frame.transpose() {
                    Ok(Some(frame)) => {
                        // Handle pending store changes before the frame. If the frame requests a
                        // freshness proof, the response must cover every change that preceded the
                        // request.
                        while let Some(change) = self.changes.next().now_or_never() {
                            let Some(change) = change else { return StreamEnd::Replaced };
                            let event = self.exports_changed(&change);
                            self.handle(event);
                        }
                        Event::Frame(frame)
                    }
                    Ok(None) => {
                        peer_open = false;
                        Event::PeerEof
                    }
                    Err(status) => return self.fail(status),
                },
                change = self.changes.next() => match change {
                    Some(change) => self.exports_changed(&change),
                    None => return StreamEnd::Replaced,
                },
                result = await_commit(&mut commit) => {
                    commit = None;
                    writer.on_write_result(result, &self.peerings.replica.store());
                    continue;
                }
                control = self.control.recv() => match control {
                    Some(Control::Delete) => Event::LocalDelete,
                    Some(Control::RequestProof { number }) => Event::RequestProof { number },
                    Some(Control::Unresponsive) => {
                        return self.fail(Status::unavailable("the peer's server stopped responding"));
                    }
                    Some(Control::Replaced) | None => return StreamEnd::Replaced,
                },
                event = inquiries.next() => event,
                Ok(()) = health.changed() => continue,
                () = sleep_until(timeout) => Event::Timer,
                () = wait_for_capacity(self.outbound.as_ref()), if blocked => continue,
                () = self.peerings.tasks.stopping() => return StreamEnd::Replaced,
            };
            self.handle(event);
        }
    }

    fn new_import_writer(&self) -> ImportWriter {
        ImportWriter::new(ImportWriterOptions {
            id: self.id.clone(),
            epoch: self.epoch,
            partition: self.partition.clone(),
            peer_name: self.peer_name.clone().into(),
            max_entry_bytes: MAX_IMPORT_BYTES,
            check_roots: |pems| {
                pki::canonical_roots(pems).map(drop).map_err(|error| error.to_string())
            },
        })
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

    /// Runs the writer until it waits for a commit or is idle. Returns `true` if the link received
    /// an event.
    fn drive_imports(
        &mut self,
        writer: &mut ImportWriter,
        commit: &mut Option<PendingCommit>,
    ) -> Result<bool, StreamEnd> {
        let mut has_notified = false;
        let store = self.peerings.replica.store();
        let now = self.peerings.replica.clock().millis();
        let was_over_quota = self.link.status().over_quota.is_some();
        while let Some(step) = writer.next_step(&store, now) {
            match step {
                ImportStep::Write(attempt) => {
                    *commit = Some(Box::pin(commit_after_delay(self.peerings.clone(), *attempt)));
                }
                ImportStep::Notify(event) => {
                    if let Event::Imported { result: Err(error), .. } = &event {
                        tracing::warn!(peer_name = %self.peer_name, %error, "import rejected");
                    }
                    self.handle(event);
                    has_notified = true;
                }
                ImportStep::End { code, message } => {
                    let status = Status::new(Code::from_i32(code.number()), message);
                    return Err(Self::broken(status));
                }
            }
        }
        let peer = &self.peer_name;
        match &self.link.status().over_quota {
            Some(services) if !was_over_quota => tracing::warn!(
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

    /// Runs [`Self::flush`] while continuing to poll `commit`. Otherwise the two could deadlock,
    /// because an effect may need Raft log capacity that the pending commit holds.
    async fn flush_during_commit(
        &mut self,
        writer: &mut ImportWriter,
        commit: &mut Option<PendingCommit>,
    ) -> Result<bool, StreamEnd> {
        let (flushed, written) = {
            let mut flushing = std::pin::pin!(self.flush(writer));
            tokio::select! {
                biased;
                flushed = &mut flushing => return flushed,
                written = await_commit(commit) => (flushing.await, written),
            }
        };
        *commit = None;
        writer.on_write_result(written, &self.peerings.replica.store());
        flushed
    }

    /// Executes effects and sends frames until none are left. Returns `true` if the send queue is
    /// full.
    async fn flush(&mut self, writer: &mut ImportWriter) -> Result<bool, StreamEnd> {
        loop {
            while let Some(effect) = self.link.poll_effect() {
                self.apply_effect(effect, writer).await?;
            }
            // Without the lease, another leader may have newer exports, and a freshness proof for
            // this server's store would be false.
            if self.peerings.replica.wait_ready().await.is_err() {
                return Err(self.fail(leadership_lost()));
            }
            let (sent, blocked) = self.transmit();
            let connect_event =
                self.peerings.streams.update(&self.id, self.epoch, self.link.status());
            self.log_connect_event(connect_event);
            if blocked || !sent {
                return Ok(blocked);
            }
        }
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
        writer: &mut ImportWriter,
    ) -> Result<(), StreamEnd> {
        match effect {
            Effect::Import(ticket, mut request) => {
                // The writer rejects roots that have no canonical form.
                if let ImportRequest::TrustBundle(bundle) = &mut request
                    && let Ok(roots) = pki::canonical_roots(&bundle.root_pems)
                {
                    bundle.root_pems = roots;
                }
                writer.enqueue(ticket, request, self.peerings.replica.clock().millis());
            }
            Effect::Terminated => {
                tracing::info!(peer_name = %self.peer_name, "peer deleted the peering");
                self.terminate().await?;
            }
            Effect::HalfClose => self.outbound = None,
            Effect::Ended => return Err(StreamEnd::Done { peer_notified: false }),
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
                result = commit_after_delay(self.peerings.clone(), termination.next_write()) => result,
                () = self.peerings.tasks.stopping() => return Err(StreamEnd::Replaced),
            };
            let error = result.as_ref().err().map(ToString::to_string);
            match termination.on_write_result(result.map(drop)) {
                Ok(true) => return Ok(()),
                Ok(false) if termination.next_write().wait.is_zero() => {
                    tracing::warn!(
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
        let mut sent = false;
        while let Some(outbound) = &self.outbound {
            let permit = match outbound.try_reserve() {
                Ok(permit) => permit,
                Err(TrySendError::Full(())) => return (sent, true),
                // The transport is closed; the next read reports the error.
                Err(TrySendError::Closed(())) => return (false, false),
            };
            let mut exports = self.peerings.exports_to(&self.partition, &self.peer_name);
            exports.former_gateways = self.gateways.former(&exports.store, &self.peer_name);
            match self.link.poll_transmit(self.peerings.replica.clock().millis(), &exports) {
                Some(frame) => permit.send(Ok(frame)),
                None => return (sent, false),
            }
            sent = true;
        }
        (sent, false)
    }

    fn exports_changed(&self, change: &Change) -> Event {
        Event::ExportsChanged(match change {
            Change::Batch(batch) => ExportsChanged::from_affected(
                &self.partition,
                batch.store.index(),
                Affected::from_touched(&batch.store, &self.partition, &batch.touched),
            ),
            Change::Rescan => ExportsChanged::everything(
                &self.peerings.replica.store(),
                &self.partition,
                &self.peer_name,
            ),
        })
    }

    /// Ends the stream with `status`, and sends the status to the peer if possible.
    fn fail(&self, status: Status) -> StreamEnd {
        if let Some(outbound) = &self.outbound {
            // The peer may not be reading; the stream ends regardless.
            let _ = outbound.try_send(Err(status.clone()));
        }
        Self::broken(status)
    }

    const fn broken(status: Status) -> StreamEnd {
        StreamEnd::Broken { status }
    }
}

/// Consul's status for a lost leadership, after which dialers retry without delay.
pub(super) fn leadership_lost() -> Status {
    Status::failed_precondition("node is not a leader anymore; cannot continue streaming")
}

/// Waits for `attempt.wait`, then commits the attempt's command.
async fn commit_after_delay(
    peerings: PeeringManager,
    attempt: WriteAttempt,
) -> Result<Accepted, WriteError> {
    if !attempt.wait.is_zero() {
        rt::sleep(attempt.wait).await;
    }
    match peerings.replica.command(attempt.command).await {
        Ok(reply) => Ok(reply),
        Err(RpcError::Rejected(rejection)) => Err(WriteError::Rejected(rejection)),
        Err(RpcError::TooLarge(text)) => Err(WriteError::TooLarge(text)),
        Err(error) => Err(WriteError::Transient(error.to_string())),
    }
}

async fn await_commit(commit: &mut Option<PendingCommit>) -> Result<Accepted, WriteError> {
    match commit {
        Some(commit) => commit.await,
        None => std::future::pending().await,
    }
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
