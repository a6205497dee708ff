//! What the leader knows of the streams to peers, which no store holds.

use std::{collections::BTreeMap, sync::Arc};

use model::{Str, peering::StoredPeering};

/// The rows of peerings as the leader answers them: with their live states and times.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Live {
    by_id: BTreeMap<Str, Arc<StoredPeering>>,
}

impl Live {
    /// Takes the leader's answer to [`state::query::PeeringList`].
    pub fn new(peerings: impl IntoIterator<Item = Arc<StoredPeering>>) -> Self {
        let by_id = peerings.into_iter().map(|row| (row.peering.id.clone(), row));
        Self { by_id: by_id.collect() }
    }

    /// The stored row with what the leader knows beyond it. The store may be the newer of the two:
    /// a peering that was deleted since is not called active.
    pub(crate) fn over(&self, stored: &Arc<StoredPeering>) -> Arc<StoredPeering> {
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
