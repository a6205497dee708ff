//! State shared by all connections, and connection teardown.

use std::{
    future::{Future, pending},
    sync::Arc,
    time::Duration,
};

use connector::forward::ProxySettings;
use futures_util::{StreamExt, stream::FuturesUnordered};
use model::mesh::traffic::Reason;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    access_log::AccessLog,
    handover::Handover,
    limits::Limits,
    log_throttle::ThrottledLog,
    relay::{RelayError, relay},
    removals::Removals,
    socket::ResetOnDrop,
    stats::{Counter, Counters},
    stream::Stream,
    suspension::Suspension,
    tcp_call::TcpCall,
};

/// The reason for closing a connection.
#[derive(Debug)]
pub(crate) enum CloseReason {
    /// Both ends of the connection closed cleanly.
    Clean,
    /// Reading from or writing to one end of the connection failed.
    Failed(RelayError),
    /// Authorization was revoked, or the filter chain was removed.
    Revoked,
    /// The drain timeout expired during shutdown or suspension.
    DrainTimeout,
    IdleTimeout,
}

/// State shared by all connections of a proxy.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionContext {
    pub(crate) counters: Arc<Counters>,
    pub(crate) limits: Limits,
    /// Tracks all tasks, so that shutdown can wait for them.
    pub(crate) tasks: TaskTracker,
    /// Tracks the accepted connections, which are a part of `tasks`.
    pub(crate) accepted: TaskTracker,
    /// Tracks the HTTP connections that began during shutdown.
    pub(crate) late_http: TaskTracker,
    /// Cancellation token that fires when shutdown begins.
    pub(crate) stopping: CancellationToken,
    /// Cancellation token that ends the background tasks, once no accepted connection needs them.
    pub(crate) draining: CancellationToken,
    /// Cancellation token that terminates all remaining connections.
    pub(crate) force_close: CancellationToken,
    pub(crate) suspension: Suspension,
    pub(crate) handover: Arc<Handover>,
    pub(crate) removals: Arc<Removals>,
    pub(crate) denials: Arc<ThrottledLog>,
    pub(crate) failures: Arc<ThrottledLog>,
    pub(crate) access_log: Arc<AccessLog>,
    /// The proxy through which an outbound-only gateway reaches its peers.
    pub(crate) forward_proxy: Arc<ProxySettings>,
}

/// Runs `future`, but polls it only when it was woken itself, and not for every wakeup of its task.
/// Polling a watch channel or a cancellation token takes a lock that all connections share.
pub(crate) async fn poll_when_woken<T>(future: impl Future<Output = T>) -> T {
    match FuturesUnordered::from_iter([future]).next().await {
        Some(output) => output,
        None => pending().await,
    }
}

impl ConnectionContext {
    /// Spawns the task of an accepted connection.
    pub(crate) fn spawn_accepted(&self, serving: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn(self.accepted.track_future(serving));
    }

    /// Waits until the drain timeout of a shutdown or a suspension has expired.
    pub(crate) async fn drain_expired(&self) {
        tokio::select! {
            () = self.force_close.cancelled() => {}
            () = self.suspension.clone().wait_until_active_for(self.limits.drain_timeout) => {}
        }
    }

    /// Relays data until both streams close, either fails, `revoked` completes, or a timeout
    /// expires. Both sockets are reset unless they closed cleanly.
    pub(crate) async fn proxy_connection(
        &self,
        downstream: &mut Stream,
        upstream: &mut Stream,
        idle_timeout: Option<Duration>,
        revoked: impl Future<Output = ()>,
        mut call: TcpCall,
    ) -> CloseReason {
        // Enable reset-on-close (`SO_LINGER` of zero) before relaying, so that the sockets are also
        // reset if this process is killed. Otherwise the kernel would close both sockets cleanly,
        // and a truncated stream would look complete.
        downstream.enable_reset_on_drop();
        upstream.enable_reset_on_drop();
        let progress = Counter::default();
        let idle = async {
            match idle_timeout.filter(|period| !period.is_zero()) {
                Some(period) => progress.wait_until_idle_for(period).await,
                None => pending().await,
            }
        };
        let interrupted = async {
            tokio::select! {
                () = revoked => CloseReason::Revoked,
                () = self.drain_expired() => CloseReason::DrainTimeout,
                () = idle => CloseReason::IdleTimeout,
            }
        };
        let close_reason = tokio::select! {
            result = relay(downstream, upstream, &progress, &self.limits, &mut call) => {
                result.map_or_else(CloseReason::Failed, |()| CloseReason::Clean)
            }
            reason = poll_when_woken(interrupted) => reason,
        };
        match close_reason {
            CloseReason::Revoked if downstream.is_remote_removed() => {
                call.fail(Reason::HostRemoved, "")
            }
            CloseReason::Revoked => call.fail(Reason::Denied, "the caller is no longer authorized"),
            CloseReason::IdleTimeout => call.fail(Reason::IdleTimeout, "no response arrived"),
            _ => {}
        }
        if matches!(close_reason, CloseReason::Clean) {
            downstream.disable_reset_on_drop();
            upstream.disable_reset_on_drop();
        }
        close_reason
    }
}
