//! Consul's service lookup counters. Unlike in Consul, the counters have no `service` label,
//! because any caller could create unlimited time series by querying arbitrary names.

use crate::call::Call;

/// A pair of counter names: one for all lookups, and one for lookups that found no instances.
pub(super) type Counters = [&'static str; 2];

/// The counters of `/v1/health/ingress`.
pub const INGRESS_COUNTERS: Counters = ["health.ingress.query", "health.ingress.not-found"];

/// Returns the counter names for a lookup in `/v1/health`.
pub const fn health_counters(connect: bool) -> Counters {
    if connect {
        ["health.connect.query", "health.connect.not-found"]
    } else {
        ["health.service.query", "health.service.not-found"]
    }
}

/// Returns the counter names for a lookup in `/v1/catalog`.
pub const fn catalog_counters(connect: bool) -> Counters {
    if connect {
        ["catalog.connect.query", "catalog.connect.not-found"]
    } else {
        ["catalog.service.query", "catalog.service.not-found"]
    }
}

pub(super) fn record_lookup(call: &Call, counters: Counters, instances: usize) {
    count_lookup(call.api.agent(), counters, instances);
}

/// Counts a lookup that found this number of instances.
pub fn count_lookup(agent: &agent::Agent, [query, not_found]: Counters, instances: usize) {
    let metrics = agent.metrics();
    metrics.count(query);
    if instances == 0 {
        metrics.count(not_found);
    }
}
