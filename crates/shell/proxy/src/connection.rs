//! State shared by all connections, and connection teardown.

use std::{
    future::Future,
    sync::Arc,
    task::{Context, Poll},
};

use tokio_rustls::TlsStream;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    counters::{Counters, Open},
    limits::Limits,
    read_ahead::ReadAhead,
    relay::{Broken, Tally, relay},
    socket::{Abort, Local, Transmit},
    suspension::Suspension,
};

/// An authenticated TLS connection to another proxy.
pub(crate) type Encrypted = TlsStream<ReadAhead>;

impl Transmit for Encrypted {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.get_ref().0.get_ref().poll_transmitted(cx)
    }
}

/// The reason why a connection ended.
#[derive(Debug)]
pub(crate) enum End {
    /// Both sides closed cleanly.
    Whole,
    /// One side failed.
    Broken(Broken),
    /// Authorization was revoked.
    Cut,
    /// The drain timeout expired during shutdown or suspension.
    Late,
}

/// State shared by all connections of a proxy.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pub(crate) counters: Arc<Counters>,
    pub(crate) limits: Limits,
    /// Tracks all tasks, so that shutdown can wait for them.
    pub(crate) tasks: TaskTracker,
    /// Cancelled to terminate all remaining connections.
    pub(crate) end: CancellationToken,
    pub(crate) suspension: Suspension,
}

impl Connections {
    /// Relays data until both sides close, one fails, or `cut` completes. Resets both sides unless
    /// they closed cleanly.
    pub(crate) async fn carry(
        &self,
        mut plain: Local,
        mut tls: Encrypted,
        tally: Tally<'_>,
        cut: impl Future<Output = ()>,
    ) -> End {
        let _open = Open::new(&self.counters);
        // Arm the reset up front so that it also applies if this process is killed. Otherwise the
        // kernel would close both sockets cleanly, and a truncated stream would look complete.
        plain.abort();
        tls.get_ref().0.get_ref().abort();
        let end = tokio::select! {
            result = relay(&mut plain, &mut tls, tally, self.limits.linger) => result.map_or_else(End::Broken, |()| End::Whole),
            () = cut => End::Cut,
            () = self.end.cancelled() => End::Late,
            () = self.suspension.clone().outlasts(self.limits.drain) => End::Late,
        };
        if matches!(end, End::Whole) {
            plain.cancel_abort();
            tls.get_ref().0.get_ref().cancel_abort();
        }
        end
    }
}
