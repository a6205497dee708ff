//! Serves each connection in the protocol that its first byte has selected.
//!
//! All calls of a connection run on the connection's task, so a blocked query is only a future.

mod calls;
mod client;
mod framing;
mod grpc;
mod multiplex;
mod snapshot;

use std::{io, sync::Arc};

use agent::Agent;
use futures_util::future::BoxFuture;
use rpc::{ConsulConnection, ConsulHandler, ConsulProtocol};
use tokio_util::compat::TokioAsyncReadCompatExt;

use self::client::Client;
use crate::{
    dispatch::{Dispatcher, Origin},
    redirect,
};

/// Starts to serve Consul's client agents on the RPC port, if `agent` is a server.
pub fn serve(agent: &Agent) {
    if let Some(handler) = handler(agent) {
        agent.serve_consul_agents(handler);
    }
}

/// Returns the server of Consul's protocols; `None` on a client agent.
pub fn handler(agent: &Agent) -> Option<Arc<dyn ConsulHandler>> {
    let standby = agent.server()?.standby().clone();
    Some(Arc::new(Transport(Dispatcher::new(
        agent.clone(),
        standby,
        Arc::clone(agent.coordinator()?.relay()),
    ))))
}

struct Transport(Dispatcher);

impl ConsulHandler for Transport {
    fn serve(&self, connection: ConsulConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let dispatcher = &self.0;
            let ConsulConnection { protocol, io, remote, is_verified, budget } = connection;
            let is_enrolling = protocol == ConsulProtocol::Enrollment;
            let is_trusted = !is_enrolling && (is_verified || dispatcher.needs_no_token());
            let origin = Origin { remote, is_enrolling, is_trusted: is_trusted.into() };
            let client = &Client::new(origin, budget);
            let served: BoxFuture<'_, io::Result<()>> = match protocol {
                ConsulProtocol::Direct | ConsulProtocol::Enrollment => Box::pin(async move {
                    calls::serve(dispatcher, client, &mut io.compat(), true).await
                }),
                ConsulProtocol::Yamux => Box::pin(multiplex::serve(dispatcher, client, io)),
                ConsulProtocol::Snapshot => Box::pin(snapshot::serve(dispatcher, client, io)),
                ConsulProtocol::Grpc => Box::pin(grpc::serve(dispatcher, client, io)),
            };
            // A rollback closes the open connections, so that blocked readers move to another
            // server. Connections that arrive after the rollback stay open, because an agent
            // retries a write that was rejected, but not one whose connection broke.
            let was_retired = dispatcher.is_retired();
            let must_close =
                redirect::must_close(&dispatcher.agent, &dispatcher.standby, remote.ip());
            tokio::select! {
                biased;
                () = client.revoked.cancelled() => dispatcher.warn(
                    "closed a Consul agent's connection: too many unauthorized requests",
                    &remote,
                ),
                () = dispatcher.standby.retired(), if !was_retired => {}
                () = must_close, if protocol == ConsulProtocol::Grpc => {}
                result = served => {
                    if let Err(error) = result {
                        tracing::debug!(%remote, %error, "a Consul agent's connection failed");
                    }
                }
            }
        })
    }
}

#[cfg(test)]
mod tests;
