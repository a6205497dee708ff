//! Writes the access log: one line for each request, and for each relayed connection.
//!
//! Lines are queued and written in batches, so a slow destination delays no call. A full queue
//! drops lines instead.

use std::{
    fs::File,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant, SystemTime},
};

use mesh::access_log::{Entry, Logger, Sink};
use model::{Timestamp, catalog::AccessLogs};
use parking_lot::{Mutex, RwLock};
use tokio::{sync::Notify, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::{log_throttle::ThrottledLog, stats::Counter};

const MAX_QUEUED_BYTES: usize = 4 << 20;
/// Time for which lines are collected before they are written together.
const BATCH_DELAY: Duration = Duration::from_millis(100);
/// Time that a proxy waits at its exit for the last lines to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct AccessLog {
    /// Spares the calls of a proxy without a log the lock on `logger`.
    is_enabled: AtomicBool,
    logger: RwLock<Option<Logger>>,
    batch: Mutex<Option<Batch>>,
    has_batch: Notify,
    failures: ThrottledLog,
}

#[derive(Debug)]
struct Batch {
    sink: Sink,
    text: String,
    dropped: usize,
}

impl AccessLog {
    pub(crate) fn configure(&self, settings: &AccessLogs) {
        *self.logger.write() = Logger::new(settings);
        self.is_enabled.store(settings.enabled, Relaxed);
    }

    /// Starts a record. `fill` is called only if the log is enabled.
    pub(crate) fn begin(self: &Arc<Self>, fill: impl FnOnce(&mut Entry)) -> Record {
        Record(self.is_enabled.load(Relaxed).then(|| {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            let start = Timestamp(i64::try_from(now.as_nanos()).unwrap_or_default());
            let mut entry = Entry { start, ..Entry::default() };
            fill(&mut entry);
            let log = Arc::clone(self);
            Box::new(Pending { log, entry, started_at: Instant::now(), received: Arc::default() })
        }))
    }

    pub(crate) fn logs_unmatched(&self) -> bool {
        self.logger.read().as_ref().is_some_and(|logger| logger.logs_unmatched)
    }

    fn push(&self, entry: &Entry) {
        let logger = self.logger.read();
        let Some(logger) = logger.as_ref() else { return };
        let line = logger.line(entry);
        let mut queued = self.batch.lock();
        let batch = queued.get_or_insert_with(|| {
            self.has_batch.notify_one();
            Batch { sink: logger.sink.clone(), text: String::new(), dropped: 0 }
        });
        if batch.text.len() + line.len() > MAX_QUEUED_BYTES {
            batch.dropped += 1;
        } else {
            batch.text += &line;
        }
    }

    /// Writes the log until `proxy` has ended, and then the remaining lines.
    pub(crate) async fn write_during(&self, proxy: impl Future<Output = ()>) {
        let ended = CancellationToken::new();
        let write = async {
            while ended.run_until_cancelled(self.has_batch.notified()).await.is_some() {
                ended.run_until_cancelled(sleep(BATCH_DELAY)).await;
                self.flush().await;
            }
            self.flush().await;
        };
        let run = async {
            proxy.await;
            ended.cancel();
            sleep(FLUSH_TIMEOUT).await;
        };
        tokio::select! {
            () = run => {}
            () = write => {}
        }
    }

    async fn flush(&self) {
        let Some(Batch { sink, text, dropped }) = self.batch.lock().take() else { return };
        let written = tokio::task::spawn_blocking(move || write(&sink, text.as_bytes())).await;
        if let Ok(Err(error)) = written {
            self.failures.warn(format_args!("cannot write the access log: {error}"));
        } else if dropped > 0 {
            self.failures.warn(format_args!(
                "dropped {dropped} lines of the access log; give it a faster destination"
            ));
        }
    }
}

fn write(sink: &Sink, bytes: &[u8]) -> io::Result<()> {
    let path = match sink {
        Sink::Stdout => return io::stdout().write_all(bytes),
        Sink::Stderr => return io::stderr().write_all(bytes),
        Sink::File(path) => &**path,
    };
    // Open the file for each batch, so that it can be rotated without a signal.
    let file = File::options().append(true).create(true).mode(0o640).open(path);
    file.and_then(|mut file| file.write_all(bytes)).map_err(|error| {
        let remedy = "let the proxy write there, or correct AccessLogs.Path";
        io::Error::other(format!("{path:?}: {error}; {remedy}"))
    })
}

/// A call that is logged when this is dropped. Empty if the log is disabled.
#[derive(Debug, Default)]
pub(crate) struct Record(Option<Box<Pending>>);

#[derive(Debug)]
struct Pending {
    log: Arc<AccessLog>,
    entry: Entry,
    started_at: Instant,
    received: Arc<Counter>,
}

impl Record {
    pub(crate) fn edit(&mut self, change: impl FnOnce(&mut Entry)) {
        if let Some(pending) = &mut self.0 {
            change(&mut pending.entry);
        }
    }

    /// Returns the counter for the bytes of a request's body, which another task may read.
    pub(crate) fn received(&self) -> Option<Arc<Counter>> {
        self.0.as_ref().map(|pending| Arc::clone(&pending.received))
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        self.entry.duration = Instant::now().duration_since(self.started_at);
        self.entry.bytes_received += self.received.get();
        self.log.push(&self.entry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_queue_drops_and_counts_lines() {
        let log = Arc::new(AccessLog::default());
        let text_format = "x".repeat(MAX_QUEUED_BYTES / 2 - 1).as_str().into();
        log.configure(&AccessLogs { enabled: true, text_format, ..AccessLogs::default() });
        for _ in 0..5 {
            log.begin(|_| {});
        }
        let batch = log.batch.lock().take().unwrap();
        assert_eq!((batch.text.len(), batch.dropped), (MAX_QUEUED_BYTES, 3));
    }
}
