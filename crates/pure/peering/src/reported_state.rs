//! The state of a peering as a reader sees it (docs/internals/peering-protocol.md, "States").

use model::PeeringState;

use crate::{LinkStatus, Verified};

/// A peer that was heard within this time is active: three heartbeats.
pub const FRESH_MS: u64 = 45_000;

/// What the leader remembers of the streams of one peering, in memory only.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamRecord {
    /// Whether there is a stream now.
    pub connected: bool,
    /// The status of the stream, or of the last one.
    pub link: Option<LinkStatus>,
    /// The last proof of the peer that its imported rows are current, on this stream or an earlier
    /// one.
    pub verified: Option<Verified>,
    /// The one before it: what holds of rows that were read before the last one came.
    pub verified_before: Option<Verified>,
    /// Why the last stream broke; `None` before any, and after one that ended well. A new stream
    /// keeps it until the peer is heard.
    pub broken: Option<String>,
    /// Since when the peer is missed, in milliseconds: when it was last heard before its stream
    /// broke, or when dialing it first failed. `None` while it is there.
    pub missed_since: Option<u64>,
    /// On how many streams the peer was heard.
    pub streams_heard: u64,
}

/// What the first word of a peer on a new stream means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Arrival {
    /// It was not missed.
    Connected,
    /// It is back.
    Back {
        /// For how long it was missed, in milliseconds.
        after: u64,
    },
}

impl StreamRecord {
    /// A stream has started or changed. Says so when the peer is heard on it for the first time.
    pub fn update(&mut self, status: &LinkStatus) -> Option<Arrival> {
        let is_known = |link: &LinkStatus| {
            link.connected_at == status.connected_at && link.last_heard_any.is_some()
        };
        let was_heard = self.connected && self.link.as_ref().is_some_and(is_known);
        let arrival = status.last_heard_any.filter(|_| !was_heard).map(|heard| {
            self.streams_heard += 1;
            let missed = self.missed_since.take();
            missed.map_or(Arrival::Connected, |since| Arrival::Back {
                after: heard.saturating_sub(since),
            })
        });
        self.connected = true;
        if status.last_heard_any.is_some() {
            self.broken = None;
        }
        if status.verified.is_some() && status.verified != self.verified {
            self.verified_before = self.verified;
            self.verified = status.verified;
        }
        self.link = Some(status.clone());
        arrival
    }

    /// The stream has ended: well, or with this error.
    pub fn ended(&mut self, error: Option<String>, now: u64) {
        self.connected = false;
        if error.is_some() {
            let heard = self.link.as_ref().and_then(|link| link.last_heard_any);
            self.missed(heard.unwrap_or(now));
        }
        self.broken = error;
    }

    /// There is no stream, though there should be one.
    pub fn missed(&mut self, since: u64) {
        self.missed_since.get_or_insert(since);
    }
}

/// The state that a read reports, from the stored one and what the leader knows.
///
/// | stream | reported |
/// | --- | --- |
/// | row deleted here or by the peer | as stored |
/// | up, a frame heard within 45 s | ACTIVE |
/// | up, nothing heard for 45 s | FAILING |
/// | up, nothing heard yet | FAILING if the stream before it broke, else as stored |
/// | none, the last one broke | FAILING |
/// | none, but there was one before this server started | FAILING |
/// | none yet, or the last one ended well | as stored |
///
/// `had_stream`: the store knows of a stream, of this leader or an earlier one.
pub fn reported_state(
    stored: PeeringState,
    record: &StreamRecord,
    had_stream: bool,
    now: u64,
) -> PeeringState {
    if !stored.is_live() {
        return stored;
    }
    let fresh = |at: u64| now.saturating_sub(at) <= FRESH_MS;
    let is_missed = record.broken.is_some() || (had_stream && record.link.is_none());
    let failing_or_stored = if is_missed { PeeringState::Failing } else { stored };
    match record.link.as_ref().filter(|_| record.connected) {
        None => failing_or_stored,
        Some(link) => match link.last_heard_any {
            Some(heard) if fresh(heard) => PeeringState::Active,
            None if fresh(link.connected_at) => failing_or_stored,
            _ => PeeringState::Failing,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: PeeringState = PeeringState::Establishing;

    fn stream(connected_at: u64, last_heard_any: Option<u64>) -> StreamRecord {
        let mut record = StreamRecord::default();
        record.update(&LinkStatus { connected_at, last_heard_any, ..LinkStatus::default() });
        record
    }

    #[test]
    fn without_a_stream_the_stored_state_shows() {
        let record = StreamRecord::default();
        assert_eq!(reported_state(STORED, &record, false, 5_000_000), STORED);
        assert_eq!(
            reported_state(PeeringState::Pending, &record, false, 5_000_000),
            PeeringState::Pending
        );
    }

    #[test]
    fn the_first_frame_makes_it_active() {
        assert_eq!(reported_state(STORED, &stream(1_000, None), false, 1_500), STORED);
        assert_eq!(
            reported_state(STORED, &stream(1_000, Some(1_500)), false, 1_500),
            PeeringState::Active
        );
    }

    #[test]
    fn silence_of_three_heartbeats_fails_though_the_stream_is_up() {
        let record = stream(1_000, Some(10_000));
        assert_eq!(reported_state(STORED, &record, false, 55_000), PeeringState::Active);
        assert_eq!(reported_state(STORED, &record, false, 55_001), PeeringState::Failing);
        assert_eq!(
            reported_state(STORED, &stream(1_000, None), false, 46_001),
            PeeringState::Failing
        );
    }

    #[test]
    fn a_broken_stream_fails_at_once_until_the_peer_is_heard_again() {
        let mut record = stream(1_000, Some(2_000));
        record.ended(Some("heartbeat timeout".into()), 2_001);
        assert_eq!(reported_state(STORED, &record, false, 2_001), PeeringState::Failing);
        record.update(&LinkStatus { connected_at: 9_000, ..LinkStatus::default() });
        assert_eq!(reported_state(STORED, &record, false, 9_001), PeeringState::Failing);
        assert_eq!(record.broken.as_deref(), Some("heartbeat timeout"));
        record.update(&LinkStatus {
            connected_at: 9_000,
            last_heard_any: Some(9_002),
            ..LinkStatus::default()
        });
        assert_eq!(reported_state(STORED, &record, false, 9_003), PeeringState::Active);
        assert_eq!(record.broken, None);
    }

    #[test]
    fn a_good_end_shows_the_stored_state() {
        let mut record = stream(1_000, Some(2_000));
        record.ended(None, 2_001);
        assert_eq!(reported_state(STORED, &record, false, 2_001), STORED);
    }

    #[test]
    fn a_deleted_row_shows_as_it_is_stored() {
        let record = stream(1_000, Some(2_000));
        for stored in [PeeringState::Deleting, PeeringState::Terminated] {
            assert_eq!(reported_state(stored, &record, false, 2_001), stored);
        }
    }

    #[test]
    fn after_a_restart_a_peer_that_was_here_before_is_missed() {
        let record = StreamRecord::default();
        for stored in [PeeringState::Pending, PeeringState::Establishing] {
            assert_eq!(reported_state(stored, &record, true, 2_001), PeeringState::Failing);
        }
        assert_eq!(
            reported_state(STORED, &stream(1_000, Some(2_000)), true, 2_001),
            PeeringState::Active
        );
    }

    #[test]
    fn a_peer_arrives_once_on_each_stream_and_is_missed_since_it_was_last_heard() {
        let mut record = StreamRecord::default();
        let at = |connected_at, heard| LinkStatus {
            connected_at,
            last_heard_any: heard,
            ..LinkStatus::default()
        };
        assert_eq!(record.update(&at(1_000, None)), None);
        assert_eq!(record.update(&at(1_000, Some(1_100))), Some(Arrival::Connected));
        assert_eq!(record.update(&at(1_000, Some(5_000))), None);
        record.ended(Some("reset".into()), 95_000);
        record.missed(96_000);
        assert_eq!(record.missed_since, Some(5_000));
        assert_eq!(record.update(&at(100_000, None)), None);
        let back = Arrival::Back { after: 96_000 };
        assert_eq!(record.update(&at(100_000, Some(101_000))), Some(back));
        assert_eq!((record.missed_since, record.streams_heard), (None, 2));
    }
}
