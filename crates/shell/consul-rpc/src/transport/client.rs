//! A connection's share of the memory for unauthorized requests.
//!
//! Unfinished and large requests always count. Open streams and unsent responses count until the
//! connection is trusted. A connection whose reservation is revoked is closed.

use std::{io, sync::atomic::Ordering::Relaxed, time::Duration};

use rpc::budget::{Budget, Reservation};
use tokio_util::sync::CancellationToken;

use crate::dispatch::Origin;

/// Maximum time for which an agent may accept no part of a response.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a silent connection is closed. Agents send a ping every 30 s.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Maximum number of streams on a connection. An agent has one for each blocking query.
pub(super) const MAX_STREAMS: u32 = 65_536;

/// Estimated memory of a stream with a blocked query, in bytes.
const STREAM_BYTES: usize = 4 << 10;
/// Size up to which a complete request on a trusted connection is exempt from the memory budget.
const MAX_UNCOUNTED_BYTES: usize = 64 << 10;

pub(super) struct Client {
    pub(super) origin: Origin,
    pub(super) revoked: CancellationToken,
    budget: Budget,
}

impl Client {
    pub(super) fn new(origin: Origin, budget: Budget) -> Self {
        Self { origin, revoked: CancellationToken::new(), budget }
    }

    pub(super) fn reserve(&self, bytes: usize) -> io::Result<Reservation> {
        let reservation = self.budget.reserve(self.origin.remote.ip(), self.revoked.clone());
        reservation.grow(bytes).map_err(io::Error::other)?;
        Ok(reservation)
    }

    /// Accounts for a stream that holds `bytes`, unless the connection is trusted.
    pub(super) fn reserve_stream(&self, bytes: usize) -> io::Result<Option<Reservation>> {
        let is_counted = !self.origin.is_trusted.load(Relaxed);
        is_counted.then(|| self.reserve(STREAM_BYTES + bytes)).transpose()
    }

    /// Reserves memory for a complete request while its handler runs. Returns `None` for a small
    /// request on a trusted connection, which is exempt from the budget.
    pub(super) fn reserve_call(
        &self,
        bytes: usize,
        decoded_bytes: usize,
    ) -> io::Result<Option<Reservation>> {
        if bytes > MAX_UNCOUNTED_BYTES {
            self.reserve(decoded_bytes).map(Some)
        } else {
            self.reserve_stream(decoded_bytes)
        }
    }
}
