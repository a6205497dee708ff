//! Remembers whether a sidecar's upstreams had calls in its last minute. Once it has stopped or is
//! deregistered, nothing else shows that its application depends on it.

use std::time::Duration;

use mesh::plan::{Plan, ProxyKind};
use model::{agent::ScopedId, intention::Service, mesh::traffic::WINDOW};
use tokio::time::Instant;

use super::{Record, Records, StatusBoard};
use crate::configs::proxy_key::ProxyKey;

#[derive(Debug, Default)]
pub(super) enum UpstreamUse {
    /// The proxy is no sidecar, or does not report.
    #[default]
    Unknown,
    /// No calls since this time, which is too recent to show that the application makes none.
    Observing(Duration),
    Idle,
    /// The calling service, and the time of its last possible call since the board's start.
    Called(Box<Service>, Duration),
}

impl UpstreamUse {
    pub(super) fn observe(&mut self, plan: &Plan, has_calls: bool, now: Duration) {
        if plan.kind != ProxyKind::Sidecar || plan.destinations.is_none() {
            *self = Self::Unknown;
        } else if has_calls {
            let service = Service { name: plan.service.clone(), tenancy: plan.tenancy.clone() };
            *self = Self::Called(Box::new(service), now);
        } else {
            self.observe_no_calls(now);
        }
    }

    pub(super) fn observe_no_calls(&mut self, now: Duration) {
        match *self {
            Self::Unknown => *self = Self::Observing(now),
            Self::Observing(at) | Self::Called(_, at) if now.saturating_sub(at) >= WINDOW => {
                *self = Self::Idle;
            }
            _ => {}
        }
    }

    /// Restarts the observation after a time without reports, in which calls went unseen.
    pub(super) fn resume(&mut self, now: Duration) {
        if let Self::Observing(at) | Self::Called(_, at) = self {
            *at = now;
        }
    }

    fn is_recent(&self, now: Duration) -> bool {
        matches!(self, Self::Called(_, at) if now.saturating_sub(*at) < WINDOW)
    }

    pub(super) const fn is_called(&self) -> bool {
        matches!(self, Self::Called(..))
    }
}

impl StatusBoard {
    /// Drops the record of a deregistered proxy that still runs, except for its use of upstreams.
    pub(super) fn forget(&self, records: &mut Records, proxy: &ProxyKey) {
        let now = Instant::now().duration_since(self.started_at);
        let Some(Record { upstream_use, streams, .. }) = records.by_proxy.remove(proxy) else {
            return;
        };
        // An idle Envoy sends no report that would end the use.
        if upstream_use.is_called() && (streams.is_empty() || upstream_use.is_recent(now)) {
            records.by_proxy.insert(proxy.clone(), Record { upstream_use, ..Record::default() });
        }
    }

    pub(crate) fn deregistered_callers(&self) -> Vec<(ScopedId, Service)> {
        let records = self.records.lock();
        let caller = |(key, record): (&ProxyKey, &Record)| match (key, &record.upstream_use) {
            (ProxyKey::Local(id), UpstreamUse::Called(service, _)) if self.is_deregistered(key) => {
                Some((id.clone(), Service::clone(service)))
            }
            _ => None,
        };
        records.by_proxy.iter().filter_map(caller).collect()
    }
}

#[test]
fn sidecar_is_idle_only_after_a_whole_window_of_reports() {
    let mut usage = UpstreamUse::Unknown;
    usage.observe_no_calls(WINDOW);
    usage.observe_no_calls(WINDOW + WINDOW / 2);
    usage.resume(WINDOW * 5);
    usage.observe_no_calls(WINDOW * 5);
    assert!(matches!(usage, UpstreamUse::Observing(_)), "{usage:?}");
    usage.observe_no_calls(WINDOW * 6);
    assert!(matches!(usage, UpstreamUse::Idle), "{usage:?}");
}
