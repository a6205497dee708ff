//! Command output. Commands return a [`Report`] or a [`Failure`], and only [`Console`] prints them:
//! data to stdout, diagnostics to stderr. Text is escaped so that untrusted names cannot inject
//! terminal control sequences.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Write};

use serde_json::Value;

use crate::output::go_json::{self, Layout};
use crate::output::progress::Terminal;
use crate::output::terminal;

/// The result of a command: data for stdout, notices for stderr, and an exit code.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Report {
    data: Vec<u8>,
    notices: Vec<String>,
    exit: u8,
}

impl Report {
    /// Returns an empty report with exit code 0.
    pub fn silent() -> Self {
        Self::default()
    }

    /// Creates a report that prints `text` followed by a newline. Control characters other than
    /// newlines and tabs are escaped.
    pub fn text(text: impl AsRef<str>) -> Self {
        Self::bytes(terminal::escape_block(text.as_ref()).as_bytes())
    }

    /// Creates a report that prints a single line. Embedded newlines are escaped, so the text may
    /// contain untrusted names.
    pub(crate) fn line(text: impl AsRef<str>) -> Self {
        Self::lines([text])
    }

    /// Creates a report that prints raw bytes followed by a newline.
    pub fn bytes(bytes: &[u8]) -> Self {
        let mut data = bytes.to_vec();
        data.push(b'\n');
        Self { data, ..Self::default() }
    }

    /// Creates a report that prints each item on its own line, escaping control characters and
    /// newlines.
    pub fn lines<T: AsRef<str>>(lines: impl IntoIterator<Item = T>) -> Self {
        Self::raw_lines(lines.into_iter().map(|line| terminal::escape_line(line.as_ref())))
    }

    /// Creates a report that prints each item as a block of text, escaped as in [`Self::text`].
    pub(crate) fn blocks<T: AsRef<str>>(blocks: impl IntoIterator<Item = T>) -> Self {
        Self::raw_lines(blocks.into_iter().map(|block| terminal::escape_block(block.as_ref())))
    }

    /// Creates a report that prints each item on its own line, without escaping.
    pub(crate) fn raw_lines<T: AsRef<str>>(lines: impl IntoIterator<Item = T>) -> Self {
        let mut report = Self::default();
        for line in lines {
            report.data.extend_from_slice(line.as_ref().as_bytes());
            report.data.push(b'\n');
        }
        report
    }

    /// Creates a report that prints `value` as JSON, followed by a newline.
    pub fn json(value: &Value, layout: Layout) -> Self {
        Self::text(go_json::to_text(value, layout))
    }

    /// Adds a line to be printed to stderr.
    pub fn notice(mut self, notice: impl Into<String>) -> Self {
        self.notices.push(notice.into());
        self
    }

    /// Adds each warning as a notice, to be printed to stderr.
    pub(crate) fn warnings<'a>(self, warnings: impl Iterator<Item = &'a str>) -> Self {
        warnings.fold(self, |report, warning| report.notice(format!("Warning: {warning}")))
    }

    /// Sets the exit code.
    pub const fn exit(mut self, code: u8) -> Self {
        self.exit = code;
        self
    }
}

/// A command error: the message for stderr, and the exit code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    message: String,
    exit: u8,
}

impl Failure {
    /// Creates a failure with exit code 1.
    pub fn new(message: impl Into<String>) -> Self {
        Self { message: message.into(), exit: 1 }
    }

    /// Sets the exit code.
    #[must_use]
    pub const fn exit(mut self, code: u8) -> Self {
        self.exit = code;
        self
    }

    /// Replaces a part of the message.
    pub(crate) fn replace(self, from: &str, to: &str) -> Self {
        Self { message: self.message.replace(from, to), ..self }
    }

    /// Appends text to the message.
    pub(crate) fn append(mut self, text: &str) -> Self {
        self.message.push_str(text);
        self
    }
}

/// Extension trait that converts an error into a [`Failure`] with context.
pub(crate) trait ResultExt<T> {
    /// Formats the error as `context: error`.
    fn context(self, context: &str) -> Result<T, Failure>;
}

impl<T, E: std::fmt::Display> ResultExt<T> for Result<T, E> {
    fn context(self, context: &str) -> Result<T, Failure> {
        self.map_err(|reason| Failure::new(format!("{context}: {reason}")))
    }
}

/// The output streams of a command: stdout, stderr and the progress line.
pub struct Console {
    out: Box<dyn Write>,
    err: RefCell<Box<dyn Write>>,
    /// The lines that [`Self::warn_once`] has printed.
    warned: RefCell<BTreeSet<String>>,
    /// The first error from writing to stdout, if any. Nothing more is written after it.
    stdout_error: Option<io::ErrorKind>,
    /// Destination of progress output.
    pub(crate) terminal: Terminal,
}

impl std::fmt::Debug for Console {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Console")
    }
}

impl Console {
    /// Creates a console that writes data to `out` and diagnostics to `err`.
    pub fn new(out: Box<dyn Write>, err: Box<dyn Write>) -> Self {
        Self {
            out,
            err: RefCell::new(err),
            warned: RefCell::default(),
            stdout_error: None,
            terminal: Terminal::default(),
        }
    }

    /// Enables progress output on `terminal`.
    #[must_use]
    pub fn with_terminal(self, terminal: Box<dyn Write + Send>) -> Self {
        Self { terminal: Terminal::new(terminal), ..self }
    }

    /// Prints a report and returns its exit code. A broken pipe ends the output but is not a
    /// failure.
    pub(crate) fn print(&mut self, report: &Report) -> i32 {
        if self.is_stdout_open()
            && let Err(error) = self.out.write_all(&report.data).and_then(|()| self.out.flush())
        {
            self.stdout_error = Some(error.kind());
            if error.kind() != io::ErrorKind::BrokenPipe {
                self.print_stderr(&format!("Error writing output: {error}"));
            }
        }
        for notice in &report.notices {
            self.print_stderr(notice);
        }
        match self.stdout_error {
            Some(kind) if kind != io::ErrorKind::BrokenPipe => 1,
            _ => i32::from(report.exit),
        }
    }

    /// Returns `true` if stdout is still writable.
    pub(crate) const fn is_stdout_open(&self) -> bool {
        self.stdout_error.is_none()
    }

    /// Prints a failure and returns its exit code.
    pub(crate) fn fail(&mut self, failure: &Failure) -> i32 {
        self.print_stderr(&syntax::sanitize::redact_tokens(&failure.message));
        i32::from(failure.exit)
    }

    /// Writes a line to stderr, ignoring errors since there is nowhere to report them.
    pub(crate) fn print_stderr(&mut self, line: &str) {
        drop(writeln!(self.err.get_mut(), "{}", terminal::escape_block(line)));
    }

    /// Prints a warning about an input that a command may read several times.
    pub(crate) fn warn_once(&self, text: &str) {
        if self.warned.borrow_mut().insert(text.to_owned()) {
            drop(writeln!(self.err.borrow_mut(), "Warning: {}", terminal::escape_block(text)));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Console, Failure, Report};
    use std::io::{Error, ErrorKind, Write};

    struct FailingWriter(ErrorKind);

    impl Write for FailingWriter {
        fn write(&mut self, _: &[u8]) -> Result<usize, Error> {
            Err(self.0.into())
        }
        fn flush(&mut self) -> Result<(), Error> {
            Ok(())
        }
    }

    fn print_with_failing_stdout(kind: ErrorKind, report: &Report) -> i32 {
        Console::new(Box::new(FailingWriter(kind)), Box::new(std::io::sink())).print(report)
    }

    #[test]
    fn broken_pipe_succeeds_but_full_disk_fails() {
        assert_eq!(print_with_failing_stdout(ErrorKind::BrokenPipe, &Report::text("x")), 0);
        assert_eq!(print_with_failing_stdout(ErrorKind::BrokenPipe, &Report::text("x").exit(2)), 2);
        assert_eq!(print_with_failing_stdout(ErrorKind::StorageFull, &Report::text("x")), 1);
    }

    #[test]
    fn empty_lines_produce_no_output() {
        assert_eq!(Report::lines(Vec::<String>::new()), Report::silent());
        assert_eq!(Report::lines(["a", "b"]), Report::text("a\nb"));
    }

    #[test]
    fn fail_returns_the_exit_code() {
        let mut console = Console::new(Box::new(std::io::sink()), Box::new(std::io::sink()));
        assert_eq!(console.fail(&Failure::new("no")), 1);
        assert_eq!(console.fail(&Failure::new("no").exit(2)), 2);
    }
}
