//! The acceptor's side of the secret exchange and of opening a stream
//! (docs/internals/peering-protocol.md, "Secrets" and "Opening a stream").

use std::{pin::Pin, time::Duration};

use futures_util::{Stream, StreamExt, stream};
use model::{
    Secret, Str,
    catalog::Locality,
    peering::{DialerCluster, RemoteInfo, StoredPeering, TunnelRole},
    tenancy::DEFAULT,
};
use peering::{
    Link, LinkOptions, Role,
    takeover::{Holder, Takeovers},
};
use raft::rt;
use state::{ApplyError, Command, TUNNELS_VERSION};
use tonic::{Request, Response, Status, Streaming};
use uuid::Uuid;
use wire::peerstream::{
    ExchangeSecretRequest, ExchangeSecretResponse, ReplicationMessage,
    replication_message::{Open, Payload, Terminated},
};
use wire_grpc::PeerStreamService;

use super::{
    PeeringManager, gateways,
    outbound::{self, EncodedFrames},
    progress::Arrivals,
    pump::{Inbound, Pump},
    relay::{self, ExchangeOutcome, RelayedExchange, RelayedStream},
    streams::Control,
};
use crate::{
    RpcError,
    forward::{Effect, Leader, LeaderRoute},
};

const ON_FOLLOWER: &str = "cannot establish a peering stream on a follower node";

/// Timeout for the first message of a stream.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay before rejecting an `Open` message, because Consul dialers may retry without backoff
/// (`peering/T-19` in `tests/inventory/peering.md`).
const REJECT_DELAY: Duration = Duration::from_millis(250);

type FrameStream = Pin<Box<dyn Stream<Item = Result<ReplicationMessage, Status>> + Send>>;

/// The response extension by which the gRPC listener learns that a stream was authorized.
#[derive(Clone, Copy, Debug)]
pub struct AcceptedStream;

/// The request extension with the port at which the connection arrived.
#[derive(Clone, Copy, Debug)]
pub struct LocalPort(pub u16);

pub(crate) struct PeerStreamHandler {
    peerings: PeeringManager,
}

impl PeerStreamHandler {
    pub(crate) const fn new(peerings: PeeringManager) -> Self {
        Self { peerings }
    }
}

#[tonic::async_trait]
impl PeerStreamService for PeerStreamHandler {
    type StreamResourcesStream = FrameStream;

    async fn exchange_secret(
        &self,
        request: Request<ExchangeSecretRequest>,
    ) -> Result<Response<ExchangeSecretResponse>, Status> {
        self.require_peering()?;
        let (request, forwarder) = (request.into_inner(), &self.peerings.forwarder);
        let route = LeaderRoute(&self.peerings.replica);
        // The exchange consumes the secret, so a repeat after a lost response would be denied.
        let relayed = forwarder.hold(&route, Effect::Unrepeatable, |leader, _| {
            let request = request.clone();
            async move {
                let Leader::Remote(leader) = leader else { return Ok(None) };
                relay::exchange_secret(forwarder, leader, request).await.map(Some)
            }
        });
        let response = match relayed.await {
            Ok(Some(response)) => response,
            Ok(None) => self.exchange_on_leader(request).await,
            Err(RpcError::OutcomeUnknown(_)) => Err(Status::internal(
                "the leader changed during the exchange, which may have used up the token",
            )),
            Err(_) => Err(Status::internal("failed to read peering secret: No cluster leader")),
        };
        response.map(Response::new)
    }

    async fn stream_resources(
        &self,
        request: Request<Streaming<ReplicationMessage>>,
    ) -> Result<Response<FrameStream>, Status> {
        let accepting = async {
            let arrivals = Arrivals::of(request.extensions());
            let port = request.extensions().get::<LocalPort>().map(|port| port.0);
            match self.accept(Box::pin(request.into_inner()), arrivals, port).await {
                Ok(frames) => {
                    let mut response = Response::<FrameStream>::new(stream::empty().boxed());
                    response.extensions_mut().insert(EncodedFrames::response(frames));
                    response.extensions_mut().insert(AcceptedStream);
                    Ok(response)
                }
                Err(status) => {
                    rt::sleep(REJECT_DELAY).await;
                    Err(status)
                }
            }
        };
        // An idle client must not delay shutdown.
        tokio::select! {
            response = accepting => response,
            () = self.peerings.tasks.stopping() => Err(Status::unavailable("this server is stopping")),
        }
    }
}

impl PeerStreamHandler {
    /// Serves [`relay::EXCHANGE_METHOD`].
    pub(crate) async fn exchange_relayed(
        &self,
        request: RelayedExchange,
    ) -> Result<ExchangeOutcome, RpcError> {
        if !self.peerings.replica.is_leader() {
            return Err(RpcError::NoLeader);
        }
        self.peerings.require_peering()?;
        let RelayedExchange { peer_id, establishment_secret } = request;
        let request = ExchangeSecretRequest { peer_id, establishment_secret };
        let response = self.exchange_on_leader(request).await;
        Ok(response
            .map(|response| response.stream_secret)
            .map_err(|status| (status.code() as i32, status.message().to_owned())))
    }

    /// Serves [`relay::STREAM_METHOD`].
    pub(crate) async fn accept_relayed(&self, frames: rpc::Body) -> rpc::Body {
        let mut inbound = relay::decode_frames(frames);
        let accepting = async {
            self.require_peering()?;
            self.accept_on_leader(receive_open(&mut inbound).await?, inbound).await
        };
        match accepting.await {
            Ok(frames) => relay::encode_frames(frames),
            Err(rejection) => relay::encode_frames(stream::iter([Err(rejection)])),
        }
    }

    async fn exchange_on_leader(
        &self,
        request: ExchangeSecretRequest,
    ) -> Result<ExchangeSecretResponse, Status> {
        let ExchangeSecretRequest { peer_id, establishment_secret } = request;
        let presented = Secret::new(establishment_secret);
        self.verify_establishment_secret(&peer_id, &presented).await?;
        let pending = Secret::new(Uuid::new_v4().to_string());
        let command = Command::PeeringExchange {
            id: peer_id.into(),
            establishment: presented,
            pending: pending.clone(),
        };
        match self.peerings.replica.command(command).await {
            Ok(_) => Ok(ExchangeSecretResponse { stream_secret: pending.expose().clone() }),
            Err(RpcError::Rejected(ApplyError::InvalidEstablishmentSecret)) => {
                Err(Status::permission_denied("invalid peering establishment secret"))
            }
            Err(RpcError::Rejected(error @ ApplyError::TokenExpired(_))) => {
                Err(Status::permission_denied(error.to_string()))
            }
            Err(error) => {
                Err(Status::internal(format!("failed to persist peering secret: {error}")))
            }
        }
    }

    /// Rejects an expired or unknown establishment secret before anything is written to the log,
    /// the latter after a delay that slows guessing.
    async fn verify_establishment_secret(
        &self,
        id: &str,
        presented: &Secret<String>,
    ) -> Result<(), Status> {
        let ready = self.peerings.replica.wait_ready().await;
        ready
            .map_err(|error| Status::internal(format!("failed to read peering secret: {error}")))?;
        let secrets = self.peerings.replica.store().peering_secrets(id);
        let stored = secrets.as_ref().and_then(|secrets| secrets.establishment.as_ref());
        if !presented.expose().is_empty()
            && stored.is_some_and(|stored| stored.constant_time_eq(presented))
        {
            let now = self.peerings.replica.cluster_time().latest;
            let Some(at) = secrets.as_ref().and_then(|it| it.token_expired_at(now)) else {
                return Ok(());
            };
            return Err(Status::permission_denied(ApplyError::TokenExpired(at).to_string()));
        }
        rt::sleep(REJECT_DELAY).await;
        Err(match Uuid::parse_str(id) {
            Ok(_) => Status::permission_denied("invalid peering establishment secret"),
            Err(_) => Status::internal("failed to read peering secret: PeerID is not a UUID"),
        })
    }

    fn require_peering(&self) -> Result<(), Status> {
        self.peerings
            .require_peering()
            .map_err(|error| Status::failed_precondition(error.to_string()))
    }

    /// Accepts a stream, or relays it to the leader.
    async fn accept(
        &self,
        mut inbound: Inbound,
        arrivals: Arrivals,
        port: Option<u16>,
    ) -> Result<FrameStream, Status> {
        self.require_peering()?;
        let mut open = receive_open(&mut inbound).await?;
        open.at_tls_port = port.is_some() && port == self.peerings.replica.options().grpc_tls_port;
        let inbound = arrivals.report_in(inbound);
        let (route, forwarder) = (LeaderRoute(&self.peerings.replica), &self.peerings.forwarder);
        let relayed = forwarder.hold(&route, Effect::None, |leader, _| {
            let open = open.clone();
            async move {
                let Leader::Remote(leader) = leader else { return Ok(None) };
                relay::open_stream(forwarder, leader, open).await.map(Some)
            }
        });
        match relayed.await {
            Ok(None) => self.accept_on_leader(open, inbound).await,
            Ok(Some(accepted)) => {
                let RelayedStream { inbound: sender, frames } = accepted?;
                // If the leader has ended the stream already, `frames` reports it.
                drop(sender.send(inbound));
                let tasks = self.peerings.tasks.clone();
                Ok(Box::pin(frames.take_until(async move { tasks.stopping().await })))
            }
            Err(_) => Err(Status::failed_precondition(format!("{ON_FOLLOWER}: No cluster leader"))),
        }
    }

    async fn accept_on_leader(&self, open: Open, inbound: Inbound) -> Result<FrameStream, Status> {
        if !self.peerings.replica.is_leader() {
            return Err(Status::failed_precondition(ON_FOLLOWER));
        }
        if self.is_deleted(&open.peer_id) {
            rt::sleep(REJECT_DELAY).await;
            return Ok(terminated_stream(&open.peer_id));
        }
        let row = self.find_peering(&open)?;
        let takeovers = self.peerings.streams.takeovers(&row.peering.id);
        let mut takeovers = takeovers.lock().await;
        if let Err(rejection) = self.authorize(&row, &open, &mut takeovers).await {
            // Deleting a peering also removes its secrets, so authorization can fail for that
            // reason. Notify the dialer of the deletion, or it would retry forever.
            return self.terminate_if_deleted(&row.peering.id).ok_or(rejection);
        }
        if row.is_dialer() {
            return Err(Status::invalid_argument(
                "expected PeerID to be empty; the wrong end of peering is being dialed",
            ));
        }
        if self.peerings.replica.options().connect
            && self.peerings.replica.store().ca_state().is_none()
        {
            return Err(Status::unavailable("Connect CA is not yet initialized"));
        }
        self.admit_dialer(&row, &open, &mut takeovers).await?;
        let tunnel = self.record_tunnel(&row.peering.id, open.tunnel).await?;
        self.start_stream(&row, tunnel, &open, inbound).await
    }

    /// Stores whether the dialer is a site, and returns this cluster's role. This precedes the
    /// imports, so that a site's instances are never shown as healthy without a tunnel.
    async fn record_tunnel(&self, id: &Str, is_site: bool) -> Result<Option<TunnelRole>, Status> {
        let replica = &self.peerings.replica;
        let is_supported = replica.store().apply_version() >= TUNNELS_VERSION;
        let row = replica.store().peering_by_id(id);
        let Some(row) = row.filter(|row| is_supported && &*row.peering.partition == DEFAULT) else {
            return Ok(None);
        };
        let role = is_site.then_some(TunnelRole::Hub);
        if row.tunnel != role {
            let committed =
                replica.command(Command::PeeringTunnel { id: id.clone(), is_site }).await;
            committed
                .map_err(|error| Status::internal(format!("failed to register stream: {error}")))?;
        }
        Ok(role)
    }

    /// Rejects a dialer if another cluster is using the same peering secret. Otherwise records the
    /// dialer's cluster as the one that holds the stream.
    async fn admit_dialer(
        &self,
        row: &StoredPeering,
        open: &Open,
        takeovers: &mut Takeovers,
    ) -> Result<(), Status> {
        let PeeringManager { replica, streams, .. } = &self.peerings;
        let id = &row.peering.id;
        let now = replica.clock().millis();
        let stored = replica.store().peering_secrets(id).and_then(|secrets| secrets.dialer.clone());
        let record = streams.record(id).unwrap_or_default();
        let holder = Holder {
            cluster: stored.as_ref(),
            is_connected: record.connected,
            last_contact: record.link.and_then(|link| link.last_frame),
            observed_since: streams.observe(id, self.peerings.term(), now),
        };
        let dialer = DialerCluster::parse(&open.cluster_id, &open.leader_address);
        let is_reported = takeovers.finding(now).is_some();
        if let Err(error) = takeovers.admit(holder, dialer.as_ref(), now) {
            if !is_reported {
                tracing::warn!(peer_name = %row.peering.name, error, "rejected a peering stream");
            }
            return Err(Status::already_exists(error));
        }
        if dialer == stored {
            return Ok(());
        }
        if let (Some(previous), Some(dialer)) = (&stored, &dialer)
            && previous.id != dialer.id
        {
            tracing::warn!(peer_name = %row.peering.name, "{dialer} takes over from {previous}");
        }
        let command = Command::PeeringDialer { id: id.clone(), dialer };
        if command.since() > replica.store().apply_version() {
            return Ok(());
        }
        let committed = replica.command(command).await.map(drop);
        committed.map_err(|error| Status::internal(format!("failed to register stream: {error}")))
    }

    fn find_peering(&self, open: &Open) -> Result<StoredPeering, Status> {
        let id = &open.peer_id;
        if id.is_empty() {
            return Err(Status::invalid_argument(
                "initial subscription request must specify a PeerID",
            ));
        }
        if Uuid::parse_str(id).is_err() {
            let truncated: String = id.chars().take(64).collect();
            return Err(Status::internal(format!("failed to find PeerID: {truncated}")));
        }
        let row = self.peerings.replica.store().peering_by_id(id);
        row.map(|row| StoredPeering::clone(&row)).ok_or_else(|| {
            Status::invalid_argument(format!("initial subscription for unknown PeerID: {id}"))
        })
    }

    /// Accepts the active or the pending stream secret, and promotes the pending one to active.
    async fn authorize(
        &self,
        row: &StoredPeering,
        open: &Open,
        takeovers: &mut Takeovers,
    ) -> Result<(), Status> {
        let id = &row.peering.id;
        let secrets = self.peerings.replica.store().peering_secrets(id).ok_or_else(|| {
            Status::internal("unable to authorize connection, peering must be re-established")
        })?;
        let presented = Secret::new(open.stream_secret_id.clone());
        let is_match = |stored: &Option<Secret<String>>| {
            stored.as_ref().is_some_and(|stored| stored.constant_time_eq(&presented))
        };
        if presented.expose().is_empty()
            || !(is_match(&secrets.active) || is_match(&secrets.pending))
        {
            return Err(Status::permission_denied("invalid peering stream secret"));
        }
        if is_match(&secrets.active) {
            return Ok(());
        }
        let remote = open.remote.clone().unwrap_or_default();
        let command = Command::PeeringPromote {
            id: id.clone(),
            pending: presented.clone(),
            remote: RemoteInfo {
                partition: remote.partition.into(),
                datacenter: remote.datacenter.into(),
                locality: remote.locality.and_then(|it| Locality::checked(&it.region, &it.zone)),
            },
        };
        match self.peerings.replica.command(command).await {
            Ok(_) => {
                // Discard the freshness state, because the token may have been used by a cluster
                // other than the previous peer.
                self.peerings.streams.reset_stream_record(id);
                self.peerings.streams.send_control(id, Control::Replaced);
                *takeovers = Takeovers::default();
                Ok(())
            }
            // Accept a secret that is already active, because an earlier attempt may have promoted
            // it before that attempt was cancelled.
            Err(RpcError::Rejected(ApplyError::InvalidStreamSecret))
                if self.is_active_secret(id, &presented) =>
            {
                Ok(())
            }
            Err(RpcError::Rejected(ApplyError::InvalidStreamSecret)) => {
                Err(Status::permission_denied("invalid peering stream secret"))
            }
            Err(error) => Err(Status::internal(format!("failed to persist peering: {error}"))),
        }
    }

    fn is_active_secret(&self, id: &str, presented: &Secret<String>) -> bool {
        let secrets = self.peerings.replica.store().peering_secrets(id);
        let active = secrets.as_ref().and_then(|secrets| secrets.active.as_ref());
        active.is_some_and(|active| active.constant_time_eq(presented))
    }

    /// Returns `true` if the peering was deleted, either locally or by its dialer. A removed
    /// peering is recognized by its tombstone, so that a dialer that was offline during the
    /// deletion is still notified.
    fn is_deleted(&self, id: &str) -> bool {
        let store = self.peerings.replica.store();
        match store.peering_by_id(id) {
            Some(row) => !row.peering.state.is_live(),
            None => state::peering_tombstones::get(&store, id).is_some(),
        }
    }

    /// Returns the termination frames if the peering was deleted while the stream was opening.
    fn terminate_if_deleted(&self, id: &str) -> Option<FrameStream> {
        state::peering::is_deleted(&self.peerings.replica.store(), id)
            .then(|| terminated_stream(id))
    }

    async fn start_stream(
        &self,
        row: &StoredPeering,
        tunnel: Option<TunnelRole>,
        open: &Open,
        inbound: Inbound,
    ) -> Result<FrameStream, Status> {
        let StoredPeering { peering, .. } = row;
        let (id, peer_name) = (peering.id.clone(), peering.name.clone());
        let partition = peering.partition.clone();
        let stored = self.peerings.stored_services(&partition, &peer_name).await;
        let changes = self.peerings.dispatcher.subscribe(&id, &partition, &peer_name);
        let term = self.peerings.term();
        let epoch = match self.peerings.begin_import(&id, None).await {
            Ok(epoch) => epoch,
            Err(error) => {
                let rejection = Status::internal(format!("failed to register stream: {error}"));
                return self.terminate_if_deleted(&id).ok_or(rejection);
            }
        };
        let (outbound, frames) = outbound::queue();
        let options = LinkOptions {
            role: Role::Acceptor,
            peer_name: peer_name.clone().into(),
            partition: partition.clone(),
        };
        let mut pump = Box::new(Pump {
            control: self.peerings.streams.begin(&id, epoch),
            link: Link::resume(options, &stored, self.peerings.replica.clock().millis()),
            peerings: self.peerings.clone(),
            id,
            partition,
            peer_name,
            epoch,
            term,
            inbound,
            outbound: Some(outbound),
            changes,
            gateways: Default::default(),
            tunnel,
        });
        pump.link.announce_tunnel(tunnel);
        // A stream through a mesh gateway does not show which ports the peer could reach itself.
        let has_gateways = gateways::advertised_addresses(&self.peerings.replica.store()).is_some();
        pump.link.set_may_need_grpc_port(!open.at_tls_port || has_gateways);
        pump.link.set_follows_addresses(open.follows_addresses);
        self.peerings.tasks.spawn(async move {
            pump.run().await;
        });
        Ok(frames)
    }
}

async fn receive_open(inbound: &mut Inbound) -> Result<Open, Status> {
    let first = rt::timeout_at(rt::now() + OPEN_TIMEOUT, inbound.next()).await.map_err(|_| {
        Status::deadline_exceeded(
            "timed out after 10 s waiting for the first message of the stream",
        )
    })?;
    let Some(first) = first.transpose()? else {
        // The client half-closed the stream without sending a message.
        return Err(Status::unknown("EOF"));
    };
    match first.payload {
        Some(Payload::Open(open)) => Ok(open),
        _ => Err(Status::invalid_argument("first message when initiating a peering must be: Open")),
    }
}

/// Returns a stream that notifies a dialer that its peering is terminated. The notice is redundant
/// if this dialer deleted the peering itself. It is needed if another cluster took over the peering
/// with a newer token and then deleted it.
fn terminated_stream(id: &str) -> FrameStream {
    let terminated = ReplicationMessage { payload: Some(Payload::Terminated(Terminated {})) };
    let aborted = Status::aborted(format!("peering is marked as deleted: {id}"));
    Box::pin(stream::iter([Ok(terminated), Err(aborted)]))
}
