//! A connection's share of the memory for unauthorized requests.
//!
//! Unfinished and large requests always count. Open streams and unsent responses count until the
//! connection is trusted. A connection whose reservation is revoked is closed.

use std::{io, sync::atomic::Ordering::Relaxed, time::Duration};

use rpc::budget::{Budget, Reservation};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio_util::sync::CancellationToken;

use crate::{
    dispatch::{Dispatcher, Origin},
    error::Error,
};

/// Maximum time for which an agent may accept no part of a response.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which a silent connection is closed. Agents send a ping every 30 s.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(75);
/// Maximum number of blocking queries and subscriptions on a connection. Each takes one stream.
pub(super) const MAX_BLOCKED: u32 = 65_536;
/// Maximum number of streams on a connection. At this limit yamux closes the connection and gRPC
/// delays calls without an error, so blocking queries alone must not reach it.
pub(super) const MAX_STREAMS: u32 = MAX_BLOCKED + 4_096;
/// Maximum number of queries above [`MAX_BLOCKED`] that run at once, and the time that each gets.
const MAX_EXCESS: usize = 1_024;
const EXCESS_TIMEOUT: Duration = Duration::from_millis(250);

/// Estimated memory of a stream with a blocked query, in bytes.
const STREAM_BYTES: usize = 4 << 10;
/// Size up to which a complete request on a trusted connection is exempt from the memory budget.
const MAX_UNCOUNTED_BYTES: usize = 64 << 10;

pub(super) struct Client {
    pub(super) origin: Origin,
    pub(super) revoked: CancellationToken,
    budget: Budget,
    blocked: Semaphore,
    excess: Semaphore,
}

impl Client {
    pub(super) fn new(origin: Origin, budget: Budget) -> Self {
        let blocked = Semaphore::new(MAX_BLOCKED as usize);
        let excess = Semaphore::new(MAX_EXCESS);
        Self { origin, revoked: CancellationToken::new(), budget, blocked, excess }
    }

    /// Counts a blocking query or a subscription until the permit is dropped.
    pub(super) fn admit_blocking(
        &self,
        dispatcher: &Dispatcher,
    ) -> Result<SemaphorePermit<'_>, Error> {
        self.blocked.try_acquire().map_err(|_| {
            let text = format!(
                "the agent at {} has reached the limit of {MAX_BLOCKED} blocking queries; restart \
                 it to clear its cache, or watch fewer names through it",
                self.origin.remote.ip()
            );
            dispatcher.warn("rejected a Consul agent's blocking query", &text);
            Error(text)
        })
    }

    /// Returns the result of a query above the limit if it is ready without a long wait. An agent
    /// keeps its last result after an error, so rejecting every attempt would hide all later
    /// changes, including those of intentions.
    pub(super) async fn run_excess<F: Future>(&self, query: F) -> Option<F::Output> {
        let _permit = self.excess.try_acquire().ok()?;
        tokio::time::timeout(EXCESS_TIMEOUT, query).await.ok()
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
