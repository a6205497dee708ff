//! The interface through which Raft messages reach other servers.

use std::fmt;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use crate::identity::ServerInfo;

/// Class of a message. Each class should have its own connection, so that large messages do not
/// delay heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Channel {
    /// Heartbeats, votes and leadership transfers, all of them small.
    Heartbeat,
    /// Log entries: about 1 MiB per message, or a single larger entry.
    Replication,
    /// Snapshot chunks of at most 1 MiB.
    Snapshot,
}

/// Failure to deliver a message or to receive its response. Raft retries in either case.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TransportError(pub String);

/// Delivers a request to [`crate::Consensus::handle`] on another server and returns its response.
/// Messages may be lost, repeated or reordered. The caller applies timeouts by dropping the future.
pub trait Transport: fmt::Debug + Send + Sync {
    /// Sends `request`. The address in `target` may be outdated, so an implementation should look
    /// up the node ID first. The receiver rejects a message that is meant for another server.
    fn call(
        &self,
        target: &ServerInfo,
        channel: Channel,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>>;
}

/// Transport of a server that has no RPC client. Every call fails.
#[derive(Debug)]
pub(crate) struct Disconnected;

impl Transport for Disconnected {
    fn call(
        &self,
        _: &ServerInfo,
        _: Channel,
        _: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        Box::pin(async { Err(TransportError("this server has no RPC transport".into())) })
    }
}
