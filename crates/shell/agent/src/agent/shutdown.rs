//! Leaves the cluster and stops the agent.

use super::Agent;

impl Agent {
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
