//! The form in which a caller crosses the network.

use model::{Caller, Secret};
use serde::{Deserialize, Serialize};

/// The token of a forwarded request. The receiver derives the caller from it and from the
/// connection, so no content of a request can grant more than a token does.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Credentials {
    token: Option<Secret<String>>,
    /// Set if the sending agent acts for itself, in which case `token` is its agent token.
    #[serde(default)]
    is_own_request: bool,
}

impl Credentials {
    pub(super) fn new(
        caller: &Caller,
        agent_token: impl FnOnce() -> Option<Secret<String>>,
    ) -> Self {
        match caller {
            Caller::Client(token) => Self { token: token.clone(), is_own_request: false },
            // These are valid only at their own agent.
            Caller::Recovery | Caller::PartitionReader(_) => Self::default(),
            Caller::Agent | Caller::Server => Self { token: agent_token(), is_own_request: true },
        }
    }

    /// Returns the token, unless the agent acts for itself.
    pub(crate) fn client_token(&self) -> Option<&Secret<String>> {
        self.token.as_ref().filter(|_| !self.is_own_request)
    }

    /// Returns the caller of a request from `peer`. A server's own request is unrestricted, as it
    /// is on the leader, only if a certificate proves that the peer is a server.
    pub(crate) fn into_caller(self, peer: &rpc::Peer) -> Caller {
        if self.is_own_request && peer.is_server() && peer.has_server_certificate() {
            Caller::Agent
        } else {
            Caller::Client(self.token)
        }
    }
}
