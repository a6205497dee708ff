//! Tells faults from the failures that are part of normal operation: denials, 4xx responses and
//! stray requests. The status of such a call is the same in both cases, so its context decides.

use model::mesh::traffic::{CURRENT_AGE, Counts, Flow, FlowEnd, FlowState, LATEST_PERIOD, Reason};
use state::query::LeaderView;

use super::{Assessment, Cause, Hop, MAX_SKEW, MIN_CALLS, combine, is_wait, lacks_data_timing};

/// Minimum number of stray calls in a minute, and their minimum share, for a finding.
const MIN_STRAY_CALLS: u64 = 5;
const MIN_STRAY_PERCENT: u64 = 25;
const FAILING_STRAY_PERCENT: u64 = 50;

/// The facts about a pair that its flows do not show.
#[derive(Clone, Copy, Debug, Default)]
pub struct Context {
    /// The pair has succeeded in the last hour, or its calls have failed over.
    pub should_succeed: bool,
    /// The intentions now deny every call to a service that the calls reach.
    pub is_forbidden: bool,
    /// The operator asks whether this call works, so a denial of all calls is the answer.
    pub is_traced: bool,
    pub denied_by: DeniedBy,
}

/// The origin of a pair's denials, if it has any.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DeniedBy {
    /// The intentions were not read.
    #[default]
    Unread,
    /// An intention that names the caller, and denies all of its calls. Only this is deliberate.
    NamedRule,
    /// The default policy, a wildcard, or a requirement that the calls do not meet.
    Other,
}

impl Context {
    pub fn read(leader: &dyn LeaderView, source: &FlowEnd, destination: &FlowEnd) -> Self {
        let should_succeed = leader.last_success_age(source, destination).is_some();
        Self { should_succeed, denied_by: DeniedBy::Other, ..Self::default() }
    }
}

/// Returns the verdict on the latest calls of `flows`.
pub(super) fn evaluate(flows: &[(Hop, &Flow)], context: &Context) -> Assessment {
    let found = combine(flows);
    let mut found = match found.cause.filter(|cause| cause.is_denial()) {
        Some(denial) => evaluate_denial(found, denial, flows, context),
        None => evaluate_client_errors(found, context),
    };
    let is_peers_fault = is_caused_by_peer(&found, flows) && !context.is_traced;
    found.is_at_most_warning |= is_peers_fault || may_be_normal_wait(&found, flows);
    found
}

/// Returns `true` if a peer's calls fail only for what the peer does, which is no outage here. Its
/// requests can also provoke the errors of an application.
fn is_caused_by_peer(found: &Assessment, flows: &[(Hop, &Flow)]) -> bool {
    use Reason::{
        Application, CallerTls, Canceled, HostRemoved, InvalidRequest, NoRoute, RateLimited,
    };
    let is_callers = |cause: Cause| {
        cause.is_denial()
            || matches!(
                cause.reason,
                Application
                    | CallerTls
                    | Canceled
                    | HostRemoved
                    | InvalidRequest
                    | NoRoute
                    | RateLimited
            )
    };
    let fails_otherwise = |cause: Cause| {
        let max_age = found.last_call_age.unwrap_or_default().saturating_add(MAX_SKEW);
        let others = flows.iter().filter(|(hop, flow)| {
            *hop == cause.hop && flow.key.source.is_some() && flow.last_call_age <= max_age
        });
        others.chain(flows.get(cause.flow)).any(|&(_, flow)| {
            let mut rest = flow.clone();
            rest.latest
                .failures
                .retain(|reason, _| !is_callers(Cause { reason: *reason, ..cause }));
            rest.state() == FlowState::Failing
        })
    };
    let mut sources = flows.iter().filter_map(|(_, flow)| flow.key.source.as_ref());
    sources.all(|end| !end.peer.is_local())
        && found.cause.is_none_or(|it| is_callers(it) && !fails_otherwise(it))
}

/// Returns `true` if the calls that lack a response may not expect one yet, or at all.
pub(super) fn may_be_normal_wait(found: &Assessment, flows: &[(Hop, &Flow)]) -> bool {
    let Some(cause) = found.cause else { return false };
    if found.is_http {
        // One open request, and no caller that has given up: a first long poll.
        return cause.reason == Reason::Unanswered && found.recent.failed() == 1;
    }
    if cause.reason == Reason::Unanswered {
        // A worker that waits on an empty queue has one open connection, and does not give up. The
        // destination cannot tell how many workers a peer has.
        let is_worker = |&(hop, flow): &(Hop, &Flow)| {
            let waiting = flow.latest.failed_for(Reason::Unanswered);
            let is_peers = flow.key.source.as_ref().is_some_and(|end| !end.peer.is_local());
            // The history has only the calls that have ended.
            let has_given_up = flow.history.as_deref().is_some_and(|it| {
                it.consecutive > 0 || it.counts.failed_for(Reason::Unanswered) > 0
            });
            (waiting <= 1 || (is_peers && hop == Hop::Destination))
                && flow.latest.failed() == waiting
                && !has_given_up
        };
        let own = flows.iter().filter(|(hop, flow)| {
            Some(*hop) == found.measured_at && flow.key.source.is_some() && flow.is_current()
        });
        let mut own = own.peekable();
        return own.peek().is_some() && own.all(is_worker);
    }
    // Without the timing of the data, a one-way protocol looks like a caller that gives up.
    let is_one_way = flows.get(cause.flow).is_some_and(|(_, flow)| {
        lacks_data_timing(flow) && flow.history.as_ref().is_some_and(|it| !it.has_succeeded)
    });
    let arrives = flows.iter().any(|(hop, it)| {
        *hop == Hop::Destination
            && it.key.source.is_some()
            && it.state() != FlowState::Idle
            && it.latest.main_reason().is_none_or(is_wait)
    });
    cause.reason == Reason::Canceled && is_one_way && arrives
}

fn evaluate_client_errors(mut found: Assessment, context: &Context) -> Assessment {
    let Assessment { recent, latest, .. } = &found;
    let has_succeeded = recent.calls.saturating_sub(recent.failed()) > recent.client_errors;
    if found.has_mostly_client_errors()
        && latest.client_errors >= latest.calls
        && found.is_lasting(|counts| counts.client_errors)
        && (context.should_succeed || has_succeeded)
    {
        found.state = if found.is_current { FlowState::Failing } else { FlowState::FailedEarlier };
    }
    found
}

fn evaluate_denial(
    mut found: Assessment,
    denial: Cause,
    flows: &[(Hop, &Flow)],
    context: &Context,
) -> Assessment {
    let is_denied = |reason: &Reason| {
        *reason == denial.reason || matches!(reason, Reason::Denied | Reason::JwtRejected)
    };
    let mut recent = Counts::default();
    let mut others = Counts::default();
    for (_, flow) in flows.iter().filter(|(hop, it)| *hop == denial.hop && it.key.source.is_some())
    {
        recent.add(&flow.recent);
        others.add(&flow.latest);
    }
    others.failures.retain(|reason, _| !is_denied(reason));
    // A TCP service has no rules for single calls, so it denies all of them or none.
    let denied = found.latest.failed_for(denial.reason);
    let is_total = !found.is_http || (denied >= found.latest.calls && others.failed() == 0);
    let should_succeed = context.should_succeed || recent.calls > recent.failed();
    let is_periodic = |flow: &Flow| flow.unresolved().is_some_and(|it| it.interval > CURRENT_AGE);
    // A few denied connections of a pair that has never worked may be probes.
    let is_lasting = found.is_lasting(Counts::failed)
        || (!found.is_http && (should_succeed || recent.failed() >= MIN_CALLS))
        || flows.iter().any(|(hop, flow)| *hop == Hop::Source && is_periodic(flow));
    // Without the destination's report, the response may also be the application's own.
    let is_unexplained = denial.reason == Reason::ErrorResponse;
    let is_unwanted = context.denied_by == DeniedBy::Other || should_succeed || is_unexplained;
    if (context.is_forbidden && should_succeed)
        || (is_total && (context.is_traced || (is_lasting && is_unwanted)))
    {
        found.is_at_most_warning = context.denied_by == DeniedBy::NamedRule && !context.is_traced;
        return found;
    }
    if is_total {
        return Assessment { denial: Some(denial), is_harmless: true, ..found };
    }
    // Assess the other calls. An earlier hop keeps as many error responses as they account for.
    let without_denials = |(hop, flow): &(Hop, &Flow)| {
        let mut flow = (*flow).clone();
        let share = others.failed().saturating_mul(flow.latest.calls).div_ceil(others.calls.max(1));
        flow.latest.failures.retain(|reason, count| {
            if *hop < denial.hop && *reason == Reason::ErrorResponse {
                *count = share.min(*count);
            }
            *count > 0 && !(*hop == denial.hop && is_denied(reason))
        });
        (*hop, flow)
    };
    let flows: Vec<(Hop, Flow)> = flows.iter().map(without_denials).collect();
    let flows: Vec<(Hop, &Flow)> = flows.iter().map(|(hop, flow)| (*hop, flow)).collect();
    Assessment { denial: Some(denial), recent: found.recent, ..combine(&flows) }
}

impl Assessment {
    /// Returns `true` if the calls that `count` selects are more than one burst.
    fn is_lasting(&self, count: fn(&Counts) -> u64) -> bool {
        let recent = count(&self.recent);
        let latest = count(&self.latest);
        recent >= MIN_CALLS
            && (recent >= self.recent.calls || (recent > latest && latest >= MIN_CALLS))
    }

    /// Weighs failed calls that lack a source or a destination against the `identified` calls of
    /// their known end. Any client can send a request that matches no route.
    #[must_use]
    pub fn among<'f>(mut self, identified: impl Iterator<Item = &'f Flow>) -> Self {
        let (Some(cause), Some(age)) = (self.cause, self.last_call_age) else { return self };
        let [mut recent, mut latest, mut later] = [0_u64; 3];
        for flow in identified {
            recent = recent.saturating_add(flow.recent.calls);
            if flow.last_call_age <= age.saturating_add(LATEST_PERIOD) {
                latest = latest.saturating_add(flow.latest.calls);
            }
            if flow.last_call_age.saturating_add(LATEST_PERIOD) < age && flow.latest.failed() == 0 {
                later = later.saturating_add(flow.latest.calls);
            }
        }
        // One later success proves no repair, because it may be the request of a trace.
        self.is_harmless |= later > 1;
        if matches!(cause.reason, Reason::NoRoute | Reason::CallerTls | Reason::InvalidRequest) {
            let percent = |own: &Counts, others: u64| {
                own.failed().saturating_mul(100) / own.calls.saturating_add(others).max(1)
            };
            let share = percent(&self.latest, latest);
            let count = self.latest.failed();
            let is_sudden = share >= FAILING_STRAY_PERCENT
                && (MIN_CALLS..self.recent.failed()).contains(&count);
            let is_steady = share.min(percent(&self.recent, recent)) >= MIN_STRAY_PERCENT;
            self.is_harmless |= self.recent.failed() < MIN_STRAY_CALLS || !(is_sudden || is_steady);
            if share < FAILING_STRAY_PERCENT {
                self.state = FlowState::Degraded;
            }
            self.latest.calls = self.latest.calls.saturating_add(latest);
        }
        self
    }
}
