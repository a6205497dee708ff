//! The hub's end of a tunnel, which accepts the connection and then opens the streams.

use std::{
    future::{pending, poll_fn},
    io,
    net::SocketAddr,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use futures_util::FutureExt;
use h2::{SendStream, client::SendRequest};
use http::{Method, Request, Uri};
use model::{Str, tunnel::TunnelFailure};
use parking_lot::Mutex;
use tokio::{io::AsyncWriteExt, time::Instant};

use super::{
    failure::{Failure, tls_error},
    peering::{Entry, Peering, Phase, Role, State},
    tunnel::{Connection, FULL, MAX_STREAMS, NOT_READY, Notice, REJECTED, Tunnel, configure},
};
use crate::{
    connection::poll_when_woken,
    read_ahead::ReadAhead,
    socket::Socket,
    stats::GaugeGuard,
    tunnel_stream::{Chunk, Receiving, TunnelStream},
};

/// Time beyond a round trip after which a tunnel that does not respond to a new stream is avoided.
const RESPONSE_DELAY: Duration = Duration::from_secs(1);

impl Peering {
    /// Completes the handshake of a site whose ClientHello was `hello`, and starts its tunnel.
    pub(crate) async fn accept(
        self: &Arc<Self>,
        socket: Socket,
        hello: &[u8],
        from: SocketAddr,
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
        if let Err(failure) = self.admit(tunnel.id, entry) {
            let reply = match failure.cause {
                TunnelFailure::TooManyTunnels => FULL,
                TunnelFailure::NotReady => NOT_READY,
                _ => REJECTED,
            };
            self.update(|state| state.record(&tunnel.address, failure));
            connection.write_all(reply).await?;
            return connection.flush().await;
        }
        let running = async move { tunnel.run(Box::pin(serve(&tunnel, connection))).await };
        self.connections.tasks.spawn(running);
        Ok(())
    }

    /// Opens a stream in the least loaded tunnel, because a lost packet delays all of a tunnel's.
    pub(crate) fn open_stream(&self) -> io::Result<TunnelStream> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let mut tunnels: Vec<_> = state.tunnels.values_mut().filter(|it| it.is_usable()).collect();
        if tunnels.is_empty() {
            return Err(io::Error::other(
                "the peer has no tunnel to this gateway: run consul peering doctor",
            ));
        }
        tunnels.sort_by_cached_key(|it| (it.is_late(now), it.streams.get()));
        let opened = tunnels.into_iter().find_map(|tunnel| tunnel.open_stream(now));
        drop(state);
        let full =
            || io::Error::other("the peer's tunnels are full: run more gateways at the peer");
        let (halves, slot) = opened.ok_or_else(full)?;
        Ok(self.start_stream(halves, slot))
    }
}

/// The halves of a new stream, and its place in the tunnel.
type Opened = ((SendStream<Chunk>, Receiving), GaugeGuard);

impl Entry {
    /// Returns the time since which a new stream has waited without any data from the site.
    fn waiting_since(&self) -> Option<Instant> {
        let (received, since) = self.waiting_since?;
        (received == self.traffic.received.get()).then_some(since)
    }

    fn is_late(&self, now: Instant) -> bool {
        self.waiting_since().is_some_and(|since| now > since + self.round_trip + RESPONSE_DELAY)
    }

    fn open_stream(&mut self, now: Instant) -> Option<Opened> {
        let slot = self.streams.acquire(Some(MAX_STREAMS.into()))?;
        if self.waiting_since().is_none() {
            self.waiting_since = Some((self.traffic.received.get(), now));
        }
        let mut request = Request::new(());
        *request.method_mut() = Method::CONNECT;
        *request.uri_mut() = Uri::from_static("tunnel:443");
        // A handle that has queued a stream at h2's limit refuses the next one; a clone does not.
        let mut sender = self.sender.clone()?;
        let (response, send) = sender.send_request(request, false).ok()?;
        Some(((send, Receiving::Response(response)), slot))
    }
}

async fn serve(tunnel: &Tunnel, connection: Connection) -> Result<(), h2::Error> {
    let mut builder = configure!(h2::client::Builder::new());
    let (sender, mut connection) =
        builder.enable_push(false).handshake::<_, Chunk>(connection).await?;
    let pings = connection.ping_pong();
    // h2 closes the connection once its streams have ended and no handle remains.
    let watched = Mutex::new(Some(sender.clone()));
    let driving = poll_fn(|cx| {
        let result = connection.poll_unpin(cx);
        let mut watched = watched.lock();
        // A handle's readiness is the only sign of the site's GOAWAY.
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
        if !send_notice(&sender, greeting).await {
            // The site has enough tunnels to this gateway, and closes this one.
            return pending().await;
        }
        tunnel.edit(|entry| {
            entry.sender = Some(sender.clone());
            entry.round_trip = Instant::now() - sent_at;
            entry.advance(Phase::Open);
        });
        let announcing = async {
            announce_changes(tunnel, sender, greeting).await;
            *watched.lock() = None;
        };
        tokio::join!(announcing, tunnel.ping(pings));
    };
    let listening = async {
        if let Role::Hub { listener, .. } = &tunnel.peering.settings().role {
            let mut is_listening = listener.is_listening.subscribe();
            drop(is_listening.wait_for(|it| !it).await);
        }
        tunnel.advance(Phase::Draining);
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
    Some(Notice { gateway, gateway_count, phase })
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
