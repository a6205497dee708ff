//! The verdict on the recent calls from one service to another, which every diagnosis shares.
//!
//! ```text
//! source's proxies ─► mesh gateways ─► destination's proxies ─► application
//! ```
//!
//! The first hop that saw calls decides whether they fail, because it is closest to what the caller
//! gets. It often sees only an effect, such as status 503 or a closed connection. The later hops
//! then supply the reason, and show whether the application or a proxy sent an error response.

use std::time::Duration;

use model::mesh::traffic::{CURRENT_AGE, Counts, Flow, FlowState, LATEST_PERIOD, Latency, Reason};
use serde::{Deserialize, Serialize};

use crate::report::Status;

/// Maximum difference between the ages that two proxies report for the same call.
const MAX_SKEW: Duration = Duration::from_secs(5);

/// Minimum number of failed calls for one proxy to mark the hop as failing although the other
/// proxies' calls succeed.
const MIN_CALLS: u64 = 3;

/// The position of a proxy on the path of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hop {
    /// The caller's sidecar, or an ingress or API gateway.
    Source,
    /// A mesh gateway.
    Gateway,
    /// The destination's sidecar, or a terminating gateway.
    Destination,
}

/// The most frequent reason for which the latest calls failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cause {
    pub hop: Hop,
    pub reason: Reason,
    /// Position, among the assessed flows, of the one with most such failures.
    pub flow: usize,
    /// The status that the caller last got for a failed request.
    pub http_status: Option<u16>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Assessment {
    pub state: FlowState,
    /// `None` if the state is idle or succeeding.
    pub cause: Option<Cause>,
    /// The hop whose figures these are. `None` if the state is idle.
    pub measured_at: Option<Hop>,
    pub is_http: bool,
    pub recent: Counts,
    pub latest: Counts,
    /// Calls per second.
    pub rate: f64,
    /// The proxies' percentiles, averaged by their numbers of calls.
    pub latency: Option<Latency>,
    pub last_call_age: Option<Duration>,
}

/// Combines the flows of one pair of services into a verdict. The ages in the flows must be
/// relative to the present.
///
/// A flow without a source at a later hop may hold other services' calls. It is therefore used to
/// explain a failure that another flow shows, but never as evidence that the pair's calls fail.
pub fn assess<'f>(flows: impl IntoIterator<Item = (Hop, &'f Flow)>) -> Assessment {
    let all = flows.into_iter().enumerate().map(|(index, (hop, flow))| Seen { index, hop, flow });
    let all: Vec<Seen<'_>> = all.filter(|it| it.flow.state() != FlowState::Idle).collect();
    let mut sums = [Hop::Source, Hop::Gateway, Hop::Destination]
        .into_iter()
        .filter_map(|hop| Sum::of(all.iter().filter(|it| it.hop == hop && it.is_identified())));
    let Some(mut first) = sums.next() else { return Assessment::default() };
    let later: Vec<Sum<'_>> = sums.collect();
    let age = first.total.last_call_age;
    let mut cause = first.cause().map(|effect| root_cause(effect, age, &all));
    let destination = later.last().filter(|it| it.hop == Hop::Destination);
    if let Some(destination) = destination.filter(|it| may_explain(&it.total, age)) {
        first.attribute_responses(&destination.total, cause);
        cause = first.cause().and(cause);
    }
    let mut state = first.state();
    // Ignore a later hop whose last call is far in time from the first hop's, because it has seen
    // only probes. Newer canceled calls do count, because they may be calls that hang.
    let is_relevant = |Sum { total, .. }: &&Sum<'_>| {
        total.last_call_age.abs_diff(age) <= MAX_SKEW
            || (total.last_call_age < age && total.latest.failed_for(Reason::Canceled) > 0)
    };
    for sum in later.iter().filter(is_relevant) {
        // Limit how much a later hop's failures worsen the state. A TCP proxy at the first hop
        // cannot see them, so the calls may be failing. An HTTP proxy would see them, so it must
        // have retried, and the calls are at worst degraded.
        let limit = if first.total.is_http { FlowState::Degraded } else { FlowState::Failing };
        if sum.state().min(limit) > state && !sum.has_only_error_responses() {
            state = sum.state().min(limit);
            cause = sum.cause().map(|effect| root_cause(effect, age, &all));
            if !first.total.is_http {
                first = sum.clone();
            }
        }
    }
    let Flow { is_http, recent, latest, latency, last_call_age, .. } = first.total;
    Assessment {
        state,
        cause,
        measured_at: Some(first.hop),
        is_http,
        recent,
        latest,
        rate: first.rate,
        latency,
        last_call_age: Some(last_call_age),
    }
}

impl Default for Assessment {
    fn default() -> Self {
        Self {
            state: FlowState::Idle,
            cause: None,
            measured_at: None,
            is_http: false,
            recent: Counts::default(),
            latest: Counts::default(),
            rate: 0.0,
            latency: None,
            last_call_age: None,
        }
    }
}

impl Assessment {
    /// Returns the status for a report. An idle path is `Ok`, because no call shows a fault.
    pub fn status(&self) -> Status {
        let is_current = self.last_call_age.is_some_and(|age| age <= CURRENT_AGE);
        let fails_most = self.latest.failed().saturating_mul(2) >= self.latest.calls;
        match self.state {
            FlowState::Succeeding if self.has_mostly_client_errors() => Status::Warning,
            FlowState::Idle | FlowState::Succeeding => Status::Ok,
            FlowState::ApplicationErrors if fails_most && is_current => Status::Broken,
            FlowState::ApplicationErrors if fails_most => Status::Unknown,
            FlowState::Degraded | FlowState::ApplicationErrors => Status::Warning,
            FlowState::FailedEarlier => Status::Unknown,
            FlowState::Failing if self.cause.is_some_and(Cause::may_be_ordinary) => Status::Unknown,
            FlowState::Failing => Status::Broken,
        }
    }

    /// Returns `true` if the source has just made calls, and all of them succeeded.
    pub fn is_succeeding_now(&self) -> bool {
        self.measured_at == Some(Hop::Source) && self.latest.failed() == 0 && self.is_now()
    }

    pub const fn has_mostly_client_errors(&self) -> bool {
        self.latest.client_errors > self.latest.calls / 2
    }

    /// Returns `true` if a call has just been made.
    pub fn is_now(&self) -> bool {
        self.last_call_age.is_some_and(|age| age <= LATEST_PERIOD)
    }

    /// Returns the share of the recent calls that succeeded, from 0 to 1.
    pub fn success(&self) -> Option<f64> {
        let calls = self.recent.calls;
        (calls > 0).then(|| float(calls.saturating_sub(self.recent.failed())) / float(calls))
    }

    /// Describes the state and its cause in one line, without the names of the services.
    pub fn summary(&self) -> String {
        let calls = if self.is_http { "requests" } else { "connections" };
        let Some(age) = self.last_call_age else { return "no recent calls".to_owned() };
        let when = if age > MAX_SKEW { format!(" {}s ago", age.as_secs()) } else { String::new() };
        let total = self.latest.calls;
        match (self.cause, self.latest.failed()) {
            (None, _) if self.has_mostly_client_errors() => {
                let share = format!("{} of the latest {total} {calls}", self.latest.client_errors);
                format!("the application answers {share} with a 4xx status")
            }
            (None, _) => format!("the latest {calls} succeeded{when}"),
            (Some(cause), 0) => format!("some attempts failed{when}: {}", cause.describe()),
            (Some(cause), failed) => {
                format!("{failed} of the latest {total} {calls} failed{when}: {}", cause.describe())
            }
        }
    }
}

impl Cause {
    /// Returns `true` for a status such as 401, which a healthy application also sends.
    fn may_be_ordinary(self) -> bool {
        self.reason == Reason::ErrorResponse && self.http_status.is_some_and(is_client_error)
    }

    pub fn describe(self) -> String {
        let (proxy, next) = match self.hop {
            Hop::Source => ("the source's proxy", "the next proxy"),
            Hop::Gateway => ("the mesh gateway", "the next proxy"),
            Hop::Destination => ("the destination's proxy", "the application"),
        };
        let text = match self.reason {
            Reason::NoRoute => format!("{proxy} has no matching route"),
            Reason::NoHealthyEndpoint => format!("{proxy} has no healthy endpoint"),
            Reason::ConnectFailed => format!("{proxy} cannot connect to {next}"),
            Reason::ConnectTimeout => format!("{proxy} reaches its connect timeout"),
            Reason::Tls => format!("the TLS handshake of {proxy} with {next} fails"),
            Reason::CallerTls => format!("the caller's TLS handshake with {proxy} fails"),
            Reason::Reset => format!("{next} closes the connection from {proxy}"),
            Reason::Protocol => format!("{next} does not speak the protocol that {proxy} uses"),
            Reason::InvalidRequest => format!("{proxy} rejects the request's protocol or size"),
            Reason::RequestTimeout => format!("{proxy} reaches its request timeout"),
            Reason::IdleTimeout => format!("{proxy} reaches its idle timeout"),
            Reason::Canceled => format!("the caller gives up while {proxy} waits for {next}"),
            Reason::ConnectionLimit => format!("{proxy} is at its limit of inbound connections"),
            Reason::UpstreamLimit => format!("{proxy} is at a limit of the upstream"),
            Reason::RateLimited => format!("{proxy} is at its rate limit"),
            Reason::Denied => format!("{proxy} denies the call by its intentions"),
            Reason::JwtRejected => format!("{proxy} finds no valid JWT"),
            Reason::Extension => format!("an Envoy extension of {proxy} rejects the call"),
            Reason::ErrorResponse => format!("{proxy} receives an error response"),
            Reason::Application => "the application itself responds with an error".to_owned(),
            Reason::Other => format!("{proxy} reports an error"),
        };
        match self.http_status {
            Some(status) => format!("{text} (status {status})"),
            None => text,
        }
    }

    /// Returns `true` if a failure for `reason` at a later hop can have this effect.
    fn may_follow_from(self, reason: Reason) -> bool {
        use Reason::{CallerTls, ConnectFailed, ConnectTimeout, ConnectionLimit, Denied};
        match self.reason {
            // A caller cancels only after waiting, so an immediate rejection cannot be the cause.
            Reason::Canceled => matches!(
                reason,
                Reason::Canceled
                    | ConnectTimeout
                    | Reason::RequestTimeout
                    | Reason::IdleTimeout
                    | Reason::Protocol
                    | Reason::Other
            ),
            Reason::ErrorResponse | Reason::Application => reason != Reason::Canceled,
            Reason::Reset | Reason::Protocol | Reason::Other => {
                !matches!(reason, Reason::Canceled | Reason::Application)
            }
            // Envoy dials the next hop of a TCP service before the caller's handshake ends, so a
            // failure there can look like a failed handshake or connection.
            Reason::Tls | ConnectFailed => matches!(
                reason,
                CallerTls
                    | ConnectionLimit
                    | Denied
                    | ConnectFailed
                    | ConnectTimeout
                    | Reason::Tls
                    | Reason::NoRoute
                    | Reason::NoHealthyEndpoint
            ),
            ConnectTimeout => matches!(reason, ConnectTimeout | ConnectionLimit),
            _ => false,
        }
    }
}

#[derive(Clone, Copy)]
struct Seen<'f> {
    index: usize,
    hop: Hop,
    flow: &'f Flow,
}

impl Seen<'_> {
    fn is_identified(&self) -> bool {
        self.hop == Hop::Source || self.flow.key.source.is_some()
    }
}

/// The flows of one hop.
#[derive(Clone)]
struct Sum<'f> {
    hop: Hop,
    total: Flow,
    rate: f64,
    /// The flows that make up the latest calls of `total`.
    current: Vec<Seen<'f>>,
}

impl<'f> Sum<'f> {
    fn of(flows: impl Iterator<Item = &'f Seen<'f>> + Clone) -> Option<Self> {
        let newest = flows.clone().min_by_key(|it| it.flow.last_call_age)?;
        // Count only the flows whose last call is about as recent as the newest, because an
        // instance that no longer gets calls does not predict the next call. A source's flow counts
        // for at least `CURRENT_AGE`, because a paused caller will call again.
        let floor = if newest.hop == Hop::Source { CURRENT_AGE } else { Duration::ZERO };
        let max_age = newest.flow.last_call_age.saturating_add(MAX_SKEW).max(floor);
        let errors = flows.clone().filter_map(|it| it.flow.last_error.as_ref());
        let total = Flow {
            recent: Counts::default(),
            latest: Counts::default(),
            latency: mean_latency(&flows.clone().map(|it| it.flow).collect::<Vec<_>>()),
            last_error: errors.min_by_key(|error| error.age).cloned(),
            ..newest.flow.clone()
        };
        let mut sum = Self { hop: newest.hop, total, rate: 0.0, current: Vec::new() };
        for seen in flows {
            sum.total.recent.add(&seen.flow.recent);
            sum.rate += float(seen.flow.recent.calls) / seen.flow.period.as_secs_f64().max(1.0);
            if seen.flow.last_call_age <= max_age {
                sum.total.latest.add(&seen.flow.latest);
                sum.current.push(*seen);
            }
        }
        Some(sum)
    }

    fn state(&self) -> FlowState {
        let latest = &self.total.latest;
        let is_cut_off = |Seen { flow, .. }: &Seen<'_>| {
            let own =
                flow.latest.failed().saturating_sub(flow.latest.failed_for(Reason::ErrorResponse));
            flow.state() == FlowState::Failing && own >= flow.latest.calls.max(MIN_CALLS)
        };
        let canceled = latest.failed_for(Reason::Canceled);
        match self.total.state() {
            // Report a failure if all calls of one of the source's proxies fail, even if its other
            // proxies succeed.
            _ if self.hop == Hop::Source && self.current.iter().any(is_cut_off) => {
                FlowState::Failing
            }
            // A few canceled calls are not a failing hop, because callers also cancel for their own
            // reasons, and such calls are reported late.
            FlowState::Failing if canceled == latest.failed() && canceled <= latest.calls / 4 => {
                FlowState::Degraded
            }
            state => state,
        }
    }

    fn cause(&self) -> Option<Cause> {
        // Ignore the application's errors if the mesh's own failures are enough to fail the flow.
        let blames_mesh = self.total.state() > FlowState::ApplicationErrors;
        let failures = self.total.latest.failures.iter().filter(|(_, count)| **count > 0);
        let failures = failures.filter(|(it, _)| !blames_mesh || **it != Reason::Application);
        let reason = *failures.max_by_key(|(_, count)| **count)?.0;
        let seen = self.current.iter().max_by_key(|it| it.flow.latest.failed_for(reason))?;
        let error = seen.flow.last_error.as_ref().filter(|error| error.reason == reason);
        let http_status = error.and_then(|error| error.http_status);
        Some(Cause { hop: self.hop, reason, flow: seen.index, http_status })
    }

    fn has_only_error_responses(&self) -> bool {
        self.cause().is_some_and(Cause::may_be_ordinary)
    }

    /// Reclassifies the error responses that this hop received, using the flow at the
    /// `destination`: as the application's own 4xx responses, or as failures for the destination's
    /// main reason.
    fn attribute_responses(&mut self, destination: &Flow, cause: Option<Cause>) {
        if cause.is_some_and(|it| it.hop == Hop::Gateway && it.reason != Reason::ErrorResponse) {
            return;
        }
        let status = self.total.last_error.as_ref().and_then(|error| error.http_status);
        let Flow { recent, latest, .. } = &mut self.total;
        for (own, theirs) in [(recent, &destination.recent), (latest, &destination.latest)] {
            let Some(mut count) = own.failures.remove(&Reason::ErrorResponse) else { continue };
            // Do not count the application's own 4xx responses as failures, because the
            // destination's proxy counts them as successes.
            if status.is_some_and(is_client_error) && theirs.client_errors > 0 {
                let scaled = |it: u64| it.saturating_mul(own.calls).div_ceil(theirs.calls.max(1));
                // Accept up to twice the share of 4xx responses that the destination saw, because
                // the two proxies report different periods.
                let plausible = scaled(theirs.client_errors).saturating_mul(2);
                let ordinary = count.saturating_sub(scaled(theirs.failed())).min(plausible);
                own.client_errors = own.client_errors.saturating_add(ordinary);
                count -= ordinary;
            }
            if count > 0 {
                let reason = theirs.main_reason().unwrap_or(Reason::ErrorResponse);
                own.add(&Counts { failures: [(reason, count)].into(), ..Counts::default() });
            }
        }
    }
}

/// Follows the failure `cause` along the path, and returns the failure at the last hop that
/// explains it. `age` is the time since the last call at the first hop.
fn root_cause(mut cause: Cause, age: Duration, all: &[Seen<'_>]) -> Cause {
    for hop in [Hop::Gateway, Hop::Destination] {
        let flows = all.iter().filter(|it| it.hop == hop && hop > cause.hop);
        let failures = flows.filter(|it| may_explain(it.flow, age)).flat_map(|seen| {
            seen.flow.latest.failures.iter().map(move |(reason, count)| (seen, *reason, *count))
        });
        // An error response can come only from a proxy that has completed the handshake, so ignore
        // the flows without a known source.
        let needs_identity = cause.reason == Reason::ErrorResponse;
        let found = failures
            .filter(|(seen, ..)| seen.is_identified() || !needs_identity)
            .filter(|(_, reason, count)| *count > 0 && cause.may_follow_from(*reason))
            .max_by_key(|(seen, _, count)| {
                let is_simultaneous = seen.flow.last_call_age <= age.saturating_add(MAX_SKEW);
                (is_simultaneous, seen.is_identified(), *count)
            });
        if let Some((seen, reason, _)) = found {
            cause = Cause { hop, reason, flow: seen.index, ..cause };
        }
    }
    cause
}

/// Returns `true` if `flow` is recent enough to include a call that was made `age` ago. The margin
/// is wide, because a proxy reports an unchanged flow less often.
fn may_explain(flow: &Flow, age: Duration) -> bool {
    flow.last_call_age <= age.saturating_add(CURRENT_AGE)
}

fn mean_latency(flows: &[&Flow]) -> Option<Latency> {
    let measured = flows.iter().filter_map(|it| Some((it.latency?, u128::from(it.recent.calls))));
    let calls: u128 = measured.clone().map(|(_, calls)| calls).sum();
    let mean = |percentile: fn(Latency) -> u32| {
        let weighted = measured.clone().map(|(it, calls)| u128::from(percentile(it)) * calls);
        u32::try_from(weighted.sum::<u128>().checked_div(calls)?).ok()
    };
    Some(Latency { p50: mean(|it| it.p50)?, p95: mean(|it| it.p95)?, p99: mean(|it| it.p99)? })
}

fn is_client_error(status: u16) -> bool {
    (400..500).contains(&status)
}

fn float(count: u64) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

#[cfg(test)]
pub(crate) mod tests;
