//! Connections that an upgrade or `CONNECT` has switched to another protocol, such as WebSocket.

use std::{sync::Arc, time::Duration};

use http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper_util::{rt::TokioIo, server::conn::auto};
use mesh::plan::CallerHeader;
use tokio::io::AsyncWriteExt;

use super::{
    client::Client, client_io::ClientIo, opaque::may_relay, pool::Lease, server_io::ServerIo,
};
use crate::{
    chain::ChainHandle, connection::ConnectionContext, flows::Usage, stream::Stream,
    tcp_call::TcpCall,
};

#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) downstream: OnUpgrade,
    pub(super) upstream: OnUpgrade,
    /// The request as it was authorized. The tunnel lasts only while it remains allowed.
    pub(super) head: Parts,
    /// Set if the target was forwarded verbatim. `head` then lacks it and cannot be authorized
    /// again, so any new rule about requests ends the tunnel.
    pub(super) is_verbatim: bool,
    /// The setting when the request was forwarded. If the caller could choose the header then, the
    /// tunnel ends once the application may trust it.
    pub(super) caller_header: CallerHeader,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) lease: Lease,
    pub(super) usage: Option<Arc<Usage>>,
}

impl Tunnel {
    pub(super) async fn run(
        self,
        client: &Client,
        mut handle: ChainHandle,
        connections: &ConnectionContext,
    ) {
        let Self {
            downstream,
            upstream,
            head,
            is_verbatim,
            caller_header,
            idle_timeout,
            lease: _lease,
            usage,
        } = self;
        let Some((mut downstream, mut upstream)) = Box::pin(streams(downstream, upstream)).await
        else {
            return;
        };
        let revoked = async {
            loop {
                if let Some(chain) = handle.configured()
                    && (client.authorize(&chain, &head).is_err()
                        || is_verbatim && !may_relay(&chain, &client.uri)
                        || caller_header.is_ignored() && chain.guards_caller_header())
                {
                    return client.report_revocation(&chain, connections);
                }
                handle.changed().await;
            }
        };
        connections
            .proxy_connection(
                &mut downstream,
                &mut upstream,
                idle_timeout,
                revoked,
                TcpCall::upgraded(usage),
            )
            .await;
    }
}

/// Takes both streams back from hyper, and forwards the bytes that it has read ahead.
async fn streams(downstream: OnUpgrade, upstream: OnUpgrade) -> Option<(Stream, Stream)> {
    let client = auto::upgrade::downcast::<TokioIo<ClientIo>>(downstream.await.ok()?).ok()?;
    let server = upstream.await.ok()?.downcast::<TokioIo<ServerIo>>().ok()?;
    let (mut downstream, early) = client.io.into_inner().into_upgraded(&client.read_buf);
    let mut upstream = server.io.into_inner().stream;
    tokio::try_join!(downstream.write_all(&server.read_buf), upstream.write_all(&early)).ok()?;
    Some((downstream, upstream))
}
