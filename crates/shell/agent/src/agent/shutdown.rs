//! Leaves the cluster and stops the agent.

use super::Agent;

impl Agent {
    /// Leaves the cluster while the listeners still serve. Concurrent and later calls wait for the
    /// same leave.
    pub async fn leave_cluster(&self) {
        let leave = async || {
            // Stop anti-entropy first, or it could register the node again after its removal.
            self.local().sync_control().stop().await;
            self.pool().leave().await;
        };
        self.shared.has_left.get_or_init(leave).await;
    }

    /// Stops listeners, checks and the server, in that order.
    pub async fn shutdown(&self) {
        // Remove the socket files first: while the listeners are open, the paths cannot belong to
        // another agent.
        drop(self.shared.socket_files.lock().take());
        self.shared.stopping.cancel();
        self.shared.node.stop_streams();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
        self.shared.audit.close().await;
        self.shared.node.shutdown().await;
        *self.shared.data_dir.lock() = None;
    }
}
