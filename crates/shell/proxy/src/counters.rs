//! Proxy statistics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

macro_rules! counters {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// Live counters, readable at any time with [`Counters::read`].
        #[derive(Debug, Default)]
        pub struct Counters {
            $(pub(crate) $name: AtomicU64,)+
        }

        /// A point-in-time copy of [`Counters`].
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct CounterSnapshot {
            $($(#[doc = $doc])+ pub $name: u64,)+
        }

        impl Counters {
            /// Returns the current values.
            pub fn read(&self) -> CounterSnapshot {
                CounterSnapshot { $($name: self.$name.load(Relaxed),)+ }
            }
        }
    };
}

counters! {
    /// Inbound connections relayed to the application.
    inbound_connections,
    /// Bytes relayed from downstream clients to the application.
    inbound_bytes_received,
    /// Bytes relayed from the application to downstream clients.
    inbound_bytes_sent,
    /// Authenticated connections that were denied authorization.
    denials,
    /// Connections closed because their authorization was revoked.
    revoked_connections,
    /// Failed handshakes, and connections rejected by the per-client limit.
    failed_handshakes,
    /// Failed attempts to connect to the local application.
    failed_local_connects,
    /// Outbound connections that reached an upstream instance.
    outbound_connections,
    /// Bytes relayed from the application to upstreams.
    outbound_bytes_sent,
    /// Bytes relayed from upstreams to the application.
    outbound_bytes_received,
    /// Failed attempts to connect to an upstream instance.
    failed_dials,
    /// Outbound connections for which no instance was reachable.
    failed_upstream_connects,
    /// Currently open connections, inbound and outbound.
    open,
}

/// Counts a connection as open until dropped.
#[derive(Debug)]
pub(crate) struct OpenConnectionGuard<'c>(&'c Counters);

impl<'c> OpenConnectionGuard<'c> {
    pub(crate) fn new(counters: &'c Counters) -> Self {
        increment(&counters.open);
        Self(counters)
    }
}

impl Drop for OpenConnectionGuard<'_> {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}

pub(crate) fn increment(counter: &AtomicU64) {
    add(counter, 1);
}

pub(crate) fn add(counter: &AtomicU64, amount: usize) {
    counter.fetch_add(amount as u64, Relaxed);
}
