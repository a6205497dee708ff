//! Runs large encoding, hashing and import planning on the blocking pool, so that they do not delay
//! Raft and the other streams. A simulation runs them inline.

use std::{sync::Arc, time::Duration};

use peering::ExportCache;
use raft::rt::{
    self, Closed,
    channel::{Semaphore, watch},
};

use crate::tasks::Tasks;

/// Maximum number of concurrent jobs. Without it, the peers of a hub would fill the pool.
const MAX_JOBS: usize = 4;
/// Delay before the streams may request a job again that has panicked.
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Offload {
    permits: Arc<Semaphore>,
    finished_exports: watch::Sender<()>,
}

impl Default for Offload {
    fn default() -> Self {
        Self { permits: Arc::new(Semaphore::new(MAX_JOBS)), finished_exports: Default::default() }
    }
}

impl Offload {
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Closed> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        rt::run_blocking(move || {
            // The work continues if its stream ends, so it holds the permit itself.
            let _permit = permit;
            work()
        })
        .await
    }

    /// Starts the jobs that the cache has queued. Each has its own task, because several streams
    /// may wait for it.
    pub(super) fn start_exports(self: &Arc<Self>, cache: &ExportCache, tasks: &Tasks) {
        while let Some(job) = cache.take_job() {
            let this = Arc::clone(self);
            let server = tasks.clone();
            tasks.spawn(async move {
                let result = tokio::select! {
                    biased;
                    () = server.stopping() => return,
                    result = this.run(move || job.run()) => result,
                };
                if result.is_err() {
                    tracing::error!("failed to encode an exported service; please report this bug");
                    rt::sleep(RETRY_DELAY).await;
                }
                this.finished_exports.send_replace(());
            });
        }
    }

    /// Subscribes to the completion of export jobs.
    pub(super) fn finished_exports(&self) -> watch::Receiver<()> {
        self.finished_exports.subscribe()
    }
}
