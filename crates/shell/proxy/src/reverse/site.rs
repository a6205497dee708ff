//! The site's end of a tunnel, which dials the hub and then serves the streams.

use std::{collections::BTreeSet, net::SocketAddr, pin::pin, sync::Arc};

use connector::forward::ProxySettings;
use futures_util::FutureExt;
use h2::{Reason, RecvStream, server::SendResponse};
use http::{Method, Request, Response, StatusCode};
use mesh::HostPort;
use model::{Str, tunnel::TunnelFailure};
use throttle::{Backoff, jitter};
use tokio::{
    net::TcpStream,
    time::{sleep, timeout},
};
use tokio_rustls::TlsConnector;

use super::{
    credentials::Credentials,
    failure::{Failure, tls_error},
    peering::{Peering, Phase, State},
    tunnel::{
        Connection, FULL, MAX_STREAMS, NOT_READY, Notice, OPEN_TIMEOUT, REJECTED, Tunnel, configure,
    },
};
use crate::{
    connection::poll_when_woken,
    read_ahead::ReadAhead,
    shared_link::LinkIo,
    socket::{Socket, configure_tcp, connect_tcp},
    tunnel_stream::{Chunk, Receiving},
};

/// Minimum number of tunnels to each address of the hub.
const MIN_TUNNELS: usize = 2;
/// Maximum number of tunnels to one gateway of the hub.
pub(super) const MAX_TUNNELS: usize = 8;
/// Number of streams from which a tunnel counts as busy.
pub(super) const HALF_FULL: u64 = MAX_STREAMS as u64 / 2;
const REDIAL: Backoff = Backoff::from_millis(500, 8_000);
/// The delays between spare dials, which look for further gateways behind a load balancer.
const SPARE_DIAL: Backoff = Backoff::from_millis(500, 30_000);
/// Number of dials without backoff for a stale tunnel. A gateway that reloads waits 25 s for its
/// replacement, and a load balancer may send most dials elsewhere.
const REPLACEMENT_DIALS: u32 = 50;

/// Serves a stream from the peer, given the other end of the tunnel's socket.
pub(crate) type OnStream = Arc<dyn Fn(Socket, SocketAddr) + Send + Sync>;

/// The reasons for dialing an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Demand {
    lacks_tunnels: bool,
    /// Number of the hub's gateways that have no tunnel.
    unmet: usize,
    /// `true` if a gateway's tunnels are all stale or busy.
    is_strained: bool,
    has_stale_tunnel: bool,
}

impl State {
    fn lacks_tunnels(&self, address: &str) -> bool {
        self.open().filter(|it| &*it.address == address).count() < MIN_TUNNELS
    }

    /// Returns `true` if `gateway` has no open tunnel, or only busy ones and may have more.
    fn needs_tunnel_to(&self, gateway: Option<u64>) -> bool {
        let tunnels = || self.open().filter(move |it| it.gateway == gateway);
        tunnels().count() < MAX_TUNNELS && tunnels().all(|it| it.streams.get() >= HALF_FULL)
    }

    fn demand(&self, address: &str) -> Option<Demand> {
        let met: BTreeSet<_> = self.usable().map(|it| it.gateway).collect();
        let demand = Demand {
            lacks_tunnels: self.lacks_tunnels(address),
            unmet: (self.gateway_count as usize).saturating_sub(met.len()),
            has_stale_tunnel: self
                .usable()
                .any(|it| &*it.address == address && it.phase == Phase::Stale),
            is_strained: self
                .usable()
                .any(|it| &*it.address == address && self.needs_tunnel_to(it.gateway)),
        };
        let is_due = demand.lacks_tunnels || demand.unmet > 0 || demand.is_strained;
        (self.is_accepting && is_due).then_some(demand)
    }
}

/// Keeps tunnels open to one address of a hub.
pub(crate) struct SiteDialer {
    pub(crate) peering: Arc<Peering>,
    pub(crate) address: HostPort,
    pub(crate) forward_proxy: ProxySettings,
    pub(crate) on_stream: OnStream,
}

impl SiteDialer {
    /// Runs until it is dropped. The tunnels that it has opened outlive it.
    pub(crate) async fn run(self) {
        let address = Str::from(self.address.to_string());
        let mut retries = 0_u32;
        loop {
            let demand = self.peering.wait_for(|state| state.demand(&address)).await;
            match self.open(&address).await {
                Ok(true) => retries = 0,
                // A spare dial may well reach a gateway that is down, or cannot hold tunnels.
                Err(failure) if demand.lacks_tunnels || !failure.is_absent_gateway() => {
                    self.peering.update(|state| state.record(&address, failure));
                }
                Ok(false) | Err(_) => {}
            }
            let backoff = if demand.lacks_tunnels { REDIAL } else { SPARE_DIAL };
            let quick_dials = if demand.has_stale_tunnel { REPLACEMENT_DIALS } else { 0 };
            let delay = backoff.delay(retries.saturating_sub(quick_dials));
            let delay = jitter(delay, 0.75..1.0, rand::random());
            retries = retries.saturating_add(1);

            // A new reason to dial ends the delay, but never its first part.
            let minimum = delay.min(REDIAL.initial);
            sleep(minimum).await;
            let changed = self
                .peering
                .wait_for(|state| (state.demand(&address) != Some(demand)).then_some(()));
            if timeout(delay - minimum, changed).await.is_ok() {
                retries = 0;
            }
        }
    }

    /// Dials once. Returns `false` if the tunnel was not needed, or has recorded its own failure.
    async fn open(&self, address: &Str) -> Result<bool, Failure> {
        let credentials = Arc::clone(&self.peering.settings().credentials);
        let connector = credentials.connector(false)?;
        let HostPort { address: host, port } = &self.address;
        let tcp = match self.forward_proxy.select(host, *port) {
            Some(proxy) => {
                let result = proxy.connect(OPEN_TIMEOUT).await;
                result.map_err(|error| Failure::of_proxy(&proxy.address(), &error))?
            }
            None => {
                let dial = connect_tcp(&self.address);
                let result = timeout(OPEN_TIMEOUT, dial).await;
                result
                    .unwrap_or_else(|elapsed| Err(elapsed.into()))
                    .map_err(Failure::hub_unreachable)?
            }
        };
        configure_tcp(&tcp);
        let from = tcp.peer_addr().map_err(Failure::closed)?;
        let (tunnel, connection) =
            self.peering.handshake(tcp, address, credentials, connector, false).await?;

        let id = tunnel.id;
        let on_stream = Arc::clone(&self.on_stream);
        let running = async move {
            tunnel.run(Box::pin(run_server(&tunnel, connection, on_stream, from))).await
        };
        self.peering.connections.tasks.spawn(running);
        Ok(self.peering.wait_until_started(id).await)
    }
}

impl Peering {
    /// At a hub, makes the site dial again. The present tunnels go on taking calls.
    pub(crate) fn request_new_tunnels(&self) {
        self.update(|state| {
            if !state.is_site() {
                let usable = state.tunnels.values_mut().filter(|it| it.is_usable());
                usable.filter(|it| !it.is_forward).for_each(|it| it.advance(Phase::Stale));
            }
        });
    }

    /// Returns a tunnel that both ends have admitted. `connector` is that of `credentials`.
    pub(super) async fn handshake(
        self: &Arc<Self>,
        tcp: TcpStream,
        address: &Str,
        credentials: Arc<Credentials>,
        connector: TlsConnector,
        is_forward: bool,
    ) -> Result<(Tunnel, Connection), Failure> {
        let handshake = async {
            let name = pki::sni(&credentials.peer.server_name);
            let tls = connector.connect(name, ReadAhead::new(Socket::Tcp(tcp), &[])).await;
            let tls = tls.map_err(|error| Failure::of_handshake(&error))?;
            let (tunnel, entry, mut connection) =
                Tunnel::new(self, tls.into(), address.clone(), Arc::clone(&credentials));
            if tunnel.is_forward != is_forward {
                let problem = "the hub's gateway takes no forward tunnels";
                return Err(Failure::new(TunnelFailure::NotAccepted, problem, "upgrade it"));
            }
            self.admit(tunnel.id, entry)?;
            read_verdict(&mut connection).await?;
            Ok::<_, Failure>((tunnel, connection))
        };
        let result = timeout(OPEN_TIMEOUT, Box::pin(handshake)).await;
        result.map_err(|_| Failure::stalled())?
    }

    /// Returns `true` once the tunnel `id` takes calls, or `false` once it never will.
    pub(super) async fn wait_until_started(&self, id: u64) -> bool {
        let outcome = |state: &State| match state.tunnels.get(&id) {
            Some(entry) => (entry.phase != Phase::Starting).then_some(entry.is_usable()),
            None => Some(false),
        };
        self.wait_for(outcome).await
    }
}

/// Waits for the hub's first byte. With TLS 1.3, only that shows that it accepts the certificate.
async fn read_verdict(connection: &mut Connection) -> Result<(), Failure> {
    if let Err(error) = connection.stream.peek_more().await
        && let Some(alert @ rustls::Error::AlertReceived(_)) = tls_error(&error)
    {
        return Err(Failure::rejected_by_peer(alert));
    }
    match connection.stream.peeked() {
        [] => Err(Failure::closed("the connection ended after the TLS handshake")),
        FULL => Err(Failure::too_many()),
        REJECTED => Err(Failure::rejected_by_peer("its host was removed, or its root withdrawn")),
        NOT_READY => Err(Failure::new(
            TunnelFailure::NotAccepted,
            "the hub's gateway is not ready for tunnels",
            "run consul peering doctor at the hub",
        )),
        _ => Ok(()),
    }
}

/// Runs HTTP/2 at the end that serves the streams.
pub(super) async fn run_server(
    tunnel: &Tunnel,
    connection: Connection,
    on_stream: OnStream,
    from: SocketAddr,
) -> Result<(), h2::Error> {
    let connection = LinkIo::new(connection, &tunnel.link);
    let builder = configure!(h2::server::Builder::new());
    let mut connection = builder.handshake::<_, Chunk>(connection).await?;
    let Tunnel { peering, id, .. } = tunnel;
    let pinging = async {
        // The first pong opens the tunnel. After the greeting, it shows that the hub has too.
        if !tunnel.is_forward {
            peering.wait_for(|state| state.tunnels.get(id)?.gateway).await;
        }
        tunnel.ping().await;
    };
    let mut pinging = pin!(poll_when_woken(pinging));
    let mut draining = pin!(poll_when_woken(tunnel.wait_until_draining()).fuse());
    loop {
        tokio::select! {
            request = connection.accept() => {
                let Some((request, respond)) = request.transpose()? else { return Ok(()) };
                if request.method() != Method::CONNECT {
                    handle_notice(tunnel, &request, respond);
                } else if let Some(socket) = accept_stream(tunnel, request, respond) {
                    on_stream(socket, from);
                }
            }
            () = &mut draining => connection.graceful_shutdown(),
            () = &mut pinging => return Ok(()),
        }
    }
}

fn handle_notice(tunnel: &Tunnel, request: &Request<RecvStream>, mut respond: SendResponse<Chunk>) {
    let Some(notice) = Notice::parse(request.headers()).filter(|_| !tunnel.is_forward) else {
        return respond.send_reset(Reason::REFUSED_STREAM);
    };
    let is_kept = tunnel.peering.update(|state| {
        let gateway = Some(notice.gateway);
        let is_needed = state.lacks_tunnels(&tunnel.address) || state.needs_tunnel_to(gateway);
        state.gateway_count = notice.gateway_count;
        if notice.phase == Phase::Stale {
            // Forward tunnels have no notices, and any of them may lead to the renewed gateway.
            let forward = state.tunnels.values_mut().filter(|it| it.is_forward && it.is_usable());
            forward.for_each(|it| it.advance(Phase::Stale));
        }
        let Some(entry) = state.tunnels.get_mut(&tunnel.id) else { return false };
        entry.offers_forward = notice.offers_forward;
        if entry.gateway.is_none() && !is_needed {
            entry.advance(Phase::Draining);
        } else if notice.phase > Phase::Open {
            entry.advance(notice.phase);
        }
        entry.gateway = entry.gateway.or(gateway);
        entry.phase < Phase::Draining
    });
    let mut response = Response::new(());
    *response.status_mut() = if is_kept { StatusCode::OK } else { StatusCode::CONFLICT };
    // This fails only if the tunnel has.
    let _ = respond.send_response(response, true);
}

/// Ignores the request's authority: only the ClientHello inside the stream chooses an export.
fn accept_stream(
    tunnel: &Tunnel,
    request: Request<RecvStream>,
    mut respond: SendResponse<Chunk>,
) -> Option<Socket> {
    if tunnel.phase() == Phase::Revoked {
        respond.send_reset(Reason::REFUSED_STREAM);
        return None;
    }
    let send = respond.send_response(Response::new(()), false).ok()?;
    let slot = tunnel.streams.acquire(None)?;
    if tunnel.streams.get() == HALF_FULL {
        // Wake the dialers.
        tunnel.peering.review();
    }
    let halves = (send, Receiving::Body(request.into_body()));
    Some(Socket::Tunnel(tunnel.peering.start_stream(halves, &tunnel.link, slot)))
}
