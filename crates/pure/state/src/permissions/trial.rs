//! Tries a command that required no permission, so that any caller cannot fill the Raft log.

use crate::{Annotations, Command, Envelope, FORMAT, Reply, RequestId, Store};

impl Command {
    /// Returns the reply to the command if applying it to `store` would change no row, whether it
    /// succeeds or is rejected. `wall_clock` is in milliseconds since the Unix epoch.
    ///
    /// The command is applied to a copy of the store, so the reply is the one that the log would
    /// give, including the cached reply to a repeated `request_id`.
    pub fn reply_without_effect(
        &self,
        store: &Store,
        request_id: RequestId,
        wall_clock: Option<u64>,
    ) -> Option<Reply> {
        let command = self.clone();
        let envelope = Envelope { format: FORMAT, now: store.now, request_id, command };
        let annotations = Annotations { wall_clock, ..Annotations::default() };
        let log_index = store.index.saturating_sub(store.shift).saturating_add(1);
        let applied = store.clone().apply_annotated(log_index, &envelope, &annotations);
        applied.touched.is_empty().then_some(applied.reply)
    }
}
