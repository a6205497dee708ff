//! Tells faults from the failures that are part of normal operation: denials, 4xx responses and
//! stray requests. The status of such a call is the same in both cases, so its context decides.

use model::mesh::traffic::{CURRENT_AGE, Counts, Flow, FlowEnd, FlowState, LATEST_PERIOD, Reason};
use state::query::LeaderView;

use super::{Assessment, Cause, Hop, MIN_CALLS, combine};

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
}

impl Context {
    pub fn read(leader: &dyn LeaderView, source: &FlowEnd, destination: &FlowEnd) -> Self {
        let should_succeed = leader.last_success_age(source, destination).is_some();
        Self { should_succeed, ..Self::default() }
    }
}

/// Like [`assess_with`], for a pair of which only the flows are known.
pub fn assess<'f>(flows: impl IntoIterator<Item = (Hop, &'f Flow)>) -> Assessment {
    assess_with(flows, &Context::default())
}

/// Combines the flows of one pair of services into a verdict. The ages in the flows must be
/// relative to the present.
///
/// A flow without a source at a later hop may hold other services' calls. It is therefore used to
/// explain a failure that another flow shows, but never as evidence that the pair's calls fail.
pub fn assess_with<'f>(
    flows: impl IntoIterator<Item = (Hop, &'f Flow)>,
    context: &Context,
) -> Assessment {
    let flows: Vec<(Hop, &Flow)> = flows.into_iter().collect();
    let mut found = combine(&flows);
    if let Some(denial) = found.cause.filter(|cause| cause.is_denial()) {
        return evaluate_denial(found, denial, &flows, context);
    }
    let Assessment { recent, latest, .. } = &found;
    let has_succeeded = recent.calls.saturating_sub(recent.failed()) > recent.client_errors;
    if found.has_mostly_client_errors()
        && latest.client_errors >= latest.calls
        && found.is_lasting(|counts| counts.client_errors)
        && (context.should_succeed || has_succeeded)
    {
        let is_current = found.last_call_age.is_some_and(|age| age <= CURRENT_AGE);
        found.state = if is_current { FlowState::Failing } else { FlowState::FailedEarlier };
    }
    found
}

fn evaluate_denial(
    found: Assessment,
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
    let is_lasting = !found.is_http || found.is_lasting(Counts::failed);
    let should_succeed = context.should_succeed || recent.calls > recent.failed();
    // Without the destination's report, the response may also be the application's own.
    let is_unexplained = denial.reason == Reason::ErrorResponse;
    if (context.is_forbidden && should_succeed)
        || (is_total && (context.is_traced || (is_lasting && (should_succeed || is_unexplained))))
    {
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
