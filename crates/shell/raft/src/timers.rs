//! Raft's timers, scaled by `performance.raft_multiplier`.
//!
//! A follower rejects votes for one lease after each message from the leader, and starts an
//! election one random election timeout later. That is 650 to 800 ms at multiplier 1.

use std::time::Duration;

use openraft::{Config, SnapshotPolicy};

/// Interval between heartbeats. It is not scaled, because the last contact of an idle follower must
/// stay below autopilot's default threshold of 200 ms.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(80);

const MIN_ELECTION_TIMEOUT_MS: u64 = 250;
/// Also the length of the lease.
const MAX_ELECTION_TIMEOUT_MS: u64 = 400;
const HEARTBEAT_TIMEOUT_MS: u64 = 240;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timers {
    multiplier: u64,
}

impl Timers {
    pub(crate) fn new(multiplier: u32) -> Self {
        Self { multiplier: multiplier.clamp(1, 10).into() }
    }

    /// Returns the time for which a follower rejects votes after hearing from the leader.
    pub(crate) const fn lease(self) -> Duration {
        Duration::from_millis(MAX_ELECTION_TIMEOUT_MS * self.multiplier)
    }

    /// Returns the silence after which every follower has started an election.
    pub(crate) fn leader_timeout(self) -> Duration {
        self.lease() * 2
    }

    /// Returns the time in which other servers elect a leader and reach one that has just started.
    pub(crate) fn listening_period(self) -> Duration {
        Duration::from_secs(2) + self.leader_timeout()
    }

    /// Returns the length of the alternating periods in which a leader without a quorum sends
    /// heartbeats and stays silent. The silence lets the followers that it still reaches vote.
    pub(crate) fn quorum_loss_probe_interval(self) -> Duration {
        self.lease() * 5 / 2
    }

    /// Returns the time allowed for the response to a heartbeat. It is shorter than the lease,
    /// because the next heartbeat to that server is sent only after this one has ended.
    pub(crate) const fn heartbeat_timeout(self) -> Duration {
        Duration::from_millis(HEARTBEAT_TIMEOUT_MS * self.multiplier)
    }

    /// Returns the time allowed for another server to make entries durable.
    pub(crate) fn append_timeout(self) -> Duration {
        Duration::from_secs(3) + self.leader_timeout()
    }

    /// Returns the time allowed for a commit or a leadership transfer.
    pub(crate) fn commit_timeout(self) -> Duration {
        Duration::from_secs(5) + self.leader_timeout()
    }

    pub(crate) fn to_config(self) -> Config {
        Config {
            cluster_name: "consul".into(),
            election_timeout_min: MIN_ELECTION_TIMEOUT_MS * self.multiplier,
            election_timeout_max: MAX_ELECTION_TIMEOUT_MS * self.multiplier,
            // openraft counts a heartbeat as failed after its heartbeat interval. The `supervisor`
            // module therefore triggers heartbeats, and this value is only the timeout.
            heartbeat_interval: HEARTBEAT_TIMEOUT_MS * self.multiplier,
            enable_heartbeat: false,
            // openraft's probing goes silent as soon as the lease expires, which turns every short
            // stall into an election. The supervisor probes instead, and begins by sending.
            quorum_loss_probe_interval: None,
            // The supervisor enables elections once there are other servers.
            enable_elect: false,
            enable_pre_vote: Some(true),
            // Let a follower's log shrink, because it may return with an older image of its disk.
            allow_log_reversion: Some(true),
            // Start a new term at every startup. Applying its first entry proves that all earlier
            // entries are applied.
            enable_leader_restore: Some(false),
            // The log reader also limits a batch in bytes.
            max_payload_entries: 4_096,
            backoff: Some("25ms 50ms 100ms ...400ms".into()),
            // Disable openraft's automatic snapshots and purges. The `compaction` module triggers
            // both based on the log's size.
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            ..Config::default()
        }
    }
}
