//! Consul's counters of service lookups. They have no `service` label here: any caller could create
//! series without limit by asking for made-up names.

use server::Answer;
use state::{Answer as Rows, Query};

use crate::call::Call;

/// The counter of all lookups, and that of lookups without a result.
type Counters = [&'static str; 2];

/// The counters of a lookup in `/v1/health`.
pub(super) const fn of_health(query: &Query) -> Counters {
    match query {
        Query::Ingress { .. } => ["health.ingress.query", "health.ingress.not-found"],
        Query::Service(of) if of.connect => ["health.connect.query", "health.connect.not-found"],
        _ => ["health.service.query", "health.service.not-found"],
    }
}

/// The counters of a lookup in `/v1/catalog`.
pub(super) const fn of_catalog(connect: bool) -> Counters {
    match connect {
        true => ["catalog.connect.query", "catalog.connect.not-found"],
        false => ["catalog.service.query", "catalog.service.not-found"],
    }
}

pub(super) fn count(call: &Call, [query, not_found]: Counters, answer: &Answer) {
    let metrics = call.api.agent().metrics();
    metrics.count(query);
    if matches!(answer, Answer::One(Rows::Instances(instances)) if instances.is_empty()) {
        metrics.count(not_found);
    }
}
