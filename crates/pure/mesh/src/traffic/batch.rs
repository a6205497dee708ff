//! The calls of one flow since the previous report.

use std::time::Duration;

use model::{
    Str,
    mesh::traffic::{Counts, Coverage, FailedDial, Flow, FlowKey, LastError, Reason},
};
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
    /// The open calls that are stalled, and the open connections whose data was just answered. It
    /// replaces the counts of an earlier batch, which otherwise last for a few seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open: Option<Counts>,
    /// Samples of the time that the data on a TCP connection waited for a response.
    #[serde(default, skip_serializing_if = "Histogram::is_empty")]
    pub response_times: Histogram,
    /// The addresses that are unreachable, each with its failures since the previous batch.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_dials: Vec<FailedDial>,
    /// The addresses that are no longer unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reached: Vec<Str>,
    /// Age of the newest connection that has sent data to the next hop, but is not counted,
    /// because its protocol may have no responses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_way_age: Option<Duration>,
    #[serde(default)]
    pub coverage: Coverage,
    /// Bytes of HTTP bodies, or of a connection's data, from the caller. Only a proxy that delivers
    /// a peer's calls to the application counts bytes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub received_bytes: u64,
    #[serde(default, skip_serializing_if = "is_zero")]
    pub sent_bytes: u64,
}

const fn is_zero(bytes: &u64) -> bool {
    *bytes == 0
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
        Self {
            key,
            is_http,
            counts: Counts::default(),
            latency: Histogram::default(),
            last_error: None,
            open: None,
            response_times: Histogram::default(),
            failed_dials: Vec::new(),
            reached: Vec::new(),
            one_way_age: None,
            coverage: Coverage::default(),
            received_bytes: 0,
            sent_bytes: 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        !self.has_outcomes() && self.received_bytes == 0 && self.sent_bytes == 0
    }

    /// Returns `true` if the batch has more than bytes, and so can affect the state of its flow.
    pub fn has_outcomes(&self) -> bool {
        self.counts.calls > 0
            || self.open.is_some()
            || !self.failed_dials.is_empty()
            || !self.reached.is_empty()
            || self.one_way_age.is_some()
    }

    pub fn is_from_peer(&self) -> bool {
        self.key.source.as_ref().is_some_and(|source| !source.peer.is_local())
    }

    /// Returns `true` if a call has failed, or is stalled.
    pub fn has_failures(&self) -> bool {
        self.counts.failed() > 0 || self.open.as_ref().is_some_and(|open| open.failed() > 0)
    }

    /// Adds open calls: stalled ones with `error`, and otherwise connections that were answered.
    pub fn add_open(&mut self, count: u64, error: Option<LastError>) {
        let open = self.open.get_or_insert_default();
        open.calls = open.calls.saturating_add(count);
        if let Some(error) = error.filter(|_| count > 0) {
            let failed = open.failures.entry(error.reason).or_default();
            *failed = failed.saturating_add(count);
            self.last_error.get_or_insert(error);
        }
    }

    /// Notes that `endpoint` is unreachable, and that `count` further dials have failed.
    pub fn add_failed_dial(&mut self, endpoint: Str, reason: Reason, count: u64) {
        merge_dial(&mut self.failed_dials, FailedDial { endpoint, reason, count });
    }

    /// Notes a connection for [`Self::one_way_age`].
    pub fn add_one_way(&mut self, age: Duration) {
        self.one_way_age = Some(self.one_way_age.map_or(age, |known| known.min(age)));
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

fn merge_dial(dials: &mut Vec<FailedDial>, dial: FailedDial) {
    if let Some(known) = dials.iter_mut().find(|it| it.endpoint == dial.endpoint) {
        *known = FailedDial { count: known.count.saturating_add(dial.count), ..dial };
    } else if dials.len() < Flow::MAX_FAILED_DIALS {
        dials.push(dial);
    }
}

/// Returns `true` if the calls fail by waiting for the next hop.
pub const fn is_wait(reason: Reason) -> bool {
    matches!(reason, Reason::Canceled | Reason::Stalled | Reason::Unanswered)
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
