//! Peering stream state, which exists only in the leader's memory.

use std::{collections::BTreeMap, sync::Arc};

use model::{Str, peering::StoredPeering};

/// Peerings as reported by the leader, with their current stream state and timestamps.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LivePeerings {
    by_id: BTreeMap<Str, Arc<StoredPeering>>,
}

impl LivePeerings {
    /// Builds the state from the leader's result for [`state::query::PeeringList`].
    pub fn new(peerings: impl IntoIterator<Item = Arc<StoredPeering>>) -> Self {
        let by_id = peerings.into_iter().map(|row| (row.peering.id.clone(), row));
        Self { by_id: by_id.collect() }
    }

    /// Returns the stored peering combined with the leader's stream state. The store may be newer
    /// than the stream state, so a peering that is stored as deleting or terminated keeps that
    /// state.
    pub(crate) fn overlay(&self, stored: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        let Some(live) = self.by_id.get(&stored.peering.id) else { return stored.clone() };
        let mut row = StoredPeering::clone(stored);
        if row.peering.state.is_live() {
            row.peering.state = live.peering.state;
        }
        row.peering.stream_status = live.peering.stream_status.clone();
        row.live = live.live.clone();
        Arc::new(row)
    }
}
