//! Formats time spans, and recognizes the TLS errors that may come from a wrong clock.
//!
//! rustls and Envoy report those errors only as text, which is classified here, once.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DateError {
    /// The other side has sent the alert that TLS uses both before and after the valid period.
    Rejected,
    NotYetValid,
    Expired,
}

impl DateError {
    pub(crate) fn of(error: &str) -> Option<Self> {
        let words = error.to_ascii_lowercase().replace('_', " ");
        let has = |phrases: &[&str]| phrases.iter().any(|phrase| words.contains(phrase));
        if has(&["certificateexpired", "alert certificate expired"]) {
            Some(Self::Rejected)
        } else if has(&["not valid yet", "not yet valid", "notvalidyet"]) {
            Some(Self::NotYetValid)
        } else {
            has(&["certificate expired", "certificate has expired"]).then_some(Self::Expired)
        }
    }
}

/// Returns the remedy if a TLS handshake has failed on the dates of a certificate.
pub fn advice(error: &str) -> Option<&'static str> {
    Some(match DateError::of(error)? {
        DateError::NotYetValid => {
            "The clock of the host that reports this is behind, or that of the certificate's \
             issuer is ahead. Synchronize them with NTP."
        }
        DateError::Rejected | DateError::Expired => {
            "Either a clock is wrong, or the certificate was not renewed. Compare `date -u` on both \
             hosts, and synchronize them with NTP. If they agree, renew the certificate."
        }
    })
}

/// Formats a time span in one unit, rounded down.
pub(crate) fn format_span(seconds: u64) -> String {
    match seconds {
        ..120 => format!("{seconds} s"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}

/// Returns the whole seconds from `start` until `end`, or 0 if `end` comes first.
pub(crate) fn seconds_between(start: model::Timestamp, end: model::Timestamp) -> u64 {
    u64::try_from(end.0.saturating_sub(start.0) / 1_000_000_000).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn classifies_the_errors_of_rustls_and_envoy() {
        for (error, expected) in [
            ("received fatal alert: CertificateExpired", Some(DateError::Rejected)),
            ("OPENSSL_internal:SSLV3_ALERT_CERTIFICATE_EXPIRED", Some(DateError::Rejected)),
            ("certificate not valid yet: verification time 1 (UNIX)", Some(DateError::NotYetValid)),
            ("X509_verify_cert: certificate is not yet valid", Some(DateError::NotYetValid)),
            ("certificate expired: verification time 9 (UNIX)", Some(DateError::Expired)),
            ("X509_verify_cert: certificate has expired", Some(DateError::Expired)),
            ("certificate not valid for name \"a\"", None),
            ("received fatal alert: UnknownCA", None),
        ] {
            assert_eq!(DateError::of(error), expected, "{error}");
        }
    }
}
