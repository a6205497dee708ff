//! The validity period of a configured certificate, and the warning about its end.

use config::TlsFile;
use model::Timestamp;
use pki::OperatorChain;
use syntax::gotime;

/// Remaining validity below which an expiry warning is logged: 28 days, in nanoseconds. For a
/// short-lived certificate, 40% of its lifetime is used instead if that is less.
const WARNING_THRESHOLD_NANOS: i64 = 28 * 86_400 * 1_000_000_000;

/// A certificate file and its validity period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateValidity {
    pub file: TlsFile,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    pub is_authority: bool,
}

impl CertificateValidity {
    pub(crate) fn new(file: &TlsFile, chain: &OperatorChain) -> Self {
        let not_before = chain.not_before;
        let not_after = chain.not_after;
        Self { file: file.clone(), not_before, not_after, is_authority: false }
    }

    pub(crate) fn of_authority(file: &TlsFile, validity: (Timestamp, Timestamp)) -> Self {
        let (not_before, not_after) = validity;
        Self { file: file.clone(), not_before, not_after, is_authority: true }
    }

    /// Returns a warning if the certificate has expired, is not yet valid or expires soon. The
    /// certificate is served regardless, because clients validate it against their own clocks.
    pub fn warning(&self, now: Timestamp) -> Option<String> {
        let not_before = self.not_before.0;
        let not_after = self.not_after.0;
        let remaining = not_after.saturating_sub(now.0);
        let warning = if remaining < 0 {
            let date = gotime::format_rfc3339(not_after);
            format!(
                "the certificate expired on {date}: clients will reject it; renew it, then \
                 reload"
            )
        } else if now.0 < not_before {
            let date = gotime::format_rfc3339(not_before);
            format!("the certificate is not valid before {date}: clients will reject it")
        } else if remaining
            < WARNING_THRESHOLD_NANOS.min(not_after.saturating_sub(not_before) / 10 * 4)
        {
            let date = gotime::format_rfc3339(not_after);
            format!("the certificate will expire on {date}: renew it, then reload")
        } else {
            return None;
        };
        Some(format!("{}: {}: {warning}", self.file.key, self.file.path.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOS_PER_DAY: i64 = 86_400 * 1_000_000_000;

    /// Returns the warning for a certificate valid for `lifetime_days` days, at an age of
    /// `age_days` days.
    fn warning(lifetime_days: i64, age_days: i64) -> Option<String> {
        let file = TlsFile { key: "tls.https.cert_file", path: "/c.pem".into() };
        let not_before = Timestamp(0);
        let not_after = Timestamp(lifetime_days * NANOS_PER_DAY);
        CertificateValidity { file, not_before, not_after, is_authority: false }
            .warning(Timestamp(age_days * NANOS_PER_DAY))
    }

    #[test]
    fn warns_four_weeks_before_expiry() {
        assert_eq!(warning(365, 365 - 28), None);
        assert_eq!(
            warning(365, 365 - 27).unwrap(),
            "tls.https.cert_file: /c.pem: the certificate will expire on 1971-01-01T00:00:00Z: renew it, then reload"
        );
        let words = "expired on 1971-01-01T00:00:00Z: clients will reject it";
        assert!(warning(365, 366).unwrap().contains(words));
        assert!(warning(365, -1).unwrap().contains("not valid before 1970-01-01T00:00:00Z"));
    }

    #[test]
    fn warns_at_40_percent_of_short_lifetime() {
        assert_eq!(warning(10, 6), None);
        assert!(warning(10, 7).is_some());
    }
}
