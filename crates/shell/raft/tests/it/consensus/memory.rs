//! Tests that in-memory Raft behaves like on-disk Raft and writes nothing to disk.

use std::{env, fs, process::Command as Process};

use super::*;

const CHILD_PROCESS_ENV: &str = "CONSENSUS_TEST_MEMORY";

/// Entry point of the child process. It writes to an in-memory Raft node and then checks for open
/// files.
#[test]
fn memory_test_child() {
    if env::var_os(CHILD_PROCESS_ENV).is_none() {
        return;
    }
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    runtime.unwrap().block_on(async {
        let options =
            Options { snapshot_after_bytes: 10_000, ..Options::new(Storage::Memory, ADDRESS) };
        let consensus = open_ready(options).await.unwrap();
        for number in 0..200 {
            put(&consensus, &number.to_string(), &[7; 500]).await;
        }
        assert_eq!(keys(&consensus.store(), "").len(), 200);
        assert!(consensus.counters().snapshots > 0, "snapshots are also taken in memory");
        for file in fs::read_dir("/proc/self/fd").unwrap() {
            let target = fs::read_link(file.unwrap().path()).unwrap_or_default();
            let is_file = fs::metadata(&target).is_ok_and(|metadata| metadata.is_file());
            assert!(!is_file, "{} is open", target.display());
        }
        consensus.shutdown().await;
    });
}

#[test]
fn nothing_is_written_to_disk() {
    let directory = tempfile::tempdir().unwrap();
    let process = Process::new(env::current_exe().unwrap())
        .args([
            "consensus::memory::memory_test_child",
            "--exact",
            "--nocapture",
            "--test-threads=1",
        ])
        .env(CHILD_PROCESS_ENV, "")
        .env("TMPDIR", directory.path())
        .env("HOME", directory.path())
        .current_dir(directory.path())
        .output()
        .unwrap();
    assert!(process.status.success(), "{}", String::from_utf8_lossy(&process.stderr));
    assert!(String::from_utf8_lossy(&process.stdout).contains("1 passed"));
    assert_eq!(file_names(directory.path()), [""; 0]);
}

#[tokio::test]
async fn in_memory_instances_are_isolated() {
    let first = open_ready(Options::new(Storage::Memory, ADDRESS)).await.unwrap();
    let second = open_ready(Options::new(Storage::Memory, ADDRESS)).await.unwrap();
    put(&first, "key", b"").await;
    assert!(keys(&second.store(), "").is_empty());
    first.shutdown().await;
    second.shutdown().await;
}
