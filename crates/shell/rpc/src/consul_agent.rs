//! The hand-over of connections from Consul's client agents, whose protocols another crate serves.

use std::{fmt, net::SocketAddr};

use futures_util::future::BoxFuture;

use crate::{budget::Budget, dial::Io};

/// Consul's byte for TLS without a client certificate. Calls follow the handshake directly.
pub(crate) const ENROLLMENT_BYTE: u8 = 0x07;
/// The first bytes of Consul's Raft transport and of its forwarding between servers.
pub(crate) const RAFT_BYTES: [u8; 2] = [0x01, 0x09];

/// The protocol that the first byte of a connection selects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConsulProtocol {
    /// MessagePack calls directly on the connection.
    Direct,
    /// MessagePack calls on yamux streams.
    Yamux,
    Snapshot,
    /// Like `Direct`, but exempt from `verify_incoming`. Only the methods that issue an agent's
    /// certificate may be served.
    Enrollment,
    Grpc,
}

impl ConsulProtocol {
    pub(crate) const fn from_byte(first: u8) -> Option<Self> {
        match first {
            0x00 => Some(Self::Direct),
            0x04 => Some(Self::Yamux),
            0x05 => Some(Self::Snapshot),
            ENROLLMENT_BYTE => Some(Self::Enrollment),
            0x08 => Some(Self::Grpc),
            _ => None,
        }
    }
}

/// An admitted connection, after its first byte. Its caller never counts as a server.
pub struct ConsulConnection {
    pub protocol: ConsulProtocol,
    pub io: Box<dyn Io>,
    pub remote: SocketAddr,
    /// `true` if TLS has proved that the caller is an agent.
    pub is_verified: bool,
    /// The memory that the unauthorized requests of all protocols share.
    pub budget: Budget,
}

/// The server of Consul's protocols.
pub trait ConsulHandler: Send + Sync + 'static {
    /// Serves a connection until it ends. The future is dropped when the listener stops.
    fn serve(&self, connection: ConsulConnection) -> BoxFuture<'_, ()>;
}

impl fmt::Debug for ConsulConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ConsulConnection").field(&self.protocol).field(&self.remote).finish()
    }
}
