//! Script checks: exit code 0 is passing, 1 is warning, everything else is critical.

use std::time::Duration;

use model::Str;
use syntax::duration::GoDuration;
use tokio::{
    io::AsyncReadExt,
    net::unix::pipe,
    process::Child,
    time::{Instant, timeout_at},
};

use crate::{Outcome, output::TailBuffer, program::Program};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScriptProbe {
    /// The program and its arguments.
    pub(crate) args: Vec<Str>,
    /// Maximum output size, in bytes.
    pub(crate) max_output: usize,
}

impl ScriptProbe {
    /// Runs the program until it exits or `timeout` elapses.
    pub(crate) async fn run(&self, timeout: Duration) -> Outcome {
        let deadline = Instant::now() + timeout;
        let Program { mut child, mut output, mut group } = match Program::start(&self.args) {
            Ok(started) => started,
            Err(error) => {
                let program = self.args.first().map_or("", |program| &**program);
                return Outcome::critical(format!("cannot run \"{program}\": {error}"));
            }
        };
        let mut tail = TailBuffer::new(self.max_output);
        let Ok(exit) =
            timeout_at(deadline, wait_with_output(&mut child, &mut output, &mut tail)).await
        else {
            drop(group);
            // Wait for the exit, so that the next run cannot overlap with this one.
            let _ = child.wait().await;
            return timeout_outcome(timeout, &tail);
        };
        group.disarm();
        let text = tail.text_with_notice();
        match exit {
            Some(0) => Outcome::passing(text),
            Some(1) => Outcome::warning(text),
            _ => Outcome::critical(text),
        }
    }
}

/// Reads until the pipe is closed and the program has ended. Returns its exit code.
async fn wait_with_output(
    child: &mut Child,
    output: &mut pipe::Receiver,
    tail: &mut TailBuffer,
) -> Option<i32> {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = output.read(&mut buffer).await {
        tail.push(&buffer[..count]);
    }
    child.wait().await.ok()?.code()
}

fn timeout_outcome(timeout: Duration, tail: &TailBuffer) -> Outcome {
    let mut text = format!("Timed out ({}) running check", GoDuration::from_std(timeout));
    let report = tail.text_with_notice();
    if !report.is_empty() {
        text.push_str("\n\n");
        text.push_str(&report);
    }
    Outcome::critical(text)
}

#[cfg(test)]
mod tests {
    use model::CheckStatus;
    use product_tests::poll::WAIT_TIMEOUT;

    use super::*;

    async fn run(script: &str, timeout: Duration) -> Outcome {
        let args = vec!["sh".into(), "-c".into(), script.into()];
        ScriptProbe { args, max_output: 4096 }.run(timeout).await
    }

    #[tokio::test]
    async fn maps_exit_code_to_status() {
        assert_eq!(
            run("echo out; echo err >&2", WAIT_TIMEOUT).await,
            Outcome::passing("out\nerr\n")
        );
        assert_eq!(run("exit 1", WAIT_TIMEOUT).await, Outcome::warning(""));
        assert_eq!(run("echo bad; exit 2", WAIT_TIMEOUT).await, Outcome::critical("bad\n"));
        assert_eq!(run("kill -9 $$", WAIT_TIMEOUT).await.status, CheckStatus::Critical);
    }

    #[tokio::test]
    async fn a_missing_program_is_critical() {
        let probe = ScriptProbe { args: vec!["/no/such/program".into()], max_output: 10 };
        let expected = "cannot run \"/no/such/program\": no such file or directory";
        assert_eq!(probe.run(WAIT_TIMEOUT).await, Outcome::critical(expected));
    }

    #[tokio::test]
    async fn a_timeout_kills_the_whole_group() {
        // The grandchild holds the pipe open until the whole group is killed.
        let run = run("echo begun; sleep 1000 & sleep 1000", Duration::from_secs(3));
        let outcome = timeout_at(Instant::now() + WAIT_TIMEOUT, run)
            .await
            .expect("the process group was not killed");
        let expected = "Timed out (3s) running check\n\nbegun\n";
        assert_eq!(outcome, Outcome::critical(expected));
    }

    #[tokio::test]
    async fn cancelled_check_leaves_no_process() {
        let (reader, writer) = std::io::pipe().unwrap();
        let mut reader = pipe::Receiver::from_owned_fd(reader.into()).unwrap();
        let fd = std::os::fd::AsRawFd::as_raw_fd(&writer);
        let path = format!("/proc/{}/fd/{fd}", std::process::id());
        // The script opens the test's pipe, which reaches EOF once the last writer has exited.
        let script = format!("exec 9>{path}; echo ready >&9; sleep 1000");
        let task = tokio::spawn(async move { run(&script, WAIT_TIMEOUT).await });
        let mut ready = [0; 6];
        reader.read_exact(&mut ready).await.unwrap();
        drop(writer);
        task.abort();
        let mut rest = Vec::new();
        reader.read_to_end(&mut rest).await.unwrap();
        assert!(rest.is_empty());
    }

    #[tokio::test]
    async fn truncates_long_output_to_its_tail() {
        let args = vec!["sh".into(), "-c".into(), "echo 123456789".into()];
        let outcome = ScriptProbe { args, max_output: 4 }.run(WAIT_TIMEOUT).await;
        assert_eq!(outcome, Outcome::passing("Captured 4 of 10 bytes\n...\n789\n"));
    }
}
