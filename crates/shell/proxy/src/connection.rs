//! State shared by all connections, and connection teardown.

use std::{
    future::Future,
    sync::Arc,
    task::{Context, Poll},
};

use tokio_rustls::TlsStream;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    counters::{Counters, OpenGuard},
    limits::Limits,
    read_ahead::ReadAhead,
    relay::{ByteCounters, RelayError, relay},
    socket::{Abort, LocalStream, Transmit},
    suspension::Suspension,
};

/// An authenticated TLS connection to another proxy.
pub(crate) type MeshStream = TlsStream<ReadAhead>;

impl Transmit for MeshStream {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.get_ref().0.get_ref().poll_transmitted(cx)
    }
}

/// The reason why a connection ended.
#[derive(Debug)]
pub(crate) enum CloseReason {
    /// Both sides closed cleanly.
    Clean,
    /// One side failed.
    Broken(RelayError),
    /// Authorization was revoked.
    Revoked,
    /// The drain timeout expired during shutdown or suspension.
    DrainTimeout,
}

/// State shared by all connections of a proxy.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pub(crate) counters: Arc<Counters>,
    pub(crate) limits: Limits,
    /// Tracks all tasks, so that shutdown can wait for them.
    pub(crate) tasks: TaskTracker,
    /// Cancelled to terminate all remaining connections.
    pub(crate) force_close: CancellationToken,
    pub(crate) suspension: Suspension,
}

impl Connections {
    /// Relays data until both sides close, one fails, or `revoked` completes. Resets both sides unless
    /// they closed cleanly.
    pub(crate) async fn proxy_connection(
        &self,
        mut plain: LocalStream,
        mut tls: MeshStream,
        byte_counters: ByteCounters<'_>,
        revoked: impl Future<Output = ()>,
    ) -> CloseReason {
        let _open = OpenGuard::new(&self.counters);
        // Set zero linger up front, so that the sockets are also reset if this process is killed.
        // Otherwise the kernel would close both cleanly, and a truncated stream would look
        // complete.
        plain.abort();
        tls.get_ref().0.get_ref().abort();
        let close_reason = tokio::select! {
            result = relay(&mut plain, &mut tls, byte_counters, self.limits.linger) => result.map_or_else(CloseReason::Broken, |()| CloseReason::Clean),
            () = revoked => CloseReason::Revoked,
            () = self.force_close.cancelled() => CloseReason::DrainTimeout,
            () = self.suspension.clone().outlasts(self.limits.drain) => CloseReason::DrainTimeout,
        };
        if matches!(close_reason, CloseReason::Clean) {
            plain.cancel_abort();
            tls.get_ref().0.get_ref().cancel_abort();
        }
        close_reason
    }
}
