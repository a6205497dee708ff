//! The limit on incoming TCP connections.
//!
//! At the limit, a new connection replaces the oldest one that has not delivered its request. A
//! connection cannot be replaced during a grace period, so that a burst of joins is delayed instead
//! of dropped. That period is shorter for an address with more than its share of idle connections.

use std::{collections::VecDeque, net::IpAddr, sync::Arc, time::Duration};

use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    time::{Instant, timeout},
};

const MAX_INCOMING: usize = 128;
/// Maximum number of idle connections that one address can hold and still get the full [`GRACE`].
const ADDRESS_SHARE: usize = 16;
const GRACE: Duration = Duration::from_secs(2);
const GRACE_ABOVE_SHARE: Duration = Duration::from_millis(250);

/// Resolves when the connection must close. Dropping it declares that the request has arrived.
pub(crate) type Eviction = oneshot::Receiver<()>;

pub(crate) struct Incoming {
    permits: Arc<Semaphore>,
    /// The connections that have not delivered their request, oldest first.
    idle: VecDeque<Idle>,
}

struct Idle {
    source: IpAddr,
    since: Instant,
    /// Evicts the connection when it is dropped.
    eviction: oneshot::Sender<()>,
}

impl Incoming {
    pub(crate) fn new() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_INCOMING)), idle: VecDeque::new() }
    }

    /// Waits until a connection from `source` may be served.
    pub(crate) async fn admit(&mut self, source: IpAddr) -> (OwnedSemaphorePermit, Eviction) {
        loop {
            self.idle.retain(|idle| !idle.eviction.is_closed());
            if self.permits.available_permits() == 0 {
                self.evict_one(Instant::now());
            }
            let acquire = Arc::clone(&self.permits).acquire_owned();
            if let Ok(Ok(permit)) = timeout(GRACE_ABOVE_SHARE / 5, acquire).await {
                let (eviction, evicted) = oneshot::channel();
                self.idle.push_back(Idle { source, since: Instant::now(), eviction });
                return (permit, evicted);
            }
        }
    }

    fn evict_one(&mut self, now: Instant) {
        let count = |source| self.idle.iter().filter(|idle| idle.source == source).count();
        let excess = self.idle.iter().position(|idle| count(idle.source) > ADDRESS_SHARE);
        let (position, grace) = excess.map_or((0, GRACE), |position| (position, GRACE_ABOVE_SHARE));
        if self.idle.get(position).is_some_and(|idle| now >= idle.since + grace) {
            self.idle.remove(position);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    /// Fills the limit, and returns the position of the connection that is evicted after `age`.
    /// The first `busy` connections have delivered their requests.
    async fn evicted(host: fn(u8) -> u8, busy: usize, age: Duration) -> Option<usize> {
        let mut incoming = Incoming::new();
        let mut held = Vec::new();
        for number in (0..).take(MAX_INCOMING) {
            let (_, eviction) = incoming.admit([10, 0, 0, host(number)].into()).await;
            held.push(Some(eviction).filter(|_| usize::from(number) >= busy));
        }
        let since = Instant::now();
        incoming.idle.iter_mut().for_each(|idle| idle.since = since);
        incoming.evict_one(since + age);
        let is_evicted = |eviction: &mut Eviction| eviction.try_recv() == Err(TryRecvError::Closed);
        held.iter_mut().position(|eviction| eviction.as_mut().is_some_and(is_evicted))
    }

    #[tokio::test]
    async fn address_above_its_share_loses_its_oldest_idle_connection() {
        assert_eq!(evicted(|number| number.min(5), 0, Duration::ZERO).await, None);
        assert_eq!(evicted(|number| number.min(5), 0, GRACE_ABOVE_SHARE).await, Some(5));
        assert_eq!(evicted(|number| number.min(5), 7, GRACE).await, Some(7));
    }

    #[tokio::test]
    async fn connections_from_many_addresses_get_the_full_grace() {
        assert_eq!(evicted(|number| number, 0, GRACE_ABOVE_SHARE).await, None);
        assert_eq!(evicted(|number| number, 3, GRACE).await, Some(3));
    }
}
