//! The listener on the server RPC port.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rpc::Acceptor;
use tokio::net::TcpListener;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

/// Pause after a failed accept, whose likely cause is a lack of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The accept loop and its connections. It does not stop with the agent's other listeners, because
/// a server needs RPC to transfer leadership.
#[derive(Clone, Debug)]
pub(crate) struct RpcListener {
    acceptor: Acceptor,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl RpcListener {
    pub(crate) fn start(
        listener: TcpListener,
        acceptor: Acceptor,
        limits: &config::Limits,
    ) -> Self {
        let this = Self { acceptor, tasks: TaskTracker::new(), stop: CancellationToken::new() };
        this.reload(limits);
        let task = this.clone();
        this.tasks.spawn(async move { task.stop.run_until_cancelled(task.accept(listener)).await });
        this
    }

    pub(crate) fn reload(&self, limits: &config::Limits) {
        self.acceptor.set_limits(rpc::Limits {
            handshake_timeout: limits.rpc_handshake_timeout,
            max_connections_per_client: limits.rpc_max_conns_per_client,
        });
    }

    pub(crate) fn serve_consul_agents(&self, handler: Arc<dyn rpc::ConsulHandler>) {
        self.acceptor.set_consul_handler(Some(handler));
    }

    /// Closes the port and all connections, and waits until their calls are dropped.
    pub(crate) async fn shutdown(&self) {
        self.stop.cancel();
        // Break the reference cycle: the handler holds the agent, which holds this listener.
        self.acceptor.set_consul_handler(None);
        self.tasks.close();
        self.tasks.wait().await;
    }

    async fn accept(&self, listener: TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, remote)) => {
                    // This fails only if the connection has ended, which the first read detects.
                    let _ = stream.set_nodelay(true);
                    let remote = SocketAddr::new(remote.ip().to_canonical(), remote.port());
                    self.tasks.spawn(self.acceptor.serve(stream, remote, self.stop.clone()));
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept an RPC connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}
