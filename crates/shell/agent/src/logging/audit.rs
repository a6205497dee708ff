//! The audit log: a line for each request to the HTTP API, and one for what became of it. A thread
//! of its own writes them, so that a slow or full disk holds up nobody: what it cannot take is
//! lost, and the agent's own log says so.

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

/// Size of all lines that may wait to be written, in bytes.
const MOST: usize = 16 << 20;

/// Where requests are written down; nowhere if the audit log is off. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct AuditLog {
    shared: Option<Arc<Shared>>,
}

#[derive(Debug)]
struct Shared {
    worker: Worker<String>,
    /// Size of the lines that wait, in bytes.
    waiting: Arc<AtomicUsize>,
    /// Lines that were lost since one was taken.
    lost: AtomicUsize,
}

impl AuditLog {
    /// Opens the files.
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

    /// Whether requests are written down.
    pub fn is_on(&self) -> bool {
        self.shared.is_some()
    }

    fn write(&self, line: String) {
        let Some(shared) = &self.shared else { return };
        let size = line.len();
        if shared.waiting.fetch_add(size, Ordering::Relaxed) + size > MOST {
            shared.waiting.fetch_sub(size, Ordering::Relaxed);
            if shared.lost.fetch_add(1, Ordering::Relaxed) == 0 {
                tracing::error!("the audit log does not keep up with the requests: lines are lost");
            }
            return;
        }
        let lost = shared.lost.swap(0, Ordering::Relaxed);
        if lost > 0 {
            tracing::warn!(lost, "the audit log keeps up again");
        }
        // It is closed only when the agent has stopped, and no request is answered any more.
        let _ = shared.worker.send(line);
    }

    /// Returns when all lines are written.
    pub(crate) async fn close(&self) {
        if let Some(shared) = &self.shared {
            shared.worker.close().await;
        }
    }
}
