//! A progress line for long transfers, shown only on a terminal.

use std::{
    io::{self, Read, Write},
    sync::Arc,
};

use parking_lot::Mutex;

/// Destination of progress output. Output goes to stderr if stderr is a terminal, and is discarded
/// otherwise.
#[derive(Clone, Default)]
pub(crate) struct Terminal(Option<Arc<Mutex<Screen>>>);

struct Screen {
    writer: Box<dyn Write + Send>,
    line: String,
}

impl Terminal {
    pub(crate) fn new(writer: Box<dyn Write + Send>) -> Self {
        Self(Some(Arc::new(Mutex::new(Screen { writer, line: String::new() }))))
    }

    /// Starts tracking a transfer. `total` is its size in bytes, if known.
    pub(crate) fn start(&self, label: &'static str, total: Option<u64>) -> Progress {
        let mut progress = Progress { terminal: self.clone(), label, transferred: 0, total };
        progress.advance(0);
        progress
    }

    /// Overwrites the line, padding with spaces so that no escape sequence is needed.
    fn show(&self, line: &str) {
        let Some(screen) = &self.0 else { return };
        let mut screen = screen.lock();
        if screen.line == line {
            return;
        }
        let (width, end) = (screen.line.len(), if line.is_empty() { "\r" } else { "" });
        // A closed terminal must not abort the transfer.
        drop(screen.writer.write_all(format!("\r{line:width$}{end}").as_bytes()));
        drop(screen.writer.flush());
        line.clone_into(&mut screen.line);
    }

    /// Clears the progress line and disables all further progress output, including output from
    /// transfers that are still running.
    pub(crate) fn close(&self) {
        self.show("");
        if let Some(screen) = &self.0 {
            screen.lock().writer = Box::new(io::sink());
        }
    }
}

/// Progress of one transfer.
pub(crate) struct Progress {
    terminal: Terminal,
    label: &'static str,
    /// Bytes transferred so far.
    transferred: u64,
    total: Option<u64>,
}

impl Progress {
    /// Records transferred bytes. The progress line is redrawn only when the MiB count or
    /// percentage changes.
    pub(crate) fn advance(&mut self, bytes: usize) {
        self.transferred += bytes as u64;
        if self.terminal.0.is_none() {
            return;
        }
        let (label, transferred_mib) = (self.label, self.transferred >> 20);
        self.terminal.show(&match self.total.filter(|total| *total > 0) {
            Some(total) => {
                let percent = (self.transferred * 100 / total).min(100);
                format!("{label}: {transferred_mib} of {} MiB ({percent}%)", total >> 20)
            }
            None => format!("{label}: {transferred_mib} MiB"),
        });
    }

    /// Replaces the progress line with a message about the next step.
    pub(crate) fn finish(&self, message: &str) {
        self.terminal.show(message);
    }

    /// Wraps a reader so that each read updates the progress line.
    pub(crate) fn wrap_reader(self, reader: impl Read) -> impl Read {
        ProgressReader { reader, progress: self }
    }
}

struct ProgressReader<R> {
    reader: R,
    progress: Progress,
}

impl<R: Read> Read for ProgressReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        self.progress.advance(length);
        Ok(length)
    }
}
