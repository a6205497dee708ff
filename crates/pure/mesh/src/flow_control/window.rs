//! The limit on the data that one end of a connection has in flight.

use std::{collections::VecDeque, time::Duration};

const INITIAL_WINDOW: u64 = 128 << 10;
pub(super) const MIN_WINDOW: u64 = 12 << 10;
const MAX_WINDOW: u64 = 32 << 20;
/// Maximum size of a backlog that skips the queue of streams, in bytes. A TLS handshake fits.
const SMALL_BYTES: u64 = 4 << 10;
/// Queueing delay that is allowed on any link. It covers the scheduling delays of both ends.
pub(super) const QUEUE_DELAY: Duration = Duration::from_millis(30);
/// Minimum number of round trips between pauses, each of which idles the link for one.
const MIN_PAUSE_ROUNDS: u32 = 32;
/// Time for which a longer round trip must last before it counts as that of the path. Connections
/// that share a link would otherwise take each other's queue for the path, and outbid each other.
const PATH_PERIOD: Duration = Duration::from_secs(20);
/// Maximum number of unacknowledged pings that are tracked.
const MAX_PROBES: usize = 128;

/// A ping that awaits its acknowledgement.
#[derive(Clone, Copy, Debug)]
struct Probe {
    id: u64,
    sent_at: Duration,
    /// Number of bytes written before the ping.
    position: u64,
    /// The unacknowledged part of those bytes, all of which arrives during the ping's round trip.
    in_flight: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No queue has been seen yet, so the window grows faster.
    Starting,
    Steady,
    /// Bulk data waits for the acknowledgement of this ping.
    Paused(u64),
}

/// A window of the measured rate times an allowed round trip.
///
/// Other traffic, or a new route, can lengthen the round trip for good. A smaller window would
/// then only starve this connection, so it pauses now and then to measure the path alone.
#[derive(Debug)]
pub struct SendWindow {
    size: u64,
    phase: Phase,
    /// Number of bytes that were admitted, and are not written yet.
    admitted: u64,
    written: u64,
    /// The value of `written` at the last ping.
    probed: u64,
    acknowledged: u64,
    probes: VecDeque<Probe>,
    next_id: u64,
    round_trip: Duration,
    min_round_trip: Duration,
    /// The shortest round trip in the previous [`PATH_PERIOD`] and in this one.
    path_round_trips: [Duration; 2],
    period_end: Duration,
    /// The largest size that a ping has justified, in the previous round trip and in this one.
    targets: [u64; 2],
    /// The ping that ends this round trip.
    round_end: u64,
    rounds_since_pause: u32,
}

impl Default for SendWindow {
    fn default() -> Self {
        Self {
            size: INITIAL_WINDOW,
            phase: Phase::Starting,
            admitted: 0,
            written: 0,
            probed: 0,
            acknowledged: 0,
            probes: VecDeque::new(),
            next_id: 0,
            round_trip: Duration::ZERO,
            min_round_trip: Duration::MAX,
            path_round_trips: [Duration::MAX; 2],
            period_end: PATH_PERIOD,
            targets: [0; 2],
            round_end: 0,
            rounds_since_pause: 0,
        }
    }
}

impl SendWindow {
    const fn in_flight(&self) -> u64 {
        self.admitted + self.written - self.acknowledged
    }

    /// Returns the number of bytes in one turn of a stream, and between two pings.
    fn quantum(&self) -> u64 {
        (self.size / 8).max(SMALL_BYTES)
    }

    /// Returns `true` if the first stream in the queue may send.
    pub const fn is_open(&self) -> bool {
        self.in_flight() < self.size && !matches!(self.phase, Phase::Paused(_))
    }

    /// Returns the number of bytes of its `backlog` that a stream may send now, and counts them
    /// until [`Self::release`]. `is_first` is `true` if no other stream has waited longer.
    pub fn admit(&mut self, backlog: usize, is_first: bool) -> usize {
        let backlog = backlog as u64;
        let skips = backlog <= SMALL_BYTES && self.in_flight() < 2 * self.size;
        let may_send = skips || (is_first && self.is_open());
        let length = if may_send { backlog.min(self.quantum()) } else { 0 };
        self.admitted += length;
        length as usize
    }

    /// Stops counting admitted bytes, which have been written or discarded.
    pub const fn release(&mut self, length: usize) {
        self.admitted = self.admitted.saturating_sub(length as u64);
    }

    pub const fn record_written(&mut self, length: usize) {
        self.written += length as u64;
    }

    pub fn needs_ping(&self) -> bool {
        self.written - self.probed >= self.quantum()
    }

    /// Returns the payload for a ping that follows the bytes written so far.
    pub fn start_ping(&mut self, now: Duration) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.probed = self.written;
        self.probes.truncate(MAX_PROBES - 1);
        let in_flight = self.written - self.acknowledged;
        self.probes.push_back(Probe { id, sent_at: now, position: self.written, in_flight });
        id
    }

    /// Handles an acknowledgement, which also covers all earlier pings. Returns `false` if `id`
    /// did not come from [`Self::start_ping`].
    pub fn acknowledge(&mut self, id: u64, now: Duration) -> bool {
        if let Some(index) = self.probes.iter().position(|it| it.id == id) {
            let probe = self.probes[index];
            self.probes.drain(..=index);
            self.acknowledged = probe.position;
            self.round_trip = now.saturating_sub(probe.sent_at);
            self.min_round_trip = self.min_round_trip.min(self.round_trip);
            if now >= self.period_end {
                self.period_end = now + PATH_PERIOD.max(self.round_trip * MIN_PAUSE_ROUNDS);
                self.path_round_trips = [self.path_round_trips[1], Duration::MAX];
            }
            self.path_round_trips[1] = self.path_round_trips[1].min(self.round_trip);
            self.advance_phase(id);
            self.resize(probe);
        }
        id < self.next_id
    }

    fn advance_phase(&mut self, id: u64) {
        let is_delayed = self.round_trip > self.min_round_trip * 5 / 4 + QUEUE_DELAY / 2;
        match self.phase {
            Phase::Starting if is_delayed => self.phase = Phase::Steady,
            Phase::Steady if is_delayed && self.rounds_since_pause >= MIN_PAUSE_ROUNDS => {
                self.rounds_since_pause = 0;
                self.phase = self.probes.back().map_or(Phase::Steady, |it| Phase::Paused(it.id));
            }
            Phase::Paused(last) if id >= last => self.phase = Phase::Steady,
            _ => {}
        }
    }

    fn resize(&mut self, probe: Probe) {
        let path = self.path_round_trips[0].min(self.path_round_trips[1]);
        // TCP needs a second round trip to replace a lost packet.
        let allowed = (self.min_round_trip * 2).max(path + QUEUE_DELAY);
        // The limit on growth is for traffic shapers, which pass a first burst at any rate.
        let gain = if self.phase == Phase::Starting {
            4.0
        } else {
            allowed.div_duration_f64(self.round_trip).min(2.0)
        };
        let mut target = (probe.in_flight as f64 * gain) as u64;
        // A sender with little data says nothing about the link's rate.
        if self.round_trip <= allowed && probe.in_flight < self.size / 2 {
            target = target.max(self.size);
        }
        if probe.id >= self.round_end {
            self.round_end = self.next_id;
            self.rounds_since_pause = self.rounds_since_pause.saturating_add(1);
            self.targets = [self.targets[1], 0];
        }
        self.targets[1] = self.targets[1].max(target);
        self.size = self.targets[0].max(self.targets[1]).clamp(MIN_WINDOW, MAX_WINDOW);
    }

    /// Returns the last round trip, or the age of an unacknowledged ping if that is longer.
    pub fn round_trip(&self, now: Duration) -> Duration {
        let age = self.probes.front().map(|it| now.saturating_sub(it.sent_at));
        self.round_trip.max(age.unwrap_or_default())
    }

    pub const fn last_round_trip(&self) -> Duration {
        self.round_trip
    }

    /// Returns `None` before the first acknowledgement.
    pub fn min_round_trip(&self) -> Option<Duration> {
        (self.min_round_trip != Duration::MAX).then_some(self.min_round_trip)
    }
}
