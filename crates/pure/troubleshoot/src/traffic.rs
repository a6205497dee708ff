//! The verdict on the recent calls from one service to another, which every diagnosis shares.
//!
//! ```text
//! source's proxies ─► mesh gateways ─► destination's proxies ─► application
//! ```
//!
//! The first hop that saw calls decides whether they fail, because it is closest to what the caller
//! gets. It often sees only an effect, such as status 503 or a closed connection. The later hops
//! then supply the reason, and show whether the application or a proxy sent an error response.

mod avoided;
mod cause;
mod history;
mod intent;
mod share;

use std::time::Duration;

pub(crate) use mesh::traffic::is_wait;
use model::{
    NodeName, Timestamp,
    mesh::traffic::{
        CURRENT_AGE, Counts, Coverage, FailedDial, Flow, FlowState, LATEST_PERIOD, LastError,
        Latency, Reason, Slowdown,
    },
};

use self::share::share;
pub use self::{
    cause::{Cause, Hop},
    history::{Failures, assess, assess_with},
    intent::{Context, DeniedBy},
};
use crate::report::{Code, Finding, Status, sentence};

/// Maximum difference between the ages that two proxies report for the same call.
const MAX_SKEW: Duration = Duration::from_secs(5);

/// Minimum number of failed calls for one proxy to mark the hop as failing although the other
/// proxies' calls succeed.
const MIN_CALLS: u64 = 3;
/// Share of the calls from which an application's errors are an outage.
const ERRORS_PERCENT: u64 = 25;
/// Minimum number of failed calls for that share to be meaningful.
const MIN_ERRORS: u64 = 5;

#[derive(Clone, Debug, PartialEq)]
pub struct Assessment {
    pub state: FlowState,
    /// `None` if none of the latest calls failed.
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
    /// The time since the last call of a proxy whose latest calls include failures.
    pub failure_age: Option<Duration>,
    /// The last error of the flow that `cause` names, or else of the first hop.
    pub last_error: Option<LastError>,
    /// `true` if `cause` is at a mesh gateway of this cluster, on the way to a peer.
    pub fails_at_local_gateway: bool,
    /// The rule that denies some or all of the latest calls, if that is no fault.
    pub denial: Option<Cause>,
    /// `true` if the failures are no fault: deliberate denials, or a few stray calls.
    pub is_harmless: bool,
    /// A node that made calls, and whose reports are no longer current.
    pub stale_node: Option<NodeName>,
    /// The endpoints that the proxies on the path avoid.
    pub failed_dials: Vec<FailedDial>,
    /// `true` if the source keeps one of them ejected for its HTTP errors.
    pub keeps_ejected: bool,
    pub slowdown: Option<Slowdown>,
    /// The faults that at least one hop would observe.
    pub coverage: Coverage,
    /// The count and the start of the failures, if the proxies report them.
    pub failures: Option<Failures>,
    /// `true` if the latest calls predict the next one.
    pub is_current: bool,
    /// `true` if the pair's history or context shows that the failures are no outage.
    pub is_at_most_warning: bool,
}

/// Combines the flows of one pair, with every failure counted as a fault.
fn combine(flows: &[(Hop, &Flow)]) -> Assessment {
    let all = flows.iter().enumerate().map(|(index, &(hop, flow))| Seen { index, hop, flow });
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
    // only probes. Newer calls that wait do count, because the first hop may not report them yet.
    let is_relevant = |Sum { total, .. }: &&Sum<'_>| {
        total.last_call_age.abs_diff(age) <= MAX_SKEW
            || (total.last_call_age < age && total.latest.failures.keys().any(|it| is_wait(*it)))
    };
    let mut failed_dials = first.total.failed_dials.clone();
    let mut slowdown = first.total.slowdown;
    let mut coverage = first.total.coverage;
    for sum in later.iter().filter(is_relevant) {
        failed_dials.extend_from_slice(&sum.total.failed_dials);
        slowdown = slowdown.or(sum.total.slowdown);
        coverage = coverage.union(sum.total.coverage);
        // Limit how much a later hop's failures worsen the state. A TCP proxy at the first hop
        // cannot see them, so the calls may be failing. An HTTP proxy would see them, so it must
        // have retried, and the calls are at worst degraded. No retry helps a call that is still
        // waiting, or one that is not valid HTTP.
        let is_final = matches!(
            sum.total.latest.main_reason(),
            Some(Reason::Stalled | Reason::Unanswered | Reason::InvalidRequest)
        );
        let was_retried = first.total.is_http && !is_final;
        let limit = if was_retried { FlowState::Degraded } else { FlowState::Failing };
        if sum.state().min(limit) > state && !sum.cause().is_some_and(Cause::may_be_ordinary) {
            state = sum.state().min(limit);
            cause = sum.cause().map(|effect| root_cause(effect, age, &all));
            if !was_retried {
                first = sum.clone();
            }
        }
    }
    let failing = first.current.iter().filter(|it| it.flow.latest.failed() > 0);
    let failure_age = failing.map(|it| it.flow.last_call_age).min();
    let is_current = first.total.is_current();
    let Flow { is_http, recent, latest, latency, last_call_age, last_error, .. } = first.total;
    let witness = cause.and_then(|cause| flows.get(cause.flow));
    let leads_to_peer = |it: &Flow| it.key.destination.iter().any(|end| !end.peer.is_local());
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
        failure_age,
        last_error: witness.map_or(last_error, |(_, flow)| flow.last_error.clone()),
        fails_at_local_gateway: witness
            .is_some_and(|it| it.0 == Hop::Gateway && leads_to_peer(it.1)),
        failed_dials,
        slowdown,
        coverage,
        is_current,
        ..Assessment::default()
    }
    .with_avoided(flows)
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
            failure_age: None,
            last_error: None,
            fails_at_local_gateway: false,
            denial: None,
            is_harmless: false,
            stale_node: None,
            failed_dials: Vec::new(),
            keeps_ejected: false,
            slowdown: None,
            coverage: Coverage::FULL,
            failures: None,
            is_current: false,
            is_at_most_warning: false,
        }
    }
}

impl Assessment {
    /// Returns the status for a report. An idle path is `Ok`, because no call shows a fault.
    pub fn status(&self) -> Status {
        match self.state {
            _ if self.stale_node.is_some() => Status::Unknown,
            _ if self.keeps_ejected => Status::Broken,
            _ if self.is_about_endpoints() => Status::Warning,
            _ if self.is_harmless => Status::Ok,
            FlowState::Succeeding if self.has_mostly_client_errors() => Status::Warning,
            FlowState::Idle | FlowState::Succeeding => Status::Ok,
            _ if self.is_at_most_warning || !self.is_failing() => Status::Warning,
            _ if self.cause.is_some_and(Cause::may_be_ordinary) => Status::Unknown,
            _ => Status::Broken,
        }
    }

    /// Returns `true` if enough calls fail for an outage, and the next one is likely to.
    fn is_failing(&self) -> bool {
        self.state == FlowState::Failing
            || (self.state == FlowState::ApplicationErrors
                && self.is_current
                && (self.fails_many() || self.fails_most()))
    }

    fn fails_many(&self) -> bool {
        let failed = self.latest.failed();
        failed >= MIN_ERRORS && failed.saturating_mul(100 / ERRORS_PERCENT) >= self.latest.calls
    }

    fn fails_most(&self) -> bool {
        self.latest.failed().saturating_mul(2) >= self.latest.calls
    }

    /// Returns `true` if the source has just made calls, and all of them succeeded, apart from
    /// those that a rule denies on purpose.
    pub fn is_succeeding_now(&self) -> bool {
        self.measured_at == Some(Hop::Source) && self.is_delivering() && self.is_now()
    }

    fn is_delivering(&self) -> bool {
        self.latest.failed() == 0 && self.status().exit_code() == 0
    }

    /// Returns `true` if all of the latest calls are denied, and that is no fault.
    pub const fn is_denied_on_purpose(&self) -> bool {
        self.is_harmless && self.denial.is_some()
    }

    /// Returns `true` if `finding` says only that calls may fail, and current calls succeed. If
    /// some are denied, they must be in progress, because the successes may precede the rule.
    pub fn overrules(&self, finding: &Finding) -> bool {
        let max_age = if self.denial.is_some() { LATEST_PERIOD } else { CURRENT_AGE };
        is_prediction(finding)
            && self.is_delivering()
            && self.last_call_age.is_some_and(|age| age <= max_age)
    }

    pub const fn has_mostly_client_errors(&self) -> bool {
        self.cause.is_none()
            && self.latest.client_errors > self.latest.calls / 2
            && (self.latest.client_errors >= MIN_CALLS || self.recent.client_errors >= MIN_CALLS)
    }

    pub(crate) fn count_failures(&self) -> Option<String> {
        let latest = self.latest_failures()?;
        let history = self.history().map(|it| format!(" {}", sentence(&it.to_string())));
        Some(latest + &history.unwrap_or_default())
    }

    /// Returns the sentence about the share of the latest calls that failed, if any did.
    fn latest_failures(&self) -> Option<String> {
        let failed = self.latest.failed();
        let part = share(failed, self.latest.calls, "call");
        (failed > 0).then(|| sentence(&format!("{part} failed{}", self.when())))
    }

    /// Makes the extent and the start of the failures, if there are any, the effect of `finding`.
    pub(crate) fn with_effect(&self, finding: Finding, now: Timestamp) -> Finding {
        let Some(latest) = self.latest_failures() else { return finding };
        let Some(Failures { count, start_age, is_intermittent }) = self.failures else {
            return finding.effect(latest);
        };
        // The text output continues the last sentence with "since" and the start.
        let extent = match count.max(self.latest.failed()) {
            _ if is_intermittent => "The failures have been intermittent.".to_owned(),
            1 => "No other call has failed.".to_owned(),
            total => format!("This has affected {total} calls."),
        };
        let age = i64::try_from(start_age.as_nanos()).unwrap_or(i64::MAX);
        finding
            .effect(format!("{latest} {extent}"))
            .since(Timestamp(now.0.saturating_sub(age).max(0)))
    }

    /// Returns the failures, if the latest calls do not describe them fully.
    fn history(&self) -> Option<Failures> {
        self.failures.filter(|it| it.is_intermittent || it.count > self.latest.failed())
    }

    /// Returns `true` if calls keep failing between successes, so that a success proves no repair.
    pub fn is_intermittent(&self) -> bool {
        self.failures.is_some_and(|it| it.is_intermittent)
    }

    /// Dates evidence that is not new, because a paused caller's failures outlast a repair.
    fn when(&self) -> String {
        let age = self.cause.and(self.failure_age).or(self.last_call_age);
        let age = age.filter(|age| *age > MAX_SKEW);
        age.map(|age| format!(" {}s ago", age.as_secs())).unwrap_or_default()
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
        let call = if self.is_http { "request" } else { "connection" };
        if self.last_call_age.is_none() {
            return "no recent calls".to_owned();
        }
        let when = self.when();
        let share = |count: u64| share(count, self.latest.calls, call);
        if let Some(node) = &self.stale_node {
            return format!("the calls on node {node} are unknown: its reports have stopped");
        }
        if let Some(avoided) = self.avoided().filter(|_| self.is_about_endpoints()) {
            return avoided.summary;
        }
        if let Some(cause) = self.cause {
            let outcome = match self.latest.failed() {
                _ if self.is_denied_on_purpose() => format!("a rule rejects the {call}s"),
                _ if self.is_harmless => format!("stray {call}s failed"),
                0 => "some attempts failed".to_owned(),
                failed => format!("{} failed", share(failed)),
            };
            let history = self.history().map(|it| format!("; {it}")).unwrap_or_default();
            return format!("{outcome}{when}: {}{history}", cause.describe());
        }
        if self.has_mostly_client_errors() {
            let share = share(self.latest.client_errors);
            let last = self.last_error.as_ref().filter(|it| it.reason == Reason::ErrorResponse);
            let status = last.and_then(|it| it.http_status).filter(|it| (400..500).contains(it));
            let status = status.map(|it| format!(", most recently {it}")).unwrap_or_default();
            return format!("the application answers {share} with a 4xx status{status}");
        }
        if let Some(Slowdown { usual, current }) = self.slowdown {
            let [usual, current] = [usual, current].map(|it| Duration::from_micros(it.into()));
            return format!("responses take {current:.1?} instead of {usual:.1?}");
        }
        let denied = if self.denial.is_some() { ", apart from deliberate denials" } else { "" };
        format!("the latest {call}s succeeded{when}{denied}")
    }

    /// Names the faults that the pair's proxies would not report.
    pub fn blind_spots(&self) -> Option<String> {
        let gaps = Vec::from_iter(self.coverage.gaps()).join(", ");
        (!gaps.is_empty()).then(|| format!("The proxies cannot show {gaps}."))
    }
}

/// Returns `true` if `finding` is about a rule or a setting that may fail calls, and whose effect
/// only real calls show.
pub fn is_prediction(finding: &Finding) -> bool {
    !finding.is_broken()
        && matches!(
            finding.code,
            Code::IntentionL7
                | Code::IntentionJwt
                | Code::GatewayJwt
                | Code::ExtensionInbound
                | Code::ExtensionOutbound
                | Code::ApplicationUnchecked
                | Code::SidecarBindAddress
                | Code::GatewayBindAddress
                | Code::GatewayNotRelayed
        )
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
        // for as long as it is current, because a paused caller will call again.
        let max_age = newest.flow.last_call_age.saturating_add(MAX_SKEW);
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
            let is_paused = seen.hop == Hop::Source && seen.flow.is_current();
            if is_paused || seen.flow.last_call_age <= max_age {
                sum.total.latest.add(&seen.flow.latest);
                sum.total.slowdown = sum.total.slowdown.or(seen.flow.slowdown);
                sum.total.coverage = sum.total.coverage.intersection(seen.flow.coverage);
                for dial in &seen.flow.failed_dials {
                    let dials = &mut sum.total.failed_dials;
                    if dials.iter().all(|it| it.endpoint != dial.endpoint) {
                        dials.push(dial.clone());
                        dials.truncate(avoided::MAX_NAMED);
                    }
                }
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
            let in_a_row = flow.unresolved().map_or(own, |it| it.consecutive.max(own));
            flow.state() == FlowState::Failing && own >= flow.latest.calls && in_a_row >= MIN_CALLS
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
            if matches!(status, Some(400..500)) && theirs.client_errors > 0 {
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
        // Envoy does not log which side closed a connection, so a denial can look canceled.
        let may_be_refused = cause.reason == Reason::Canceled
            && all.iter().any(|it| it.index == cause.flow && lacks_data_timing(it.flow));
        let explains = |reason: Reason| {
            cause.may_follow_from(reason)
                || (may_be_refused && matches!(reason, Reason::Denied | Reason::HostRemoved))
        };
        let found = failures
            .filter(|(seen, ..)| seen.is_identified() || !needs_identity)
            .filter(|(_, reason, count)| *count > 0 && explains(*reason))
            .max_by_key(|(seen, reason, count)| {
                let is_simultaneous = seen.flow.last_call_age <= age.saturating_add(MAX_SKEW);
                // A proxy without file descriptors causes the failures at the other gateway.
                (is_simultaneous, *reason == Reason::FileLimit, seen.is_identified(), *count)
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

const fn lacks_data_timing(flow: &Flow) -> bool {
    !flow.is_http && !flow.coverage.data_timing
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

fn float(count: u64) -> f64 {
    f64::from(u32::try_from(count).unwrap_or(u32::MAX))
}

#[cfg(test)]
pub(crate) mod tests;
