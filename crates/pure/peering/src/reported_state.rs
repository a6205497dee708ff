//! Derives the peering state reported by the API (docs/internals/peering-protocol.md, "States").

use model::PeeringState;
use serde::{Deserialize, Serialize};

use crate::{LinkStatus, VerifiedProof};

/// Maximum time since a peer's last frame for the peering to count as active, in milliseconds.
/// Equals three heartbeat intervals.
pub const ACTIVE_WINDOW_MS: u64 = 45_000;

/// Time for which a peering stays active without a stream after a deliberate restart, in
/// milliseconds. It exceeds the dialer's longest delay after a restart.
const RESTART_GRACE_MS: u64 = 10_000;

/// The leader's in-memory record of one peering's streams.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamRecord {
    /// `true` if a stream is open.
    pub connected: bool,
    /// Status of the current stream, or of the most recent one if disconnected.
    pub link: Option<LinkStatus>,
    /// The latest freshness proof, which confirmed that the imported rows were current. It may come
    /// from an earlier stream.
    pub verified: Option<VerifiedProof>,
    /// The freshness proof before `verified`. It applies to rows that were read before the latest
    /// proof arrived.
    pub previous_verified: Option<VerifiedProof>,
    /// Error that ended the last stream, or `None` if no stream has ended or the last one ended
    /// cleanly. The error is kept until the peer sends its first frame on a new stream.
    pub last_error: Option<String>,
    /// Start time of the current outage, in milliseconds, or `None` while connected. This is the
    /// time of the last frame before the stream broke, or of the first failed dial.
    pub down_since: Option<u64>,
    /// Number of streams on which the peer has sent a frame.
    pub established_streams: u64,
    /// Time of a deliberate restart, until the peer sends its first frame on a new stream.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<u64>,
}

/// Event emitted when the peer's first frame arrives on a new stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectEvent {
    /// The peer connected with no preceding outage.
    Connected,
    /// The peer reconnected after an outage.
    Reconnected {
        /// Duration of the outage, in milliseconds.
        downtime_ms: u64,
    },
}

impl StreamRecord {
    /// Records the status of a new or changed stream. Returns an event on the peer's first frame.
    pub fn update(&mut self, status: &LinkStatus) -> Option<ConnectEvent> {
        let is_same_active_stream = |link: &LinkStatus| {
            link.connected_at == status.connected_at && link.last_frame.is_some()
        };
        let was_established =
            self.connected && self.link.as_ref().is_some_and(is_same_active_stream);
        let event = status.last_frame.filter(|_| !was_established).map(|last_frame| {
            self.established_streams += 1;
            let down_since = self.down_since.take();
            down_since.map_or(ConnectEvent::Connected, |since| ConnectEvent::Reconnected {
                downtime_ms: last_frame.saturating_sub(since),
            })
        });
        self.connected = true;
        if status.last_frame.is_some() {
            self.last_error = None;
            self.restarted_at = None;
        }
        if status.verified.is_some() && status.verified != self.verified {
            self.previous_verified = self.verified;
            self.verified = status.verified;
        }
        self.link = Some(status.clone());
        event
    }

    /// Records the end of the stream; `error` is `None` for a clean end.
    pub fn on_stream_end(&mut self, error: Option<String>, now: u64) {
        self.connected = false;
        if error.is_some() {
            let last_frame = self.link.as_ref().and_then(|link| link.last_frame);
            self.mark_down(last_frame.unwrap_or(now));
        }
        self.last_error = error;
    }

    /// Records that either side ended the stream on purpose, and that a new one should follow.
    pub fn on_restart(&mut self, now: u64) {
        self.connected = false;
        if self.link.as_ref().is_some_and(|link| link.last_frame.is_some()) {
            self.restarted_at = Some(now);
        }
    }

    /// Records the start of an outage, unless one is already recorded.
    pub fn mark_down(&mut self, since: u64) {
        self.down_since.get_or_insert(since);
    }
}

/// Returns the state to report, given the stored state and the leader's stream record.
///
/// | stream | reported |
/// | --- | --- |
/// | peering deleted locally or by the peer | as stored |
/// | open, frame received within 45 s | ACTIVE |
/// | open, no frame for 45 s | FAILING |
/// | open, no frame yet | FAILING if the previous stream broke, else as stored |
/// | none, the last one broke | FAILING |
/// | no frame since a deliberate restart | ACTIVE for 10 s or until a dial fails, then FAILING |
/// | no frame under this leader, but a stream existed before its election | FAILING |
/// | none yet, or the last one ended cleanly | as stored |
///
/// `had_stream` is `true` if the store records a stream under this or an earlier leader.
pub fn reported_state(
    stored: PeeringState,
    record: &StreamRecord,
    had_stream: bool,
    now: u64,
) -> PeeringState {
    if !stored.is_live() {
        return stored;
    }
    let is_recent = |timestamp: u64| now.saturating_sub(timestamp) <= ACTIVE_WINDOW_MS;
    let is_down = record.last_error.is_some() || (had_stream && record.established_streams == 0);
    let is_in_grace =
        |at: u64| record.down_since.is_none() && now.saturating_sub(at) <= RESTART_GRACE_MS;
    let without_frames = match record.restarted_at {
        Some(at) if !is_down && is_in_grace(at) => PeeringState::Active,
        None if !is_down => stored,
        _ => PeeringState::Failing,
    };
    match record.link.as_ref().filter(|_| record.connected) {
        None => without_frames,
        Some(link) => match link.last_frame {
            Some(last_frame) if is_recent(last_frame) => PeeringState::Active,
            None if is_recent(link.connected_at) => without_frames,
            _ => PeeringState::Failing,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED_STATE: PeeringState = PeeringState::Establishing;

    fn record_with_stream(connected_at: u64, last_frame: Option<u64>) -> StreamRecord {
        let mut record = StreamRecord::default();
        record.update(&LinkStatus { connected_at, last_frame, ..LinkStatus::default() });
        record
    }

    #[test]
    fn reports_stored_state_without_stream() {
        let record = StreamRecord::default();
        assert_eq!(reported_state(STORED_STATE, &record, false, 5_000_000), STORED_STATE);
        assert_eq!(
            reported_state(PeeringState::Pending, &record, false, 5_000_000),
            PeeringState::Pending
        );
    }

    #[test]
    fn first_frame_makes_peering_active() {
        assert_eq!(
            reported_state(STORED_STATE, &record_with_stream(1_000, None), false, 1_500),
            STORED_STATE
        );
        assert_eq!(
            reported_state(STORED_STATE, &record_with_stream(1_000, Some(1_500)), false, 1_500),
            PeeringState::Active
        );
    }

    #[test]
    fn open_stream_is_failing_after_three_missed_heartbeats() {
        let record = record_with_stream(1_000, Some(10_000));
        assert_eq!(reported_state(STORED_STATE, &record, false, 55_000), PeeringState::Active);
        assert_eq!(reported_state(STORED_STATE, &record, false, 55_001), PeeringState::Failing);
        assert_eq!(
            reported_state(STORED_STATE, &record_with_stream(1_000, None), false, 46_001),
            PeeringState::Failing
        );
    }

    #[test]
    fn broken_stream_is_failing_until_next_frame() {
        let mut record = record_with_stream(1_000, Some(2_000));
        record.on_stream_end(Some("heartbeat timeout".into()), 2_001);
        assert_eq!(reported_state(STORED_STATE, &record, false, 2_001), PeeringState::Failing);
        record.update(&LinkStatus { connected_at: 9_000, ..LinkStatus::default() });
        assert_eq!(reported_state(STORED_STATE, &record, false, 9_001), PeeringState::Failing);
        assert_eq!(record.last_error.as_deref(), Some("heartbeat timeout"));
        record.update(&LinkStatus {
            connected_at: 9_000,
            last_frame: Some(9_002),
            ..LinkStatus::default()
        });
        assert_eq!(reported_state(STORED_STATE, &record, false, 9_003), PeeringState::Active);
        assert_eq!(record.last_error, None);
    }

    #[test]
    fn restart_is_a_failure_only_if_no_stream_follows() {
        let mut record = record_with_stream(1_000, Some(2_000));
        record.on_restart(3_000);
        let state = |record: &StreamRecord, now| reported_state(STORED_STATE, record, true, now);
        assert_eq!(state(&record, 13_000), PeeringState::Active);
        assert_eq!(state(&record, 13_001), PeeringState::Failing);
        let mut unreachable = record.clone();
        unreachable.mark_down(3_100);
        assert_eq!(state(&unreachable, 3_100), PeeringState::Failing);
        let next =
            LinkStatus { connected_at: 3_100, last_frame: Some(3_200), ..LinkStatus::default() };
        assert_eq!(record.update(&next), Some(ConnectEvent::Connected));
        assert_eq!((record.restarted_at, record.last_error), (None, None));
    }

    #[test]
    fn reports_stored_state_after_clean_end() {
        let mut record = record_with_stream(1_000, Some(2_000));
        record.on_stream_end(None, 2_001);
        assert_eq!(reported_state(STORED_STATE, &record, false, 2_001), STORED_STATE);
    }

    #[test]
    fn reports_stored_state_for_deleted_peering() {
        let record = record_with_stream(1_000, Some(2_000));
        for stored in [PeeringState::Deleting, PeeringState::Terminated] {
            assert_eq!(reported_state(stored, &record, false, 2_001), stored);
        }
    }

    #[test]
    fn previously_connected_peer_is_failing_after_restart() {
        let record = StreamRecord::default();
        for stored in [PeeringState::Pending, PeeringState::Establishing] {
            assert_eq!(reported_state(stored, &record, true, 2_001), PeeringState::Failing);
        }
        assert_eq!(
            reported_state(STORED_STATE, &record_with_stream(1_000, Some(2_000)), true, 2_001),
            PeeringState::Active
        );
    }

    #[test]
    fn previously_connected_peer_is_failing_until_first_frame_under_new_leader() {
        let mut record = record_with_stream(1_000, None);
        let state = |record: &_| reported_state(PeeringState::Pending, record, true, 2_001);
        assert_eq!(state(&record), PeeringState::Failing);
        record.on_stream_end(None, 2_000);
        assert_eq!(state(&record), PeeringState::Failing);
    }

    #[test]
    fn reports_one_event_per_stream_with_outage_duration() {
        let mut record = StreamRecord::default();
        let link_status = |connected_at, last_frame| LinkStatus {
            connected_at,
            last_frame,
            ..LinkStatus::default()
        };
        assert_eq!(record.update(&link_status(1_000, None)), None);
        assert_eq!(record.update(&link_status(1_000, Some(1_100))), Some(ConnectEvent::Connected));
        assert_eq!(record.update(&link_status(1_000, Some(5_000))), None);
        record.on_stream_end(Some("reset".into()), 95_000);
        record.mark_down(96_000);
        assert_eq!(record.down_since, Some(5_000));
        assert_eq!(record.update(&link_status(100_000, None)), None);
        let reconnected = ConnectEvent::Reconnected { downtime_ms: 96_000 };
        assert_eq!(record.update(&link_status(100_000, Some(101_000))), Some(reconnected));
        assert_eq!((record.down_since, record.established_streams), (None, 2));
    }
}
