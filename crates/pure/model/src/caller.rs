//! The originator of a request. Every query, command and operation carries a [`Caller`], so that
//! authorization is centralized.

use serde::{Deserialize, Serialize};

use crate::Secret;

/// The originator of a cluster request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    /// An HTTP, DNS or gRPC client, with its token if it sent one.
    Client(Option<Secret<String>>),
    /// A client using this agent's recovery token, which is resolved locally.
    Recovery,
    /// An agent acting on its own node, services, checks and configuration files.
    Agent,
    /// A server of this cluster performing internal work, such as leader tasks.
    Server,
}

impl Caller {
    /// A client that sent no token.
    pub const ANONYMOUS: Self = Self::Client(None);
}
