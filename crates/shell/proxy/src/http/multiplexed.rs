//! An HTTP/2 connection to an endpoint, which the requests of all clients share.

use std::{sync::Arc, time::Duration};

use hyper::client::conn::http2;
use hyper_util::rt::TokioIo;
use mesh::request::MAX_HEAD_BYTES;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{
    backlog::{Backlogs, STREAM_WINDOW, Sweeper, WINDOW_MARGIN},
    executor::Executor,
    request_body::RequestBody,
    server_io::ServerIo,
    settings::ServerProtocol,
};
use crate::{
    dialer::Upstream,
    shared_link::{LinkIo, SharedLink},
    stats::{Gauge, GaugeGuard},
};

/// Maximum number of concurrent requests on a connection, unless its server allows fewer.
pub(super) const MAX_STREAMS: u32 = 100;
/// Maximum number of cancelled streams whose late frames are ignored, instead of being errors.
/// h2 remembers each for 5 s, so this allows about 1,000 cancellations per second.
const MAX_CANCELLED_STREAMS: usize = 5_120;
/// Maximum number of stream errors in the life of a connection, in either direction. It bounds the
/// resets that queue up for an endpoint or client that does not read.
pub(super) const MAX_STREAM_ERRORS: usize = 100_000;
/// Time that a server has to send its settings. The connect timeout would be too short: the kernel
/// accepts a connection even while the application is busy.
const SETTINGS_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Debug)]
pub(super) struct Multiplexed {
    pub(super) sender: http2::SendRequest<RequestBody>,
    pub(super) backlogs: Arc<Backlogs>,
    pub(super) link: Arc<SharedLink>,
    protocol: watch::Receiver<ServerProtocol>,
    streams: Gauge,
}

impl Multiplexed {
    /// Opens a connection and waits for the server's `SETTINGS`, so that no request is sent to a
    /// server without HTTP/2. On failure, returns the protocol that was detected instead.
    pub(super) async fn open(
        upstream: Upstream,
        executor: Executor,
    ) -> Result<Self, ServerProtocol> {
        let (mut io, mut protocol) = ServerIo::new(upstream.stream);
        // Size the connection's window for all streams together, so that a client that stops
        // reading delays no other client.
        let window = MAX_STREAMS * STREAM_WINDOW;
        let backlogs = Arc::<Backlogs>::default();
        io.sweeper = Some(Sweeper::new(&backlogs, window));
        let link = SharedLink::without_flow_control();
        let started_at = Instant::now();
        let handshake = http2::Builder::new(executor.clone())
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(window + WINDOW_MARGIN)
            .max_concurrent_reset_streams(MAX_CANCELLED_STREAMS)
            .max_local_error_reset_streams(MAX_STREAM_ERRORS)
            .handshake(TokioIo::new(LinkIo::new(io, &link)));
        let (sender, connection) = handshake.await.map_err(|_| ServerProtocol::Unknown)?;
        executor.drive(connection, Some(upstream.permit));
        let known = protocol.wait_for(|it| *it != ServerProtocol::Unknown);
        let known = timeout(SETTINGS_TIMEOUT, known)
            .await
            .ok()
            .and_then(Result::ok)
            .map_or(ServerProtocol::Unknown, |it| *it);
        match known {
            ServerProtocol::Http2 { .. } => {
                link.record_round_trip(Instant::now() - started_at);
                Ok(Self { sender, backlogs, link, protocol, streams: Gauge::default() })
            }
            other => Err(other),
        }
    }

    /// Returns `true` if new calls should take another connection. Open ones go on.
    pub(super) fn is_avoided(&self) -> bool {
        self.backlogs.should_retire() || self.link.is_suspect()
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.streams.get() < self.max_streams()
    }

    pub(super) fn reserve_stream(&self) -> Option<GaugeGuard> {
        self.streams.acquire(Some(self.max_streams()))
    }

    /// Returns the limit on concurrent requests. It is at least 1, so that a request waits for a
    /// server that allows no stream instead of opening connections forever.
    fn max_streams(&self) -> u64 {
        match *self.protocol.borrow() {
            ServerProtocol::Http2 { max_streams } => max_streams.clamp(1, MAX_STREAMS).into(),
            ServerProtocol::Unknown | ServerProtocol::Other => 1,
        }
    }
}
