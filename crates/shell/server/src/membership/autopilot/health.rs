//! Judges the health of a server from the leader's observations.

use std::time::Duration;

use model::{AutopilotConfig, member::MemberStatus};
use syntax::duration::GoDuration;

/// The leader's knowledge of one server.
#[derive(Clone, Copy, Debug)]
pub(super) struct Observation<'a> {
    /// `None` if gossip does not know the server.
    pub(super) status: Option<MemberStatus>,
    /// Age of the server's applied state, so that a server that receives entries without applying
    /// them is unhealthy. `None` if the server has not responded in this term.
    pub(super) last_contact: Option<Duration>,
    pub(super) has_current_term: bool,
    /// Number of entries that the server lacks, not counting those that are just being sent.
    pub(super) trailing_logs: u64,
    pub(super) is_superseded: bool,
    pub(super) has_lost_entries: bool,
    pub(super) is_quarantined: bool,
    /// Cause of the current replication failure.
    pub(super) error: Option<&'a str>,
}

/// Returns the reason why a server is unhealthy, or `None` if it is healthy.
pub(super) fn problem(seen: Observation<'_>, config: &AutopilotConfig) -> Option<String> {
    if seen.is_superseded {
        return Some("its node has returned without its data, as a new server".into());
    }
    match seen.status {
        Some(MemberStatus::Alive) => {}
        Some(MemberStatus::Failed) => return Some("it does not respond to gossip".into()),
        Some(MemberStatus::Leaving | MemberStatus::Left) => {
            return Some("it has left the gossip pool".into());
        }
        None => return Some("it is not a member of the gossip pool".into()),
    }
    if let Some(error) = seen.error {
        return Some(format!("replication to it fails: {error}"));
    }
    if seen.is_quarantined {
        return Some("its state differs from the other servers, and is being repaired".into());
    }
    if seen.has_lost_entries {
        return Some("it has lost log entries, which are being replicated again".into());
    }
    let threshold = config.last_contact_threshold;
    match seen.last_contact {
        None => return Some("it has not responded to this leader".into()),
        Some(age) if GoDuration::from_std(age) > threshold => {
            return Some(format!("its state is older than LastContactThreshold ({threshold})"));
        }
        Some(_) => {}
    }
    if !seen.has_current_term {
        return Some("its log has no entry of the current term".into());
    }
    let (trailing, limit) = (seen.trailing_logs, config.max_trailing_logs);
    (trailing > limit)
        .then(|| format!("its log trails by {trailing} entries; MaxTrailingLogs is {limit}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Covers cluster/C-10.
    #[test]
    fn names_the_reason_for_each_kind_of_unhealthy_server() {
        let good = Observation {
            status: Some(MemberStatus::Alive),
            last_contact: Some(Duration::from_millis(200)),
            has_current_term: true,
            trailing_logs: 250,
            is_superseded: false,
            has_lost_entries: false,
            is_quarantined: false,
            error: None,
        };
        let config = AutopilotConfig::default();
        assert_eq!(problem(good, &config), None);
        for (seen, reason) in [
            (Observation { status: None, ..good }, "not a member"),
            (Observation { status: Some(MemberStatus::Failed), ..good }, "respond to gossip"),
            (Observation { status: Some(MemberStatus::Left), ..good }, "has left"),
            (Observation { error: Some("disk full"), ..good }, "fails: disk full"),
            (Observation { last_contact: None, ..good }, "has not responded"),
            (Observation { last_contact: Some(Duration::from_millis(201)), ..good }, "(200ms)"),
            (Observation { has_current_term: false, ..good }, "current term"),
            (Observation { trailing_logs: 251, ..good }, "trails by 251"),
            (Observation { is_superseded: true, ..good }, "without its data"),
            (Observation { has_lost_entries: true, ..good }, "lost log entries"),
            (Observation { is_quarantined: true, ..good }, "state differs"),
        ] {
            assert!(problem(seen, &config).unwrap().contains(reason), "{seen:?}");
        }
    }
}
