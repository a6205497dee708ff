//! The event payload and job specification that `consul exec` writes.

use std::{fs::File, io::Write, os::unix::fs::OpenOptionsExt, time::Duration};

use base64::{Engine, engine::general_purpose::STANDARD};
use model::Str;
use serde::Deserialize;
use uuid::Uuid;

use super::TempFile;

/// Payload of a remote exec event.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ExecEvent {
    prefix: String,
    pub(super) session: Str,
}

/// JSON form of a job in the KV store.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct JobSpec {
    #[serde(default)]
    command: String,
    #[serde(default)]
    args: Option<Vec<Str>>,
    /// Script content, base64-encoded.
    #[serde(default)]
    script: Option<String>,
    /// Time that the CLI waits for output or a heartbeat, in nanoseconds.
    #[serde(default)]
    wait: u64,
}

/// A decoded job specification.
#[derive(Debug)]
pub(super) struct Job {
    command: String,
    args: Vec<Str>,
    script: Vec<u8>,
    /// Time that the CLI waits for output or a heartbeat.
    pub(super) wait: Duration,
}

/// A job prepared for execution.
#[derive(Debug)]
pub(super) struct PreparedJob {
    /// A program and its arguments.
    pub(super) args: Vec<Str>,
    /// Keeps the script file alive while the job runs.
    _script: Option<TempFile>,
}

impl ExecEvent {
    pub(super) fn parse(payload: &[u8]) -> Option<Self> {
        serde_json::from_slice(payload).ok().filter(|event: &Self| !event.session.is_empty())
    }

    /// Returns the key `name` under the job's prefix.
    pub(super) fn key(&self, name: &str) -> String {
        let parts = self.prefix.split('/').chain([&*self.session, name]);
        parts.filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/")
    }
}

impl Job {
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let JobSpec { command, args, script, wait } = serde_json::from_slice(value).ok()?;
        Some(Self {
            command,
            args: args.unwrap_or_default(),
            script: STANDARD.decode(script.unwrap_or_default()).ok()?,
            wait: Duration::from_nanos(wait),
        })
    }

    /// Prepares the command line: the explicit arguments, or a shell running the command or script.
    pub(super) fn prepare(&self) -> Result<PreparedJob, String> {
        if !self.args.is_empty() {
            return Ok(PreparedJob { args: self.args.clone(), _script: None });
        }
        let shell = std::env::var("SHELL").ok().filter(|shell| !shell.is_empty());
        let shell = shell.unwrap_or_else(|| "/bin/sh".to_owned());
        let shell_args = |command: &str| vec![shell.as_str().into(), "-c".into(), command.into()];
        if self.script.is_empty() {
            return Ok(PreparedJob { args: shell_args(&self.command), _script: None });
        }
        let path = std::env::temp_dir().join(format!("rexec-{}", Uuid::new_v4()));
        let failed = |cause| format!("cannot write {}: {cause}", path.display());
        let mut file =
            File::options().write(true).create_new(true).mode(0o700).open(&path).map_err(failed)?;
        let script = TempFile(path.clone());
        file.write_all(&self.script).map_err(failed)?;
        Ok(PreparedJob { args: shell_args(&path.to_string_lossy()), _script: Some(script) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_event_and_job() {
        let event = ExecEvent::parse(br#"{"Prefix":"_rexec","Session":"1-2"}"#).unwrap();
        assert_eq!(event.key("job"), "_rexec/1-2/job");
        assert!(ExecEvent::parse(b"{}").is_none() && ExecEvent::parse(b"x").is_none());
        let job = Job::parse(br#"{"Command":"uptime","Wait":2000000000}"#).unwrap();
        assert_eq!(job.wait, Duration::from_secs(2));
        assert_eq!(job.prepare().unwrap().args[1..], ["-c".into(), "uptime".into()]);
        let job = Job::parse(br#"{"Args":["ls","-l"],"Script":null}"#).unwrap();
        assert_eq!(job.prepare().unwrap().args, ["ls".into(), "-l".into()]);
    }

    #[test]
    fn script_file_is_deleted_on_drop() {
        let job = Job::parse(br#"{"Script":"ZWNobyBoaQ=="}"#).unwrap();
        let work = job.prepare().unwrap();
        let path = work.args[2].to_string();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "echo hi");
        drop(work);
        assert!(!std::path::Path::new(&path).exists());
    }
}
