//! The audit log: one line when an HTTP request starts and one when it completes. A dedicated
//! thread writes them, so that a slow or full disk never blocks requests. Lines that do not fit are
//! dropped, which is reported in the agent log.

mod line;
mod sink;

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use config::AuditSink;
use raft::rt::Worker;

pub use line::{Audited, Auditor};
use sink::Place;

use crate::StartError;

/// Maximum total size of queued lines, in bytes.
const MOST: usize = 16 << 20;

/// Handle to the audit log; a no-op if auditing is disabled. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AuditLog {
    shared: Option<Arc<Shared>>,
}

#[derive(Debug)]
struct Shared {
    worker: Worker<String>,
    /// Total size of queued lines, in bytes.
    waiting: Arc<AtomicUsize>,
    /// Number of lines dropped since the last one was queued.
    lost: AtomicUsize,
}

impl AuditLog {
    pub(crate) fn open(sinks: &[AuditSink]) -> Result<Self, StartError> {
        if sinks.is_empty() {
            return Ok(Self::default());
        }
        let mut places = Vec::new();
        for sink in sinks {
            places.push(Place::open(sink).map_err(|cause| StartError::Audit {
                name: sink.name.clone(),
                path: sink.file.path.clone(),
                cause,
            })?);
        }
        let waiting = Arc::<AtomicUsize>::default();
        let done = Arc::clone(&waiting);
        let write = move |lines: Vec<String>| {
            let text = lines.concat();
            places.iter_mut().for_each(|place| place.write(&text, lines.len()));
            done.fetch_sub(text.len(), Ordering::Relaxed);
        };
        let worker = Worker::start("audit", write).map_err(|cause| StartError::Audit {
            name: sinks[0].name.clone(),
            path: sinks[0].file.path.clone(),
            cause,
        })?;
        let lost = AtomicUsize::default();
        Ok(Self { shared: Some(Arc::new(Shared { worker, waiting, lost })) })
    }

    pub fn is_on(&self) -> bool {
        self.shared.is_some()
    }

    fn write(&self, line: String) {
        let Some(shared) = &self.shared else { return };
        let size = line.len();
        if shared.waiting.fetch_add(size, Ordering::Relaxed) + size > MOST {
            shared.waiting.fetch_sub(size, Ordering::Relaxed);
            if shared.lost.fetch_add(1, Ordering::Relaxed) == 0 {
                tracing::error!("the audit log queue is full; dropping lines");
            }
            return;
        }
        let lost = shared.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            tracing::warn!(lost, "the audit log has caught up");
        }
        // The worker closes only after the agent has stopped serving requests.
        let _ = shared.worker.send(line);
    }

    /// Waits until all queued lines are written.
    pub(crate) async fn close(&self) {
        if let Some(shared) = &self.shared {
            shared.worker.close().await;
        }
    }
}
