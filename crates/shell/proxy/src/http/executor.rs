//! The executor of hyper's tasks.

use hyper::rt::Executor as _;
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{connection::ConnectionContext, dialer::ClusterPermit};

/// Runs the tasks of one connection, so that shutdown can wait for them and end them.
#[derive(Clone, Debug)]
pub(super) struct Executor {
    tasks: TaskTracker,
    force_close: CancellationToken,
}

impl Executor {
    pub(super) fn new(connections: &ConnectionContext) -> Self {
        let force_close = connections.force_close.child_token();
        Self { tasks: connections.tasks.clone(), force_close }
    }

    /// Runs a connection until it closes. Its errors also reach the requests that they affect.
    pub(super) fn drive(
        &self,
        connection: impl Future<Output = hyper::Result<()>> + Send + 'static,
        permit: Option<ClusterPermit>,
    ) {
        let connection = Box::pin(connection);
        self.execute(async move {
            let _ = connection.await;
            drop(permit);
        });
    }
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        self.tasks.spawn(self.force_close.clone().run_until_cancelled_owned(Box::pin(task)));
    }
}
