//! Cluster peering on the server: tokens, replication streams and their status.
//!
//! The protocol is the sans-I/O [`peering::Link`]; this module supplies connections, time and
//! commits. [`PeeringManager`] owns the only state outside the store, the registry of streams, and
//! is handed to every part:
//!
//! ```text
//! operations ──► store ──► reconcile ──► dialer ──┐
//!                                                 ├──► pump ──► store (imports)
//!                       gRPC listener ──► acceptor┘      └────► streams ──► overlay ──► readers
//! ```
//!
//! Operations (generate, establish, delete) only commit rows. The leader task in `reconcile`
//! watches those rows, runs one dial loop for each peering that this cluster dials, and cleans up
//! after deleted ones. Once a stream is open, dialer and acceptor are alike: each commits a new
//! import epoch and hands the stream to a `pump`. The store rejects imports of older epochs, so a
//! stream that was replaced cannot overwrite newer data.
//!
//! The `dispatcher` works out once per commit which streams it affects, and wakes only those. They
//! share the encodings in one [`ExportCache`], and `offload` keeps large work off the runtime.
//!
//! Stream status changes with every heartbeat and is therefore not replicated. Pumps publish it in
//! the registry, and [`StreamOverlay`] merges it into peering rows when they are read.
//!
//! With `PeerThroughMeshGateways`, tokens name the mesh gateways and dialers try those first
//! (`gateways`, `pending_routes`).
//!
//! Only the leader runs streams. A follower passes a peer's calls on (`relay`) and keeps a copy of
//! the leader's registry (`mirror`).

mod acceptor;
mod addresses;
mod channel;
mod dial_order;
mod dialer;
mod dispatcher;
mod end_dates;
mod fallback;
mod gateways;
pub(crate) mod grpc;
pub(crate) mod grpc_port;
mod import_driver;
mod inquiries;
mod mirror;
mod offload;
pub(crate) mod operations;
mod outages;
mod outbound;
mod overlay;
mod pending_routes;
mod probe;
pub(crate) mod progress;
mod pump;
mod reachability;
mod reconcile;
mod relay;
mod removal_delivery;
mod reply_cache;
mod streams;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use model::{
    PeerName, Str,
    catalog::validate_meta,
    peering::{PeeringEnabled, validate_name},
};
use peering::{ExportCache, StoreExports, StoredServices};
use raft::rt;
use rpc::{Body, Rejection};
use state::query::LeaderView;
use state::{Accepted, Command};
use troubleshoot::destination::{Facts, Inquiry, Unchecked};

use crate::{
    RpcError,
    ca::CaManager,
    forward::{Forwarder, Leader, LeaderRoute, Route, unary},
    replica::Replica,
    tasks::{Tasks, Term},
};
use addresses::peering_address_lister;
use dispatcher::Dispatcher;
use inquiries::InquiryRouter;
use mirror::StreamMirror;
use offload::Offload;
use pending_routes::PendingRoutes;
use streams::{Control, StreamRegistry};

pub(crate) use acceptor::PeerStreamHandler;
pub use acceptor::{AcceptedStream, LocalPort};
pub(crate) use overlay::StreamOverlay;
pub(crate) use reply_cache::ReplyCache;
pub(crate) use streams::StreamWatch;

/// Prefix of the RPC methods that [`PeeringManager::serve_rpc`] serves.
pub(crate) const RPC_PREFIX: &str = "peering.";

/// Timeout of a passive inquiry. It is short, because the peer opens no connection for such an
/// inquiry, so the reply takes one round trip.
const PASSIVE_INQUIRY_TIMEOUT: Duration = Duration::from_secs(2);

/// Manages this cluster's peerings and their streams. Clones share the stream registry.
#[derive(Clone, Debug)]
pub(crate) struct PeeringManager {
    replica: Replica,
    ca: Arc<CaManager>,
    tasks: Tasks,
    forwarder: Forwarder,
    streams: Arc<StreamRegistry>,
    dispatcher: Arc<Dispatcher>,
    export_cache: Arc<ExportCache>,
    offload: Arc<Offload>,
    mirror: Arc<StreamMirror>,
    pending_routes: PendingRoutes,
    inquiries: Arc<InquiryRouter>,
    pub(crate) replies: Arc<ReplyCache>,
    /// A view that also has the status of proxies. It is built from this manager's own overlay.
    leader_view: Option<Arc<dyn SharedView>>,
}

/// A [`LeaderView`] that tasks can share.
pub(crate) trait SharedView: LeaderView + std::fmt::Debug + Send + Sync {}

impl<T: LeaderView + std::fmt::Debug + Send + Sync> SharedView for T {}

impl PeeringManager {
    pub(crate) fn new(replica: Replica, ca: Arc<CaManager>, tasks: Tasks) -> Self {
        let options = replica.options();
        let metrics = Arc::clone(&options.metrics);
        let forwarder = Forwarder::new(options.links.clone(), options.rpc_hold_timeout, metrics);
        let mirror = Arc::new(StreamMirror::new(replica.clone()));
        let (streams, pending_routes, inquiries) = Default::default();
        let dispatcher = Arc::new(Dispatcher::new(replica.clone(), Arc::clone(&streams)));
        Self {
            replica,
            ca,
            tasks,
            forwarder,
            streams,
            dispatcher,
            export_cache: Arc::new(ExportCache::with_jobs()),
            offload: Arc::default(),
            mirror,
            pending_routes,
            inquiries,
            replies: Arc::default(),
            leader_view: None,
        }
    }

    /// Lets diagnoses read the status of proxies from `view`.
    pub(crate) fn with_leader_view(self, view: Arc<dyn SharedView>) -> Self {
        Self { leader_view: Some(view), ..self }
    }

    fn leader_view(&self) -> Arc<dyn SharedView> {
        self.leader_view.clone().unwrap_or_else(|| Arc::new(self.overlay()))
    }

    /// Sends a passive inquiry on a peering's stream, through the leader if necessary.
    async fn inquire(&self, (id, inquiry): (Str, Vec<u8>)) -> Result<Facts, Unchecked> {
        let request = (id, Inquiry::decode(&inquiry).ok_or(Unchecked::Invalid)?);
        let asking = async {
            let Some(Leader::Remote(leader)) = LeaderRoute(&self.replica).target() else {
                return self.inquiries.ask(&request.0, &request.1).await;
            };
            let relayed = self.forwarder.call(leader, reply_cache::INQUIRE_METHOD, &request).await;
            relayed.unwrap_or(Err(Unchecked::NotConnected))
        };
        rt::timeout_at(rt::now() + PASSIVE_INQUIRY_TIMEOUT, asking)
            .await
            .unwrap_or(Err(Unchecked::Timeout))
    }

    /// Starts the tasks that run on followers too.
    pub(crate) fn start(&self) {
        let metrics = self.replica.metrics();
        metrics.register_cache("peer_streams", &self.streams, StreamRegistry::size);
        metrics.register_cache("peer_replies", &self.replies, ReplyCache::size);
        let this = self.clone();
        self.tasks.spawn(async move {
            this.mirror.run(&this.forwarder, &this.streams, &this.tasks).await;
        });
        let this = self.clone();
        self.tasks.spawn(async move { this.dispatcher.run(&this.tasks).await });
        let this = self.clone();
        self.tasks.spawn(async move {
            let asking =
                this.replies.run(|key| this.inquire(key), || this.overlay().notify_readers());
            tokio::select! {
                biased;
                () = this.tasks.stopping() => {}
                () = asking => {}
            }
        });
        if self.replica.options().connect {
            let this = self.clone();
            self.tasks.spawn(async move { this.ca.maintain_certificate(&this.tasks).await });
        }
    }

    /// Serves a method of [`RPC_PREFIX`] for another server.
    pub(crate) fn serve_rpc(
        &self,
        method: &str,
        body: Body,
    ) -> Result<BoxFuture<'static, Result<Body, Rejection>>, Rejection> {
        let (this, handler) = (self.clone(), PeerStreamHandler::new(self.clone()));
        Ok(match method {
            mirror::STATUS_METHOD => unary(body, |request| async move {
                mirror::report(&this.replica, &this.streams, &this.dispatcher, request).await
            })
            .boxed(),
            reply_cache::INQUIRE_METHOD => {
                unary(body, |(id, inquiry): (Str, Inquiry)| async move {
                    Ok(this.inquiries.ask(&id, &inquiry).await)
                })
                .boxed()
            }
            relay::EXCHANGE_METHOD => {
                unary(body, |request| async move { handler.exchange_relayed(request).await })
                    .boxed()
            }
            relay::STREAM_METHOD => async move { Ok(handler.accept_relayed(body).await) }.boxed(),
            _ => return Err(Rejection::unknown_method(method)),
        })
    }

    /// Returns a read-only view of stream status, for queries.
    pub(crate) fn overlay(&self) -> StreamOverlay {
        StreamOverlay::new(
            self.replica.clone(),
            Arc::clone(&self.streams),
            Arc::clone(&self.mirror),
            Arc::clone(&self.dispatcher),
        )
    }

    /// On a follower, waits until the stream status is at least as recent as this call.
    pub(crate) async fn refresh_stream_status(&self) {
        if !self.replica.is_leader() && self.replica.store().has_peerings() {
            Box::pin(self.mirror.refresh()).await;
        }
    }

    /// Leader task: dials peers, records outages, enforces end dates and cleans up after deletions.
    pub(crate) async fn reconcile(&self, term: &Term) {
        let outages = term.run(outages::record_outages(self, term));
        let end_dates = term.run(end_dates::enforce(self, term));
        tokio::join!(biased; reconcile::reconcile_peerings(self, term), outages, end_dates);
    }

    /// Closes all peering streams and discards their freshness proofs (confirmations that imported
    /// data is current). Dialers then reconnect.
    pub(crate) fn reset_streams(&self) {
        for id in self.streams.running_ids() {
            self.streams.reset_stream_record(&id);
            self.streams.send_control(&id, Control::Replaced);
        }
    }

    pub(crate) fn warn_if_implicitly_enabled(&self) {
        if self.replica.options().peering == PeeringEnabled::Unset && self.peering_enabled() {
            failures::notice!(
                warn,
                "peering.enabled is not set, but peering is enabled because the store contains peerings; set peering {{ enabled = true }} to silence this warning"
            );
        }
    }

    /// Returns `true` if peering is enabled. If the setting is absent, peering is enabled when the
    /// store contains peerings.
    pub(crate) fn peering_enabled(&self) -> bool {
        match self.replica.options().peering {
            PeeringEnabled::On => true,
            PeeringEnabled::Off => false,
            PeeringEnabled::Unset => self.replica.store().has_peerings(),
        }
    }

    /// Checks that peering is enabled.
    ///
    /// # Errors
    /// If peering is disabled, fails with Consul's message followed by the name of the setting that
    /// enables it.
    pub(crate) fn require_peering(&self) -> Result<(), RpcError> {
        if self.peering_enabled() {
            return Ok(());
        }
        Err(RpcError::peering_disabled())
    }

    /// Validates the partition, name and metadata of a peering request.
    fn validate_peering_request(
        &self,
        partition: &str,
        name: &str,
        meta: &BTreeMap<Str, Str>,
    ) -> Result<(), RpcError> {
        self.require_peering()?;
        // The store checks the partition again when it applies the command, but by then a peering
        // token may have been consumed or a certificate issued.
        self.replica.store().require_partition(partition).map_err(RpcError::Rejected)?;
        validate_name(name).map_err(|error| RpcError::InvalidRequest(error.to_string()))?;
        validate_meta(meta).map_err(|error| {
            RpcError::InvalidRequest(format!("meta tags failed validation: {error}"))
        })
    }

    fn term(&self) -> u64 {
        self.replica.consensus().leadership().borrow().term
    }

    /// Hashes the services imported from a peer, so that a new stream can skip them.
    async fn stored_services(&self, partition: &Str, peer_name: &PeerName) -> StoredServices {
        let (store, partition, peer_name) =
            (self.replica.store(), partition.clone(), peer_name.clone());
        let hashing =
            rt::run_blocking(move || StoredServices::read(&store, &partition, &peer_name));
        hashing.await.unwrap_or_default()
    }

    fn is_live(&self, id: &str) -> bool {
        self.replica.store().peering_by_id(id).is_some_and(|row| row.peering.state.is_live())
    }

    /// Removes the data imported by a deleted or terminated peering.
    async fn remove_imported(&self, id: &Str) -> Result<(), RpcError> {
        while self.replica.command(Command::PeeringCleanup { id: id.clone() }).await?
            == Accepted::Bool(true)
        {}
        Ok(())
    }

    /// Returns the part of the current store that is exported to a peer.
    fn exports_to<'s>(&'s self, partition: &'s str, peer_name: &'s str) -> StoreExports<'s> {
        let options = self.replica.options();
        StoreExports {
            store: self.replica.store(),
            datacenter: &options.datacenter,
            partition,
            peer_name,
            connect: options.connect,
            suspended: is_export_paused(),
            server_addresses: peering_address_lister(options),
            former_gateways: &[],
            cache: &self.export_cache,
        }
    }

    /// Commits a new import epoch for a stream and returns the epoch. On the dialing side,
    /// `peer_id` is the ID of the peer that was dialed.
    async fn begin_import(&self, id: &Str, peer_id: Option<&Str>) -> Result<u64, RpcError> {
        let command = Command::ImportBegin { id: id.clone(), peer_id: peer_id.cloned() };
        match self.replica.command(command).await? {
            Accepted::Index(epoch) => Ok(epoch),
            _ => Err(RpcError::Internal("starting the import returned no epoch".into())),
        }
    }
}

/// Returns `true` if a test has paused replication with the failpoint `peering-export=return`.
fn is_export_paused() -> bool {
    fail::fail_point!("peering-export", |_| true);
    false
}
