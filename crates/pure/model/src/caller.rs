//! The originator of a request. Every query, command and operation carries a [`Caller`], so that
//! authorization is centralized.

use crate::{Secret, Str};

/// The originator of a cluster request.
///
/// The type deliberately has no serialized form, because its privileged variants would then be
/// claims that any sender could make. Only [`Self::token`] crosses the network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// An HTTP, DNS or gRPC client or a client agent, with its token if it sent one.
    Client(Option<Secret<String>>),
    /// A client using this agent's recovery token, which is resolved locally.
    Recovery,
    /// The agent of a server, acting on its own node, services, checks and configuration files. It
    /// is unrestricted, because the process holds the whole store.
    Agent,
    /// A server of this cluster performing internal work, such as leader tasks.
    Server,
    /// The agent of a server, reading the mesh of one partition from its own store to diagnose it
    /// for a joined host. Other partitions are filtered out, and other agents see it as anonymous.
    PartitionReader(Str),
}

impl Caller {
    /// A client that sent no token.
    pub const ANONYMOUS: Self = Self::Client(None);

    /// Returns the token to present to another agent; `None` is the anonymous token.
    pub const fn token(&self) -> Option<&Secret<String>> {
        match self {
            Self::Client(token) => token.as_ref(),
            Self::Recovery | Self::Agent | Self::Server | Self::PartitionReader(_) => None,
        }
    }
}
