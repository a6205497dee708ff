//! Tests for size-triggered snapshots and log compaction.

use std::fs;

use super::*;

fn frequent_snapshot_options(directory: &Path) -> Options {
    Options { snapshot_after_bytes: 50_000, ..options(directory) }
}

/// Writes until `target` snapshots have been written. Returns the number of writes.
async fn write_until_snapshots(consensus: &Consensus, target: u64) -> u32 {
    let mut written = 0_u32;
    let deadline = rt::now() + TEST_TIMEOUT;
    while consensus.counters().snapshots < target {
        assert!(rt::now() < deadline, "no snapshot after {written} writes");
        put(consensus, &format!("key/{}", written % 20), &written.to_be_bytes().repeat(100)).await;
        written += 1;
    }
    written
}

fn snapshot_file_names(directory: &Path) -> Vec<String> {
    file_names(&directory.join("raft"))
        .into_iter()
        .filter(|name| name.starts_with("snapshot-"))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn startup_restores_latest_snapshot_and_replays_log() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = open_ready(frequent_snapshot_options(directory.path())).await.unwrap();
    let written = write_until_snapshots(&consensus, 8).await;
    put(&consensus, "last", b"").await;
    let before = keys(&consensus.store(), "");
    let index = consensus.store().index();
    consensus.shutdown().await;
    assert_eq!(snapshot_file_names(directory.path()).len(), 2, "the newest two");
    let log = log_bytes(directory.path());
    // An entry is about 600 bytes, and each of the eight snapshots is triggered by 50,000 bytes of
    // log.
    assert!((600..1500).contains(&written), "snapshots are triggered by size: {written} writes");
    assert!(log < 2_000_000, "the log is purged: {log} bytes");

    let consensus = open_ready(frequent_snapshot_options(directory.path())).await.unwrap();
    assert_eq!(keys(&consensus.store(), ""), before);
    assert_eq!(consensus.store().index(), index);
    write_until_snapshots(&consensus, 2).await;
    consensus.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_snapshot_is_set_aside_without_loss() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = open_ready(frequent_snapshot_options(directory.path())).await.unwrap();
    write_until_snapshots(&consensus, 5).await;
    let before = keys(&consensus.store(), "");
    consensus.shutdown().await;

    let mut indexes: Vec<u64> = snapshot_file_names(directory.path())
        .iter()
        .map(|name| name["snapshot-".len()..].parse().unwrap())
        .collect();
    indexes.sort_unstable();
    let newest = directory.path().join(format!("raft/snapshot-{}", indexes[1]));
    let mut bytes = fs::read(&newest).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&newest, &bytes).unwrap();
    let consensus = open_ready(frequent_snapshot_options(directory.path())).await.unwrap();
    assert_eq!(keys(&consensus.store(), ""), before);
    consensus.shutdown().await;
    assert_eq!(fs::read(directory.path().join("raft/damaged-snapshot")).unwrap(), bytes);

    // With both snapshots removed, the log alone cannot restore the state.
    for name in snapshot_file_names(directory.path()) {
        fs::remove_file(directory.path().join("raft").join(name)).unwrap();
    }
    let error =
        Consensus::open(frequent_snapshot_options(directory.path())).await.unwrap_err().to_string();
    assert!(error.contains("raft.db\" cannot be used: it begins after entry "), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn missing_log_is_not_recreated_beside_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = open_ready(frequent_snapshot_options(directory.path())).await.unwrap();
    write_until_snapshots(&consensus, 1).await;
    consensus.shutdown().await;
    fs::remove_file(directory.path().join("raft/raft.db")).unwrap();
    let error =
        Consensus::open(frequent_snapshot_options(directory.path())).await.unwrap_err().to_string();
    assert!(
        error.contains(
            "raft.db\" cannot be used: it is missing, but this server has previously written"
        ),
        "{error}"
    );
    // Simulate the data directory of an earlier release, which had no watermark file.
    fs::remove_file(directory.path().join("raft/raft.db.watermark")).unwrap();
    let error =
        Consensus::open(frequent_snapshot_options(directory.path())).await.unwrap_err().to_string();
    assert!(error.contains("it is empty, but there is a snapshot"), "{error}");
}

/// Checks that the log retains only the entries since the older of the two snapshots.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_size_on_disk_is_bounded() {
    let directory = tempfile::tempdir().unwrap();
    let options = Options { snapshot_after_bytes: 1 << 20, ..options(directory.path()) };
    let consensus = open_ready(options).await.unwrap();
    for number in 0..400_u32 {
        put(&consensus, &format!("key/{}", number % 10), &[number as u8; 100_000]).await;
    }
    let log = log_bytes(directory.path());
    assert!(log < 20 << 20, "40 MB were written, the log has {log} bytes");
    assert!(consensus.counters().snapshots >= 5, "{:?}", consensus.counters());
    consensus.shutdown().await;
}

/// Returns the total size of the log files, in bytes.
fn log_bytes(directory: &Path) -> u64 {
    let files = fs::read_dir(directory.join("raft")).unwrap().map(|file| file.unwrap());
    let log = files.filter(|file| file.file_name().to_string_lossy().starts_with("raft.db"));
    log.map(|file| file.metadata().unwrap().len()).sum()
}
