//! Send window: the unacknowledged responses, bounded in count and size.

use std::collections::BTreeMap;

use super::queue::ResourceKey;

/// Maximum number of unacknowledged responses in the send window.
pub(super) const MAX_IN_FLIGHT_FRAMES: usize = 32;

/// Maximum total size of unacknowledged responses, in bytes. A larger response may be sent when the
/// window is empty.
pub(super) const MAX_IN_FLIGHT_BYTES: usize = 1024 * 1024;

/// Limit on unacknowledged bytes if the peer accepts deltas. It is lower than
/// `MAX_IN_FLIGHT_BYTES`, because large services are then sent in small parts.
const MAX_IN_FLIGHT_DELTA_BYTES: usize = 256 * 1024;

/// Total size of unacknowledged parts at which open updates pause, in bytes. A frame cannot
/// overtake the parts that were sent before it, so this bounds the delay of other frames.
const PAUSE_THRESHOLD_PART_BYTES: usize = 96 * 1024;

#[derive(Debug, Default)]
pub(super) struct Window {
    in_flight: BTreeMap<u64, InFlight>,
    bytes: usize,
    pub(super) has_deltas: bool,
}

#[derive(Debug)]
pub(super) struct InFlight {
    pub(super) key: ResourceKey,
    bytes: usize,
    /// `true` for a part of an update that has several.
    is_part: bool,
    /// `true` if another part of the same update was rejected, so the peer's reply to this part is
    /// ignored.
    pub(super) is_abandoned: bool,
}

impl Window {
    /// Returns `true` if a response of this size may be sent now.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        let limit = if self.has_deltas { MAX_IN_FLIGHT_DELTA_BYTES } else { MAX_IN_FLIGHT_BYTES };
        self.in_flight.is_empty()
            || (self.in_flight.len() < MAX_IN_FLIGHT_FRAMES
                && self.bytes.saturating_add(bytes) <= limit)
    }

    /// Returns `true` if an open update may send its next part.
    pub(super) fn fits_part(&self) -> bool {
        let parts = self.in_flight.values().filter(|sent| sent.is_part);
        self.fits(0) && parts.map(|sent| sent.bytes).sum::<usize>() < PAUSE_THRESHOLD_PART_BYTES
    }

    pub(super) fn contains(&self, key: &ResourceKey) -> bool {
        self.in_flight.values().any(|sent| sent.key == *key)
    }

    pub(super) fn insert(&mut self, nonce: u64, key: ResourceKey, bytes: usize, is_part: bool) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.in_flight.insert(nonce, InFlight { key, bytes, is_part, is_abandoned: false });
    }

    /// Removes the response with this nonce, or returns `None` if the nonce is unknown.
    pub(super) fn remove(&mut self, nonce: &str) -> Option<InFlight> {
        let sent = self.in_flight.remove(&u64::from_str_radix(nonce, 16).ok()?)?;
        self.bytes = self.bytes.saturating_sub(sent.bytes);
        Some(sent)
    }

    pub(super) fn abandon_parts(&mut self, key: &ResourceKey) {
        for sent in self.in_flight.values_mut().filter(|sent| sent.key == *key) {
            sent.is_abandoned = sent.is_part;
        }
    }

    pub(super) fn len(&self) -> usize {
        self.in_flight.len()
    }
}
