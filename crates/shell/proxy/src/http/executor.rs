//! The executor of hyper's tasks.

use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::connection::ConnectionContext;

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
}

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Executor {
    fn execute(&self, task: F) {
        self.tasks.spawn(self.force_close.clone().run_until_cancelled_owned(Box::pin(task)));
    }
}
