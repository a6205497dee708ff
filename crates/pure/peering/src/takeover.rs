//! Decides which cluster gets a peering's stream if several clusters have the peering's secret, for
//! example after a snapshot is restored into a second cluster.
//!
//! Times are in milliseconds on the leader's monotonic clock.

use std::collections::VecDeque;

use model::peering::{DialerCluster, Finding};

use crate::reported_state::ACTIVE_WINDOW_MS;

/// Start of the message that rejects a second cluster.
pub(crate) const HELD_ERROR: &str = "another cluster holds this peering";
/// Time that a new leader gives the previous dialer to return. It covers the maximum backoff.
const ELECTION_GRACE_MS: u64 = 75_000;
/// Time for which a rejected cluster is reported. It spans several of that cluster's attempts,
/// which are 8 s apart.
const REJECTION_WINDOW_MS: u64 = 60_000;
/// Number of replaced streams within [`REPLACEMENT_WINDOW_MS`] that indicates a second dialer.
const MIN_REPLACEMENTS: usize = 3;
const REPLACEMENT_WINDOW_MS: u64 = 300_000;

/// The acceptor's knowledge of the cluster that has the stream, or had it last.
#[derive(Clone, Copy, Debug)]
pub struct Holder<'a> {
    pub cluster: Option<&'a DialerCluster>,
    pub is_connected: bool,
    /// Time of the last contact with this leader.
    pub last_contact: Option<u64>,
    /// Time since which this leader has observed the peering.
    pub observed_since: u64,
}

/// Recent attempts to take over one peering's stream.
#[derive(Debug, Default)]
pub struct Takeovers {
    last_admission: Option<u64>,
    /// The cluster that was last admitted. It is used if no holder is stored, as during a rolling
    /// upgrade, when the holder cannot be written.
    last_cluster: Option<DialerCluster>,
    last_rejection: Option<(u64, String)>,
    replacements: VecDeque<u64>,
}

impl Takeovers {
    /// Admits a dialer that has presented a valid secret.
    ///
    /// A dialer that does not identify its cluster is always admitted, because it may be an older
    /// server of the holder, or Consul after a rollback. It then replaces the holder, so that the
    /// next cutover need not wait for the former cluster.
    ///
    /// # Errors
    /// Fails with the message for the dialer if another cluster was in contact recently.
    pub fn admit(
        &mut self,
        holder: Holder<'_>,
        dialer: Option<&DialerCluster>,
        now: u64,
    ) -> Result<(), String> {
        let held_until = match holder.last_contact.max(self.last_admission) {
            Some(at) if at >= holder.observed_since => at.saturating_add(ACTIVE_WINDOW_MS),
            _ => holder.observed_since.saturating_add(ELECTION_GRACE_MS),
        };
        let current = holder.cluster.or(self.last_cluster.as_ref());
        if let Some(dialer) = dialer
            && current.map_or(holder.is_connected, |current| current.id != dialer.id)
            && now < held_until
        {
            let current = current.map_or_else(|| "the connected peer".into(), ToString::to_string);
            let reason = format!(
                "{dialer} has the secret of {current}, and takes over once that cluster has been \
                 away for 45 s"
            );
            let message = format!("{HELD_ERROR}: {reason}; to take over now, use a new token");
            self.last_rejection = Some((now, reason));
            return Err(message);
        }
        if now >= held_until {
            self.last_rejection = None;
        } else if holder.is_connected {
            self.replacements.push_front(now);
            self.replacements.truncate(MIN_REPLACEMENTS);
        }
        self.last_admission = Some(now);
        self.last_cluster = dialer.cloned();
        Ok(())
    }

    /// Returns the evidence that several clusters dial the peering.
    pub fn finding(&self, now: u64) -> Option<Finding> {
        if let Some((at, reason)) = &self.last_rejection
            && now.saturating_sub(*at) < REJECTION_WINDOW_MS
        {
            return Some(Finding::CompetingDialers { reason: reason.clone() });
        }
        let oldest = self.replacements.get(MIN_REPLACEMENTS - 1)?;
        (now.saturating_sub(*oldest) < REPLACEMENT_WINDOW_MS).then(|| Finding::CompetingDialers {
            reason: format!(
                "an open stream was replaced {MIN_REPLACEMENTS} times within 5 minutes, so \
                 imports may alternate between two clusters"
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(id: &str, host: u8) -> DialerCluster {
        DialerCluster::parse(id, &format!("192.0.2.{host}")).unwrap()
    }

    #[test]
    fn another_cluster_takes_over_only_after_the_holder_is_away() {
        let original = cluster("a", 1);
        let copy = cluster("b", 2);
        for (last_contact, free_at) in [(Some(2_000), 47_000), (None, 76_000)] {
            let holder = Holder {
                cluster: Some(&original),
                is_connected: false,
                last_contact,
                observed_since: 1_000,
            };
            let mut takeovers = Takeovers::default();
            let error = takeovers.admit(holder, Some(&copy), free_at - 1).unwrap_err();
            assert!(error.contains("192.0.2.1") && error.contains("192.0.2.2"), "{error}");
            assert!(takeovers.finding(free_at).is_some());
            assert_eq!(takeovers.finding(free_at + REJECTION_WINDOW_MS), None);
            assert_eq!(takeovers.admit(holder, Some(&copy), free_at), Ok(()));
            assert_eq!(takeovers.finding(free_at), None);
            for next_leader in [Some(&cluster("a", 3)), None] {
                assert_eq!(Takeovers::default().admit(holder, next_leader, 2_001), Ok(()));
            }
        }
    }

    #[test]
    fn repeated_replacement_is_reported_without_an_identity() {
        for is_connected in [false, true] {
            let holder =
                Holder { cluster: None, is_connected, last_contact: Some(0), observed_since: 0 };
            let mut takeovers = Takeovers::default();
            for now in 1..=3 {
                assert_eq!(takeovers.finding(now), None);
                takeovers.admit(holder, None, now).unwrap();
            }
            assert_eq!(takeovers.finding(3).is_some(), is_connected);
            assert_eq!(takeovers.finding(1 + REPLACEMENT_WINDOW_MS), None);
        }
    }

    #[test]
    fn holder_that_is_not_stored_is_protected() {
        let away =
            Holder { cluster: None, is_connected: false, last_contact: Some(0), observed_since: 0 };
        let mut takeovers = Takeovers::default();
        let copy = cluster("b", 2);
        assert!(takeovers.admit(Holder { is_connected: true, ..away }, Some(&copy), 1).is_err());
        assert_eq!(takeovers.admit(away, Some(&cluster("a", 1)), 2), Ok(()));
        assert!(takeovers.admit(away, Some(&copy), 3).is_err());
        assert_eq!(takeovers.admit(away, None, 4), Ok(()), "a rollback");
        assert_eq!(takeovers.admit(away, Some(&copy), 5), Ok(()), "the next cutover");
    }

    proptest::proptest! {
        #[test]
        fn identity_carries_no_free_text(id in "[0-9a-f]{0,18}.?", address in "(::1|10.0.0.1).?") {
            if let Some(cluster) = DialerCluster::parse(&id, &address) {
                let mut text = cluster.id.chars().chain(cluster.address.chars());
                assert!(text.all(|c| c.is_ascii_hexdigit() || ".:".contains(c)));
            }
        }
    }
}
