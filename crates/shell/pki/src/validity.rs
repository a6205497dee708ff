//! Certificate validity periods.

use std::time::Duration;

use rcgen::CertificateParams;

/// Amount by which certificates are backdated, to tolerate verifiers with slow clocks
/// (`peering/T-45` in `tests/inventory/peering.md`).
pub const BACKDATE_SECONDS: u64 = 60;

/// The latest Unix time that an X.509 date can represent: the end of the year 9999.
const MAX_UNIX_SECONDS: u64 = 253_402_300_799;

/// Sets the validity period to start one minute before `now` (Unix seconds) and to last for
/// `lifetime`. The period therefore ends one minute before `now + lifetime`, as in Consul.
///
/// Returns `None` if the period would end after the year 9999.
pub(crate) fn set_period(
    params: &mut CertificateParams,
    now: u64,
    lifetime: Duration,
) -> Option<()> {
    let start = now.saturating_sub(BACKDATE_SECONDS);
    let end = start.checked_add(lifetime.as_secs()).filter(|end| *end <= MAX_UNIX_SECONDS)?;
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch.checked_add(Duration::from_secs(start).try_into().ok()?)?;
    params.not_after = epoch.checked_add(Duration::from_secs(end).try_into().ok()?)?;
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn period_is_backdated_and_keeps_lifetime() {
        let mut params = CertificateParams::default();
        set_period(&mut params, 1_000_060, Duration::from_secs(500)).unwrap();
        assert_eq!(params.not_before.unix_timestamp(), 1_000_000);
        assert_eq!(params.not_after.unix_timestamp(), 1_000_500);
    }

    #[test]
    fn rejects_end_after_year_9999() {
        let mut params = CertificateParams::default();
        assert!(set_period(&mut params, u64::MAX, Duration::from_secs(1)).is_none());
        assert!(set_period(&mut params, 0, Duration::MAX).is_none());
        assert!(set_period(&mut params, MAX_UNIX_SECONDS, Duration::from_secs(61)).is_none());
        assert!(set_period(&mut params, MAX_UNIX_SECONDS, Duration::from_secs(60)).is_some());
    }
}
