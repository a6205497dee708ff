//! The audit log: one line when an HTTP request starts and one when it completes. A dedicated
//! thread writes them, so that a slow or full disk never blocks requests. If the queue is full,
//! lines are dropped and an error is logged.

mod line;
mod sink;

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use config::AuditSink;
use failures::Failure;
use raft::rt::Worker;

pub use line::{AuditGuard, AuditIdentity};
use sink::SinkWriter;

use crate::StartError;

/// Maximum total size of queued lines, in bytes.
const MAX_QUEUED_BYTES: usize = 16 << 20;

/// Handle to the audit log; a no-op if auditing is disabled. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AuditLog {
    shared: Option<Arc<Shared>>,
}

#[derive(Debug)]
struct Shared {
    worker: Worker<String>,
    /// Total size of queued lines, in bytes.
    queued_bytes: Arc<AtomicUsize>,
    /// Number of lines dropped since a line was last queued successfully.
    dropped: AtomicUsize,
}

impl AuditLog {
    pub(crate) fn open(sinks: &[AuditSink]) -> Result<Self, StartError> {
        if sinks.is_empty() {
            return Ok(Self::default());
        }
        let mut writers = Vec::new();
        for sink in sinks {
            writers.push(SinkWriter::open(sink).map_err(|cause| StartError::Audit {
                name: sink.name.clone(),
                path: sink.file.path.clone(),
                cause,
            })?);
        }
        let queued_bytes = Arc::<AtomicUsize>::default();
        let worker_queued_bytes = Arc::clone(&queued_bytes);
        let write = move |lines: Vec<String>| {
            let text = lines.concat();
            writers.iter_mut().for_each(|writer| writer.write(&text, lines.len()));
            worker_queued_bytes.fetch_sub(text.len(), Ordering::Relaxed);
        };
        let worker = Worker::start("audit", write).map_err(|cause| StartError::Audit {
            name: sinks[0].name.clone(),
            path: sinks[0].file.path.clone(),
            cause,
        })?;
        let dropped = AtomicUsize::default();
        Ok(Self { shared: Some(Arc::new(Shared { worker, queued_bytes, dropped })) })
    }

    pub fn is_enabled(&self) -> bool {
        self.shared.is_some()
    }

    fn write(&self, line: String) {
        let Some(shared) = &self.shared else { return };
        let size = line.len();
        if shared.queued_bytes.fetch_add(size, Ordering::Relaxed) + size > MAX_QUEUED_BYTES {
            shared.queued_bytes.fetch_sub(size, Ordering::Relaxed);
            if shared.dropped.fetch_add(1, Ordering::Relaxed) == 0 {
                failures::raise!(
                    error,
                    Failure::Audit,
                    "",
                    "the audit log queue is full; dropping lines"
                );
            }
            return;
        }
        let dropped = shared.dropped.swap(0, Ordering::Relaxed);
        if dropped > 0 {
            Failure::Audit.clear("");
            tracing::warn!(lost = dropped, "the audit log queue has recovered");
        }
        // Sending fails only if the worker is closed, and it closes only after the agent has
        // stopped serving requests.
        let _ = shared.worker.send(line);
    }

    /// Waits until all queued lines are written.
    pub(crate) async fn close(&self) {
        if let Some(shared) = &self.shared {
            shared.worker.close().await;
        }
    }
}
