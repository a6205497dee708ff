//! Carries Raft's messages over the server RPC port.

use std::net::SocketAddr;

use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture};
use raft::{Channel, Consensus, ServerInfo, Transport, TransportError};
use rpc::{Body, Lane, Rejection};

use crate::replica::directory::ServerDirectory;

/// Method for all of Raft's messages. Only servers may call it.
pub(crate) const RAFT: &str = "raft";

#[derive(Debug)]
pub(crate) struct RaftTransport {
    pub(crate) rpc: rpc::Client,
    pub(crate) directory: ServerDirectory,
}

impl Transport for RaftTransport {
    fn call(
        &self,
        target: &ServerInfo,
        channel: Channel,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let lane = match channel {
            Channel::Heartbeat => Lane::Heartbeat,
            Channel::Replication => Lane::Replication,
            Channel::Snapshot => Lane::Bulk,
        };
        let unknown = || format!("no address is known for the server {}", target.name);
        let address: Result<SocketAddr, _> = self.directory.address_of(target).ok_or_else(unknown);
        let rpc = self.rpc.clone();
        async move {
            let response = rpc.call(address.map_err(TransportError)?, lane, RAFT, request).await;
            response.map_err(|error| TransportError(error.to_string()))
        }
        .boxed()
    }
}

/// Serves [`RAFT`].
pub(crate) async fn serve(consensus: Consensus, request: Body) -> Result<Body, Rejection> {
    Ok(consensus.handle(request.bytes().await?).await.into())
}
