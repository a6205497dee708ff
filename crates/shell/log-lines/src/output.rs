//! The `tracing` layer that writes log lines.

use std::{fmt, io::Write, os::fd::AsFd};

use parking_lot::Mutex;
use tracing::{Event, Subscriber};
use tracing_subscriber::{Layer, layer::Context};

use crate::{Syslog, is_journal, line_from_event, with_priority};

/// A layer that writes each event as one line to every writer.
pub struct OutputLayer {
    json: bool,
    outputs: Mutex<Vec<Output>>,
    syslog: Option<Mutex<Syslog>>,
}

struct Output {
    writer: Box<dyn Write + Send>,
    is_journal: bool,
}

impl OutputLayer {
    /// Creates a layer that writes text lines, or JSON objects if `json` is set.
    pub fn new(json: bool, writers: Vec<Box<dyn Write + Send>>) -> Self {
        let outputs = writers.into_iter().map(|writer| Output { writer, is_journal: false });
        Self { json, outputs: Mutex::new(outputs.collect()), syslog: None }
    }

    #[must_use]
    pub fn with_syslog(self, syslog: Option<Syslog>) -> Self {
        Self { syslog: syslog.map(Mutex::new), ..self }
    }

    /// Adds stdout or stderr, whose lines carry their priority if it is the systemd journal.
    #[must_use]
    pub fn with_console(mut self, stream: impl Write + AsFd + Send + 'static) -> Self {
        let is_journal = is_journal(&stream);
        self.outputs.get_mut().insert(0, Output { writer: Box::new(stream), is_journal });
        self
    }
}

impl fmt::Debug for OutputLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Output").field("json", &self.json).finish_non_exhaustive()
    }
}

impl<S: Subscriber> Layer<S> for OutputLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = line_from_event(event);
        let line = if self.json { line.to_json() } else { line.to_text() };
        for Output { writer, is_journal } in self.outputs.lock().iter_mut() {
            let prefixed = is_journal.then(|| with_priority(*event.metadata().level(), &line));
            let line = prefixed.as_ref().unwrap_or(&line);
            // Ignore write errors. A full disk or closed pipe must not stop the process, and there
            // is nowhere else to report the error.
            let _ = writer.write_all(line.as_bytes()).and_then(|()| writer.flush());
        }
        if let Some(syslog) = &self.syslog {
            syslog.lock().send(*event.metadata().level(), &line);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{io, sync::Arc};

    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[derive(Clone, Default)]
    struct SharedBuffer(Arc<Mutex<Vec<u8>>>);

    impl Write for SharedBuffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    struct BrokenWriter;

    impl Write for BrokenWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Err(io::ErrorKind::BrokenPipe.into())
        }
    }

    #[test]
    fn broken_writer_does_not_block_other_writers() {
        let buffer = SharedBuffer::default();
        let output = OutputLayer::new(true, vec![Box::new(BrokenWriter), Box::new(buffer.clone())]);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(output), || {
            tracing::warn!(target: "agent::net::dns", count = 3, name = %"x", "said {}", 1);
        });
        let text = String::from_utf8(buffer.0.lock().clone()).unwrap();
        let line: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!((&line["@message"], &line["@level"]), (&"said 1".into(), &"warn".into()));
        assert_eq!((&line["@module"], &line["count"]), (&"agent.dns".into(), &3.into()));
        assert_eq!(line["name"], "x");
    }
}
