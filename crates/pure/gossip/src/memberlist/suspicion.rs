//! Lifeguard's suspicion timers, which shrink as other members confirm a suspicion.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use model::Str;

use crate::config::Timing;

/// Ratio of the timeout without confirmations to the minimum timeout.
const MAX_TIMEOUT_MULT: u32 = 6;

#[derive(Debug)]
struct Suspicion {
    start: Duration,
    min_timeout: Duration,
    /// Number of confirmations that reduce the timeout to its minimum.
    expected: usize,
    /// The first accuser, then those that confirmed.
    accusers: Vec<Str>,
}

impl Suspicion {
    fn is_confirmed(&self) -> bool {
        self.accusers.len() > self.expected
    }

    fn deadline(&self) -> Duration {
        if self.is_confirmed() {
            return self.start + self.min_timeout;
        }
        let progress = (self.accusers.len() as f64).ln() / (self.expected as f64 + 1.0).ln();
        let extra = self.min_timeout * (MAX_TIMEOUT_MULT - 1);
        self.start + self.min_timeout + extra.mul_f64(1.0 - progress)
    }
}

#[derive(Debug, Default)]
pub(super) struct Suspicions {
    by_name: BTreeMap<Str, Suspicion>,
    deadlines: BTreeSet<(Duration, Str)>,
}

impl Suspicions {
    pub(super) fn start(
        &mut self,
        name: Str,
        accuser: Str,
        timing: &Timing,
        members: usize,
        now: Duration,
    ) {
        let wanted = (timing.suspicion_mult as usize).saturating_sub(2);
        // Neither the suspect nor the first accuser can confirm.
        let expected = if members < wanted + 2 { 0 } else { wanted };
        let min_timeout = timing.min_suspicion_timeout(members);
        let suspicion = Suspicion { start: now, min_timeout, expected, accusers: vec![accuser] };
        self.deadlines.insert((suspicion.deadline(), name.clone()));
        self.by_name.insert(name, suspicion);
    }

    /// Returns `true` if the confirmation shortened the timer.
    pub(super) fn confirm(&mut self, name: &Str, accuser: &Str) -> bool {
        let Some(suspicion) = self.by_name.get_mut(name) else { return false };
        if suspicion.is_confirmed() || suspicion.accusers.contains(accuser) {
            return false;
        }
        self.deadlines.remove(&(suspicion.deadline(), name.clone()));
        suspicion.accusers.push(accuser.clone());
        self.deadlines.insert((suspicion.deadline(), name.clone()))
    }

    pub(super) fn cancel(&mut self, name: &Str) {
        if let Some(suspicion) = self.by_name.remove(name) {
            self.deadlines.remove(&(suspicion.deadline(), name.clone()));
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Removes an expired suspicion. The flag is `true` if it had all expected confirmations.
    pub(super) fn pop_expired(&mut self, now: Duration) -> Option<(Str, bool)> {
        self.next_deadline().filter(|deadline| *deadline <= now)?;
        let (_, name) = self.deadlines.pop_first()?;
        let is_confirmed = self.by_name.remove(&name)?.is_confirmed();
        Some((name, is_confirmed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn independent_confirmations_shorten_the_timeout() {
        let mut suspicions = Suspicions::default();
        let name = Str::from("x");
        suspicions.start(name.clone(), "a".into(), &Timing::default(), 10, Duration::ZERO);
        let timeouts = ["a", "b", "b", "c", "d"].map(|accuser| {
            suspicions.confirm(&name, &accuser.into());
            suspicions.next_deadline().unwrap().as_millis()
        });
        assert_eq!(timeouts, [24_000, 11_381, 11_381, 4_000, 4_000]);
    }

    #[test]
    fn small_pool_expects_no_confirmations() {
        let mut suspicions = Suspicions::default();
        suspicions.start("x".into(), "a".into(), &Timing::default(), 3, Duration::ZERO);
        assert_eq!(suspicions.pop_expired(Duration::from_millis(3_999)), None);
        assert_eq!(suspicions.pop_expired(Duration::from_secs(4)), Some(("x".into(), true)));
    }
}
