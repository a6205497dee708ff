//! A site's forward tunnels, which keep its own calls from depending on how an HTTP proxy treats
//! half-closed, reset and idle connections.
//!
//! Calls open them, so an idle site has none. An address has one dial at a time, in a task of its
//! own, and all the calls that wait for it share its outcome.

use std::{io, sync::Arc, time::Duration};

use mesh::HostPort;
use model::{Str, tunnel::TunnelFailure};
use tokio::time::{Instant, timeout};

use super::{
    failure::Failure,
    hub::{Opened, run_client},
    peering::{Dial, Entry, Peering, Phase, State},
    site::{HALF_FULL, MAX_TUNNELS},
};
use crate::{socket::connect_through, tunnel_stream::TunnelStream};

/// Delay before a declined tunnel, or a failed one that no call waits for, is dialed again.
const REDIAL_DELAY: Duration = Duration::from_secs(10);
/// Maximum time for which a call waits for the replacement of a suspect tunnel.
const REPLACEMENT_WAIT: Duration = Duration::from_millis(500);

impl Entry {
    fn forwards_to(&self, address: &Str) -> bool {
        self.is_forward && self.is_usable() && self.address == *address
    }
}

impl State {
    /// Returns `true` if the caller must dial `address`, because its call has no stream, or the
    /// tunnels are all stale, busy or suspect.
    fn begin_dial(&mut self, address: &Str, has_stream: bool) -> bool {
        let now = Instant::now();
        self.dials.retain(|_, dial| match dial {
            Dial::Pending => true,
            Dial::Declined { until } | Dial::Failed { until, .. } => now < *until,
        });
        let may_dial = match self.dials.get(address) {
            None => true,
            Some(Dial::Failed { .. }) => !has_stream,
            Some(Dial::Pending | Dial::Declined { .. }) => false,
        };
        let mut open =
            self.tunnels.values().filter(|it| it.forwards_to(address) && it.phase == Phase::Open);
        let is_needed = open.clone().count() < MAX_TUNNELS
            && (!has_stream
                || open.all(|it| it.streams.get() >= HALF_FULL || it.link.is_suspect()));
        let begins = self.is_accepting && self.is_forward_offered && may_dial && is_needed;
        if begins {
            self.dials.insert(address.clone(), Dial::Pending);
        }
        begins
    }
}

impl Peering {
    /// Opens a stream to the hub's gateway at `to`. Returns `None` if the call must use a
    /// connection of its own. `limit` is the call's connect timeout, which the caller enforces.
    pub(crate) async fn open_forward_stream(
        self: &Arc<Self>,
        to: &HostPort,
        limit: Duration,
    ) -> io::Result<Option<TunnelStream>> {
        let address = Str::from(to.to_string());
        // The other waiting calls may fill each new tunnel.
        for _ in 0..=MAX_TUNNELS {
            match self.open_or_dial(to, &address, limit) {
                (Some((halves, link, slot)), _) => {
                    return Ok(Some(self.start_stream(halves, &link, slot)));
                }
                (None, false) => break,
                (None, true) => {}
            }
            let outcome = |state: &State| match state.dials.get(&address) {
                Some(Dial::Pending) => None,
                Some(Dial::Failed { error, .. }) => Some(Err(copy_error(error))),
                Some(Dial::Declined { .. }) | None => Some(Ok(())),
            };
            let early = timeout(REPLACEMENT_WAIT, self.wait_for(outcome)).await;
            // A suspect tunnel may only be slow, and is better than none.
            if !matches!(early, Ok(Ok(()))) {
                let opened = self.state.lock().open_stream(|it| it.forwards_to(&address));
                if let Some((halves, link, slot)) = opened {
                    return Ok(Some(self.start_stream(halves, &link, slot)));
                }
            }
            match early {
                Ok(result) => result?,
                Err(_) => self.wait_for(outcome).await?,
            }
        }
        Ok(None)
    }

    /// Returns a stream if a tunnel has space, and `true` if a dial is in progress.
    fn open_or_dial(
        self: &Arc<Self>,
        to: &HostPort,
        address: &Str,
        limit: Duration,
    ) -> (Option<Opened>, bool) {
        let mut state = self.state.lock();
        let opened = state.open_stream(|it| it.forwards_to(address) && !it.link.is_suspect());
        if state.begin_dial(address, opened.is_some()) {
            let dialing = Arc::clone(self).run_dial(to.clone(), address.clone(), limit);
            self.connections.tasks.spawn(dialing);
        }
        let is_dialing = matches!(state.dials.get(address), Some(Dial::Pending));
        let last_resort = |it: &Entry| !is_dialing && it.forwards_to(address);
        (opened.or_else(|| state.open_stream(last_resort)), is_dialing)
    }

    async fn run_dial(self: Arc<Self>, to: HostPort, address: Str, limit: Duration) {
        let dialing = Box::pin(self.dial(&to, &address, limit));
        let result = self.connections.draining.run_until_cancelled(dialing).await;
        let until = Instant::now() + REDIAL_DELAY;
        self.update(|state| match result {
            Some(Ok(true)) => state.dials.remove(&address),
            Some(Ok(false)) | None => state.dials.insert(address, Dial::Declined { until }),
            Some(Err(error)) => state.dials.insert(address, Dial::Failed { until, error }),
        });
    }

    /// Returns `false` if either end declines the tunnel.
    async fn dial(
        self: &Arc<Self>,
        to: &HostPort,
        address: &Str,
        limit: Duration,
    ) -> io::Result<bool> {
        let credentials = Arc::clone(&self.settings().credentials);
        let Ok(connector) = credentials.connector(true) else { return Ok(false) };
        let tcp =
            timeout(limit, connect_through(&self.connections.forward_proxy, to, limit)).await??;
        let (tunnel, connection) =
            match self.handshake(tcp, address, credentials, connector, true).await {
                Ok(admitted) => admitted,
                Err(failure) if permits_fallback(&failure) => {
                    tracing::info!("calls to {address} get no new tunnel: {}", failure.detail);
                    return Ok(false);
                }
                Err(failure) => return Err(io::Error::other(failure.detail.to_string())),
            };
        let id = tunnel.id;
        let running = async move { tunnel.run(Box::pin(run_client(&tunnel, connection))).await };
        self.connections.tasks.spawn(running);
        Ok(self.wait_until_started(id).await)
    }
}

/// Returns `false` for a rejected identity, and for faults that any connection would meet. A hub
/// closes the connection of a drained host without a verdict, so `Closed` may be a rejection.
const fn permits_fallback(failure: &Failure) -> bool {
    use TunnelFailure::{NotAccepted, NotReady, TooManyTunnels};
    matches!(failure.cause, NotAccepted | NotReady | TooManyTunnels)
}

/// Preserves the parts of an error from which a failed call's reason is derived.
fn copy_error(error: &io::Error) -> io::Error {
    let described = || io::Error::new(error.kind(), error.to_string());
    error.raw_os_error().map_or_else(described, io::Error::from_raw_os_error)
}
