//! Fails the check of a frozen built-in proxy, whose port the kernel keeps open.
//!
//! This needs a task of its own, because a stream is not polled while its proxy does not read.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::{Record, Reporter, StatusBoard, traffic::REPORT_TIMEOUT};
use crate::configs::proxy_key::ProxyKey;

const INTERVAL: Duration = Duration::from_secs(2);
/// Time that a proxy gets to acknowledge after the agent was unable to receive that.
const RECOVERY_GRACE: Duration = Duration::from_secs(20);

impl Record {
    pub(super) fn is_frozen(&self) -> bool {
        self.streams.values().next_back().is_some_and(|progress| progress.is_frozen)
    }
}

impl Reporter {
    pub(super) fn watch_liveness(&self) {
        if self.ack_key.is_some() {
            let watching = Arc::clone(&self.board).watch_stream(self.proxy.clone(), self.stream);
            self.board.tasks.spawn(self.board.stopping.clone().run_until_cancelled_owned(watching));
        }
    }
}

impl StatusBoard {
    /// Sets the check from the newest stream, unless a rejected token has set it.
    pub(super) fn publish_problem(&self, proxy: &ProxyKey, record: &mut Record) {
        if let Some(progress) = record.streams.values().next_back().filter(|_| !record.is_denied) {
            self.set_problem(proxy, &mut record.status, progress.problem());
            self.notify(proxy);
        }
    }

    async fn watch_stream(self: Arc<Self>, proxy: ProxyKey, stream: u64) {
        let mut excused_until = Instant::now();
        loop {
            let due_at = Instant::now() + INTERVAL;
            sleep_until(due_at).await;
            let now = Instant::now();
            let mut records = self.records.lock();
            let Some(record) = records.by_proxy.get_mut(&proxy) else { return };
            let Some(progress) = record.streams.get_mut(&stream) else { return };
            // A late timer means that the agent itself was paused. Without a server, it may be
            // unable to authorize acknowledgements.
            if now > due_at + INTERVAL || progress.is_stalled {
                excused_until = now + RECOVERY_GRACE;
            }
            let reports_calls = now < self.started_at + record.reported_at + REPORT_TIMEOUT;
            let is_silent = progress.frozen_at().is_some_and(|at| now >= at.max(excused_until));
            if is_silent && !reports_calls && !progress.is_frozen {
                progress.is_frozen = true;
                self.publish_problem(&proxy, record);
            }
        }
    }
}
