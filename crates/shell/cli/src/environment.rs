//! The process environment of a command, injected so that tests can run commands in-process.

use std::collections::BTreeMap;
use std::io::{IsTerminal, Read};
use std::path::{Path, PathBuf};

use crate::report::Console;

/// Environment variables, standard streams and working directory.
pub struct Environment {
    pub variables: BTreeMap<String, String>,
    pub stdin: Box<dyn Read>,
    /// Standard output and standard error.
    pub console: Console,
    /// Base directory for relative paths. If empty, the process's working directory is used.
    pub directory: PathBuf,
    /// Source of the host's addresses, for address templates. The binary supplies it.
    pub list_interfaces: fn() -> Vec<config::Interface>,
}

impl std::fmt::Debug for Environment {
    /// Formats the environment without its variables, which may contain a token.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Environment {
    /// Captures the current process's environment, skipping variables that are not UTF-8.
    #[must_use]
    pub fn from_process() -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let mut console = Console::new(Box::new(std::io::stdout()), Box::new(std::io::stderr()));
        if std::io::stderr().is_terminal() {
            console = console.with_terminal(Box::new(std::io::stderr()));
        }
        Self {
            variables,
            stdin: Box::new(std::io::stdin()),
            console,
            directory: PathBuf::new(),
            list_interfaces: Vec::new,
        }
    }

    /// Returns a variable's value, or `None` if it is unset or empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Resolves a path against this environment's working directory.
    pub(crate) fn resolve_path(&self, input: &str) -> PathBuf {
        if self.directory.as_os_str().is_empty() {
            Path::new(input).to_path_buf()
        } else {
            self.directory.join(input)
        }
    }
}
