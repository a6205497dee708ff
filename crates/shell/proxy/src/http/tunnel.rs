//! Connections that an HTTP/1.1 upgrade has switched to another protocol, such as WebSocket.

use std::time::Duration;

use http::request::Parts;
use hyper::upgrade::OnUpgrade;
use hyper_util::{rt::TokioIo, server::conn::auto};
use tokio::io::AsyncWriteExt;

use super::{client::Client, pool::Lease};
use crate::{chain::ChainHandle, connection::ConnectionContext, stream::Stream};

#[derive(Debug)]
pub(super) struct Tunnel {
    pub(super) downstream: OnUpgrade,
    pub(super) upstream: OnUpgrade,
    /// The request as it was authorized. The tunnel lasts only while it remains allowed.
    pub(super) head: Parts,
    pub(super) idle_timeout: Option<Duration>,
    pub(super) lease: Lease,
}

impl Tunnel {
    pub(super) async fn run(
        self,
        client: &Client,
        mut handle: ChainHandle,
        connections: &ConnectionContext,
    ) {
        let Self { downstream, upstream, head, idle_timeout, lease: _lease } = self;
        let Some((mut downstream, mut upstream)) = Box::pin(streams(downstream, upstream)).await
        else {
            return;
        };
        let revoked = async {
            loop {
                if let Some(chain) = handle.configured()
                    && client.authorize(&chain, &head).is_err()
                {
                    return client.report_revocation(&chain, connections);
                }
                handle.changed().await;
            }
        };
        connections.proxy_connection(&mut downstream, &mut upstream, idle_timeout, revoked).await;
    }
}

/// Takes both streams back from hyper, and forwards the bytes that it has read ahead.
async fn streams(downstream: OnUpgrade, upstream: OnUpgrade) -> Option<(Stream, Stream)> {
    let client = auto::upgrade::downcast::<TokioIo<Stream>>(downstream.await.ok()?).ok()?;
    let server = upstream.await.ok()?.downcast::<TokioIo<Stream>>().ok()?;
    let (mut downstream, mut upstream) = (client.io.into_inner(), server.io.into_inner());
    tokio::try_join!(downstream.write_all(&server.read_buf), upstream.write_all(&client.read_buf))
        .ok()?;
    Some((downstream, upstream))
}
