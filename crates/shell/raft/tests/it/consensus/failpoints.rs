//! Tests that inject faults just before and after a commit. Each runs in a separate process,
//! because failpoints are global.

use super::{crash::WriterProcess, *};

async fn assert_recovered(directory: &Path, acknowledged: &[String]) {
    let consensus = start_in(directory).await;
    let stored = keys(&consensus.store(), "");
    for key in acknowledged {
        assert!(stored.contains_key(key), "{key} of {} was acknowledged", acknowledged.len());
    }
    // Each of the four writers may have had one more write in flight.
    assert!(stored.len() <= acknowledged.len() + 4, "{} {}", stored.len(), acknowledged.len());
    consensus.shutdown().await;
}

#[tokio::test]
async fn failed_commit_is_not_acknowledged_and_reports_cause() {
    for point in ["raft-before-commit", "raft-after-commit"] {
        let directory = tempfile::tempdir().unwrap();
        // The first 100 calls of the failpoint succeed, and all later calls fail.
        let mut writer =
            WriterProcess::start(directory.path(), &format!("{point}=100*off->return"));
        let acknowledged = writer.wait_for_exit();
        assert!(acknowledged.len() > 50, "{point}: {}", acknowledged.len());
        assert_eq!(writer.errors.len(), 4);
        for error in &writer.errors {
            assert!(error.contains(": cannot write \""), "{error}");
            assert!(error.ends_with("and writes will resume automatically"), "{error}");
        }
        assert_recovered(directory.path(), &acknowledged).await;
    }
}

#[tokio::test]
async fn acknowledged_writes_survive_panic_at_commit() {
    for point in ["raft-before-commit", "raft-after-commit"] {
        let directory = tempfile::tempdir().unwrap();
        let mut writer = WriterProcess::start(directory.path(), &format!("{point}=60*off->panic"));
        let acknowledged = writer.wait_for_exit();
        assert!(acknowledged.len() > 30, "{point}: {}", acknowledged.len());
        assert_recovered(directory.path(), &acknowledged).await;
    }
}

#[tokio::test]
async fn write_and_sync_errors_name_file_and_lose_nothing() {
    for (point, after) in [("raft-file-write", 100), ("raft-file-sync", 100)] {
        let directory = tempfile::tempdir().unwrap();
        let mut writer =
            WriterProcess::start(directory.path(), &format!("{point}={after}*off->return"));
        let acknowledged = writer.wait_for_exit();
        assert!(acknowledged.len() >= 20, "{point}: {}", acknowledged.len());
        assert_eq!(writer.errors.len(), 4, "{point}");
        for error in &writer.errors {
            assert!(error.contains("raft.db\": "), "{error}");
        }
        assert_recovered(directory.path(), &acknowledged).await;
    }
}
