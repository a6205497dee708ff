//! The recent calls that a proxy has observed. They are never stored, and hold no paths, headers or
//! bodies.
//!
//! A call is an HTTP request, or a connection of a TCP service. A call that is stalled counts as
//! failed for as long as the stall lasts. Times are reported as ages instead of timestamps, so that
//! a difference between two hosts' clocks cannot change a diagnosis.

use std::{collections::BTreeMap, fmt, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{FullName, PeerName, QualifiedName, Str};

/// Time for which a call counts as recent.
pub const WINDOW: Duration = Duration::from_secs(60);
/// Length of the period that [`Flow::latest`] covers.
pub const LATEST_PERIOD: Duration = Duration::from_secs(4);
/// Age beyond which failed calls no longer prove that the next call would fail.
pub const CURRENT_AGE: Duration = Duration::from_secs(20);
/// Time without a call for which a flow's failures are remembered.
pub const FAILURE_RETENTION: Duration = Duration::from_mins(15);
/// Share of failed calls from which a flow is failing instead of degraded.
const FAILING_PERCENT: u64 = 10;

/// The recent calls of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Traffic {
    pub flows: Vec<Flow>,
    /// `true` if flows were omitted, so that a missing flow may have had calls.
    pub is_truncated: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Direction {
    Inbound,
    Outbound,
}

/// A service at one end of a flow.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FlowEnd {
    /// For a service at a peer, the local partition that has the peering.
    pub partition: Str,
    pub service: QualifiedName,
    pub peer: PeerName,
}

/// Identifies a flow among those of one proxy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FlowKey {
    /// Calls through a mesh or terminating gateway are inbound, and those through an ingress or API
    /// gateway are outbound.
    pub direction: Direction,
    /// The proxy's own service for outbound calls, and otherwise the authenticated caller. `None`
    /// if the proxy did not learn it.
    pub source: Option<FlowEnd>,
    /// The service as the caller names it, before its discovery chain applies. `None` if the call
    /// matched no service.
    pub destination: Option<FlowEnd>,
    /// The destination's port, if the caller named one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
}

/// The recent calls from one service to another, as one proxy saw them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Flow {
    pub key: FlowKey,
    /// `true` if the calls are HTTP requests, and `false` if they are TCP connections.
    pub is_http: bool,
    /// The calls of the last `period`.
    pub recent: Counts,
    /// Length of the time that `recent` covers; at most [`WINDOW`].
    pub period: Duration,
    /// The calls of the [`LATEST_PERIOD`] that ends with the last call. They decide the state, so
    /// that both a fault and its repair show quickly. They include the calls that are stalled, and
    /// the open connections whose data was just answered.
    pub latest: Counts,
    pub last_call_age: Duration,
    /// Time to the response's headers, or to an established connection.
    pub latency: Option<Latency>,
    pub last_error: Option<LastError>,
    /// The addresses that the proxy cannot reach, even if the calls then succeed at another one.
    /// Never sent to a peer.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub failed_dials: Vec<FailedDial>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowdown: Option<Slowdown>,
    #[serde(default)]
    pub coverage: Coverage,
    /// `None` if no call has failed lately, or if an end is unknown. Release 0.5.0 sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history: Option<Box<FailureHistory>>,
}

/// A series of failed calls, as of the flow's last call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct FailureHistory {
    /// All calls from the first failure on.
    pub counts: Counts,
    /// Time from the first failure to the flow's last call.
    pub length: Duration,
    /// Number of groups of failures, between which calls succeeded.
    pub episodes: u32,
    /// Number of failures since the last success.
    pub consecutive: u64,
    /// The longest pause between those failures.
    pub interval: Duration,
    /// `true` if a call has succeeded since the flow began.
    pub has_succeeded: bool,
}

impl FailureHistory {
    /// Two episodes are not enough, because one restart can cause both.
    pub const fn recurs(&self) -> bool {
        self.episodes >= 3
    }
}

/// An address whose last dial failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct FailedDial {
    pub endpoint: Str,
    pub reason: Reason,
    /// Number of the flow's dials that have failed since the address was last reached.
    pub count: u64,
}

/// The median response times of a flow that is much slower than before, in microseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Slowdown {
    pub usual: u32,
    pub current: u32,
}

/// The faults that a proxy can observe in a flow. The default, which is none of them, describes the
/// proxies and agents of release 0.4.0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Coverage {
    /// Calls that the caller abandons after their response has begun.
    pub abandoned_calls: bool,
    /// Calls that are stalled and still open.
    pub open_calls: bool,
    /// Failed dials of calls that then succeed at another address.
    pub retried_dials: bool,
    /// The time and the order of the data on a TCP connection.
    pub data_timing: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Counts {
    /// Number of calls, including the failed ones.
    pub calls: u64,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub failures: BTreeMap<Reason, u64>,
    /// Responses with a 4xx status that do not count as failures.
    pub client_errors: u64,
}

/// Percentiles, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Latency {
    pub p50: u32,
    pub p95: u32,
    pub p99: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LastError {
    pub reason: Reason,
    pub age: Duration,
    pub http_status: Option<u16>,
    /// Address of the next hop, if one was chosen. Never sent to a peer.
    pub endpoint: Str,
    /// The proxy's own description, without any part of the request. Never sent to a peer.
    pub detail: Str,
}

/// The reason that a call failed. The next hop of an inbound call to a sidecar is the application.
///
/// The names are part of the HTTP API and of the protocol between peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    NoRoute,
    NoHealthyEndpoint,
    /// The next hop refused the connection, or is unreachable.
    ConnectFailed,
    ConnectTimeout,
    /// The TLS handshake with the next hop failed.
    Tls,
    /// The TLS handshake with the caller failed.
    CallerTls,
    /// The next hop closed or reset the connection without a response.
    Reset,
    /// The next hop does not speak the configured protocol.
    Protocol,
    /// The caller does not speak the configured protocol, or its request exceeds a limit.
    InvalidRequest,
    RequestTimeout,
    IdleTimeout,
    /// The caller gave up while it waited for a response.
    Canceled,
    /// `MaxInboundConnections` was reached.
    ConnectionLimit,
    /// One of an upstream's `Limits` was reached.
    UpstreamLimit,
    RateLimited,
    /// An intention, or the default policy, denied the call.
    Denied,
    JwtRejected,
    /// An Envoy extension refused the call, or failed.
    Extension,
    /// A later proxy responded with a status that proxies use for failures: 5xx, 401, 403, 408 or
    /// 429. Only the destination's report shows whether the application sent it.
    ErrorResponse,
    /// The application responded with a 5xx status, or with its gRPC equivalent.
    Application,
    /// The response began, and then stopped before its end.
    Stalled,
    /// A request, or the data on an open connection, gets no response.
    Unanswered,
    /// The proxy has run out of file descriptors.
    FileLimit,
    /// The proxy cannot fetch the key set of a `jwt-provider`.
    KeySet,
    /// The server of an `ext-authz` extension is unreachable, or fails.
    AuthorizationServer,
    /// A Wasm plugin did not download or load, or has stopped.
    Wasm,
    /// The caller's certificate belongs to a host that was removed from its cluster.
    HostRemoved,
    /// Any other failure, including a reason that only a later version knows.
    #[serde(other)]
    Other,
}

/// The state of a flow, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FlowState {
    Idle,
    Succeeding,
    /// A small share of the latest calls failed, an address is unreachable, or the calls are slow.
    Degraded,
    /// The mesh delivers the calls, and the application fails many of them.
    ApplicationErrors,
    /// The latest calls failed, but too long ago to show the present state.
    FailedEarlier,
    Failing,
}

impl Traffic {
    pub const MAX_FLOWS: usize = 256;
    /// Maximum length of each name and text of a report, in bytes.
    pub const MAX_TEXT_BYTES: usize = 256;

    /// Returns the traffic as it is `elapsed` later, if no further call was made.
    #[must_use]
    pub fn aged(mut self, elapsed: Duration) -> Self {
        self.flows.retain_mut(|flow| {
            flow.last_call_age = flow.last_call_age.saturating_add(elapsed);
            if let Some(error) = &mut flow.last_error {
                error.age = error.age.saturating_add(elapsed);
            }
            !flow.is_expired()
        });
        self
    }

    /// Cuts the report down to the maximum number of flows and length of texts. If there are too
    /// many flows, those in the worst state are kept.
    #[must_use]
    pub fn truncated(mut self) -> Self {
        let count = self.flows.len();
        self.flows.retain(|flow| flow.key.names().all(|name| name.len() <= Self::MAX_TEXT_BYTES));
        if self.flows.len() > Self::MAX_FLOWS {
            self.flows.sort_by_key(|flow| std::cmp::Reverse(flow.state()));
            self.flows.truncate(Self::MAX_FLOWS);
        }
        self.flows.shrink_to_fit();
        self.is_truncated |= self.flows.len() < count;
        for flow in &mut self.flows {
            flow.failed_dials.retain(|dial| dial.endpoint.len() <= Self::MAX_TEXT_BYTES);
            flow.failed_dials.truncate(Flow::MAX_FAILED_DIALS);
            flow.failed_dials.shrink_to_fit();
        }
        let errors = self.flows.iter_mut().filter_map(|flow| flow.last_error.as_mut());
        let texts = errors.flat_map(|error| [&mut error.endpoint, &mut error.detail]);
        for text in texts.filter(|text| text.len() > Self::MAX_TEXT_BYTES) {
            let kept = (0..=Self::MAX_TEXT_BYTES).rev().find_map(|end| text.get(..end));
            *text = kept.unwrap_or_default().into();
        }
        self
    }

    /// Returns the state of each flow without its counts, so that a caller can detect the changes
    /// that affect a diagnosis.
    pub fn states(&self) -> impl Iterator<Item = (&FlowKey, FlowState)> {
        self.flows.iter().map(|flow| (&flow.key, flow.state()))
    }
}

impl FlowEnd {
    pub fn new(peer: &PeerName, partition: &str, namespace: &str, name: &str) -> Self {
        let service = QualifiedName { namespace: namespace.into(), name: name.into() };
        Self { partition: partition.into(), service, peer: peer.clone() }
    }

    pub fn full_name(&self) -> FullName<'_> {
        let Self { partition, service, peer } = self;
        FullName { peer, partition, namespace: &service.namespace, name: &service.name }
    }

    /// Compares the names in any case, as the catalog does.
    pub fn matches(&self, other: &Self) -> bool {
        self.service.name.matches(&other.service.name)
            && self.service.namespace == other.service.namespace
            && self.partition == other.partition
            && self.peer.matches(&other.peer)
    }
}

impl fmt::Display for FlowEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.full_name().short(), f)
    }
}

impl FlowKey {
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let ends = self.source.iter().chain(&self.destination);
        ends.flat_map(|it| [&*it.peer, &*it.partition, &*it.service.namespace, &*it.service.name])
            .chain(self.port.as_deref())
    }
}

impl fmt::Display for Reason {
    /// Formats the name that the HTTP API uses.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl fmt::Display for FlowState {
    /// Formats the name that the HTTP API uses.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl Counts {
    pub fn failed(&self) -> u64 {
        self.failures.values().fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub fn failed_for(&self, reason: Reason) -> u64 {
        self.failures.get(&reason).copied().unwrap_or(0)
    }

    /// Returns the most frequent reason.
    pub fn main_reason(&self) -> Option<Reason> {
        self.failures.iter().max_by_key(|(_, count)| **count).map(|(reason, _)| *reason)
    }

    pub fn add(&mut self, other: &Self) {
        self.calls = self.calls.saturating_add(other.calls);
        self.client_errors = self.client_errors.saturating_add(other.client_errors);
        for (reason, count) in &other.failures {
            let sum = self.failures.entry(*reason).or_default();
            *sum = sum.saturating_add(*count);
        }
    }
}

impl Coverage {
    pub const FULL: Self =
        Self { abandoned_calls: true, open_calls: true, retried_dials: true, data_timing: true };

    /// Returns the faults that both can observe.
    #[must_use]
    pub const fn intersection(self, other: Self) -> Self {
        Self {
            abandoned_calls: self.abandoned_calls && other.abandoned_calls,
            open_calls: self.open_calls && other.open_calls,
            retried_dials: self.retried_dials && other.retried_dials,
            data_timing: self.data_timing && other.data_timing,
        }
    }

    /// Returns the faults that either can observe.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self {
            abandoned_calls: self.abandoned_calls || other.abandoned_calls,
            open_calls: self.open_calls || other.open_calls,
            retried_dials: self.retried_dials || other.retried_dials,
            data_timing: self.data_timing || other.data_timing,
        }
    }

    /// Describes each fault that the proxy cannot observe.
    pub fn gaps(self) -> impl Iterator<Item = &'static str> {
        let faults = [
            (self.abandoned_calls, "responses that never finish"),
            (self.open_calls, "open calls that hang"),
            (self.retried_dials, "failed dials that a retry hides"),
            (
                self.data_timing,
                "slow TCP responses, or a hang that begins directly after a response",
            ),
        ];
        faults.into_iter().filter(|(is_covered, _)| !is_covered).map(|(_, fault)| fault)
    }
}

impl Flow {
    pub const MAX_FAILED_DIALS: usize = 4;

    /// Returns a flow without calls, of a proxy that can observe every fault.
    pub fn new(key: FlowKey, is_http: bool) -> Self {
        Self {
            key,
            is_http,
            recent: Counts::default(),
            period: Duration::ZERO,
            latest: Counts::default(),
            last_call_age: Duration::ZERO,
            latency: None,
            last_error: None,
            failed_dials: Vec::new(),
            slowdown: None,
            coverage: Coverage::FULL,
            history: None,
        }
    }

    /// Returns the history if several calls have failed, and no success has followed.
    pub fn unresolved(&self) -> Option<&FailureHistory> {
        self.history.as_deref().filter(|it| it.consecutive > 1 && self.latest.failed() > 0)
    }

    /// Returns `true` if the last call is too old to be reported.
    pub fn is_expired(&self) -> bool {
        self.last_call_age >= if self.unresolved().is_some() { FAILURE_RETENTION } else { WINDOW }
    }

    /// Returns `true` if the latest calls predict the next one. The failures of a periodic caller
    /// do so until it has missed two calls.
    pub fn is_current(&self) -> bool {
        let interval = self.unresolved().map_or(Duration::ZERO, |it| it.interval);
        self.last_call_age <= CURRENT_AGE.max(interval.saturating_mul(2))
    }

    pub fn state(&self) -> FlowState {
        let Counts { calls, .. } = self.latest;
        let is_many = |failed: u64| failed.saturating_mul(100 / FAILING_PERCENT) >= calls;
        let failed = self.latest.failed();
        if calls == 0 || self.is_expired() {
            FlowState::Idle
        } else if failed == 0 && self.failed_dials.is_empty() && self.slowdown.is_none() {
            FlowState::Succeeding
        } else if !is_many(failed) {
            FlowState::Degraded
        } else if !is_many(failed - self.latest.failed_for(Reason::Application)) {
            FlowState::ApplicationErrors
        } else if !self.is_current() {
            FlowState::FailedEarlier
        } else {
            FlowState::Failing
        }
    }
}
