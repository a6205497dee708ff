//! The state machine of one endpoint.

use std::time::Duration;

use model::mesh::traffic::{Reason, WINDOW};

use super::{outcome::RequestOutcome, policy::Policy, round_trip::RoundTrip};

/// Time for which resets must last before they eject. A new route takes as long to reach a gateway.
const RESET_GRACE: Duration = Duration::from_secs(2);
/// Interval of the trial calls to an endpoint whose handshake fails. They go on to another one.
const HANDSHAKE_TRIAL_INTERVAL: Duration = Duration::from_secs(5);
/// Time after an error for which an endpoint attracts no requests by being idle.
const ERROR_MEMORY: Duration = Duration::from_secs(30);
/// Minimum wait for a response before its endpoint is verified, and between two verifications.
const MIN_RESPONSE_DELAY: Duration = Duration::from_secs(1);

/// An event of a dial or a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DialEvent {
    Late,
    Succeeded,
    Failed(Reason),
    /// The caller has left, or another dial has won.
    Abandoned,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Reachability {
    #[default]
    Reachable,
    Suspect {
        since: Duration,
    },
    Ejected {
        reason: Reason,
    },
}

/// An ejection that only a trial call can end.
#[derive(Clone, Copy, Debug)]
struct Trials {
    reason: Reason,
    ejected_at: Duration,
    next_at: Duration,
    count: u32,
    failures: u64,
}

/// An endpoint's eligibility for a call, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Healthy,
    Suspect,
    /// Ejected for HTTP errors, which are no reason for a failover.
    Failing,
    Unreachable,
}

#[derive(Debug, Default)]
pub(super) struct EndpointHealth {
    pub(super) dials: RoundTrip,
    reachability: Reachability,
    trials: Option<Trials>,
    /// The end of the last successful dial or probe.
    reached_at: Option<Duration>,
    responded_at: Option<Duration>,
    verified_at: Option<Duration>,
    /// `true` if a reachable endpoint is to be probed once.
    needs_verification: bool,
    pub(super) is_probed: bool,
    pub(super) requests: u32,
    erred_at: Option<Duration>,
    pub(super) consecutive_failures: u32,
    pub(super) first_failure_at: Duration,
}

impl EndpointHealth {
    /// Forgets everything but the work in progress.
    pub(super) fn reset(&mut self) {
        *self = Self { is_probed: self.is_probed, requests: self.requests, ..Self::default() };
    }

    pub(super) fn rank(&self, policy: &Policy, now: Duration) -> Rank {
        let by_dials = match self.reachability {
            Reachability::Reachable => Rank::Healthy,
            Reachability::Suspect { since } if now < since + policy.failover_delay(&self.dials) => {
                Rank::Suspect
            }
            Reachability::Suspect { .. } | Reachability::Ejected { .. } => Rank::Unreachable,
        };
        match self.trials.filter(|it| now < it.next_at) {
            None => by_dials,
            Some(Trials { reason: Reason::ErrorResponse, .. }) => by_dials.max(Rank::Failing),
            Some(_) => Rank::Unreachable,
        }
    }

    pub(super) fn is_reachable(&self) -> bool {
        self.reachability == Reachability::Reachable
    }

    pub(super) fn is_avoided(&self) -> bool {
        !self.is_reachable() || self.trials.is_some()
    }

    pub(super) fn ejection(&self) -> Option<Reason> {
        match self.reachability {
            Reachability::Ejected { reason } => Some(reason),
            _ => self.trials.map(|it| it.reason),
        }
    }

    /// Like [`Self::ejection`], but `None` if a trial is overdue, because calls prefer a nearer
    /// zone or target. Such an endpoint is eligible, and its last result is too old to count.
    pub(super) fn current_ejection(&self, now: Duration) -> Option<Reason> {
        let is_overdue = self.trials.is_some_and(|it| now >= it.next_at + WINDOW);
        self.ejection().filter(|_| !(is_overdue && self.is_reachable()))
    }

    pub(super) fn failed_trials(&self) -> u64 {
        self.trials.map_or(0, |it| it.failures)
    }

    pub(super) fn needs_probe(&self) -> bool {
        self.needs_verification || !self.is_reachable()
    }

    pub(super) fn has_recent_errors(&self, now: Duration) -> bool {
        self.erred_at.is_some_and(|at| now < at + ERROR_MEMORY)
    }

    pub(super) fn response_delay(&self) -> Duration {
        self.dials.bound.max(MIN_RESPONSE_DELAY)
    }

    pub(super) fn record_dial(&mut self, event: DialEvent, started_at: Duration, now: Duration) {
        match event {
            DialEvent::Succeeded => {
                self.dials.record(now.saturating_sub(started_at));
                self.trials.take_if(|it| it.reason != Reason::ErrorResponse);
                self.reach(now);
            }
            // One path behind a gateway, or one connection's packets, failed while another worked.
            _ if self.reached_at > Some(started_at) => {}
            DialEvent::Abandoned => self.verify(now),
            // A gateway also resets the connections above a limit, so a probe decides.
            DialEvent::Late | DialEvent::Failed(Reason::ConnectTimeout | Reason::Reset) => {
                if self.is_reachable() {
                    self.reachability = Reachability::Suspect { since: started_at };
                }
            }
            DialEvent::Failed(reason @ Reason::ConnectFailed) => {
                self.reachability = Reachability::Ejected { reason };
            }
            DialEvent::Failed(reason @ Reason::Tls) => {
                self.eject_until_trial(reason, HANDSHAKE_TRIAL_INTERVAL, now);
            }
            // The fault is this proxy's own, such as its file limit.
            DialEvent::Failed(_) => {}
        }
    }

    pub(super) fn record_probe(&mut self, event: DialEvent, started_at: Duration, now: Duration) {
        if event == DialEvent::Succeeded {
            // A gateway responds to a probe sooner than to a dial, so only a late one is a sample.
            let time = now.saturating_sub(started_at);
            if time > self.dials.bound && self.ejection().is_none() {
                self.dials.record(time);
            }
            return self.reach(now);
        }
        self.record_dial(event, started_at, now);
        self.needs_verification = false;
        if let DialEvent::Failed(reason @ (Reason::ConnectTimeout | Reason::Reset)) = event
            && let Reachability::Suspect { since } = self.reachability
            && self.reached_at <= Some(started_at)
            && (reason == Reason::ConnectTimeout || now >= since + RESET_GRACE)
        {
            self.reachability = Reachability::Ejected { reason };
        }
    }

    const fn reach(&mut self, now: Duration) {
        self.reachability = Reachability::Reachable;
        self.reached_at = Some(now);
        self.needs_verification = false;
    }

    fn verify(&mut self, now: Duration) {
        if self.verified_at.is_none_or(|at| now >= at + MIN_RESPONSE_DELAY) {
            self.verified_at = Some(now);
            self.needs_verification = true;
        }
    }

    pub(super) fn record_missing_response(&mut self, sent_at: Duration, now: Duration) {
        if self.reached_at.max(self.responded_at) <= Some(sent_at) {
            self.verify(now);
        }
    }

    /// `is_failure` is `true` if the cluster's rule counts the outcome.
    pub(super) fn record_outcome(
        &mut self,
        outcome: RequestOutcome,
        is_failure: bool,
        sent_at: Duration,
        now: Duration,
    ) {
        self.responded_at = Some(now);
        if outcome != RequestOutcome::Success {
            self.record_error(now);
        }
        if is_failure {
            if self.consecutive_failures == 0 {
                self.first_failure_at = now;
            }
            self.consecutive_failures = self.consecutive_failures.saturating_add(1);
        } else if outcome != RequestOutcome::Denied {
            self.consecutive_failures = 0;
        }
        if matches!(outcome, RequestOutcome::Success | RequestOutcome::ClientError) {
            self.trials.take_if(|it| sent_at >= it.ejected_at);
        } else if let Some(trials) = self.trials.as_mut().filter(|it| sent_at >= it.ejected_at) {
            trials.failures += u64::from(trials.count > 0 && outcome != RequestOutcome::Denied);
        }
    }

    pub(super) const fn record_error(&mut self, now: Duration) {
        self.erred_at = Some(now);
    }

    pub(super) fn eject_until_trial(&mut self, reason: Reason, delay: Duration, now: Duration) {
        self.trials =
            Some(Trials { reason, ejected_at: now, next_at: now + delay, count: 0, failures: 0 });
    }

    /// Schedules the next trial if the chosen call is one, so that no other call joins it.
    pub(super) fn record_choice(&mut self, policy: &Policy, now: Duration) {
        let Some(trials) = self.trials.as_mut().filter(|it| now >= it.next_at) else { return };
        trials.count = trials.count.saturating_add(1);
        let rule = policy.errors.as_ref().filter(|_| trials.reason == Reason::ErrorResponse);
        trials.next_at =
            now + rule.map_or(HANDSHAKE_TRIAL_INTERVAL, |rule| rule.ejection_time(trials.count));
    }
}
