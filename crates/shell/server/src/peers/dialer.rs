//! The dialer's side of a peering: opens the stream and reopens it when it breaks
//! (docs/internals/peering-protocol.md, "Connections").

use std::{collections::BTreeMap, time::Duration};

use model::{
    Secret, Str,
    peering::{Farewell, Finding, StoredPeering},
};
use peering::{Backoff, Event, Link, LinkOptions, Role, examination::refusal, link::DRAIN_MS};
use raft::rt::{self, channel::mpsc};
use state::{Command, Store};
use tokio_stream::{StreamExt, wrappers::ReceiverStream};
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, Streaming, transport::Channel};
use wire::peerstream::ReplicationMessage;
use wire_grpc::PeerStreamServiceClient;

use super::{
    PeeringManager,
    channel::{self, Target},
    pump::{End, OUTBOUND_FRAMES, Outbound, Pump},
    streams::DialFailure,
};

/// Delay before the first dial, so that the establishing client can observe `ESTABLISHING`, as in
/// Consul.
const FIRST_DIAL: Duration = Duration::from_millis(100);

/// Combined timeout for the connection, the handshake and the acceptor's first response.
const OPEN_WITHIN: Duration = Duration::from_secs(10);
/// Stream lifetime after which the backoff is reset.
const LIVED: Duration = Duration::from_secs(10);

/// Dial parameters of one peering. Any change restarts a dial loop that has no stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Dial {
    id: Str,
    remote_id: Str,
    peer_name: Str,
    partition: Str,
    addresses: Vec<Str>,
    server_name: Str,
    ca_pems: Vec<String>,
    secret: Secret<String>,
    /// The peering was deleted locally, and the acceptor has yet to be notified.
    is_over: bool,
}

impl Dial {
    /// Returns the parameters of all peerings and tombstones to dial, by ID.
    pub(super) fn all(store: &Store) -> BTreeMap<Str, Self> {
        let rows = store.all_peerings();
        let live = rows.iter().filter_map(|row| Self::of_row(store, row));
        let over = state::farewell::all(store).filter_map(Self::of_farewell);
        over.chain(live).map(|dial| (dial.id.clone(), dial)).collect()
    }

    /// Returns the current parameters of a peering; `None` if it is no longer dialed.
    fn newest(store: &Store, id: &str) -> Option<Self> {
        let row = store.peering_with_id(id);
        row.and_then(|row| Self::of_row(store, &row))
            .or_else(|| state::farewell::get(store, id).and_then(Self::of_farewell))
    }

    fn of_row(store: &Store, row: &StoredPeering) -> Option<Self> {
        if !row.peering.state.is_live() || !row.is_dialer() {
            return None;
        }
        let secret = store.peering_secrets(&row.peering.id)?.active.clone()?;
        Some(Self::new(row, secret, false))
    }

    fn of_farewell(farewell: &Farewell) -> Option<Self> {
        Some(Self::new(&farewell.row, farewell.secret.clone()?, true))
    }

    fn new(row: &StoredPeering, secret: Secret<String>, is_over: bool) -> Self {
        let peering = &row.peering;
        Self {
            id: peering.id.clone(),
            remote_id: peering.peer_id.clone(),
            peer_name: peering.name.clone(),
            partition: peering.partition.clone(),
            addresses: row.dial_addresses().to_vec(),
            server_name: peering.peer_server_name.clone(),
            ca_pems: peering.peer_ca_pems.clone(),
            secret,
            is_over,
        }
    }
}

/// A failed dial attempt or a broken stream.
struct Failed {
    status: Status,
    finding: Finding,
}

impl Failed {
    /// Classifies a gRPC status as a rejection by the peer or a lost transport.
    fn answered(address: &str, status: Status) -> Self {
        let is_lost = matches!(status.code(), Code::Unavailable | Code::Unknown | Code::Cancelled);
        if is_lost {
            Self::lost(address, status)
        } else {
            let finding = refusal(address, status.message());
            Self { status, finding }
        }
    }

    fn lost(address: &str, status: Status) -> Self {
        let reason = status.message().to_owned();
        Self { status, finding: Finding::Lost { address: address.into(), reason } }
    }
}

/// The reason why the wait before a dial attempt ended.
enum Waited {
    /// The backoff elapsed.
    Through,
    /// An immediate redial was requested.
    Called,
    /// The loop was cancelled or the server is stopping.
    Stopped,
}

/// Dials until the peering ends or `stop` is cancelled.
pub(super) async fn keep_dialing(
    peerings: &PeeringManager,
    mut dial: Dial,
    stop: &CancellationToken,
) {
    let mut backoff = Backoff::default();
    let mut wait = FIRST_DIAL;
    // Remaining attempts that skip the backoff because a redial was requested.
    let mut called_for = 0;
    // The last failure at each address.
    let mut said: BTreeMap<Str, String> = BTreeMap::new();
    for attempt in 0.. {
        match wait_to_dial(peerings, &dial.id, wait, stop).await {
            Waited::Through => {}
            Waited::Called => {
                backoff.succeeded();
                called_for = dial.addresses.len();
            }
            Waited::Stopped => return,
        }
        // The last stream may have updated the row's roots and addresses (`peering/T-14`).
        let Some(newest) = Dial::newest(&peerings.replica.store(), &dial.id) else { return };
        dial = newest;
        let address = dial.addresses[attempt % dial.addresses.len()].clone();
        // Cancellable only until the epoch is proposed: a proposal can commit after its caller is
        // dropped, and would make a newer stream's epoch stale.
        let Some(opened) = opened(peerings, &dial, &address, stop).await else { return };
        let (started, is_open) = (rt::now(), opened.is_ok());
        let end = match opened {
            Ok(opened) => {
                let end = match dial.is_over {
                    true => say_goodbye(peerings, &dial, opened).await,
                    false => pump_dialed(peerings, &dial, opened).await,
                };
                end.map_err(|status| Failed::lost(&address, status))
            }
            Err(failed) => Err(failed),
        };
        let failed = match end {
            Ok(End::Done { heard }) => return ended(peerings, &dial, heard).await,
            Ok(End::Replaced) => return,
            Ok(End::Broken { status }) => {
                if rt::now().duration_since(started) >= LIVED {
                    backoff.succeeded();
                    said.clear();
                }
                Failed::answered(&address, status)
            }
            Err(failed) => failed,
        };
        if dial.is_over && is_known(&failed.status) {
            return ended(peerings, &dial, true).await;
        }
        if stop.is_cancelled() {
            return;
        }
        let pause = Duration::from_millis(backoff.failed(Some(failed.status.code() as i32)));
        called_for = called_for.saturating_sub(1);
        wait = if called_for > 0 { Duration::ZERO } else { pause };
        let text = failed.status.message().to_owned();
        if dial.is_over {
            tracing::info!(
                peer_name = %dial.peer_name, %address, error = text, retry_in = ?wait,
                "a peer has not heard yet that its peering was deleted"
            );
            continue;
        }
        // Warn only about new errors. The pump has already logged a broken stream.
        let known = said.insert(address.clone(), text.clone());
        if !is_open && known.as_ref() != Some(&text) {
            tracing::warn!(
                peer_name = %dial.peer_name, %address, error = text, retry_in = ?wait,
                "no stream with peer"
            );
        } else {
            tracing::debug!(
                peer_name = %dial.peer_name, %address, error = text, retry_in = ?wait,
                "still no stream with peer"
            );
        }
        let failure = DialFailure { address, text, finding: failed.finding };
        peerings.streams.dial_failed(&dial.id, failure, peerings.replica.clock().millis());
    }
}

async fn wait_to_dial(
    peerings: &PeeringManager,
    id: &Str,
    wait: Duration,
    stop: &CancellationToken,
) -> Waited {
    let called = peerings.streams.redial(id);
    tokio::select! {
        () = rt::sleep(wait) => Waited::Through,
        () = called.notified() => Waited::Called,
        () = stop.cancelled() => Waited::Stopped,
        () = peerings.tasks.stopping() => Waited::Stopped,
    }
}

/// Opens the stream with a timeout; `None` if cancelled.
async fn opened(
    peerings: &PeeringManager,
    dial: &Dial,
    address: &str,
    stop: &CancellationToken,
) -> Option<Result<Opened, Failed>> {
    let opening = rt::timeout_at(rt::now() + OPEN_WITHIN, open_stream(peerings, dial, address));
    let opened = tokio::select! {
        opened = opening => opened,
        () = peerings.tasks.stopping() => return None,
        () = stop.cancelled() => return None,
    };
    Some(opened.unwrap_or_else(|_| {
        Err(Failed {
            status: Status::deadline_exceeded("no answer in time"),
            finding: Finding::NoAnswer { address: address.into() },
        })
    }))
}

/// Drops the peering's tombstone, if any, once the peer has been notified. If that write fails, the
/// peer is dialed once more.
async fn ended(peerings: &PeeringManager, dial: &Dial, heard: bool) {
    if heard && state::farewell::get(&peerings.replica.store(), &dial.id).is_some() {
        let known = Command::PeeringTerminate { id: dial.id.clone(), epoch: None };
        if let Err(error) = peerings.replica.command(known).await {
            tracing::debug!(%error, peer_name = %dial.peer_name, "failed to drop the peering tombstone");
        }
    }
}

/// Connects and opens the stream. Returns once the acceptor has accepted it.
async fn open_stream(
    peerings: &PeeringManager,
    dial: &Dial,
    address: &str,
) -> Result<Opened, Failed> {
    let target = Target {
        address: address.to_owned(),
        server_name: dial.server_name.to_string(),
        ca_pems: dial.ca_pems.clone(),
    };
    let client = channel::connect(&target).await.map_err(|error| Failed {
        status: Status::unavailable(error.to_string()),
        finding: error.finding,
    })?;
    let opened = open_on(peerings, client, dial).await;
    opened.map_err(|status| Failed::answered(address, status))
}

async fn open_on(
    peerings: &PeeringManager,
    mut client: PeerStreamServiceClient<Channel>,
    dial: &Dial,
) -> Result<Opened, Status> {
    let mut link = Link::new(
        LinkOptions {
            role: Role::Dialer {
                remote_id: dial.remote_id.clone(),
                secret: dial.secret.clone(),
                datacenter: peerings.replica.options().datacenter.clone(),
            },
            peer_name: dial.peer_name.clone(),
            partition: dial.partition.clone(),
        },
        peerings.replica.clock().millis(),
    );
    let (outbound, frames) = mpsc::channel(OUTBOUND_FRAMES);
    // The acceptor sends nothing, not even headers, until it receives Open (`peering/T-4`).
    let source = peerings.exports_to(&dial.partition, &dial.peer_name);
    let open = link.poll_transmit(peerings.replica.clock().millis(), &source);
    let open = open.ok_or_else(|| Status::internal("the stream has no first frame"))?;
    outbound.try_send(Ok(open)).map_err(|_| Status::internal("the send queue is full before the first frame"))?;
    let requests = ReceiverStream::new(frames).filter_map(Result::ok);
    let inbound = client.stream_resources(requests).await?.into_inner();
    Ok(Opened { link, inbound, outbound })
}

async fn pump_dialed(
    peerings: &PeeringManager,
    dial: &Dial,
    opened: Opened,
) -> Result<End, Status> {
    let changes = peerings.replica.consensus().subscribe();
    let epoch = match peerings.begin_import(&dial.id, Some(&dial.remote_id)).await {
        Ok(epoch) => epoch,
        Err(_) if !peerings.is_live(&dial.id) => return say_goodbye(peerings, dial, opened).await,
        Err(error) => return Err(Status::aborted(error.to_string())),
    };
    let Opened { link, inbound, outbound } = opened;
    let pump = Pump {
        control: peerings.streams.begin(&dial.id, epoch),
        link,
        peerings: peerings.clone(),
        id: dial.id.clone(),
        partition: dial.partition.clone(),
        peer_name: dial.peer_name.clone(),
        epoch,
        inbound,
        outbound: Some(outbound),
        changes,
    };
    Ok(pump.run().await)
}

/// Notifies the acceptor of a local deletion. Otherwise it would wait for a reconnect forever.
async fn say_goodbye(
    peerings: &PeeringManager,
    dial: &Dial,
    opened: Opened,
) -> Result<End, Status> {
    let Opened { mut link, mut inbound, outbound } = opened;
    link.handle(Event::LocalDelete, peerings.replica.clock().millis());
    let exports = peerings.exports_to(&dial.partition, &dial.peer_name);
    let mut is_sent = true;
    while let Some(frame) = link.poll_transmit(peerings.replica.clock().millis(), &exports) {
        // The queue has capacity, because only Open was sent before.
        is_sent &= outbound.try_send(Ok(frame)).is_ok();
    }
    drop(outbound);
    let drained = async {
        // Read even if sending failed: an acceptor that has also deleted the peering reports that
        // and closes the stream.
        while inbound.message().await?.is_some() {}
        match is_sent {
            true => Ok(End::Done { heard: true }),
            false => Err(Status::unavailable("the stream ended before the last message")),
        }
    };
    tokio::select! {
        end = rt::timeout_at(rt::now() + Duration::from_millis(DRAIN_MS), drained) => {
            end.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer in time")))
        }
        () = peerings.tasks.stopping() => Ok(End::Replaced),
    }
}

/// Returns `true` if the status shows that the acceptor needs no notice of the deletion: it has
/// processed it, has no such peering, or now peers with another cluster.
fn is_known(answer: &Status) -> bool {
    matches!(answer.code(), Code::Aborted | Code::InvalidArgument | Code::PermissionDenied)
}

/// A stream that the acceptor has accepted.
struct Opened {
    link: Link,
    inbound: Streaming<ReplicationMessage>,
    outbound: Outbound,
}
