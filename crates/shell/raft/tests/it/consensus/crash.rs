//! Crash tests that kill, or suspend and copy, a writing child process at arbitrary points.

use std::{
    env,
    io::{self, BufRead, BufReader, Write},
    process::{Child, ChildStdout, Command as Process, Stdio},
};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};

use super::*;

const DATA_DIR_ENV: &str = "CONSENSUS_TEST_DIRECTORY";
const WRITERS: u32 = 4;

/// Entry point of the child process for the tests below. Prints a line for every acknowledged
/// write.
#[test]
fn crash_test_child() {
    let Ok(directory) = env::var(DATA_DIR_ENV) else { return };
    let _scenario = fail::FailScenario::setup();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.unwrap().block_on(async {
        let consensus =
            open_ready(Options { snapshot_after_bytes: 200_000, ..options(directory.as_ref()) })
                .await
                .unwrap();
        let begin = keys(&consensus.store(), "").len();
        let writers = (0..WRITERS).map(|writer| {
            let consensus = consensus.clone();
            tokio::spawn(async move {
                for number in begin.. {
                    let key = format!("{writer}/{number}");
                    if let Err(error) = try_put(&consensus, &key, &[7; 300]).await {
                        print_line(&format!("refused {error}"));
                        return;
                    }
                    print_line(&format!("acknowledged {key}"));
                }
            })
        });
        for writer in writers.collect::<Vec<_>>() {
            writer.await.unwrap();
        }
    });
}

fn print_line(line: &str) {
    writeln!(io::stdout().lock(), "\n{line}").unwrap();
}

/// Handle to the writing child process.
pub(super) struct WriterProcess {
    child: Child,
    lines: io::Lines<BufReader<ChildStdout>>,
    pub(super) acknowledged: Vec<String>,
    pub(super) errors: Vec<String>,
}

impl WriterProcess {
    pub(super) fn start(directory: &Path, failpoints: &str) -> Self {
        let mut child = Process::new(env::current_exe().unwrap())
            .args([
                "consensus::crash::crash_test_child",
                "--exact",
                "--nocapture",
                "--test-threads=1",
            ])
            .env(DATA_DIR_ENV, directory)
            .env("FAILPOINTS", failpoints)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines, acknowledged: Vec::new(), errors: Vec::new() }
    }

    /// Reads the process's output until it contains `count` more acknowledgements or ends.
    pub(super) fn read_acknowledgements(&mut self, count: usize) {
        let until = self.acknowledged.len() + count;
        while self.acknowledged.len() < until {
            let Some(line) = self.lines.next() else { break };
            let line = line.unwrap();
            if let Some(key) = line.strip_prefix("acknowledged ") {
                self.acknowledged.push(key.into());
            } else if let Some(error) = line.strip_prefix("refused ") {
                self.errors.push(error.into());
            }
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(self.pid(), signal).unwrap();
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// Suspends the process and waits until it has stopped.
    fn suspend(&self) {
        self.signal(Signal::STOP);
        let (_, status) = waitpid(Some(self.pid()), WaitOptions::UNTRACED).unwrap().unwrap();
        assert!(status.stopped(), "{status:?}");
    }

    pub(super) fn kill(mut self) -> Vec<String> {
        self.child.kill().unwrap();
        self.wait_for_exit()
    }

    /// Waits for the process to exit and returns all acknowledged keys.
    pub(super) fn wait_for_exit(&mut self) -> Vec<String> {
        self.read_acknowledgements(usize::MAX - self.acknowledged.len());
        self.child.wait().unwrap();
        std::mem::take(&mut self.acknowledged)
    }
}

#[tokio::test]
async fn acknowledged_writes_survive_kill() {
    let directory = tempfile::tempdir().unwrap();
    let mut acknowledged = Vec::new();
    for round in 0..8 {
        let mut writer = WriterProcess::start(directory.path(), "");
        writer.read_acknowledgements(50 + 170 * round);
        acknowledged.extend(writer.kill());
        let consensus = start_in(directory.path()).await;
        let stored = keys(&consensus.store(), "");
        for key in &acknowledged {
            assert!(stored.contains_key(key), "round {round}: {key} was acknowledged");
        }
        consensus.shutdown().await;
    }
    assert!(acknowledged.len() > 4000, "{}", acknowledged.len());
}

#[tokio::test]
async fn point_in_time_copy_contains_acknowledged_writes() {
    let directory = tempfile::tempdir().unwrap();
    let mut writer = WriterProcess::start(directory.path(), "");
    for round in 0..25 {
        writer.read_acknowledgements(20 + 13 * round);
        let before = writer.acknowledged.clone();
        // Suspend the process so that the copy is consistent, like a volume snapshot.
        writer.suspend();
        let copied = tempfile::tempdir().unwrap();
        copy_data_dir(directory.path(), copied.path());
        writer.signal(Signal::CONT);

        let consensus = start_in(copied.path()).await;
        let stored = keys(&consensus.store(), "");
        for key in &before {
            assert!(
                stored.contains_key(key),
                "round {round}: {key} was acknowledged before the copy"
            );
        }
        put(&consensus, "goes on", b"").await;
        consensus.shutdown().await;
    }
    writer.kill();
}
