//! Adapts the state machine to openraft's storage tests, some of which skip entries when they apply
//! the log. The state machine itself rejects gaps.

use std::io;

use futures_util::{Stream, TryStreamExt, stream};
use openraft::{
    EntryPayload, OptionalSend,
    alias::SnapshotOf,
    storage::{EntryResponder, RaftStateMachine},
};

use crate::{
    machine::StateMachine,
    snapshot::SnapshotData,
    types::{Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig, log_id},
};

/// A state machine that applies a blank entry in place of each skipped one.
pub(super) struct GapFiller(pub(super) StateMachine);

impl RaftStateMachine<TypeConfig> for GapFiller {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = <StateMachine as RaftStateMachine<TypeConfig>>::SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.0.applied_state().await
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut last = self.0.applied_state().await?.0;
        let mut filled = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            if let Some(previous) = last.replace(entry.log_id) {
                for index in previous.index + 1..entry.log_id.index {
                    let log_id = log_id(previous.leader_id.term, index);
                    filled.push(Ok((Entry { log_id, payload: EntryPayload::Blank }, None)));
                }
            }
            filled.push(Ok((entry, responder)));
        }
        self.0.apply(stream::iter(filled)).await
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.0.get_snapshot_builder().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        data: SnapshotData,
    ) -> io::Result<()> {
        self.0.install_snapshot(meta, data).await
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, SnapshotData>>> {
        self.0.get_current_snapshot().await
    }
}
