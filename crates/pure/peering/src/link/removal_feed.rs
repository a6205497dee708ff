//! The removed hosts that an exporter puts in its trust bundle, and the peer's acknowledgement.

use std::sync::Arc;

use model::join::{DeniedHost, PeerDelivery};

use crate::ExportSource;

/// Minimum time between two versions of the list, in milliseconds. Each version is sent whole, and
/// may drain connections at the peer.
const MIN_INTERVAL_MS: u64 = 5_000;

type Hosts = Arc<Vec<DeniedHost>>;

/// The peer's knowledge of the removed hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemovalStatus {
    is_supported: bool,
    is_rejected: bool,
    acknowledged: Hosts,
}

impl RemovalStatus {
    pub fn delivery(&self, host: &DeniedHost, is_connected: bool) -> PeerDelivery {
        if self.acknowledged.contains(host) {
            PeerDelivery::Stored
        } else if !self.is_supported {
            PeerDelivery::Unsupported
        } else if !is_connected {
            PeerDelivery::Disconnected
        } else if self.is_rejected {
            PeerDelivery::Rejected
        } else {
            PeerDelivery::Pending
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct RemovalFeed {
    pub(super) status: RemovalStatus,
    /// The list that goes into the bundle. A change of the roots is sent with it at once.
    current: Hosts,
    in_flight: Hosts,
    is_stale: bool,
    /// Time before which `current` is not replaced.
    held_until: Option<u64>,
}

impl RemovalFeed {
    /// Records the peer's ability. Returns `true` if it is new.
    pub(super) const fn enable(&mut self) -> bool {
        let is_new = !std::mem::replace(&mut self.status.is_supported, true);
        self.is_stale |= is_new;
        is_new
    }

    pub(super) const fn invalidate(&mut self) {
        self.is_stale = self.status.is_supported;
    }

    /// Returns `None` for a peer without the ability.
    pub(super) fn current(&self) -> Option<&[DeniedHost]> {
        self.status.is_supported.then_some(self.current.as_slice())
    }

    pub(super) fn next_timeout(&self) -> Option<u64> {
        self.held_until.filter(|_| self.is_stale)
    }

    pub(super) fn on_timer(&mut self, now: u64) {
        self.held_until = self.held_until.filter(|until| now < *until);
    }

    /// Reads the list if it is due. Returns `true` if it has changed.
    pub(super) fn refresh(&mut self, source: &dyn ExportSource, now: u64) -> bool {
        self.on_timer(now);
        if self.held_until.is_some() || !std::mem::take(&mut self.is_stale) {
            return false;
        }
        let hosts = source.denied_hosts();
        if hosts == *self.current {
            return false;
        }
        self.current = Arc::new(hosts);
        self.held_until = Some(now.saturating_add(MIN_INTERVAL_MS));
        true
    }

    pub(super) fn on_sent(&mut self) {
        self.in_flight = Arc::clone(&self.current);
        self.status.is_rejected = false;
    }

    pub(super) fn on_ack(&mut self) {
        self.status.acknowledged = Arc::clone(&self.in_flight);
    }

    pub(super) const fn on_nack(&mut self) {
        self.status.is_rejected = true;
    }
}
