//! What all connections share, and how one ends.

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

/// A verified connection with another proxy.
pub(crate) type Encrypted = TlsStream<ReadAhead>;

impl Transmit for Encrypted {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.get_ref().0.get_ref().poll_transmitted(cx)
    }
}

/// How a connection ended.
#[derive(Debug)]
pub(crate) enum End {
    /// Both ends had said all.
    Whole,
    /// One of them failed.
    Broken(Broken),
    /// It was no longer allowed.
    Cut,
    /// The proxy waited for it no longer.
    Late,
}

/// What all connections of a proxy share.
#[derive(Clone, Debug)]
pub(crate) struct Connections {
    pub(crate) counters: Arc<Counters>,
    pub(crate) limits: Limits,
    /// Every task of the proxy: it ends after all of them.
    pub(crate) tasks: TaskTracker,
    /// Cancelled when connections may go on no longer.
    pub(crate) end: CancellationToken,
    pub(crate) suspension: Suspension,
}

impl Connections {
    /// Passes bytes on until both ends have ended, one fails, or `cut` is done. Unless all was
    /// said, both ends are reset.
    pub(crate) async fn carry(
        &self,
        mut plain: Local,
        mut tls: Encrypted,
        tally: Tally<'_>,
        cut: impl Future<Output = ()>,
    ) -> End {
        let _open = Open::new(&self.counters);
        // Set beforehand, so that it also holds if this process is killed: the kernel would
        // otherwise close both ends in an orderly way, and a part would pass for the whole.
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
