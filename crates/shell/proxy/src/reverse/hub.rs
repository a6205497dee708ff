//! The hub's end of a tunnel, which accepts the connection and then opens the streams.
//!
//! In a forward tunnel, the two ends exchange [`run_client`] and [`run_server`].

use std::{
    future::{pending, poll_fn},
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::Poll,
};

use futures_util::FutureExt;
use h2::{SendStream, client::SendRequest};
use http::{Method, Request, Uri};
use model::{
    Str,
    mesh::traffic::{FailedDial, Reason},
    tunnel::TunnelFailure,
};
use parking_lot::Mutex;
use tokio::{io::AsyncWriteExt, time::Instant};

use super::{
    failure::{Failure, tls_error},
    peering::{Entry, Peering, Phase, Role, State},
    site::{OnStream, run_server},
    tunnel::{Connection, FULL, MAX_STREAMS, NOT_READY, Notice, REJECTED, Tunnel, configure},
};
use crate::{
    connection::poll_when_woken,
    flows::Ejections,
    read_ahead::ReadAhead,
    shared_link::{LinkIo, SharedLink},
    socket::Socket,
    stats::{GaugeGuard, ListenerStats},
    tunnel_stream::{Chunk, Receiving, TunnelStream},
};

impl Peering {
    /// Completes the handshake of a site whose ClientHello was `hello`, and starts its tunnel.
    /// `port` is the listener that it has dialed, and `on_stream` serves a forward tunnel's calls.
    pub(crate) async fn accept(
        self: &Arc<Self>,
        socket: Socket,
        hello: &[u8],
        from: SocketAddr,
        port: Arc<ListenerStats>,
        on_stream: OnStream,
    ) -> io::Result<()> {
        let address = Str::from(from.to_string());
        // Any client can get this far, and must not taint the status of a peering that works.
        let record_unverified = |failure: Failure| {
            let error = io::Error::other(failure.detail.to_string());
            self.update(|state| {
                if state.usable().next().is_none() {
                    state.record(&address, failure);
                }
            });
            error
        };
        let credentials = Arc::clone(&self.settings().credentials);
        let acceptor = credentials.acceptor().map_err(record_unverified)?;
        let tls = acceptor.accept(ReadAhead::new(socket, hello)).await.map_err(|error| {
            let problem = pki::describe_handshake_error(&error);
            match tls_error(&error) {
                Some(rustls::Error::AlertReceived(_)) => {
                    record_unverified(Failure::rejected_by_peer(problem))
                }
                Some(_) => record_unverified(Failure::identity_rejected(problem)),
                None => error,
            }
        })?;
        let (tunnel, entry, mut connection) = Tunnel::new(self, tls.into(), address, credentials);
        let admitted = if tunnel.is_forward && !self.serves_exports_on(&port) {
            Err(Failure::not_ready("the port takes no forward tunnels"))
        } else {
            self.admit(tunnel.id, entry)
        };
        if let Err(failure) = admitted {
            let reply = match failure.cause {
                TunnelFailure::TooManyTunnels => FULL,
                TunnelFailure::NotReady => NOT_READY,
                _ => REJECTED,
            };
            if !tunnel.is_forward {
                self.update(|state| state.record(&tunnel.address, failure));
            }
            connection.write_all(reply).await?;
            return connection.flush().await;
        }
        let tasks = &self.connections.tasks;
        if tunnel.is_forward {
            tasks.spawn(async move {
                let serving = Box::pin(run_server(&tunnel, connection, on_stream, from));
                // The streams use the filter chains of `port`, which end with it.
                tokio::select! {
                    () = tunnel.run(serving) => {}
                    () = poll_when_woken(drain_with(&tunnel, &port)) => {}
                }
            });
        } else {
            tasks.spawn(async move { tunnel.run(Box::pin(run_client(&tunnel, connection))).await });
        }
        Ok(())
    }

    fn serves_exports_on(&self, port: &Arc<ListenerStats>) -> bool {
        let settings = self.settings();
        let Role::Hub { listener, exports, .. } = &settings.role else { return false };
        exports.is_some() && !Arc::ptr_eq(listener, port)
    }

    /// Returns `true` if `server_name` belongs to an export to this site.
    pub(crate) fn is_exported(&self, server_name: Option<&str>) -> bool {
        let settings = self.settings();
        let Role::Hub { exports: Some(exports), .. } = &settings.role else { return false };
        server_name.is_some_and(|name| exports.contains(name))
    }

    /// Opens a stream to the site.
    pub(crate) fn open_stream(&self) -> io::Result<TunnelStream> {
        let mut state = self.state.lock();
        if state.usable().next().is_none() {
            return Err(io::Error::other(
                "the peer has no tunnel to this gateway: run consul peering doctor",
            ));
        }
        let opened = state.open_stream(|it| !it.is_forward);
        drop(state);
        let full =
            || io::Error::other("the peer's tunnels are full: run more gateways at the peer");
        let (halves, link, slot) = opened.ok_or_else(full)?;
        Ok(self.start_stream(halves, &link, slot))
    }
}

impl Ejections for Peering {
    /// Lists the site's gateways whose tunnels are all lost, while another one takes their calls.
    fn ejected(&self) -> Option<Vec<FailedDial>> {
        let state = self.state.lock();
        let (lost, alive): (Vec<_>, Vec<_>) = state.usable().partition(|it| it.link.is_lost());
        let host = |tunnel: &Entry| tunnel.address.parse::<SocketAddr>().ok().map(|it| it.ip());
        let avoided = lost
            .iter()
            .filter_map(|it| host(it))
            .filter(|ip| !alive.is_empty() && alive.iter().all(|it| host(it) != Some(*ip)));
        let reason = Reason::ConnectTimeout;
        let describe =
            |ip: IpAddr| FailedDial { endpoint: ip.to_string().into(), reason, count: 1 };
        (!lost.is_empty()).then(|| avoided.map(describe).collect())
    }
}

/// The halves of a new stream, its link, and its place in the tunnel.
pub(super) type Opened = ((SendStream<Chunk>, Receiving), Arc<SharedLink>, GaugeGuard);

impl State {
    /// Opens a stream in the least loaded tunnel, because a lost packet delays all of a tunnel's.
    pub(super) fn open_stream(&mut self, is_eligible: impl Fn(&Entry) -> bool) -> Option<Opened> {
        let mut tunnels: Vec<_> =
            self.tunnels.values_mut().filter(|it| it.is_usable() && is_eligible(it)).collect();
        tunnels.sort_by_cached_key(|it| (it.link.is_suspect(), it.streams.get()));
        tunnels.into_iter().find_map(Entry::open_stream)
    }
}

impl Entry {
    fn open_stream(&mut self) -> Option<Opened> {
        let slot = self.streams.acquire(Some(MAX_STREAMS.into()))?;
        self.idle_pings = 0;
        self.link.expect_response();
        let mut request = Request::new(());
        *request.method_mut() = Method::CONNECT;
        *request.uri_mut() = Uri::from_static("tunnel:443");
        // A handle that has queued a stream at h2's limit refuses the next one; a clone does not.
        let mut sender = self.sender.clone()?;
        let (response, send) = sender.send_request(request, false).ok()?;
        Some(((send, Receiving::Response(response)), Arc::clone(&self.link), slot))
    }
}

/// Drains the tunnel once `listener` has closed. Never returns.
async fn drain_with(tunnel: &Tunnel, listener: &ListenerStats) {
    let mut is_listening = listener.is_listening.subscribe();
    drop(is_listening.wait_for(|it| !it).await);
    tunnel.advance(Phase::Draining);
    pending::<()>().await;
}

/// Runs HTTP/2 at the end that opens the streams.
pub(super) async fn run_client(tunnel: &Tunnel, connection: Connection) -> Result<(), h2::Error> {
    let connection = LinkIo::new(connection, &tunnel.link);
    let mut builder = configure!(h2::client::Builder::new());
    let (sender, mut connection) =
        builder.enable_push(false).handshake::<_, Chunk>(connection).await?;
    // h2 closes the connection once its streams have ended and no handle remains.
    let watched = Mutex::new(Some(sender.clone()));
    let driving = poll_fn(|cx| {
        let result = connection.poll_unpin(cx);
        let mut watched = watched.lock();
        // A handle's readiness is the only sign of the server's GOAWAY.
        if let Some(Poll::Ready(Err(error))) = watched.as_mut().map(|it| it.poll_ready(cx)) {
            if error.reason() != Some(h2::Reason::NO_ERROR) {
                return Poll::Ready(Err(error));
            }
            *watched = None;
            tunnel.advance(Phase::Draining);
        }
        result
    });
    let controlling = async {
        let sent_at = Instant::now();
        let greeting = notice(&tunnel.peering.state.lock(), tunnel.id);
        if !tunnel.is_forward && !send_notice(&sender, greeting).await {
            // The site has enough tunnels to this gateway, and closes this one.
            return pending().await;
        }
        tunnel.edit(|entry| {
            entry.sender = Some(sender.clone());
            entry.round_trip = Instant::now() - sent_at;
            entry.advance(Phase::Open);
        });
        let announcing = async {
            if tunnel.is_forward {
                drop(sender);
                tunnel.wait_until_draining().await;
            } else {
                announce_changes(tunnel, sender, greeting).await;
            }
            *watched.lock() = None;
        };
        tokio::join!(announcing, tunnel.ping());
    };
    let listening = async {
        if let Role::Hub { listener, .. } = &tunnel.peering.settings().role {
            drain_with(tunnel, listener).await;
        }
    };
    tokio::select! {
        result = driving => result,
        _ = poll_when_woken(async { tokio::join!(controlling, listening) }) => Ok(()),
    }
}

/// Returns what the site should know of the tunnel `id`.
fn notice(state: &State, id: u64) -> Option<Notice> {
    let Role::Hub { gateway, gateway_count, .. } = state.settings.role else { return None };
    let phase = state.tunnels.get(&id)?.phase.clamp(Phase::Open, Phase::Draining);
    let offers_forward = matches!(state.settings.role, Role::Hub { exports: Some(_), .. });
    Some(Notice { gateway, gateway_count, phase, offers_forward })
}

/// Returns `true` if the site accepts the notice.
async fn send_notice(sender: &SendRequest<Chunk>, notice: Option<Notice>) -> bool {
    let Some(request) = notice.and_then(Notice::to_request) else { return false };
    let Ok((response, _)) = sender.clone().send_request(request, true) else { return false };
    response.await.is_ok_and(|response| response.status().is_success())
}

/// Sends a notice after each change, until the tunnel drains.
async fn announce_changes(tunnel: &Tunnel, sender: SendRequest<Chunk>, mut sent: Option<Notice>) {
    while sent.is_some_and(|notice| notice.phase < Phase::Draining) {
        let changed = move |state: &State| Some(notice(state, tunnel.id)).filter(|it| *it != sent);
        sent = tunnel.peering.wait_for(changed).await;
        send_notice(&sender, sent).await;
    }
}
