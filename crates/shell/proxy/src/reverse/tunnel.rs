//! The parts of a tunnel that both ends share: HTTP/2 settings, notices, pings and closing.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use h2::SendStream;
use http::{HeaderMap, Method, Request};
use mesh::flow_control::FullRates;
use model::{Str, tunnel::TunnelFailure};
use rustls::pki_types::UnixTime;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, sleep, sleep_until, timeout_at},
};
use tokio_rustls::TlsStream;
use tokio_util::sync::CancellationToken;

use super::{
    credentials::{Credentials, FORWARD_PROTOCOL},
    failure::Failure,
    peering::{Entry, Peering, Phase, State, next_serial},
};
use crate::{
    buffer::{BUFFER_SIZE, Buffer},
    connection::poll_when_woken,
    read_ahead::ReadAhead,
    shared_link::SharedLink,
    stats::{Gauge, GaugeGuard, Traffic},
    stream::Stream,
    tunnel_stream::{Chunk, Receiving, TunnelStream},
};

/// Maximum number of calls in one tunnel.
pub(super) const MAX_STREAMS: u32 = 512;
/// The limit that h2 enforces. The difference is for notices, and for resets on their way.
pub(super) const MAX_H2_STREAMS: u32 = MAX_STREAMS + 16;
/// Flow control window of a stream, in bytes. h2 withholds its update until a third has been read,
/// so only two thirds are certain to pass in a round trip. That is 40 MB/s at 50 ms.
pub(super) const STREAM_WINDOW: u32 = 3 << 20;
// The connection's window is the sum of all windows, and HTTP/2 limits it to 31 bits.
const _: () = assert!(MAX_H2_STREAMS * STREAM_WINDOW < 1 << 31);
/// Timeout for each of the steps that open a tunnel.
pub(super) const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of pings without a call after which a site closes a forward tunnel.
const MAX_IDLE_PINGS: u32 = 12;
/// Interval at which a site verifies a tunnel that carries calls.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Number of those checks after the last data of a call.
const CHECKS_AFTER_DATA: u32 = 20;
/// Number of draining tunnels from which silence replaces no more. At the peering's limit, a new
/// tunnel would displace one that still has calls.
const MAX_DRAINING: usize = 12;

/// The bytes that a hub sends in place of HTTP/2's preface if it does not admit a verified site.
pub(super) const FULL: &[u8] = b"F";
pub(super) const NOT_READY: &[u8] = b"N";
pub(super) const REJECTED: &[u8] = b"R";

/// Applies the settings of both ends to one of h2's two builders.
macro_rules! configure {
    ($builder:expr) => {{
        use $crate::reverse::tunnel::{MAX_H2_STREAMS, STREAM_WINDOW};
        let mut builder = $builder;
        builder
            .max_concurrent_streams(MAX_H2_STREAMS)
            .initial_window_size(STREAM_WINDOW)
            // With the sum of all windows, streams that are not read block no others.
            .initial_connection_window_size(MAX_H2_STREAMS * STREAM_WINDOW)
            .max_frame_size($crate::buffer::BUFFER_SIZE as u32)
            .max_header_list_size(4 << 10)
            .data_frame_budget(64 << 20)
            // h2's defaults close a connection after a few resets, which callers cause at any rate.
            .max_pending_accept_reset_streams(4 * MAX_H2_STREAMS as usize)
            .max_concurrent_reset_streams(8 << 10)
            .reset_stream_duration(std::time::Duration::from_secs(2))
            // This counts the frames for streams that h2 has forgotten. Each queues a reset, so
            // without a limit a peer that never reads could exhaust the memory.
            .max_local_error_reset_streams(Some(16 << 10));
        builder
    }};
}
pub(super) use configure;

/// A request that tells the site about the hub. It is the first one, and is repeated on a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Notice {
    pub(super) gateway: u64,
    pub(super) gateway_count: u32,
    /// `Open`, `Stale` or `Draining`.
    pub(super) phase: Phase,
    pub(super) offers_forward: bool,
}

impl Notice {
    pub(super) fn to_request(self) -> Option<Request<()>> {
        let phase = match self.phase {
            Phase::Starting | Phase::Open => "open",
            Phase::Stale => "stale",
            Phase::Draining | Phase::Revoked => "draining",
        };
        let request = Request::builder().method(Method::PUT).uri("https://tunnel/notice");
        let request = request.header("gateway", self.gateway).header("phase", phase);
        let request = request.header("forward", u16::from(self.offers_forward));
        request.header("gateway-count", self.gateway_count).body(()).ok()
    }

    pub(super) fn parse(headers: &HeaderMap) -> Option<Self> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let phase = match header("phase")? {
            "open" => Phase::Open,
            "stale" => Phase::Stale,
            _ => Phase::Draining,
        };
        let gateway_count = header("gateway-count")?.parse().ok()?;
        let offers_forward = header("forward") == Some("1");
        Some(Self {
            gateway: header("gateway")?.parse().ok()?,
            gateway_count,
            phase,
            offers_forward,
        })
    }
}

/// A tunnel's connection. After closing its half it waits for the other end to close, because a
/// late frame would be answered with a TCP reset, which discards data that is on its way.
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) stream: Stream,
    is_shut_down: bool,
}

impl AsyncRead for Connection {
    connector::delegate_io!(stream: read);
}

impl AsyncWrite for Connection {
    connector::delegate_io!(stream: write, write_vectored, flush);

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_shut_down {
            ready!(Pin::new(&mut self.stream).poll_shutdown(cx))?;
            self.is_shut_down = true;
        }
        let mut bytes = Buffer::acquire();
        loop {
            let mut read = ReadBuf::new(&mut bytes);
            let result = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read));
            if result.is_err() || read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
        }
    }
}

/// The handle of a tunnel's task. Dropping it removes the tunnel from its peering.
#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) peering: Arc<Peering>,
    pub(super) id: u64,
    pub(super) is_forward: bool,
    pub(super) address: Str,
    pub(super) streams: Gauge,
    pub(super) link: Arc<SharedLink>,
    traffic: Arc<Traffic>,
    close: CancellationToken,
}

impl Tunnel {
    /// Wraps a connection whose handshake used `credentials`. The entry is for [`Peering::admit`].
    pub(super) fn new(
        peering: &Arc<Peering>,
        mut tls: TlsStream<ReadAhead>,
        address: Str,
        credentials: Arc<Credentials>,
    ) -> (Self, Entry, Connection) {
        // Let a frame of the maximum size pass in one system call.
        let limit = Some(BUFFER_SIZE + 4096);
        match &mut tls {
            TlsStream::Client(tls) => tls.get_mut().1.set_buffer_limit(limit),
            TlsStream::Server(tls) => tls.get_mut().1.set_buffer_limit(limit),
        }
        let certificates = tls.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let is_forward = tls.get_ref().1.alpn_protocol() == Some(FORWARD_PROTOCOL);
        let removals = &peering.connections.removals;
        let registration = removals.register(&certificates, || credentials.issuers());
        let traffic = Arc::default();
        let stream = Stream::tls(tls, &traffic, registration);
        let tunnel = Self {
            peering: Arc::clone(peering),
            id: next_serial(),
            is_forward,
            address,
            streams: Gauge::default(),
            link: SharedLink::new(),
            traffic,
            close: peering.connections.force_close.child_token(),
        };
        let entry = Entry {
            phase: Phase::Starting,
            address: tunnel.address.clone(),
            is_forward,
            offers_forward: false,
            idle_pings: 0,
            gateway: None,
            sender: None,
            streams: tunnel.streams.clone(),
            link: Arc::clone(&tunnel.link),
            full_rates: FullRates::default(),
            round_trip: Duration::ZERO,
            credentials,
            expires_at: pki::leaf_expiry(&certificates).unwrap_or_default(),
            certificates,
            verified_at: UnixTime::now(),
            remote: stream.remote().cloned(),
            _close: tunnel.close.clone().drop_guard(),
        };
        (tunnel, entry, Connection { stream, is_shut_down: false })
    }

    pub(super) fn edit(&self, change: impl FnOnce(&mut Entry)) {
        self.peering.update(|state| state.tunnels.get_mut(&self.id).map(change));
    }

    pub(super) fn advance(&self, phase: Phase) {
        self.edit(|entry| entry.advance(phase));
    }

    pub(super) fn phase(&self) -> Phase {
        self.peering.state.lock().tunnels.get(&self.id).map_or(Phase::Revoked, |it| it.phase)
    }

    pub(super) async fn wait_until_draining(&self) {
        let drains =
            |state: &State| (state.tunnels.get(&self.id)?.phase >= Phase::Draining).then_some(());
        self.peering.wait_for(drains).await;
    }

    /// Runs `serving` until it ends, the peering closes the tunnel, or the other end falls silent.
    pub(super) async fn run(&self, serving: impl Future<Output = Result<(), h2::Error>>) {
        let interval = self.peering.connections.limits.ping_interval;
        let is_site = self.peering.state.lock().is_site();
        let expire = async {
            sleep(OPEN_TIMEOUT).await;
            while self.phase() != Phase::Starting {
                self.peering.review();
                sleep(interval).await;
            }
        };
        let interrupted = async {
            tokio::select! {
                () = self.close.cancelled() => return None,
                () = self.traffic.received.wait_until_idle_for(2 * interval) => {}
                () = expire => {}
                () = self.replace_when_silent(), if is_site && !self.is_forward => {}
            }
            let fix = "check the other gateway, and the network and proxies in between";
            Some(Failure::new(TunnelFailure::TimedOut, "the other end does not respond", fix))
        };
        let failure = tokio::select! {
            biased;
            failure = poll_when_woken(interrupted) => failure,
            // The text of an error may come from the other end.
            result = serving => Some(match result.err().and_then(|error| error.reason()) {
                Some(reason) => Failure::closed(reason),
                None => Failure::closed("the connection ended"),
            }),
        };
        self.peering.update(|state| {
            let entry = state.tunnels.remove(&self.id).filter(|it| it.phase < Phase::Draining);
            let (Some(_), Some(failure)) = (entry, failure) else { return };
            if !self.is_forward {
                state.record(&self.address, failure);
            } else if state.is_site() {
                // The status describes the hub's way in. The site's calls report their own resets.
                self.peering.connections.failures.warn(format_args!(
                    "lost the tunnel for calls to {}: {}",
                    self.address, failure.detail
                ));
            }
        });
    }

    /// Has the site replace the tunnel if it falls silent during calls, because the hub cannot dial
    /// another. Its open calls go on. Never returns.
    async fn replace_when_silent(&self) {
        loop {
            self.link.wait_until_sending().await;
            let mut idle_checks = 0;
            while idle_checks < CHECKS_AFTER_DATA {
                let reads = self.link.reads();
                sleep(CHECK_INTERVAL).await;
                idle_checks = if self.link.take_has_sent() { 0 } else { idle_checks + 1 };
                if self.link.reads() == reads {
                    self.link.request_ping();
                }
                if self.link.is_silent() && self.may_be_replaced() {
                    self.advance(Phase::Stale);
                }
            }
        }
    }

    fn may_be_replaced(&self) -> bool {
        let tunnels = &self.peering.state.lock().tunnels;
        let draining = tunnels.values().filter(|it| !it.is_forward && it.phase >= Phase::Draining);
        tunnels.get(&self.id).is_some_and(|it| it.phase == Phase::Open)
            && draining.count() < MAX_DRAINING
    }

    /// Measures the round-trip time, and keeps the connection from looking idle. Never returns.
    pub(super) async fn ping(&self) {
        loop {
            // The next ping does not wait for an acknowledgement that is queued behind data, or a
            // sender of that data would hear nothing.
            let next_at = Instant::now() + self.peering.connections.limits.ping_interval;
            let _ = timeout_at(next_at, self.link.ping()).await;
            if let Some((round_trip, full_rates)) = self.link.measure(&self.traffic) {
                self.edit(|entry| {
                    entry.round_trip = round_trip;
                    entry.full_rates = full_rates;
                    entry.advance(Phase::Open);
                    if entry.is_forward && entry.sender.is_some() && entry.streams.get() == 0 {
                        entry.idle_pings += 1;
                        if entry.idle_pings > MAX_IDLE_PINGS {
                            entry.advance(Phase::Draining);
                        }
                    }
                });
            }
            sleep_until(next_at).await;
        }
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.peering.update(|state| state.tunnels.remove(&self.id));
    }
}

impl Peering {
    pub(super) fn start_stream(
        &self,
        halves: (SendStream<Chunk>, Receiving),
        link: &Arc<SharedLink>,
        slot: GaugeGuard,
    ) -> TunnelStream {
        TunnelStream::start(halves, link, slot, self.serial, &self.budget, &self.connections.tasks)
    }
}
