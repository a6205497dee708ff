//! Tests of the errors that count as damage, and of the log that replaces damaged files.

use std::fs;

use raft::{ClusterId, recovery::damaged::set_aside};

use super::*;

type Change = fn(&Path);

/// Returns the error of a start after `change` was applied to a stopped server's `raft/`.
async fn error_after(change: Change) -> OpenError {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    put(&consensus, "key", b"value").await;
    consensus.shutdown().await;
    let raft = directory.path().join("raft");
    fs::write(raft.join("cluster-secret"), "").unwrap();
    // Without an intact previous snapshot, the newest one cannot be skipped.
    fs::write(raft.join("snapshot-1"), [0; 64]).unwrap();
    change(&raft);
    Consensus::open(options(directory.path())).await.unwrap_err()
}

/// Changes the files whose name is `name`, apart from a final number.
fn edit(raft: &Path, name: &str, change: fn(&mut Vec<u8>)) {
    for file in file_names(raft) {
        if file.trim_end_matches(|it: char| it.is_ascii_digit()) == name {
            let mut bytes = fs::read(raft.join(&file)).unwrap();
            change(&mut bytes);
            fs::write(raft.join(&file), bytes).unwrap();
        }
    }
}

#[tokio::test]
async fn corrupt_incomplete_and_missing_files_are_damage() {
    let changes: [Change; 6] = [
        |raft| fs::remove_file(raft.join("raft.db")).unwrap(),
        |raft| edit(raft, "raft.db", |bytes| bytes[20] ^= 1),
        |raft| edit(raft, "raft.db", |bytes| bytes[..64].fill(0)),
        |raft| edit(raft, "raft.db", |bytes| bytes.truncate(200)),
        |raft| edit(raft, "snapshot-", |bytes| bytes[40] ^= 1),
        |raft| edit(raft, "snapshot-", |bytes| bytes.truncate(40)),
    ];
    for change in changes {
        let error = error_after(change).await;
        assert!(matches!(error, OpenError::Damaged { .. }), "{error}");
    }
}

#[tokio::test]
async fn newer_formats_foreign_data_and_io_errors_are_not_damage() {
    let changes: [Change; 4] = [
        |raft| edit(raft, "raft.db", |bytes| bytes[8..16].fill(2)),
        |raft| edit(raft, "snapshot-", |bytes| bytes[8..28].fill(2)),
        |raft| fs::write(raft.join("peers.info"), "").unwrap(),
        |raft| {
            fs::remove_file(raft.join("raft.db")).unwrap();
            fs::create_dir(raft.join("raft.db")).unwrap();
        },
    ];
    for change in changes {
        let error = error_after(change).await;
        assert!(matches!(error, OpenError::Corrupt { .. } | OpenError::Io { .. }), "{error}");
    }
}

#[tokio::test]
async fn replaced_log_has_a_new_raft_id_and_never_starts_a_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    let former = consensus.identity();
    consensus.shutdown().await;
    set_aside(directory.path(), former.cluster_id.unwrap()).unwrap();
    for _restart in 0..2 {
        let options = Options { bootstrap: true, ..options(directory.path()) };
        let consensus = Consensus::open(options).await.unwrap();
        let identity = consensus.identity();
        assert_ne!(identity.server.raft_id, former.server.raft_id);
        assert_eq!((identity.cluster_id, identity.has_log), (former.cluster_id, true));
        assert!(identity.voters.is_empty() && !consensus.is_caught_up());
        assert!(consensus.initialize(ClusterId::random(), vec![identity.server]).await.is_err());
        consensus.shutdown().await;
    }
}

#[tokio::test]
async fn crash_between_the_renames_of_a_new_segment_is_no_damage() {
    let directory = tempfile::tempdir().unwrap();
    start_in(directory.path()).await.shutdown().await;
    let raft = directory.path().join("raft");
    fs::write(raft.join("cluster-secret"), "").unwrap();
    fs::rename(raft.join("raft.db"), raft.join("raft.db.tmp")).unwrap();
    start_in(directory.path()).await.shutdown().await;
}
