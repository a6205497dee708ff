//! Runs `backup.command`, with which the operator copies a backup to another machine.

use std::{os::unix::ffi::OsStrExt, path::Path, process::Stdio, time::Duration};

use checks::{Program, TailBuffer};
use model::{Secret, Str};
use sha2::{Digest, Sha256};
use tokio::{io::AsyncReadExt, time::timeout};

/// Time after which a command is killed, so that a hung one is reported and repeated.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3_600);
const MAX_OUTPUT_BYTES: usize = 4 * 1024;

/// Identifies a successful run. A changed command has another receipt, and so runs at once.
pub(super) fn receipt(command: &Secret<String>, backup: &Path) -> Vec<u8> {
    let hash = Sha256::new().chain_update(backup.as_os_str().as_bytes());
    hash.chain_update(command.expose()).finalize().to_vec()
}

/// Runs the command, and stores the end of its output in `text`. The error quotes neither the
/// command nor that output, because both may contain credentials.
pub(super) async fn run(
    command: &Secret<String>,
    backup: &Path,
    limit: Duration,
    text: &mut String,
) -> Result<(), String> {
    // Pass the command in the environment, because other users of the host can read arguments.
    let args =
        ["/bin/sh", "-c", "eval \"$CONSUL_BACKUP_COMMAND\"", "backup.command"].map(Str::from);
    let program = Program::start_with(&args, |process| {
        process.arg(backup).env("CONSUL_BACKUP_COMMAND", command.expose()).stdin(Stdio::null());
    });
    let Program { mut child, mut output, mut group } =
        program.map_err(|error| format!("cannot run /bin/sh: {error}"))?;
    let mut tail = TailBuffer::new(MAX_OUTPUT_BYTES);
    let exit = async {
        let mut buffer = [0; 1_024];
        // Do not wait for the end of the output, because a process that the command has left
        // behind, such as a shared SSH connection, may keep it open.
        loop {
            tokio::select! {
                biased;
                Ok(count @ 1..) = output.read(&mut buffer) => tail.push(&buffer[..count]),
                status = child.wait() => return status,
            }
        }
    };
    let result = timeout(limit, exit).await;
    *text = tail.text_with_notice();
    let status = result.map_err(|_| format!("killed after {} s", limit.as_secs()))?;
    group.disarm();
    let status = status.map_err(|error| error.to_string())?;
    match status.code() {
        Some(0) => Ok(()),
        Some(127) => Err(format!("{status}, a program was not found")),
        _ => Err(status.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn command_gets_the_path_and_its_failure_quotes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let backup = root.path().join("a $b.snap");
        std::fs::write(&backup, "data").unwrap();
        for (command, limit, expected) in [
            (r#"cp "$1" "$1.copy""#, TIMEOUT, Ok(())),
            ("echo hunter2; exit 7", TIMEOUT, Err("exit status: 7")),
            ("exec tail -f /dev/null", Duration::ZERO, Err("killed after 0 s")),
        ] {
            let mut output = String::new();
            let result = run(&Secret::new(command.to_owned()), &backup, limit, &mut output).await;
            assert_eq!(output.contains("hunter2"), command.contains("hunter2"));
            assert_eq!(result, expected.map_err(str::to_owned), "{command}");
        }
        assert_eq!(std::fs::read(root.path().join("a $b.snap.copy")).unwrap(), b"data");
    }
}
