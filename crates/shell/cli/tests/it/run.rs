//! Runs a command line in-process.

use std::collections::BTreeMap;
use std::io::{Cursor, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use cli::Environment;
use cli::report::Console;

use crate::server::MockServer;

/// Exit code and output of a command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Outcome {
    pub(crate) exit: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs CLI commands in-process with configurable environment variables, stdin and working
/// directory.
#[derive(Clone, Default)]
pub(crate) struct CliRunner {
    variables: BTreeMap<String, String>,
    stdin: String,
    directory: PathBuf,
}

impl CliRunner {
    /// Creates a runner whose commands connect to `server`.
    pub(crate) fn against(server: &MockServer) -> Self {
        Self::default().variable("CONSUL_HTTP_ADDR", &server.address)
    }

    pub(crate) fn variable(mut self, name: &str, value: &str) -> Self {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    pub(crate) fn stdin(mut self, text: &str) -> Self {
        text.clone_into(&mut self.stdin);
        self
    }

    pub(crate) fn directory(mut self, path: PathBuf) -> Self {
        self.directory = path;
        self
    }

    /// Runs `consul` with the given arguments.
    pub(crate) fn consul(&self, line: &[&str]) -> Outcome {
        let (out, err) = (CapturedOutput::default(), CapturedOutput::default());
        let mut variables = self.variables.clone();
        // No test may reach the real instance metadata service, so disable it unless a mock is set.
        if variables.get("AWS_EC2_METADATA_SERVICE_ENDPOINT").is_none_or(String::is_empty) {
            variables.insert("AWS_EC2_METADATA_DISABLED".to_owned(), "true".to_owned());
        }
        let environment = Environment {
            list_interfaces: Vec::new,
            variables,
            stdin: Box::new(Cursor::new(self.stdin.clone())),
            console: Console::new(Box::new(out.clone()), Box::new(err.clone())),
            directory: self.directory.clone(),
        };
        let argv = line.iter().map(|arg| (*arg).to_owned()).collect();
        let exit = cli::run_in(argv, environment);
        Outcome { exit, stdout: out.text(), stderr: err.text() }
    }
}

/// Returns a successful outcome with this stdout.
pub(crate) fn success(stdout: &str) -> Outcome {
    Outcome { exit: 0, stdout: stdout.to_owned(), stderr: String::new() }
}

/// Returns a failed outcome with this stderr.
pub(crate) fn failure(exit: i32, stderr: &str) -> Outcome {
    Outcome { exit, stdout: String::new(), stderr: stderr.to_owned() }
}

/// A shared in-memory writer that captures output.
#[derive(Clone, Default)]
struct CapturedOutput(Arc<Mutex<Vec<u8>>>);

impl CapturedOutput {
    fn text(&self) -> String {
        String::from_utf8_lossy(&self.0.lock().unwrap()).into_owned()
    }
}

impl Write for CapturedOutput {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// A per-test temporary directory, removed on drop.
pub(crate) struct ScratchDir(PathBuf);

impl ScratchDir {
    pub(crate) fn new(name: &str) -> Self {
        let path = std::env::temp_dir().join(format!("cli-test-{}-{name}", std::process::id()));
        std::fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.0.join(name), text).unwrap();
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.0.clone()
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        drop(std::fs::remove_dir_all(&self.0));
    }
}
