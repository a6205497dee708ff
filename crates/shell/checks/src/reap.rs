//! Deregistration of services whose check stays critical for longer than
//! `DeregisterCriticalServiceAfter`.

use std::time::Duration;

use model::agent::CheckDefinition;
use tokio::time::Instant;

/// Minimum value of `DeregisterCriticalServiceAfter`. Shorter values are raised to this minimum.
pub const MIN_DEREGISTRATION_DELAY: Duration = Duration::from_secs(60);

/// Returns how long a check may stay critical before its service is deregistered; `None` if
/// unlimited.
pub fn deregistration_delay(definition: &CheckDefinition) -> Option<Duration> {
    let configured = definition.deregister_critical_service_after.to_std()?;
    (!configured.is_zero()).then(|| configured.max(MIN_DEREGISTRATION_DELAY))
}

/// Returns `true` if more than `after` has elapsed since the check became critical at `since`.
pub fn is_overdue(since: Instant, after: Duration, now: Instant) -> bool {
    now.saturating_duration_since(since) > after
}

#[cfg(test)]
mod tests {
    use syntax::duration::GoDuration;

    use super::*;

    #[test]
    fn enforces_one_minute_minimum() {
        let after = |seconds| {
            deregistration_delay(&CheckDefinition {
                deregister_critical_service_after: GoDuration::from_secs(seconds),
                ..CheckDefinition::default()
            })
        };
        assert_eq!((after(0), after(-5)), (None, None));
        assert_eq!(after(1), Some(MIN_DEREGISTRATION_DELAY));
        assert_eq!(after(3600), Some(Duration::from_secs(3600)));
    }

    #[test]
    fn overdue_only_after_full_delay() {
        let start = Instant::now();
        let span = Duration::from_secs(60);
        assert!(!is_overdue(start, span, start + span));
        assert!(is_overdue(start, span, start + span + Duration::from_millis(1)));
    }
}
