//! Failures on purpose, just before and just after a commit. Each runs in a process of its own,
//! because failpoints are global.

use super::{crash::Writer, *};

async fn assert_there(directory: &Path, acknowledged: &[String]) {
    let consensus = started(directory).await;
    let there = keys(&consensus.store(), "");
    for key in acknowledged {
        assert!(there.contains_key(key), "{key} of {} was acknowledged", acknowledged.len());
    }
    // Each of the four writers may have begun one more write.
    assert!(there.len() <= acknowledged.len() + 4, "{} {}", there.len(), acknowledged.len());
    consensus.shutdown().await;
}

#[tokio::test]
async fn a_commit_that_fails_is_never_acknowledged_and_the_agent_says_why() {
    for point in ["raft-before-commit", "raft-after-commit"] {
        let directory = tempfile::tempdir().unwrap();
        // The hundredth call and all after it fail.
        let mut writer = Writer::start(directory.path(), &format!("{point}=100*off->return"));
        let acknowledged = writer.end();
        assert!(acknowledged.len() > 50, "{point}: {}", acknowledged.len());
        assert_eq!(writer.refusals.len(), 4);
        for refusal in &writer.refusals {
            assert!(refusal.contains(": cannot write \""), "{refusal}");
            assert!(refusal.ends_with("then writes go on by themselves"), "{refusal}");
        }
        assert_there(directory.path(), &acknowledged).await;
    }
}

#[tokio::test]
async fn a_panic_at_a_commit_loses_nothing_that_was_acknowledged() {
    for point in ["raft-before-commit", "raft-after-commit"] {
        let directory = tempfile::tempdir().unwrap();
        let mut writer = Writer::start(directory.path(), &format!("{point}=60*off->panic"));
        let acknowledged = writer.end();
        assert!(acknowledged.len() > 30, "{point}: {}", acknowledged.len());
        assert_there(directory.path(), &acknowledged).await;
    }
}

#[tokio::test]
async fn a_file_that_refuses_writes_or_syncs_is_named_and_loses_nothing_that_was_acknowledged() {
    for (point, after) in [("raft-file-write", 100), ("raft-file-sync", 100)] {
        let directory = tempfile::tempdir().unwrap();
        let mut writer = Writer::start(directory.path(), &format!("{point}={after}*off->return"));
        let acknowledged = writer.end();
        assert!(acknowledged.len() >= 20, "{point}: {}", acknowledged.len());
        assert_eq!(writer.refusals.len(), 4, "{point}");
        for refusal in &writer.refusals {
            assert!(refusal.contains("raft.db\": "), "{refusal}");
        }
        assert_there(directory.path(), &acknowledged).await;
    }
}
