//! The calls of one flow since the previous report.

use std::time::Duration;

use model::mesh::traffic::{Counts, FlowKey, LastError, Reason};
use serde::{Deserialize, Serialize};

use super::histogram::Histogram;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Batch {
    pub key: FlowKey,
    pub is_http: bool,
    pub counts: Counts,
    pub latency: Histogram,
    /// The last error. Its age is ignored, because a window uses the batch's time of arrival.
    pub last_error: Option<LastError>,
}

/// The built-in proxy's report to `/v1/agent/connect/proxy-traffic`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Report {
    /// The random number with which the proxy opened its configuration stream.
    pub stream: u64,
    pub batches: Vec<Batch>,
    /// `true` if flows were omitted.
    pub is_truncated: bool,
}

impl Batch {
    pub fn new(key: FlowKey, is_http: bool) -> Self {
        let (counts, latency) = Default::default();
        Self { key, is_http, counts, latency, last_error: None }
    }

    /// Adds a sample that stands for `weight` calls.
    pub fn add(&mut self, weight: u64, latency: Option<Duration>, error: Option<LastError>) {
        self.counts.calls = self.counts.calls.saturating_add(weight);
        if let Some(latency) = latency {
            self.latency.record(latency, weight);
        }
        if let Some(error) = error {
            let failed = self.counts.failures.entry(error.reason).or_default();
            *failed = failed.saturating_add(weight);
            self.last_error = Some(error);
        }
    }
}

/// Classifies a response of the next hop, which is the application or else a proxy.
pub fn response_failure(
    status: u16,
    grpc_status: Option<u32>,
    is_from_application: bool,
) -> Option<Reason> {
    // A failed gRPC call has status 200, so translate its gRPC code to the equivalent HTTP status.
    let status = match grpc_status {
        _ if status != 200 => status,
        Some(2 | 4 | 12..=15) => 500,
        Some(7) => 403,
        Some(8) => 429,
        Some(16) => 401,
        _ => status,
    };
    if is_from_application {
        (status >= 500).then_some(Reason::Application)
    } else {
        matches!(status, 401 | 403 | 408 | 429 | 500..).then_some(Reason::ErrorResponse)
    }
}
