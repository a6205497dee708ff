//! Remembers whether a sidecar's upstreams had calls in its last minute. Once it has stopped or is
//! deregistered, nothing else shows that its application depends on it.

use std::time::Duration;

use mesh::{
    plan::{Plan, ProxyKind},
    traffic::Batch,
};
use model::{
    agent::ScopedId,
    intention::Service,
    mesh::traffic::{Direction, WINDOW},
};
use tokio::time::Instant;

use super::{Record, Records, StatusBoard};
use crate::configs::proxy_key::ProxyKey;

#[derive(Debug, Default)]
pub(super) enum UpstreamUse {
    /// The proxy is no sidecar, or does not report.
    #[default]
    Unknown,
    Idle,
    /// The calling service, and the time of its last call since the board's start.
    Called(Box<Service>, Duration),
}

impl UpstreamUse {
    pub(super) fn observe(&mut self, plan: &Plan, batches: &[Batch], now: Duration) {
        if plan.kind != ProxyKind::Sidecar || plan.destinations.is_none() {
            *self = Self::Unknown;
        } else if batches.iter().any(|it| it.key.direction == Direction::Outbound) {
            let service = Service { name: plan.service.clone(), tenancy: plan.tenancy.clone() };
            *self = Self::Called(Box::new(service), now);
        } else if !self.is_recent(now) {
            *self = Self::Idle;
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
