//! Compares the verdicts of the trace and of `doctor` with the outcome of the calls around them.

use std::fmt;
use std::time::{Duration, Instant, UNIX_EPOCH};

use product_tests::poll;

use super::caller::Call;
use super::change::Change;
use super::diagnosis::{Diagnosis, Verdict};
use super::exception::{self, Allowance, Exception, Facts};
use super::pair::Pair;

/// A trace is compared with the calls that end during it, or at most this long before it.
pub(super) const LOOKBACK: Duration = Duration::from_secs(2);
/// Part of the deadline that a change may use to reach the calls. If it takes longer, as when a
/// proxy backs off, the deadline moves by the excess.
const PROPAGATION: Duration = Duration::from_secs(2);
/// Extends the 8 s after the last failed call to the documented 14 s for one of a peer's instances.
const INSTANCE_DELAY: Duration = Duration::from_secs(6);
pub(super) const TRACE_INTERVAL: Duration = Duration::from_millis(2_500);
/// The causes that both commands read from the peer's store. Others depend on the moment of a probe
/// or of a proxy's report.
const STORED_CAUSES: [&str; 4] =
    ["export.missing", "intention.missing", "intention.l7-denied", "application.maintenance"];

#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    /// Time after a change before which an agreement may only describe the old state.
    pub(super) hold: Duration,
    pub(super) deadline: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    AllSucceed,
    SomeFail,
    AllFail,
}

impl Outcome {
    /// Returns the outcome of the calls from `start` on, and the time since which it has held.
    pub(super) fn of(calls: &[Call], start: Instant) -> (Self, Instant) {
        let recent = || calls.iter().filter(|call| call.end >= start);
        let failures =
            || calls.iter().rev().filter(|call| call.error.is_some()).map(|call| call.end);
        if recent().all(|call| call.error.is_none()) {
            (Self::AllSucceed, failures().next().unwrap_or(calls[0].end))
        } else if recent().all(|call| call.error.is_some()) {
            let success = calls.iter().rfind(|call| call.error.is_none());
            (Self::AllFail, success.unwrap_or(&calls[0]).end)
        } else {
            let extend =
                |first: Instant, end: Instant| if first - end <= LOOKBACK { end } else { first };
            (Self::SomeFail, failures().reduce(extend).unwrap())
        }
    }

    fn allows(self, verdict: Verdict) -> bool {
        match self {
            Self::AllSucceed => verdict != Verdict::Broken,
            Self::SomeFail => verdict != Verdict::Ok,
            // A warning exits with 0.
            Self::AllFail => verdict > Verdict::Warning,
        }
    }
}

/// One trace and one run of `doctor`, and the calls around them.
pub(super) struct Observation {
    start: Instant,
    pub(super) outcome: Outcome,
    outcome_since: Instant,
    facts: Facts,
    last_error: Option<String>,
    pub(super) trace: Diagnosis,
    pub(super) doctor: Diagnosis,
}

impl Observation {
    pub(super) fn take(pair: &Pair) -> Self {
        let start = Instant::now();
        let time = UNIX_EPOCH.elapsed().unwrap();
        let (trace, doctor) = std::thread::scope(|scope| {
            let doctor = scope.spawn(|| pair.doctor());
            (pair.trace(), doctor.join().unwrap())
        });
        let calls = pair.caller.wait_for_call_after(start);
        let (outcome, outcome_since) = Outcome::of(&calls, start - LOOKBACK);
        let episodes = exception::episodes(&calls).iter().map(|last| start - last.end).collect();
        let facts = Facts { time, episodes, ..pair.facts() };
        let last_error = calls.into_iter().rev().find_map(|call| call.error);
        Self { start, outcome, outcome_since, facts, last_error, trace, doctor }
    }

    /// Returns `seen` without the findings that an exception ignores.
    pub(super) fn counted(&self, seen: &Diagnosis) -> Diagnosis {
        let succeeds = self.outcome == Outcome::AllSucceed;
        seen.without(|it| succeeds && self.facts.exception(Allowance::Ignore, it).is_some())
    }

    /// Returns `true` if only `doctor` is still broken, and only by findings that may be late.
    fn awaits_instance(&self) -> bool {
        let doctor = self.counted(&self.doctor);
        let rest = doctor.without(|it| self.facts.exception(Allowance::DoctorIsLate, it).is_some());
        self.outcome == Outcome::AllSucceed
            && self.outcome.allows(self.trace.verdict)
            && doctor.verdict == Verdict::Broken
            && rest.verdict < Verdict::Broken
    }

    /// Returns the exception by which `doctor` only warns although all calls fail.
    fn excused_warning(&self) -> Option<Exception> {
        if self.outcome != Outcome::AllFail || self.doctor.verdict != Verdict::Warning {
            return None;
        }
        let mut findings = self.trace.findings.iter();
        findings.find_map(|it| self.facts.exception(Allowance::DoctorOnlyWarns, it))
    }

    fn agrees(&self, active: &[Change]) -> bool {
        self.outcome.allows(self.counted(&self.trace).verdict)
            && self.is_doctor_right(active)
            && self.has_one_cause(active)
    }

    /// Compares the first broken findings while a single fault fails every call. `doctor` may lead
    /// with a second fault, which need not be on the call's path.
    fn has_one_cause(&self, active: &[Change]) -> bool {
        let faults = active.iter().filter(|change| change.is_harmful).count();
        let codes = [self.trace.first_broken(), self.doctor.first_broken()];
        let [Some(traced), Some(surveyed)] = codes else { return true };
        let is_comparable =
            self.outcome == Outcome::AllFail && faults == 1 && STORED_CAUSES.contains(&traced);
        !is_comparable || traced == surveyed
    }

    /// `doctor` also reports the faults that calls survive, such as a stopped server, and harmless
    /// changes that have no effect.
    fn is_doctor_right(&self, active: &[Change]) -> bool {
        let Diagnosis { verdict, findings, .. } = &self.counted(&self.doctor);
        if self.outcome != Outcome::AllSucceed {
            self.outcome.allows(*verdict) || self.excused_warning().is_some()
        } else if active.is_empty() {
            *verdict == Verdict::Ok
        } else if active.iter().any(|change| change.is_harmful) {
            let mut broken = findings.iter().filter(|finding| finding["Status"] == "broken");
            !broken.any(|finding| finding["Code"].as_str().unwrap().starts_with("traffic."))
        } else {
            *verdict <= Verdict::Warning
        }
    }
}

impl fmt::Display for Observation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { outcome, last_error, trace, doctor, .. } = self;
        let age = self.start - self.outcome_since;
        writeln!(f, "calls: {outcome:?} for {age:.1?}, last error {last_error:?}")?;
        writeln!(f, "ages of the episodes: {:.0?}", self.facts.episodes)?;
        write!(f, "trace: {trace}\ndoctor: {doctor}")
    }
}

/// The result of one change.
pub(super) struct Agreement {
    /// Time from the change to the start of the trace from which on all traces agreed. `None` if
    /// the trace at the deadline disagreed.
    pub(super) delay: Option<Duration>,
    /// `true` if the agreement needed a later deadline. See [`PROPAGATION`].
    pub(super) is_extended: bool,
    pub(super) last: Observation,
}

impl fmt::Display for Agreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Observation { outcome, trace, doctor, .. } = &self.last;
        write!(f, "{outcome:?}, ")?;
        for (name, seen) in [("trace", trace), ("doctor", doctor)] {
            let codes: Vec<_> = seen.problems().collect();
            write!(f, "{name} {:?} [{}], ", seen.verdict, codes.join(" "))?;
        }
        if self.last.excused_warning().is_some_and(|row| row.is_defect) {
            write!(f, "known defect, ")?;
        }
        match self.delay {
            Some(delay) => write!(f, "agreed after {:.1} s", delay.as_secs_f64()),
            None => write!(f, "DISAGREED"),
        }
    }
}

/// Traces the call at intervals after a change, until a trace decides the result.
pub(super) fn measure(pair: &Pair, timing: Timing) -> Agreement {
    let changed = Instant::now();
    let mut delay = None;
    let mut is_extended = false;
    let mut due = changed;
    let mut next_trace = |limit: Instant| {
        due = limit.min(due + TRACE_INTERVAL);
        poll::repeat_while(|| Instant::now() < due);
        due
    };
    let mut record = |seen: &Observation| {
        let agrees = seen.agrees(&pair.active);
        delay = agrees.then(|| delay.unwrap_or(seen.start - changed));
        delay
    };
    // The traces overlap, so that one that waits for a frozen process does not postpone the next.
    let mut observations: Vec<_> = std::thread::scope(|scope| {
        let mut threads = Vec::new();
        while next_trace(changed + timing.hold) < changed + timing.hold {
            threads.push(scope.spawn(|| Observation::take(pair)));
        }
        let last = Observation::take(pair);
        threads.into_iter().map(|thread| thread.join().unwrap()).chain([last]).collect()
    });
    let mut last = observations.pop().unwrap();
    for seen in &observations {
        record(seen);
    }
    loop {
        let delay = record(&last);
        // Calls that keep changing their outcome cannot postpone the result forever.
        let origin =
            (last.outcome_since - PROPAGATION).clamp(changed, changed + 4 * timing.deadline);
        let deadline = origin + timing.deadline;
        let is_waiting = last.start >= deadline && last.awaits_instance();
        let limit = if is_waiting { deadline + INSTANCE_DELAY } else { deadline };
        if delay.is_some() || last.start >= limit {
            return Agreement { delay, is_extended, last };
        }
        is_extended |= !is_waiting && last.start >= changed + timing.deadline;
        next_trace(limit);
        last = Observation::take(pair);
    }
}

#[test]
fn outcome_is_dated_from_its_first_call() {
    let zero = Instant::now();
    let at = |second: usize| zero + Duration::from_secs(second as u64);
    for (pattern, outcome, since) in [
        ("xxx.......", Outcome::AllSucceed, 2),
        (".x..xxxxxx", Outcome::AllFail, 3),
        ("x...x.x.x.", Outcome::SomeFail, 4),
    ] {
        let call = |(second, mark): (usize, char)| Call {
            end: at(second),
            error: (mark == 'x').then(String::new),
        };
        let calls: Vec<_> = pattern.char_indices().map(call).collect();
        assert_eq!(Outcome::of(&calls, at(7)), (outcome, at(since)), "{pattern}");
    }
}
