//! Moves the streams of proxies without an agent away from a server that has more than its share.
//!
//! No stream is rejected for load, because the survivors of a crash must take every proxy at once.
//! An overloaded server instead ends a few streams each second, and their clients choose another.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use proxy_config::CatalogProxy;
use state::Usage;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Interval between calls of [`Balancer::drain`].
pub(super) const DRAIN_INTERVAL: Duration = Duration::from_secs(1);
/// Lower bound of the stream limit. A server with at most this many streams drains none.
const MIN_LIMIT: usize = 50;
/// Time for which the stream limit must be exceeded before draining starts, so that streams do not
/// move to a server that keeps failing and returning.
const OVERLOAD_DELAY: Duration = Duration::from_secs(30);
/// Minimum age of a stream that is moved. `consul-dataplane` resets its backoff only after this
/// time, so earlier moves would lengthen the backoff.
const MIN_STREAM_AGE: Duration = Duration::from_secs(180);
/// Divisor of the drain rate: each interval ends one stream for this many excess streams.
const EXCESS_PER_DRAIN: usize = 30;
const MAX_DRAINS: usize = 10;
/// Time for which a drained proxy is rejected. Envoy reopens its stream before `consul-dataplane`
/// has changed servers, and that stream would stay here.
const RETURN_DELAY: Duration = Duration::from_secs(5);

/// Returns the number of streams above which one of `servers` healthy servers drains: an equal
/// share of the catalog's proxies, plus 10 %.
pub(crate) fn stream_limit(usage: &Usage, servers: usize) -> usize {
    let kinds = usage.mesh_instances.iter().filter(|(kind, _)| **kind != "connect-native");
    let proxies: usize = kinds.map(|(_, count)| count).sum();
    (11 * proxies).div_ceil(10 * servers.max(1)).max(MIN_LIMIT)
}

/// A shared handle to this server's xDS streams that another server could take over.
#[derive(Clone, Debug, Default)]
pub(crate) struct Balancer(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    /// The open streams by ID, oldest first.
    streams: BTreeMap<u64, Stream>,
    last_id: u64,
    /// The recently drained proxies, with the time at which each may return.
    drained: BTreeMap<CatalogProxy, Instant>,
    overloaded_since: Option<Instant>,
}

#[derive(Debug)]
struct Stream {
    proxy: CatalogProxy,
    opened_at: Instant,
    drain: CancellationToken,
}

/// A guard that counts one stream until it is dropped.
#[derive(Debug)]
pub(super) struct BalancedStream {
    balancer: Balancer,
    id: u64,
    drain: CancellationToken,
}

impl Balancer {
    /// Adds a stream. Fails if its proxy was drained within [`RETURN_DELAY`].
    pub(super) fn admit(
        &self,
        proxy: &CatalogProxy,
        now: Instant,
    ) -> Result<BalancedStream, Status> {
        let mut state = self.0.lock();
        if state.drained.get(proxy).is_some_and(|until| now < *until) {
            return Err(Status::unavailable(
                "this server has just ended the proxy's stream to balance load; try another server",
            ));
        }
        state.last_id += 1;
        let id = state.last_id;
        let drain = CancellationToken::new();
        let stream = Stream { proxy: proxy.clone(), opened_at: now, drain: drain.clone() };
        state.streams.insert(id, stream);
        Ok(BalancedStream { balancer: self.clone(), id, drain })
    }

    /// Ends the streams that must move now, and returns their number.
    pub(super) fn drain(&self, servers: usize, usage: impl Fn() -> Usage, now: Instant) -> usize {
        let state = &mut *self.0.lock();
        state.drained.retain(|_, until| now < *until);
        let excess = state.excess(servers, usage);
        if excess == 0 {
            state.overloaded_since = None;
            return 0;
        }
        if now < *state.overloaded_since.get_or_insert(now) + OVERLOAD_DELAY {
            return 0;
        }
        let mut count = 0;
        while count < excess.div_ceil(EXCESS_PER_DRAIN).min(MAX_DRAINS)
            && let Some(oldest) = state.streams.first_entry()
            && now >= oldest.get().opened_at + MIN_STREAM_AGE
        {
            let Stream { proxy, drain, .. } = oldest.remove();
            state.drained.insert(proxy, now + RETURN_DELAY);
            drain.cancel();
            count += 1;
        }
        count
    }
}

impl State {
    fn excess(&self, servers: usize, usage: impl Fn() -> Usage) -> usize {
        if servers < 2 || self.streams.len() <= MIN_LIMIT {
            return 0;
        }
        self.streams.len().saturating_sub(stream_limit(&usage(), servers))
    }
}

impl BalancedStream {
    /// Waits until the stream must move. Returns the only status that makes `consul-dataplane`
    /// change servers.
    pub(super) async fn drained(&self) -> Status {
        self.drain.cancelled().await;
        Status::resource_exhausted(
            "this server has more than its share of xDS streams; try another server",
        )
    }
}

impl Drop for BalancedStream {
    fn drop(&mut self) {
        self.balancer.0.lock().streams.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use futures_util::FutureExt;
    use model::agent::ScopedId;
    use tonic::Code;

    use super::*;

    struct Fixture {
        balancer: Balancer,
        streams: Vec<BalancedStream>,
        usage: Usage,
        start: Instant,
    }

    fn proxy(number: usize) -> CatalogProxy {
        CatalogProxy::new("default", &number.to_string(), ScopedId::in_default_namespace("proxy"))
    }

    impl Fixture {
        /// Returns a server that holds the streams of all `count` proxies.
        fn new(count: usize) -> Self {
            let balancer = Balancer::default();
            let start = Instant::now();
            let streams = (0..count).map(|it| balancer.admit(&proxy(it), start).unwrap()).collect();
            let mesh_instances = [("connect-proxy", count), ("connect-native", 999)].into();
            Self { balancer, streams, usage: Usage { mesh_instances, ..Usage::default() }, start }
        }

        fn at(&self, second: u64) -> Instant {
            self.start + Duration::from_secs(second)
        }

        fn drain(&self, servers: usize, seconds: Range<u64>) -> usize {
            seconds.map(|it| self.balancer.drain(servers, || self.usage.clone(), self.at(it))).sum()
        }
    }

    #[test]
    fn drains_only_old_streams_slowly_and_down_to_the_limit() {
        let fixture = Fixture::new(1_000);
        assert_eq!(stream_limit(&fixture.usage, 3), 367);
        assert_eq!(fixture.drain(3, 0..180), 0);
        assert_eq!(fixture.drain(3, 180..181), MAX_DRAINS);
        assert_eq!(fixture.drain(3, 181..999), 1_000 - 367 - MAX_DRAINS);
        let code = |number: usize| Some(fixture.streams[number].drained().now_or_never()?.code());
        assert_eq!([632, 633].map(code), [Some(Code::ResourceExhausted), None]);
    }

    #[test]
    fn drains_only_after_other_servers_have_stayed_healthy() {
        let fixture = Fixture::new(100);
        assert_eq!(fixture.drain(1, 0..300), 0);
        assert_eq!(fixture.drain(2, 300..320) + fixture.drain(0, 320..321), 0);
        assert_eq!(fixture.drain(2, 321..351), 0);
        assert_eq!(fixture.drain(2, 351..352), 2);
    }

    #[test]
    fn keeps_fifty_streams_and_does_not_count_ended_ones() {
        let mut fixture = Fixture::new(60);
        fixture.streams.truncate(53);
        assert_eq!(fixture.drain(5, 0..999), 3);
    }

    #[test]
    fn rejects_only_the_proxy_that_was_just_drained() {
        let fixture = Fixture::new(60);
        assert_eq!(fixture.drain(3, 0..181), 1);
        let error = |number, second| {
            fixture.balancer.admit(&proxy(number), fixture.at(second)).err().map(|it| it.code())
        };
        assert_eq!(error(0, 184), Some(Code::Unavailable));
        assert_eq!([error(99, 184), error(0, 185)], [None, None]);
    }
}
