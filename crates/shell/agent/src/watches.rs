//! Configured watches: the agent runs blocking queries against itself and passes changes to a
//! script or HTTP handler.

mod handler;

use std::sync::Arc;

use config::watch::{ChangeTracker, Watch, backoff};
use failures::Failure;
use futures_util::future::BoxFuture;
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::Agent;

/// Executes watch queries with the semantics of the HTTP API.
pub trait WatchSource: Send + Sync {
    /// Runs the watch's query and returns its index and result. If `after` is set, blocks until the
    /// index exceeds that value.
    ///
    /// # Errors
    /// Returns a one-line description of the failure.
    fn fetch<'a>(
        &'a self,
        watch: &'a Watch,
        after: Option<u64>,
    ) -> BoxFuture<'a, Result<(u64, Value), String>>;
}

/// Runs the watches until the agent stops. A reload restarts all of them, so every handler is
/// invoked with the current state.
pub fn run(agent: Agent, source: Arc<dyn WatchSource>) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let mut configs = agent.subscribe_config();
        loop {
            let replaced = agent.stopping().child_token();
            let config = Arc::clone(&configs.borrow_and_update());
            for watch in &config.watches {
                let task = run_watch(watch.clone(), Arc::clone(&source), replaced.clone());
                let stopping = agent.stopping().clone();
                // Let a running handler finish even if a reload replaces its watch, because the
                // handler itself may have triggered the reload.
                agent.spawn(async move {
                    stopping.run_until_cancelled(Box::pin(task)).await;
                });
            }
            let changed = agent.stopping().run_until_cancelled(configs.changed()).await;
            replaced.cancel();

            if !matches!(changed, Some(Ok(()))) {
                return;
            }
        }
    })
}

async fn run_watch(watch: Watch, source: Arc<dyn WatchSource>, replaced: CancellationToken) {
    let mut tracker = ChangeTracker::default();
    let mut failures = 0_u32;
    // Watches have no names, so a random ID keeps the recovery of one watch from clearing the
    // failure of another.
    let id = &*rand::random::<u64>().to_string();
    while let Some(response) =
        replaced.run_until_cancelled(source.fetch(&watch, tracker.index())).await
    {
        match response {
            Ok((index, response)) => {
                if std::mem::take(&mut failures) > 0 {
                    Failure::Watch.clear(id);
                }
                if let Some(update) = tracker.observe(&watch.query, index, response) {
                    handler::invoke(&watch, id, index, &update).await;
                }
            }
            Err(error) => {
                failures = failures.saturating_add(1);
                tracker.reset_index();
                let retry = backoff(failures);
                failures::raise!(
                    error,
                    Failure::Watch,
                    id,
                    watch = watch.kind,
                    error,
                    ?retry,
                    "Watch errored"
                );
                replaced.run_until_cancelled(failures::sleep_until_retry(retry)).await;
            }
        }
    }
    // Clear the failures of the replaced watch only now, after its last handler has finished.
    Failure::Watch.clear(id);
    Failure::WatchHandler.clear(id);
}

#[cfg(test)]
mod tests;
