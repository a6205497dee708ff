//! Runs walkthrough commands with `sh`.

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::poll::{self, WAIT_TIMEOUT};

/// Exit code and output of a command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Output {
    /// Exit code, or `None` if the command was killed by a signal.
    pub(super) code: Option<i32>,
    pub(super) stdout: String,
    pub(super) stderr: String,
}

/// The environment in which walkthrough commands run: a working directory, and a `PATH` that starts
/// with the programs under test.
#[derive(Debug)]
pub(super) struct Shell {
    dir: PathBuf,
    path: OsString,
}

impl Shell {
    /// Creates a shell. `programs` is the directory containing `consul` and `serve-http`.
    pub(super) fn new(dir: &Path, programs: &Path) -> Result<Self, String> {
        let inherited = std::env::var_os("PATH").unwrap_or_default();
        let search_dirs =
            std::iter::once(programs.to_path_buf()).chain(std::env::split_paths(&inherited));
        let path = std::env::join_paths(search_dirs).map_err(|e| format!("PATH: {e}"))?;
        // Disable curl's progress meter.
        std::fs::write(dir.join(".curlrc"), "silent\nshow-error\n")
            .map_err(|e| format!(".curlrc: {e}"))?;
        Ok(Self { dir: dir.to_path_buf(), path })
    }

    /// Builds an `sh -c` command for `text`, without the inherited `CONSUL_*` and proxy environment
    /// variables.
    pub(super) fn command(&self, text: &str, env: &[(String, String)]) -> Command {
        let mut command = Command::new("sh");
        command.args(["-c", text]).current_dir(&self.dir);
        for (name, _) in std::env::vars_os() {
            let lower = name.to_string_lossy().to_lowercase();
            if lower.starts_with("consul_") || lower.ends_with("_proxy") {
                command.env_remove(name);
            }
        }
        command.env("PATH", &self.path).env("CURL_HOME", &self.dir);
        command.envs(env.iter().map(|(name, value)| (name, value)));
        command
    }

    /// Runs a command to completion.
    pub(super) fn run(&self, text: &str, env: &[(String, String)]) -> Result<Output, String> {
        // Use files rather than pipes, which would have to be drained while the command runs.
        let (stdout, stderr) = (self.dir.join(".stdout"), self.dir.join(".stderr"));
        let create =
            |path: &Path| File::create(path).map_err(|e| format!("{}: {e}", path.display()));
        let mut command = self.command(text, env);
        command.stdin(Stdio::null()).stdout(create(&stdout)?).stderr(create(&stderr)?);
        let mut child = command.spawn().map_err(|e| format!("cannot start sh: {e}"))?;
        let wait_result = poll::until(WAIT_TIMEOUT, || match child.try_wait() {
            Ok(Some(status)) => Ok(status),
            Ok(None) => Err(format!("the command is still running after {WAIT_TIMEOUT:?}")),
            Err(e) => Err(format!("cannot wait for the command: {e}")),
        });
        let status = wait_result.inspect_err(|_| {
            drop(child.kill());
            drop(child.wait());
        })?;
        let read =
            |path| String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned();
        Ok(Output { code: status.code(), stdout: read(&stdout), stderr: read(&stderr) })
    }
}
