//! Configured watches: the agent runs blocking queries against itself and passes changes to a
//! script or HTTP handler.

mod handler;

use std::sync::Arc;

use config::watch::{Seen, Watch, pause};
use serde_json::Value;
use tokio_util::sync::CancellationToken;

use crate::Agent;

/// Executes watch queries with the semantics of the HTTP API.
pub trait Ask: Clone + Send + Sync + 'static {
    /// Returns the index and result. With `after`, blocks until the index exceeds it.
    ///
    /// # Errors
    /// Returns a one-line description of the failure.
    fn ask(
        &self,
        watch: &Watch,
        after: Option<u64>,
    ) -> impl Future<Output = Result<(u64, Value), String>> + Send;
}

/// Runs the watches until the agent stops. A reload restarts all of them, so every handler is
/// invoked with the current state.
pub async fn run(agent: Agent, ask: impl Ask) {
    let mut configs = agent.configs();
    loop {
        let replaced = agent.stopping().child_token();
        let config = Arc::clone(&configs.borrow_and_update());
        for watch in &config.watches {
            let following = follow(watch.clone(), ask.clone(), replaced.clone());
            let stopping = agent.stopping().clone();
            // A running handler finishes even if its watch is replaced, as it may have triggered
            // the reload.
            agent.spawn(async move {
                stopping.run_until_cancelled(Box::pin(following)).await;
            });
        }
        let changed = agent.stopping().run_until_cancelled(configs.changed()).await;
        replaced.cancel();
        if !matches!(changed, Some(Ok(()))) {
            return;
        }
    }
}

async fn follow(watch: Watch, ask: impl Ask, replaced: CancellationToken) {
    let (mut seen, mut failures) = (Seen::default(), 0_u32);
    while let Some(answer) = replaced.run_until_cancelled(ask.ask(&watch, seen.index())).await {
        match answer {
            Ok((index, answer)) => {
                failures = 0;
                if let Some(news) = seen.news(&watch.question, index, answer) {
                    handler::tell(&watch, index, &news).await;
                }
            }
            Err(error) => {
                failures = failures.saturating_add(1);
                seen.has_failed();
                let retry = pause(failures);
                tracing::error!(watch = watch.kind, error, ?retry, "Watch errored");
                replaced.run_until_cancelled(tokio::time::sleep(retry)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
