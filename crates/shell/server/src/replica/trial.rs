//! Keeps a command out of the Raft log if its caller needed no permission and it changes nothing.

use state::{Accepted, ApplyError, Command, Reply, RequestId};

use super::Replica;
use crate::RpcError;

impl Replica {
    /// Returns the reply that committing `command` would give, or `None` if it has an effect and
    /// must be committed.
    ///
    /// # Errors
    /// The same as [`Self::commit`].
    pub(crate) async fn reply_without_effect(
        &self,
        request: RequestId,
        command: &Command,
    ) -> Result<Option<Accepted>, RpcError> {
        // Under the lease, the store has every acknowledged write.
        self.wait_ready().await.map_err(|error| self.defer_to_successor(error))?;
        let store = self.store();
        if command.since() > store.apply_version() {
            return Ok(None);
        }
        let wall_clock = u64::try_from(self.cluster_time().estimate.0 / 1_000_000).ok();
        let reply = command.reply_without_effect(&store, request, wall_clock);
        reply.map(Reply::into_result).transpose().map_err(|error| match error {
            ApplyError::Frozen => RpcError::Unavailable(error.to_string()),
            error => error.into(),
        })
    }

    /// Like [`Self::commit`], for an operation that requires no permission.
    pub(crate) async fn commit_if_effective(
        &self,
        request: RequestId,
        command: Command,
    ) -> Result<Accepted, RpcError> {
        match self.reply_without_effect(request, &command).await? {
            Some(reply) => Ok(reply),
            None => self.commit(request, command).await,
        }
    }
}
