//! State shared by all connections, and connection teardown.

use std::{
    future::Future,
    sync::Arc,
    task::{Context, Poll},
};

use tokio_rustls::TlsStream;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    counters::{Counters, OpenConnectionGuard},
    limits::Limits,
    read_ahead::ReadAhead,
    relay::{ByteCounters, RelayError, relay},
    socket::{LocalStream, PollTransmitted, ResetOnDrop},
    suspension::Suspension,
};

/// An authenticated TLS connection to another proxy.
pub(crate) type MeshStream = TlsStream<ReadAhead>;

impl PollTransmitted for MeshStream {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.get_ref().0.get_ref().poll_transmitted(cx)
    }
}

/// The reason for closing a connection.
#[derive(Debug)]
pub(crate) enum CloseReason {
    /// Both ends of the connection closed cleanly.
    Clean,
    /// Reading from or writing to one end of the connection failed.
    Failed(RelayError),
    /// Authorization was revoked.
    Revoked,
    /// The drain timeout expired during shutdown or suspension.
    DrainTimeout,
}

/// State shared by all connections of a proxy.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionContext {
    pub(crate) counters: Arc<Counters>,
    pub(crate) limits: Limits,
    /// Tracks all tasks, so that shutdown can wait for them.
    pub(crate) tasks: TaskTracker,
    /// Cancellation token that terminates all remaining connections.
    pub(crate) force_close: CancellationToken,
    pub(crate) suspension: Suspension,
}

impl ConnectionContext {
    /// Relays data between the application and the TLS connection until both close, either fails,
    /// `revoked` completes, or the drain timeout expires. Both sockets are reset unless they closed
    /// cleanly.
    pub(crate) async fn proxy_connection(
        &self,
        mut plain: LocalStream,
        mut tls: MeshStream,
        byte_counters: ByteCounters<'_>,
        revoked: impl Future<Output = ()>,
    ) -> CloseReason {
        let _open = OpenConnectionGuard::new(&self.counters);
        // Enable reset-on-close (`SO_LINGER` of zero) before relaying, so that the sockets are also
        // reset if this process is killed. Otherwise the kernel would close both sockets cleanly,
        // and a truncated stream would look complete.
        plain.enable_reset_on_drop();
        tls.get_ref().0.get_ref().enable_reset_on_drop();
        let close_reason = tokio::select! {
            result = relay(&mut plain, &mut tls, byte_counters, self.limits.linger_timeout) => result.map_or_else(CloseReason::Failed, |()| CloseReason::Clean),
            () = revoked => CloseReason::Revoked,
            () = self.force_close.cancelled() => CloseReason::DrainTimeout,
            () = self.suspension.clone().wait_until_active_for(self.limits.drain_timeout) => CloseReason::DrainTimeout,
        };
        if matches!(close_reason, CloseReason::Clean) {
            plain.disable_reset_on_drop();
            tls.get_ref().0.get_ref().disable_reset_on_drop();
        }
        close_reason
    }
}
