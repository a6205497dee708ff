//! The dialer's side of a peering: opens the stream and reopens it when it breaks
//! (docs/internals/peering-protocol.md, "Connections").

use std::{collections::BTreeMap, time::Duration};

use model::{
    PeerName, Secret, Str,
    peering::{Finding, PeeringTombstone, StoredPeering, TunnelRole},
};
use peering::{
    Backoff, Event, Link, LinkOptions, Role, classify_rejection, link::DRAIN_TIMEOUT_MS,
};
use raft::rt;
use state::{Command, Store};
use tokio_stream::StreamExt;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Request, Status};
use wire::peerstream::{ReplicationMessage, replication_message::Payload};

use super::{
    PeeringManager,
    channel::{self, DialTarget, PeerClient},
    dial_order::{DialAddress, DialCursor, dial_order},
    fallback::{self, WorkingAddresses},
    gateways::through_gateway,
    outbound::{self, EncodedFrames, Outbound},
    probe::{wait_for_gateway, wait_until_unresponsive},
    progress::Arrivals,
    pump::{Inbound, Pump, StreamEnd},
    streams::{Control, DialFailure},
};

/// Delay before the first dial, so that the establishing client can observe `ESTABLISHING`, as in
/// Consul.
const FIRST_DIAL_DELAY: Duration = Duration::from_millis(100);

/// Delay before dialing the next address after a server was unreachable.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(100);

/// Timeout for the acceptor's first response, once connected.
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Stream lifetime after which the backoff is reset.
const MIN_STABLE_DURATION: Duration = Duration::from_secs(10);

/// Dial parameters of one peering. If they change while no stream is open, the dial loop is
/// restarted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DialConfig {
    id: Str,
    remote_id: Str,
    peer_name: PeerName,
    partition: Str,
    addresses: Vec<Str>,
    /// `false` if the token has fixed the addresses.
    follows_addresses: bool,
    /// `true` if a local mesh gateway can forward the connection.
    is_routable: bool,
    /// `true` if the peer has several servers, which may share one address behind a load balancer.
    may_reach_other_servers: bool,
    server_name: Str,
    ca_pems: Vec<String>,
    secret: Secret<String>,
    /// `true` if the peering was deleted locally and the acceptor has not been notified yet.
    is_deleted: bool,
}

impl DialConfig {
    /// Returns the current parameters of a peering; `None` if it is no longer dialed.
    pub(super) fn load(store: &Store, id: &str) -> Option<Self> {
        let row = store.peering_by_id(id);
        row.and_then(|row| Self::from_row(store, &row))
            .or_else(|| state::peering_tombstones::get(store, id).and_then(Self::from_tombstone))
    }

    /// Returns `true` if the peering was established again since `earlier`.
    pub(super) fn has_new_secret(&self, earlier: &Self) -> bool {
        self.secret != earlier.secret
    }

    /// Returns the addresses to dial. Those of the last stream follow those of the peering if
    /// `with_former` is set and TLS would reveal that another host has taken them over.
    fn candidates(&self, peerings: &PeeringManager, with_former: bool) -> Vec<Str> {
        let mut all = self.addresses.clone();
        if with_former && !self.ca_pems.is_empty() {
            all.extend(peerings.streams.working(&self.id).former(&self.remote_id, &self.addresses));
        }
        all
    }

    fn from_row(store: &Store, row: &StoredPeering) -> Option<Self> {
        if !row.peering.state.is_live() || !row.is_dialer() {
            return None;
        }
        let secret = store.peering_secrets(&row.peering.id)?.active.clone()?;
        Some(Self::new(row, secret, false))
    }

    fn from_tombstone(tombstone: &PeeringTombstone) -> Option<Self> {
        Some(Self::new(&tombstone.row, tombstone.secret.clone()?, true))
    }

    fn new(row: &StoredPeering, secret: Secret<String>, is_deleted: bool) -> Self {
        let peering = &row.peering;
        Self {
            id: peering.id.clone(),
            remote_id: peering.peer_id.clone(),
            peer_name: peering.name.clone(),
            partition: peering.partition.clone(),
            addresses: row.dial_addresses().to_vec(),
            follows_addresses: row.manual_addresses.is_empty(),
            is_routable: row.gateway_route().is_some(),
            may_reach_other_servers: row.dial_addresses().len() > 1
                || peering.peer_server_addresses.len() > 1,
            server_name: peering.peer_server_name.clone(),
            ca_pems: peering.peer_ca_pems.clone(),
            secret,
            is_deleted,
        }
    }
}

/// A failed dial attempt or a broken stream.
struct AttemptError {
    status: Status,
    finding: Finding,
}

impl AttemptError {
    /// Classifies a gRPC status as a rejection by the peer or a lost transport.
    fn from_status(address: &str, status: Status) -> Self {
        let is_lost = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled);
        if is_lost {
            Self::connection_lost(address, status)
        } else {
            let finding = classify_rejection(address, status.message());
            Self { status, finding }
        }
    }

    fn connection_lost(address: &str, status: Status) -> Self {
        let reason = status.message().to_owned();
        Self { status, finding: Finding::StreamLost { address: address.into(), reason } }
    }
}

/// The reason why the wait before a dial attempt ended.
enum Wakeup {
    /// The backoff elapsed.
    Elapsed,
    /// An immediate redial was requested.
    Requested,
    /// The loop was cancelled or the server is stopping.
    Stopped,
}

/// Dials until the peering ends or `stop` is cancelled.
pub(super) async fn dial_loop(
    peerings: &PeeringManager,
    mut dial: DialConfig,
    stop: &CancellationToken,
) {
    let mut backoff = Backoff::default();
    let mut wait = FIRST_DIAL_DELAY;
    // Remaining attempts that skip the backoff because a redial was requested.
    let mut immediate_attempts = 0;
    // Addresses that were unreachable since the last backoff.
    let mut unreachable = 0;
    // Most recent error for each address.
    let mut last_errors: BTreeMap<Str, String> = BTreeMap::new();
    let mut cursor = DialCursor::default();
    // Set once every address has failed, until a stream opens.
    let mut tries_former = false;
    let mut former_route = None;
    loop {
        let is_requested = match wait_to_dial(peerings, &dial.id, wait, stop).await {
            Wakeup::Elapsed => false,
            Wakeup::Requested => true,
            Wakeup::Stopped => return,
        };
        // Reload the dial parameters, because the previous stream may have updated the peer's CA
        // roots and addresses (`peering/T-14` in `tests/inventory/peering.md`).
        let Some(latest) = DialConfig::load(&peerings.replica.store(), &dial.id) else { return };
        dial = latest;
        let candidates = dial.candidates(peerings, tries_former);
        let order = dial_order(&peerings.replica.store(), dial.is_routable, &candidates);
        if is_requested {
            backoff.on_success();
            immediate_attempts = order.len();
            if order.first().is_some_and(|first| first.is_local_gateway) {
                cursor = DialCursor::default();
            }
        }
        let Some(mut target) = cursor.current(&order) else { return };
        if target.is_local_gateway && former_route.is_none() && candidates != dial.addresses {
            former_route =
                Box::pin(fallback::route(peerings, &dial.server_name, &candidates)).await;
        }
        // Only opening the stream is cancellable. Once the import epoch is proposed, the proposal
        // can commit even if its caller is dropped, and it would then make a newer stream's epoch
        // stale.
        let others = cursor.alternatives(&order);
        // Boxed, so that the handshake's state is freed once the stream runs.
        let open_result = tokio::select! {
            result = Box::pin(open_stream(peerings, &dial, &mut target, &others)) => result,
            () = peerings.tasks.stopping() => return,
            () = stop.cancelled() => return,
        };
        cursor.move_to(&order, &target);
        let address = target.address.clone();
        let (started, is_open) = (rt::now(), open_result.is_ok());
        let end = match open_result {
            Ok(open_result) => {
                let working =
                    WorkingAddresses::new(&dial.remote_id, &target, &dial.addresses, &candidates);
                peerings.streams.set_working(&dial.id, working);
                (tries_former, former_route) = (false, None);
                let end = if dial.is_deleted {
                    Box::pin(send_termination(peerings, &dial, open_result)).await
                } else {
                    Box::pin(run_dialed_stream(peerings, &dial, &target, open_result)).await
                };
                end.map_err(|status| AttemptError::connection_lost(&address, status))
            }
            Err(failed) => Err(failed),
        };
        let was_stable = is_open && rt::now().duration_since(started) >= MIN_STABLE_DURATION;
        if was_stable && end.is_ok() {
            backoff.on_success();
            last_errors.clear();
        }
        let failed = match end {
            Ok(StreamEnd::Done { peer_notified }) => {
                return on_stream_done(peerings, &dial, peer_notified).await;
            }
            // The address works, so keep it. The backoff only slows a peer that keeps restarting.
            Ok(StreamEnd::Restart { .. }) if !stop.is_cancelled() => {
                wait = with_jitter(backoff.on_failure(Code::FailedPrecondition as i32));
                unreachable = 0;
                continue;
            }
            Ok(StreamEnd::Replaced | StreamEnd::Restart { .. }) => return,
            Ok(StreamEnd::Broken { status }) => AttemptError::from_status(&address, status),
            Err(failed) => failed,
        };
        if dial.is_deleted && is_deletion_acknowledged(&failed.status) {
            return on_stream_done(peerings, &dial, true).await;
        }
        if stop.is_cancelled() {
            return;
        }
        unreachable = if was_stable { 1 } else { unreachable + 1 };
        cursor.advance(&order, failed.status.code(), was_stable);
        // The peer's other servers are probably up, so back off only after trying all of them.
        let pause = if is_transport_error(failed.status.code()) && unreachable < order.len() {
            NEXT_ADDRESS_DELAY
        } else {
            unreachable = 0;
            tries_former = !is_open;
            with_jitter(next_delay(&mut backoff, failed.status.code(), is_open, dial.is_deleted))
        };
        immediate_attempts = immediate_attempts.saturating_sub(1);
        wait = if immediate_attempts > 0 { Duration::ZERO } else { pause };
        let is_new = last_errors.insert(address, failed.status.message().to_owned()).as_deref()
            != Some(failed.status.message());
        // The pump has already logged a broken stream.
        report_failure(peerings, &dial, target, failed, is_new && !is_open, wait);
    }
}

/// Logs a failed attempt, as a warning if `is_new`, and records it for the diagnosis.
fn report_failure(
    peerings: &PeeringManager,
    dial: &DialConfig,
    target: DialAddress,
    failed: AttemptError,
    is_new: bool,
    wait: Duration,
) {
    let DialAddress { address, is_local_gateway } = target;
    let text = failed.status.message().to_owned();
    if dial.is_deleted {
        return tracing::info!(
            peer_name = %dial.peer_name, %address, error = text, retry_in = ?wait,
            "failed to notify the peer that the peering was deleted; retrying"
        );
    }
    // A former address is expected to fail, and its error would distract from the others.
    let is_former = !is_local_gateway && !dial.addresses.contains(&address);
    if is_new && !is_former {
        failures::notice!(
            warn,
            peer_name = %dial.peer_name, %address, error = text, retry_in = ?wait,
            "failed to connect to peer"
        );
    } else {
        tracing::debug!(
            peer_name = %dial.peer_name, %address, error = text, retry_in = ?wait,
            "still unable to connect to peer"
        );
    }
    if !is_former {
        let finding =
            if is_local_gateway { through_gateway(failed.finding, &text) } else { failed.finding };
        let failure = DialFailure { address, text, finding };
        peerings.streams.record_dial_failure(&dial.id, failure, peerings.replica.clock().millis());
    }
}

/// Shortens a delay by up to a quarter, at random. All peers of a hub lose their streams together,
/// and simultaneous retries would exceed the hub's limit on pending handshakes every time.
fn with_jitter(millis: u64) -> Duration {
    Duration::from_millis(millis - rt::random() % (millis / 4 + 1))
}

async fn wait_to_dial(
    peerings: &PeeringManager,
    id: &Str,
    wait: Duration,
    stop: &CancellationToken,
) -> Wakeup {
    let redial = peerings.streams.redial_signal(id);
    tokio::select! {
        () = rt::sleep(wait) => Wakeup::Elapsed,
        () = redial.notified() => Wakeup::Requested,
        () = stop.cancelled() => Wakeup::Stopped,
        () = peerings.tasks.stopping() => Wakeup::Stopped,
    }
}

fn is_transport_error(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::DeadlineExceeded | Code::Unknown)
}

/// Records a failed attempt, and returns the delay before the next one in milliseconds.
fn next_delay(backoff: &mut Backoff, code: Code, was_open: bool, is_deleted: bool) -> u64 {
    // Use the backoff for unreachable peers only for a live peering. A deleted one has no imports
    // to refresh, and its peer may never return.
    if is_transport_error(code) && !was_open && !is_deleted {
        backoff.on_unreachable()
    } else {
        backoff.on_failure(code as i32)
    }
}

/// Removes the peering's tombstone, if any, once the peer has been notified of the deletion. If the
/// removal fails, the peer is dialed again.
async fn on_stream_done(peerings: &PeeringManager, dial: &DialConfig, peer_notified: bool) {
    if peer_notified
        && state::peering_tombstones::get(&peerings.replica.store(), &dial.id).is_some()
    {
        let command = Command::PeeringTerminate { id: dial.id.clone(), epoch: None };
        if let Err(error) = peerings.replica.command(command).await {
            tracing::debug!(%error, peer_name = %dial.peer_name, "failed to drop the peering tombstone");
        }
    }
}

/// Connects and opens the stream. Returns once the acceptor has accepted it. If one of the `others`
/// connects first, it replaces `target`.
async fn open_stream(
    peerings: &PeeringManager,
    dial: &DialConfig,
    target: &mut DialAddress,
    others: &[DialAddress],
) -> Result<OpenStream, AttemptError> {
    let to =
        |it: &DialAddress| DialTarget::new(&peerings.replica, it, &dial.server_name, &dial.ca_pems);
    let alternatives: Vec<DialTarget> = others.iter().map(to).collect();
    let connected = channel::connect_fastest(&to(target), &alternatives).await;
    let (winner, client) = connected.map_err(|error| AttemptError {
        status: Status::unavailable(error.to_string()),
        finding: error.finding,
    })?;
    if let Some(winner) = winner.and_then(|index| others.get(index)) {
        target.clone_from(winner);
    }
    let address = &target.address;
    let opening = Box::pin(open_stream_on_client(peerings, client, dial));
    let open_result =
        rt::timeout_at(rt::now() + OPEN_TIMEOUT, opening).await.map_err(|_| AttemptError {
            status: Status::deadline_exceeded("timed out waiting for the peer"),
            finding: Finding::ConnectTimeout { address: address.clone() },
        })?;
    open_result.map_err(|status| AttemptError::from_status(address, status))
}

async fn open_stream_on_client(
    peerings: &PeeringManager,
    mut client: PeerClient,
    dial: &DialConfig,
) -> Result<OpenStream, Status> {
    let stored = peerings.stored_services(&dial.partition, &dial.peer_name).await;
    let mut link = Link::resume(
        LinkOptions {
            role: Role::Dialer {
                remote_id: dial.remote_id.clone(),
                secret: dial.secret.clone(),
                datacenter: peerings.replica.options().datacenter.clone(),
            },
            peer_name: dial.peer_name.clone().into(),
            partition: dial.partition.clone(),
        },
        &stored,
        peerings.replica.clock().millis(),
    );
    let tunnel = peerings.replica.store().peering_by_id(&dial.id).and_then(|row| row.tunnel);
    link.announce_tunnel(tunnel);
    let (outbound, frames) = outbound::queue();
    // The acceptor sends nothing, not even headers, until it receives `Open` (`peering/T-4` in
    // `tests/inventory/peering.md`).
    let source = peerings.exports_to(&dial.partition, &dial.peer_name);
    let open = link.poll_transmit(peerings.replica.clock().millis(), &source);
    let mut open = open.ok_or_else(|| Status::internal("the stream has no first frame"))?;
    if let Some(Payload::Open(open)) = &mut open.payload {
        open.follows_addresses = dial.follows_addresses;
    }
    if let Some(Payload::Open(open)) = &mut open.payload
        && let Some(id) = peerings.replica.consensus().identity().cluster_id
    {
        open.cluster_id = id.to_string();
        open.leader_address =
            source.leader_address(peerings.replica.options().advertise).to_string();
    }
    // Release the store before waiting for the peer.
    drop(source);
    if let Some(Payload::Open(open)) = &mut open.payload
        && let Some(remote) = &mut open.remote
        && let Some(own) = &peerings.replica.options().locality
    {
        let region = own.region.to_string();
        remote.locality = Some(wire::common::Locality { region, zone: own.zone.to_string() });
    }
    outbound
        .try_send(Box::new(Ok(open)))
        .map_err(|_| Status::internal("the send queue is full before the first frame"))?;
    let mut request = Request::new(tokio_stream::empty::<ReplicationMessage>());
    request.extensions_mut().insert(EncodedFrames::request(frames));
    let response = client.stream_resources(request).await?;
    let inbound = Arrivals::of(response.extensions()).report_in(response.into_inner());
    Ok(OpenStream { link, inbound, outbound, tunnel })
}

async fn run_dialed_stream(
    peerings: &PeeringManager,
    dial: &DialConfig,
    target: &DialAddress,
    stream: OpenStream,
) -> Result<StreamEnd, Status> {
    let changes = peerings.dispatcher.subscribe(&dial.id, &dial.partition, &dial.peer_name);
    let term = peerings.term();
    let epoch = match peerings.begin_import(&dial.id, Some(&dial.remote_id)).await {
        Ok(epoch) => epoch,
        Err(_) if state::peering::is_deleted(&peerings.replica.store(), &dial.id) => {
            return send_termination(peerings, dial, stream).await;
        }
        Err(error) => return Err(Status::aborted(error.to_string())),
    };
    let OpenStream { link, inbound, outbound, tunnel } = stream;
    let mut pump = Pump {
        control: peerings.streams.begin(&dial.id, epoch),
        link,
        peerings: peerings.clone(),
        id: dial.id.clone(),
        partition: dial.partition.clone(),
        peer_name: dial.peer_name.clone(),
        epoch,
        term,
        inbound,
        outbound: Some(outbound),
        changes,
        gateways: Default::default(),
        tunnel,
    };
    peerings.streams.set_dialed(&dial.id, target.clone());
    let mut running = std::pin::pin!(pump.run());
    // Only a peer with another server gains from noticing a silent one early. A gateway may lead to
    // several.
    let has_alternative = dial.may_reach_other_servers || target.is_local_gateway;
    let may_use_gateway = dial.is_routable && !target.is_local_gateway;
    let control = tokio::select! {
        end = &mut running => return Ok(end),
        () = wait_until_unresponsive(peerings, &dial.id), if has_alternative => Control::Unresponsive,
        () = Box::pin(wait_for_gateway(peerings, &dial.id)), if may_use_gateway => Control::Replaced,
    };
    peerings.streams.send_control(&dial.id, control);
    Ok(running.await)
}

/// Notifies the acceptor of a local deletion. Otherwise it would wait for a reconnect forever.
async fn send_termination(
    peerings: &PeeringManager,
    dial: &DialConfig,
    stream: OpenStream,
) -> Result<StreamEnd, Status> {
    let OpenStream { mut link, mut inbound, outbound, .. } = stream;
    link.handle(Event::LocalDelete, peerings.replica.clock().millis());
    let exports = peerings.exports_to(&dial.partition, &dial.peer_name);
    let mut is_sent = true;
    while let Some(frame) = link.poll_transmit(peerings.replica.clock().millis(), &exports) {
        // The queue has capacity, because only the `Open` message has been sent so far.
        is_sent &= outbound.try_send(Box::new(Ok(frame))).is_ok();
    }
    // Release the store before waiting for the peer.
    drop(exports);
    drop(outbound);
    let drained = async {
        // Read even if sending failed: an acceptor that has also deleted the peering reports that
        // and closes the stream.
        while inbound.try_next().await?.is_some() {}
        if is_sent {
            Ok(StreamEnd::Done { peer_notified: true })
        } else {
            Err(Status::unavailable("the stream closed before the termination message was sent"))
        }
    };
    tokio::select! {
        end = rt::timeout_at(rt::now() + Duration::from_millis(DRAIN_TIMEOUT_MS), drained) => {
            end.unwrap_or_else(|_| Err(Status::deadline_exceeded("timed out waiting for the peer")))
        }
        () = peerings.tasks.stopping() => Ok(StreamEnd::Replaced),
    }
}

/// Returns `true` if the status shows that the acceptor need not be notified of the deletion: it
/// has already processed the deletion, has no such peering, or now peers with another cluster.
fn is_deletion_acknowledged(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Aborted | Code::InvalidArgument | Code::PermissionDenied | Code::AlreadyExists
    )
}

/// A stream that the acceptor has accepted.
struct OpenStream {
    link: Link,
    inbound: Inbound,
    outbound: Outbound,
    tunnel: Option<TunnelRole>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unreachable_peer_gets_the_short_backoff() {
        for (code, was_open, is_deleted, maximum) in [
            (Code::Unavailable, false, false, 8_000),
            (Code::DeadlineExceeded, false, false, 8_000),
            (Code::Unknown, false, false, 8_000),
            (Code::Unavailable, true, false, 64_000),
            (Code::Unavailable, false, true, 64_000),
            (Code::PermissionDenied, false, false, 64_000),
        ] {
            let mut backoff = Backoff::default();
            let delays = (0..10).map(|_| next_delay(&mut backoff, code, was_open, is_deleted));
            assert_eq!(delays.max(), Some(maximum), "{code:?} {was_open} {is_deleted}");
        }
    }
}
