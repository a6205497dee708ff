//! A leaf certificate, its key and its renewal schedule.

use model::{Secret, Timestamp};
use server::SignedLeaf;

/// Time window over which renewals are spread after a root rotation, in nanoseconds. The window is
/// short because the old root is eventually pruned.
const ROTATION_SPREAD_NANOS: i64 = 30_000_000_000;

/// A service's leaf certificate and private key.
#[derive(Debug)]
pub struct Leaf {
    /// The leaf certificate and any intermediates, PEM-encoded.
    pub chain_pem: String,
    /// Private key, as SEC 1 PEM.
    pub private_key: Secret<String>,
    /// The SPIFFE URI of the service.
    pub uri: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    /// Start of validity.
    pub not_before: Timestamp,
    /// End of validity.
    pub not_after: Timestamp,
    /// Blocking-query index, which increases with each certificate of a service.
    pub index: u64,
    pub root_id: String,
    /// Random value from 0 to 1 that staggers renewals, so that agents do not all call the leader
    /// at once.
    jitter: f64,
}

impl Leaf {
    /// Wraps a signed certificate. `previous_index` is the index of the certificate that it
    /// replaces.
    pub fn new(
        signed: SignedLeaf,
        private_key: Secret<String>,
        previous_index: u64,
        jitter: f64,
    ) -> Self {
        Self {
            chain_pem: signed.chain_pem,
            private_key,
            uri: signed.uri,
            serial_hex: signed.serial_hex,
            not_before: signed.not_before,
            not_after: signed.not_after,
            index: signed.index.max(previous_index.saturating_add(1)),
            root_id: signed.root_id,
            jitter,
        }
    }

    /// Returns the time at which to renew the certificate, normally at 60 to 90 % of its lifetime.
    /// If `root`, the ID of the active root, is not the issuer, the renewal is due 3 to 30
    /// seconds after `root_seen_at`. Returns `now` if the certificate is not yet valid, which
    /// happens when the clock is set back.
    pub fn renew_at(&self, root: &str, root_seen_at: Timestamp, now: Timestamp) -> Timestamp {
        if now < self.not_before {
            return now;
        }
        let lifetime = self.not_after.0.saturating_sub(self.not_before.0);
        let by_age =
            self.not_before.0.saturating_add(scale_nanos(lifetime, 0.6 + 0.3 * self.jitter));
        // Without cross-signing, other proxies and peers must have the new root first.
        let delay = scale_nanos(ROTATION_SPREAD_NANOS, 0.1 + 0.9 * self.jitter);
        let by_root = root_seen_at.0.saturating_add(delay);
        Timestamp(if self.root_id == root { by_age } else { by_age.min(by_root) })
    }
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_precision_loss,
    reason = "second precision is sufficient"
)]
fn scale_nanos(nanos: i64, factor: f64) -> i64 {
    (nanos as f64 * factor) as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    const NANOS_PER_HOUR: i64 = 3_600_000_000_000;

    fn leaf(jitter: f64) -> Leaf {
        let signed = SignedLeaf {
            chain_pem: String::new(),
            uri: String::new(),
            root_id: "old".to_owned(),
            serial_hex: String::new(),
            not_before: Timestamp(0),
            not_after: Timestamp(100 * NANOS_PER_HOUR),
            index: 7,
        };
        Leaf::new(signed, Secret::default(), 7, jitter)
    }

    #[test]
    fn renews_before_expiry_and_after_root_rotation() {
        let root_seen_at = Timestamp(10 * NANOS_PER_HOUR);
        let hours = |jitter, root| {
            (leaf(jitter).renew_at(root, root_seen_at, root_seen_at).0 + NANOS_PER_HOUR / 2)
                / NANOS_PER_HOUR
        };
        assert_eq!((hours(0.0, "old"), hours(1.0, "old")), (60, 90));
        assert_eq!((hours(0.0, "new"), hours(1.0, "new")), (10, 10));
        let delay =
            |jitter| leaf(jitter).renew_at("new", root_seen_at, root_seen_at).0 - root_seen_at.0;
        assert_eq!((delay(0.0), delay(1.0)), (3_000_000_000, ROTATION_SPREAD_NANOS));
        assert_eq!(
            leaf(0.0).renew_at("new", Timestamp(99 * NANOS_PER_HOUR), root_seen_at).0
                / NANOS_PER_HOUR,
            60
        );
    }

    #[test]
    fn renews_not_yet_valid_certificate_immediately() {
        let root_seen_at = Timestamp(10 * NANOS_PER_HOUR);
        let now = Timestamp(-NANOS_PER_HOUR);
        assert_eq!(leaf(0.0).renew_at("old", root_seen_at, now), now);
    }

    #[test]
    fn index_increases_on_renewal() {
        assert_eq!(leaf(0.0).index, 8);
    }
}
