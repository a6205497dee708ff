//! Lets a server that was restored from a disk image follow the token rotations that it missed.
//!
//! Its old store tells which of its tokens were the host's, and not an operator's. Once it has
//! caught up, its store has their successors. An old token authorizes none of this: only a server
//! to which the leader replicates learns anything, and such a server has every token anyway.

use model::{
    Caller,
    join::{CurrentTokens, TokenPurpose},
};
use server::Server;
use state::{Reader, query::host_tokens};

use super::{AgentTokens, former};
use crate::system::wall_clock::now;

impl AgentTokens {
    /// Records the host's tokens in the store of `server`, which must not have caught up yet.
    pub(crate) fn record_stored(&self, server: &Server) {
        self.record(&stored_tokens(server));
    }

    /// Records that `tokens` are the host's.
    pub(super) fn record(&self, tokens: &CurrentTokens) {
        let Some(file) = &self.shared.file else { return };
        let record = self.tokens().former.including(tokens);
        if record == self.tokens().former {
            return;
        }
        // The record in memory suffices until a restart, so a full disk need not stop the server.
        if let Err(error) = record.save(&file.with_file_name(former::FILE)) {
            failures::notice!(warn, %error, "failed to record the host's ACL tokens");
        }
        self.shared.tokens.write().former = record;
    }

    /// Returns the caller that reads the host's tokens: the agent's, unless the store of `server`
    /// has replaced that token.
    pub(crate) fn host_caller(&self, server: Option<&Server>) -> Caller {
        let caller = self.agent_caller();
        let Some((server, held)) = server.zip(caller.token()) else { return caller };
        let is_replaced = server.store().acl_token(held.expose(), now()).is_none()
            && self.tokens().former.knows(&TokenPurpose::Agent, held);
        let stored = stored_tokens(server);
        match stored.agent() {
            Some(current) if is_replaced => Caller::Client(Some(current.token.secret_id.clone())),
            _ => caller,
        }
    }
}

fn stored_tokens(server: &Server) -> CurrentTokens {
    let options = server.options();
    let store = server.store();
    host_tokens(&Reader::new(&store), &options.partition, &options.node_name).unwrap_or_default()
}
