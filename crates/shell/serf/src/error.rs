//! Errors of joining a pool.

use std::{io, net::SocketAddr};

use gossip::codec::DecodeError;

/// A failed state exchange. The text follows `Failed to join ADDRESS: ` in Consul's messages.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// The connection failed or timed out. A later attempt may succeed.
    #[error("{operation} tcp {address}: {}", describe(.source))]
    Unreachable { operation: &'static str, address: SocketAddr, source: io::Error },
    /// One side refuses the other: the datacenter, key, network, name or node ID does not fit.
    #[error("{0}")]
    Rejected(String),
    #[error("this agent has left the gossip pool; restart it to join again")]
    Stopped,
}

impl From<DecodeError> for JoinError {
    fn from(error: DecodeError) -> Self {
        Self::Rejected(error.to_string())
    }
}

/// Uses Go's wording for the common causes, because scripts match on it.
fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
        io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
        io::ErrorKind::UnexpectedEof => "connection closed without a response; check that this is \
                                         a gossip port and that serf_lan_allowed_cidrs allows us"
            .to_owned(),
        _ => error.to_string(),
    }
}
