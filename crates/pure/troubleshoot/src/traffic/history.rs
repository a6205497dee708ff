//! Revises the verdict on a pair's latest calls by the history of its failures.
//!
//! | History | Verdict |
//! | --- | --- |
//! | An episode that has ended | That of the latest calls |
//! | One failed call | At most a warning, after a success or a pause |
//! | Application errors and cancellations | That of the calls since they began, up to a minute |
//! | Failures that recur | At least a warning, also between them |
//! | Failures that persist between successes | That of the last minute |
//! | Failures that no success has followed | Broken while calls are due, and later a warning |

use std::{fmt, time::Duration};

use model::mesh::traffic::{
    CURRENT_AGE, Counts, FailureHistory, Flow, FlowState, LATEST_PERIOD, Reason, WINDOW,
};

use super::{
    Assessment, Cause, Context, Hop, MIN_CALLS, MIN_ERRORS,
    avoided::blame_late_dials,
    float,
    intent::{evaluate, may_be_normal_wait},
};

/// Number of episodes from which a pair can be broken while its latest calls succeed.
const PERSISTENT_EPISODES: u32 = 5;
/// Shares of failed calls from which recurring failures are reported, and persistent ones broken.
const REPORTED_PERCENT: u64 = 1;
const BROKEN_PERCENT: u64 = 5;
/// Number of failures that a run of successes must have been due to contain, to show a repair.
const MISSED_FAILURES: f64 = 8.0;

/// The series of failures to which a verdict belongs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failures {
    pub count: u64,
    /// Time since the first of them.
    pub start_age: Duration,
    pub is_intermittent: bool,
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = if self.is_intermittent { "intermittent failures" } else { "failures" };
        let seconds = self.start_age.as_secs();
        let (age, unit) = if seconds < 120 { (seconds, 's') } else { (seconds / 60, 'm') };
        write!(f, "the {kind} began {age}{unit} ago")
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
    let revised = blame_late_dials(&flows);
    let flows = revised.as_ref().map_or(flows, |all| all.iter().map(|it| (it.0, &it.1)).collect());
    let mut found = evaluate(&flows, context);
    let is_old = found.last_call_age.is_some_and(|age| age >= WINDOW);
    // Only the source's proxy shows that the caller and its upstream still exist.
    if is_old
        && (found.measured_at != Some(Hop::Source)
            || found.cause.is_some_and(Cause::may_be_ordinary))
    {
        return Assessment::default();
    }
    let series: Vec<(&Flow, &FailureHistory)> = flows
        .iter()
        .filter(|(hop, flow)| Some(*hop) == found.measured_at && !flow.is_expired())
        .filter_map(|&(_, flow)| Some((flow, flow.history.as_deref()?)))
        .collect();
    let starts = series.iter().map(|(flow, it)| flow.last_call_age.saturating_add(it.length));
    let Some(start_age) = starts.max() else { return found };
    let count = series.iter().map(|(_, it)| it.counts.failed()).fold(0, u64::saturating_add);
    found = since_start(&found, &series, start_age, &flows, context).unwrap_or(found);
    if let Some(longer) = intermittent(&found, &series, &flows, context) {
        let failures = Some(Failures { count, start_age, is_intermittent: true });
        return Assessment { failures, ..longer };
    }
    if found.cause.is_none() || found.is_harmless {
        return found;
    }
    found.failures = Some(Failures { count, start_age, is_intermittent: false });
    let is_due = series.iter().any(|(flow, it)| it.consecutive > 0 && flow.is_current());
    // An open call that hangs is not in the history until it ends.
    let is_open = matches!(found.latest.main_reason(), Some(Reason::Stalled | Reason::Unanswered));
    found.is_at_most_warning |= count == 1 && !is_due && !is_open;
    found
}

/// Returns `true` for the failures that a working mesh also has, so that only their share counts.
const fn is_tolerated(reason: Reason) -> bool {
    matches!(reason, Reason::Application | Reason::Canceled)
}

/// Returns the verdict on `flows`, with the calls that `counts` selects in place of the latest.
fn evaluate_over(
    flows: &[(Hop, &Flow)],
    context: &Context,
    counts: impl Fn(&Flow) -> Counts,
) -> Assessment {
    let newest = flows.iter().map(|(_, flow)| flow.last_call_age).min().unwrap_or_default();
    let widen = |&(hop, flow): &(Hop, &Flow)| {
        let mut flow = Flow { latest: counts(flow), ..flow.clone() };
        // An instance that no longer gets calls still explains the error responses of that period.
        if flow.latest.main_reason() == Some(Reason::Application) && flow.last_call_age < WINDOW {
            flow.last_call_age = newest;
        }
        (hop, flow)
    };
    let widened: Vec<(Hop, Flow)> = flows.iter().map(widen).collect();
    evaluate(&Vec::from_iter(widened.iter().map(|(hop, flow)| (*hop, flow))), context)
}

/// Returns the verdict on the tolerated failures since their start, if it differs from `latest`.
/// Their share among a few calls varies too much for a steady verdict.
fn since_start(
    latest: &Assessment,
    series: &[(&Flow, &FailureHistory)],
    start_age: Duration,
    flows: &[(Hop, &Flow)],
    context: &Context,
) -> Option<Assessment> {
    // The destination may not have reported yet that its application sent an error response.
    let is_other = |it: &Reason| !is_tolerated(*it) && *it != Reason::ErrorResponse;
    // The series may have begun with a stray failure, whose successes must not delay an outage.
    let is_sudden = (latest.fails_most() && latest.latest.failed() >= 2 * MIN_ERRORS)
        || series.iter().any(|(_, it)| it.consecutive >= MIN_ERRORS)
        || (context.is_traced && latest.fails_most());
    if latest.is_failing() && (is_sudden || latest.latest.failures.keys().any(is_other)) {
        return None;
    }
    let longer = evaluate_over(flows, context, |flow| calls_since(flow, start_age));
    let differs = if latest.is_failing() {
        !longer.is_failing()
    } else {
        longer.is_failing() && longer.fails_many() && may_continue(latest, &longer)
    };
    (differs && is_tolerated(longer.cause?.reason)).then_some(longer)
}

/// Returns the recent calls of `flow` since its own failures began, or else since `start_age`.
/// They include at least the latest ones.
fn calls_since(flow: &Flow, start_age: Duration) -> Counts {
    let counts = match flow.history.as_deref() {
        Some(history) if history.counts.calls < flow.recent.calls => history.counts.clone(),
        None if flow.latest.failed() == 0 && start_age < flow.period => {
            let calls = flow.recent.calls.saturating_mul(start_age.as_secs());
            Counts { calls: calls / flow.period.as_secs().max(1), ..Counts::default() }
        }
        _ => flow.recent.clone(),
    };
    if counts.calls > flow.latest.calls { counts } else { flow.latest.clone() }
}

/// Returns `true` unless the successes since the last failure are too many to be a coincidence.
fn may_continue(latest: &Assessment, longer: &Assessment) -> bool {
    let error_age = latest.last_error.as_ref().map_or(WINDOW, |error| error.age);
    let pause = error_age.saturating_sub(latest.last_call_age.unwrap_or_default());
    let run = float(latest.latest.calls).max(latest.rate * pause.as_secs_f64());
    let failed = float(longer.latest.failed());
    let earlier_successes = float(longer.latest.calls) - failed - run;
    latest.latest.failed() > 0 || run * failed < MISSED_FAILURES * earlier_successes
}

/// Returns the verdict on a longer period, if the latest calls are too few to represent the pair.
fn intermittent(
    latest: &Assessment,
    series: &[(&Flow, &FailureHistory)],
    flows: &[(Hop, &Flow)],
    context: &Context,
) -> Option<Assessment> {
    let is_waiting = may_be_normal_wait(latest, flows);
    let persists = series.iter().any(|(flow, it)| {
        // While dials still fail, a few seconds of successes are a coincidence.
        let is_pause = !latest.failed_dials.is_empty()
            && flow.last_error.as_ref().is_some_and(|error| error.age < 2 * LATEST_PERIOD);
        let is_steady = it.length >= CURRENT_AGE
            && it.counts.failed() >= u64::from(PERSISTENT_EPISODES)
            && (flow.latest.failed() > 0 || is_pause)
            && !is_waiting;
        flow.is_current()
            && (is_steady || (it.episodes >= PERSISTENT_EPISODES && flow.recent.failed() > 0))
    });
    let recurs = series.iter().any(|(_, it)| it.recurs());
    let failed = latest.latest.failed();
    // A slow caller's latest calls may be the one in ten that fails. A trace is about that call.
    let in_a_row = series.iter().map(|(_, it)| it.consecutive).max().unwrap_or(0);
    let is_outage = latest.is_failing()
        && (failed >= MIN_CALLS
            || in_a_row > 1
            || (failed > 1 && latest.fails_most())
            || (context.is_traced && (in_a_row > 0 || !persists)));
    if is_outage || !(persists || recurs) {
        return None;
    }
    let mut found = evaluate_over(flows, context, |flow| {
        let earlier = flow.history.as_ref().filter(|it| it.recurs() && flow.recent.failed() == 0);
        earlier.map_or(&flow.recent, |it| &it.counts).clone()
    });
    // A rule decides alike each time, so its earlier denials say nothing about the next call.
    let cause = found.cause.filter(|it| !it.is_denial() && !it.may_be_ordinary())?;
    let percent = found.latest.failed().saturating_mul(100) / found.latest.calls.max(1);
    if !persists {
        found.state = found.state.min(FlowState::Degraded);
    } else if percent >= BROKEN_PERCENT && !is_tolerated(cause.reason) {
        found.state = FlowState::Failing;
    }
    (percent >= REPORTED_PERCENT).then_some(found)
}

#[cfg(test)]
mod tests {
    use mesh::traffic::{Batch, Window};
    use model::mesh::traffic::Coverage;

    use super::*;
    use crate::{
        report::Status::{self, Broken, Warning},
        traffic::{
            DeniedBy,
            tests::{flow, healthy},
        },
    };

    /// Returns the verdict in each second, given that second's successes and failures.
    fn replay(
        seconds: u64,
        hop: Hop,
        reason: Reason,
        calls: impl Fn(u64) -> [u64; 2],
    ) -> Vec<Assessment> {
        let mut window = Window::default();
        let step = |second| {
            let now = Duration::from_secs(second);
            let mut batch = Batch::new(healthy().key, true);
            let outcomes = calls(second).into_iter().zip([None, flow(1, reason, 503).last_error]);
            for (count, error) in outcomes.filter(|it| it.0 > 0) {
                batch.add(count, None, error);
            }
            window.record([batch], now);
            let traffic = window.traffic(now).aged(Duration::ZERO);
            assess(traffic.flows.iter().map(|it| (hop, it)))
        };
        (0..seconds).map(step).collect()
    }

    fn statuses(all: &[Assessment]) -> Vec<Status> {
        let mut found: Vec<_> = all.iter().map(Assessment::status).collect();
        found.dedup();
        found
    }

    #[test]
    fn one_episode_clears_at_once_and_bursts_only_after_they_have_stopped() {
        let calls = |at| if at < 100 && at % 20 < 8 { [0, 5] } else { [5, 0] };
        let all = replay(130, Hop::Source, Reason::Application, calls);
        assert_eq!(statuses(&all[11..20]), [Status::Ok]);
        assert!(!statuses(&all[40..110]).contains(&Status::Ok));
        assert!(all[55].summary().ends_with("; the intermittent failures began 55s ago"));
        assert_eq!(all[55].failures.unwrap().count, 120);
        assert_eq!(statuses(&all[115..]), [Status::Ok]);
    }

    #[test]
    fn every_tenth_call_has_a_steady_status() {
        for rate in [1, 2, 3, 7, 13, 101] {
            let calls = |at: u64| {
                let failed = (at + 1) * rate / 10 - at * rate / 10;
                [rate - failed, failed]
            };
            for (reason, status) in
                [(Reason::RequestTimeout, Broken), (Reason::Application, Warning)]
            {
                let all = replay(200, Hop::Source, reason, calls);
                assert_eq!(statuses(&all[60..]), [status], "{reason} at {rate} calls per second");
            }
        }
    }

    #[test]
    fn every_tenth_call_of_a_slow_caller_has_a_steady_status() {
        let calls = |at: u64| match (at % 50, at % 5) {
            (0, _) => [0, 1],
            (_, 0) => [1, 0],
            _ => [0, 0],
        };
        let all = replay(600, Hop::Source, Reason::Application, calls);
        assert_eq!(statuses(&all[100..]), [Warning]);
    }

    #[test]
    fn failing_job_is_not_hidden_by_another_instance() {
        let mut job = flow(1, Reason::ConnectFailed, 503);
        job.latest.calls = 1;
        job.last_call_age = Duration::from_secs(90);
        let (counts, interval) = (job.latest.clone(), Duration::from_secs(100));
        let history = FailureHistory { counts, consecutive: 3, interval, ..Default::default() };
        job.history = Some(Box::new(history));
        assert_eq!(assess([(Hop::Source, &job), (Hop::Source, &healthy())]).status(), Broken);
    }

    #[test]
    fn refused_connections_are_no_one_way_protocol() {
        let context = Context { denied_by: DeniedBy::Other, ..Context::default() };
        let through_envoy = |reason| Flow {
            is_http: false,
            coverage: Coverage { data_timing: false, ..Coverage::FULL },
            history: Some(Box::default()),
            ..flow(100, reason, 0)
        };
        let sent = through_envoy(Reason::Canceled);
        for reason in [Reason::Denied, Reason::HostRemoved] {
            let refused = through_envoy(reason);
            let flows = [(Hop::Source, &sent), (Hop::Destination, &refused)];
            // The source's Envoy does not report a connection that ends at once.
            for skipped in [0, 1] {
                let seen = assess_with(flows.into_iter().skip(skipped), &context);
                assert_eq!((seen.status(), seen.cause.unwrap().reason), (Broken, reason));
            }
        }
    }

    #[test]
    fn periodic_job_is_broken_until_it_succeeds_or_stops() {
        let job = |at| [0, u64::from([0, 120, 240].contains(&at))];
        let all = replay(1_200, Hop::Source, Reason::ConnectFailed, job);
        assert_eq!(statuses(&all[120..480]), [Broken]);
        assert!(all[350].summary().ends_with("; the failures began 5m ago"));
        assert_eq!(all[350].failures.unwrap().count, 3);
        assert_eq!(statuses(&all[481..]), [Warning, Status::Ok]);

        let repaired = |at| if at == 360 { [1, 0] } else { job(at) };
        let all = replay(500, Hop::Source, Reason::ConnectFailed, repaired);
        assert_eq!(statuses(&all[360..]), [Status::Ok]);
        let without_caller = replay(400, Hop::Destination, Reason::ConnectFailed, job);
        assert_eq!(statuses(&without_caller[300..]), [Status::Ok]);
    }

    #[test]
    fn stray_failure_and_ended_calls_are_no_outage() {
        let all = replay(20, Hop::Source, Reason::Reset, |at| [1, u64::from(at == 9)]);
        assert_eq!(statuses(&all), [Status::Ok, Warning, Status::Ok]);
        let all = replay(100, Hop::Source, Reason::Reset, |at| [0, u64::from(at < 9)]);
        assert_eq!(statuses(&all), [Broken, Warning]);
    }

    #[test]
    fn one_way_protocol_and_first_long_poll_are_warnings() {
        for (has_succeeded, expected) in [(false, Warning), (true, Broken)] {
            let mut sent = flow(100, Reason::Canceled, 0);
            sent.is_http = false;
            sent.coverage = Coverage { data_timing: false, ..Coverage::FULL };
            sent.history = Some(Box::new(FailureHistory { has_succeeded, ..Default::default() }));
            assert_eq!(
                assess([(Hop::Source, &sent), (Hop::Destination, &sent)]).status(),
                expected
            );
            assert_eq!(assess([(Hop::Source, &sent)]).status(), Broken);
        }
        for (open, expected) in [(1, Warning), (2, Broken)] {
            let mut poll = flow(open, Reason::Unanswered, 0);
            poll.latest.calls = open;
            assert_eq!(assess([(Hop::Source, &poll)]).status(), expected);
        }
    }
}
