//! Leaves the cluster and stops the agent.

use durable_file::mirror::Coverage;
use futures_util::future::BoxFuture;

use super::{Agent, file_checks};

impl Agent {
    /// Leaves the cluster while the listeners still serve. Concurrent and later calls wait for the
    /// same leave.
    pub fn leave_cluster(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let leave = async || {
                self.shared.availability.withdraw();
                // Stop anti-entropy first, or it could register the node again after its removal.
                self.local().sync_control().stop().await;
                if let Some(server) = self.server()
                    && let Err(error) = server.leave().await
                {
                    tracing::warn!(%error, "failed to leave the Raft configuration");
                }
                let must_drain = self.server().is_some() && !self.pool().is_alone();
                tokio::join!(self.pool().leave(), self.wan_pool().leave());
                if must_drain {
                    // Keep answering until the client agents have learnt of the leave.
                    let drain_time = self.startup_config().performance.leave_drain_time;
                    tracing::info!(?drain_time, "Waiting to drain RPC traffic");
                    tokio::time::sleep(drain_time).await;
                }
            };
            self.shared.has_left.get_or_init(leave).await;
        })
    }

    /// Transfers leadership, then stops listeners, checks and the server, in that order.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.shared.availability.withdraw();
            if let Some(server) = self.server() {
                server.step_down().await;
            }
            // Remove the socket files first: while the listeners are open, the paths cannot belong
            // to another agent.
            drop(self.shared.socket_files.lock().take());
            self.shared.stopping.cancel();
            self.shared.node.stop_streams();
            self.shared.tasks.close();
            self.shared.tasks.wait().await;
            self.shared.audit.close().await;
            self.shared.node.shutdown().await;
            file_checks::run(self, Coverage::All).await;
            *self.shared.data_dir.lock() = None;
        })
    }
}
