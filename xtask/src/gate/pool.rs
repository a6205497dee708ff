//! Runs test jobs concurrently, writing each job's output to a separate log file.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::passed::PassRecord;
use crate::step;

/// A test job: a test binary or another command that signals success with exit code 0.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) name: String,
    pub(super) command: Command,
}

impl Job {
    fn file_path(&self, logs: &Path, extension: &str) -> PathBuf {
        logs.join(format!("{}.{extension}", self.name.replace([' ', '/'], "-")))
    }

    pub(super) fn pass_record(&self, logs: &Path) -> PassRecord {
        PassRecord::new(self.file_path(logs, "passed"), &self.command)
    }
}

/// The result of a finished job.
#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) name: String,
    pub(super) passed: bool,
    /// Standard output and standard error, interleaved.
    pub(super) log: String,
}

/// Starts `jobs` in order, at most `concurrency` at a time, and prints a line when each job ends. A
/// failed job does not stop the other jobs, so one run reports every failing test.
pub(super) fn run(jobs: Vec<Job>, concurrency: usize, logs: &Path) -> Vec<Outcome> {
    let queue = Mutex::new(jobs.into_iter());
    let next = || queue.lock().unwrap_or_else(PoisonError::into_inner).next();
    std::thread::scope(|scope| {
        let work = || std::iter::from_fn(next).map(|job| run_job(job, logs)).collect::<Vec<_>>();
        let workers: Vec<_> = (0..concurrency).map(|_| scope.spawn(work)).collect();
        let outcomes = workers.into_iter().map(|worker| worker.join());
        outcomes.flat_map(|ended| ended.unwrap_or_else(|e| std::panic::resume_unwind(e))).collect()
    })
}

fn run_job(job: Job, logs: &Path) -> Outcome {
    let start = Instant::now();
    let (path, pass_record) = (job.file_path(logs, "log"), job.pass_record(logs));
    let Job { name, mut command } = job;
    let ended = std::fs::create_dir_all(logs).and_then(|()| {
        let file = File::create(&path)?;
        let status =
            command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file).status()?;
        pass_record.record(status.success())?;
        let log = String::from_utf8_lossy(&std::fs::read(&path)?).into_owned();
        Ok((status.success(), format!("{log}\n{name}: {status}")))
    });
    let (passed, log) = ended.unwrap_or_else(|e| (false, format!("cannot run {name}: {e}")));
    let verdict = if passed { "ok" } else { "FAILED" };
    println!("{verdict:<6} {:>11}  {name}", step::format_duration(start.elapsed()));
    Outcome { name, passed, log }
}

#[cfg(test)]
mod tests {
    use product_tests::scratch::Scratch;

    use super::*;

    fn shell_job(name: &str, script: &str, folder: &Path) -> Job {
        let mut command = Command::new("sh");
        command.args(["-c", script]).current_dir(folder);
        Job { name: name.to_owned(), command }
    }

    #[test]
    fn jobs_overlap_and_every_failure_is_reported_with_its_output() {
        let scratch = Scratch::new("pool").unwrap();
        let folder = scratch.dir();
        assert!(Command::new("mkfifo").arg(folder.join("pipe")).status().unwrap().success());
        let jobs = vec![
            // The reader and the writer block on the FIFO unless they run concurrently.
            shell_job("reader", "cat pipe", folder),
            shell_job("writer", "echo through >pipe", folder),
            shell_job("failing", "echo cause >&2; exit 3", folder),
            Job { name: "missing".to_owned(), command: Command::new("no-such-program") },
        ];
        let outcomes = run(jobs, 2, &folder.join("logs"));
        for (name, passed, log) in [
            ("reader", true, "through\n"),
            ("writer", true, ""),
            ("failing", false, "cause\n"),
            ("missing", false, "cannot run missing"),
        ] {
            let outcome = outcomes.iter().find(|outcome| outcome.name == name).unwrap();
            assert_eq!((outcome.passed, outcome.log.starts_with(log)), (passed, true), "{name}");
        }
    }
}
