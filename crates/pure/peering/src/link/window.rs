//! Send window: the unacknowledged responses, bounded in count and size.

use std::collections::BTreeMap;

use super::queue::ResourceKey;

/// Maximum number of unacknowledged responses in the send window.
pub(super) const MAX_IN_FLIGHT_FRAMES: usize = 32;

/// Maximum total size of unacknowledged responses, in bytes. A larger response may be sent when the
/// window is empty.
pub(super) const MAX_IN_FLIGHT_BYTES: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub(super) struct Window {
    in_flight: BTreeMap<u64, (ResourceKey, usize)>,
    bytes: usize,
}

impl Window {
    /// Returns `true` if a response of this size may be sent now.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        self.in_flight.is_empty()
            || (self.in_flight.len() < MAX_IN_FLIGHT_FRAMES
                && self.bytes.saturating_add(bytes) <= MAX_IN_FLIGHT_BYTES)
    }

    pub(super) fn contains(&self, key: &ResourceKey) -> bool {
        self.in_flight.values().any(|(sent, _)| sent == key)
    }

    pub(super) fn insert(&mut self, nonce: u64, key: ResourceKey, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.in_flight.insert(nonce, (key, bytes));
    }

    /// Removes the response with this nonce and returns its key, or `None` if the nonce is unknown.
    pub(super) fn remove(&mut self, nonce: u64) -> Option<ResourceKey> {
        let (key, bytes) = self.in_flight.remove(&nonce)?;
        self.bytes = self.bytes.saturating_sub(bytes);
        Some(key)
    }

    pub(super) fn len(&self) -> usize {
        self.in_flight.len()
    }
}
