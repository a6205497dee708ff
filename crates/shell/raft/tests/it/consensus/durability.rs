//! Tests that acknowledged writes survive restarts.

use std::collections::BTreeMap;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_restart() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    let writers: Vec<_> = (0..20)
        .map(|writer| {
            let consensus = consensus.clone();
            tokio::spawn(async move {
                for number in 0..50 {
                    put(&consensus, &format!("{writer}/{number}"), &[writer, number]).await;
                }
            })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
    let before = keys(&consensus.store(), "");
    let index = consensus.store().index();
    assert_eq!(before.len(), 1000);
    let term = consensus.leadership().borrow().term;
    consensus.shutdown().await;

    let consensus = start_in(directory.path()).await;
    // Even the first read after startup sees every write.
    assert_eq!(keys(&consensus.store(), ""), before);
    assert_eq!(consensus.store().index(), index);
    assert!(consensus.leadership().borrow().term > term, "every startup begins a new term");
    put(&consensus, "after", b"").await;
    assert!(consensus.store().index() > index);
    consensus.shutdown().await;
}

#[tokio::test]
async fn write_is_visible_once_acknowledged() {
    let consensus = open_ready(Options::new(Storage::Memory, ADDRESS)).await.unwrap();
    for number in 0..200 {
        let key = number.to_string();
        put(&consensus, &key, b"x").await;
        assert!(keys(&consensus.store(), "").contains_key(&key));
    }
    consensus.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_writers_share_commits() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    let before = consensus.counters();
    let writers: Vec<_> = (0..100)
        .map(|writer| {
            let consensus = consensus.clone();
            tokio::spawn(async move {
                for number in 0..10 {
                    put(&consensus, &format!("{writer}/{number}"), b"x").await;
                }
            })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
    let after = consensus.counters();
    let commits = after.log_commits - before.log_commits;
    let entries = after.log_entries - before.log_entries;
    assert_eq!(entries, 1000);
    assert!(commits <= entries / 2, "{entries} entries in {commits} commits");
    consensus.shutdown().await;
}

#[tokio::test]
async fn log_time_is_monotonic() {
    let directory = tempfile::tempdir().unwrap();
    let mut last = 0;
    for _ in 0..2 {
        let consensus = start_in(directory.path()).await;
        for number in 0..20 {
            put(&consensus, &number.to_string(), b"").await;
            let now = consensus.store().now();
            assert!(now >= last && now > 1_700_000_000_000);
            last = now;
        }
        consensus.shutdown().await;
    }
}

#[tokio::test]
async fn cancelled_caller_does_not_undo_its_write() {
    let consensus = open_ready(Options::new(Storage::Memory, ADDRESS)).await.unwrap();
    let mut subscription = consensus.subscribe();
    let cancelled = consensus.clone();
    let write = tokio::spawn(async move { try_put(&cancelled, "key", b"value").await });
    // Let the write start, then cancel its caller.
    tokio::task::yield_now().await;
    write.abort();
    let _ = write.await;
    put(&consensus, "other", b"").await;
    let mut touched = 0;
    while touched == 0 {
        touched += usize::from(subscription.next().await.is_some());
    }
    let stored = keys(&consensus.store(), "");
    let expected: BTreeMap<String, Vec<u8>> = [("key", &b"value"[..]), ("other", b"")]
        .map(|(key, value)| (key.to_owned(), value.to_vec()))
        .into();
    assert!(stored.iter().all(|row| expected.get_key_value(row.0) == Some(row)), "{stored:?}");
    consensus.shutdown().await;
}

#[tokio::test]
async fn dropping_handle_unlocks_data_directory() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    put(&consensus, "key", b"").await;
    drop(consensus);
    let deadline = rt::now() + TEST_TIMEOUT;
    let consensus = loop {
        match open_ready(options(directory.path())).await {
            Ok(consensus) => break consensus,
            Err(OpenError::InUse { .. }) if rt::now() < deadline => tokio::task::yield_now().await,
            Err(error) => panic!("{error}"),
        }
    };
    assert_eq!(keys(&consensus.store(), "").len(), 1);
    consensus.shutdown().await;
}
