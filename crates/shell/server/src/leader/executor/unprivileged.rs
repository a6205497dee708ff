//! Commands that require no permission, such as the deletion of an absent session. They reach the
//! Raft log only if they have an effect, which takes a secret: a token's own, or a query's ID.

use model::Caller;
use state::{Accepted, Command, RequestId};

use super::Executor;
use crate::RpcError;

impl Executor {
    /// Returns the reply to a command that required no permission, unless it must be committed.
    pub(super) async fn try_unprivileged(
        &self,
        caller: &Caller,
        request: RequestId,
        command: &Command,
    ) -> Result<Option<Accepted>, RpcError> {
        let reply = self.replica.reply_without_effect(request, command).await?;
        if reply.is_none() {
            // The effect may be on a row that was written after the command was authorized.
            self.acl.require(caller, &command.required_permissions(&self.replica.store()))?;
        }
        Ok(reply)
    }
}
