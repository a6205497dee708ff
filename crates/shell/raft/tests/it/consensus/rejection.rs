//! Tests for rejected startups and writes, and for their error messages.

use std::fs;

use raft::MAX_COMMAND_BYTES;

use super::*;

#[tokio::test]
async fn rejects_second_agent_on_same_data_dir() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    let error = Consensus::open(options(directory.path())).await.unwrap_err();
    let path = directory.path().display();
    assert_eq!(
        error.to_string(),
        format!(
            "data directory \"{path}\" is in use by another agent (it holds the lock on raft/raft.db); stop that agent or give this one another data directory"
        )
    );
    put(&consensus, "a", b"").await;
    consensus.shutdown().await;
    start_in(directory.path()).await.shutdown().await;
}

#[tokio::test]
async fn corrupt_log_error_names_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft/raft.db");
    fs::create_dir(directory.path().join("raft")).unwrap();
    fs::write(&path, [0xa5; 40_000]).unwrap();
    let error = Consensus::open(options(directory.path())).await.unwrap_err();
    assert!(matches!(&error, OpenError::Damaged { path: named, .. } if *named == path), "{error}");
    assert_eq!(fs::read(&path).unwrap(), [0xa5; 40_000], "the corrupt file is not modified");
}

#[tokio::test]
async fn rejects_consul_data_dir_with_migration_hint() {
    let directory = tempfile::tempdir().unwrap();
    let raft = directory.path().join("raft");
    fs::create_dir(&raft).unwrap();
    // Mimic the data directory of a Consul server that uses BoltDB.
    for file in ["raft.db", "peers.info"] {
        fs::write(raft.join(file), "theirs").unwrap();
    }
    let error = Consensus::open(options(directory.path())).await.unwrap_err().to_string();
    assert!(error.contains("the data of a HashiCorp Consul server; move it elsewhere"), "{error}");
    assert_eq!(fs::read(raft.join("raft.db")).unwrap(), b"theirs");
}

#[tokio::test]
async fn the_raft_directory_may_be_a_mount_point() {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir_all(directory.path().join("raft/lost+found")).unwrap();
    start_in(directory.path()).await.shutdown().await;
}

#[tokio::test]
async fn uncreatable_data_dir_error_names_the_path() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("file");
    fs::write(&file, "").unwrap();
    let error = Consensus::open(options(&file)).await.unwrap_err();
    let named = format!("cannot create \"{}\": ", file.join("raft").display());
    assert!(error.to_string().starts_with(&named), "{error}");
}

#[tokio::test]
async fn accepts_max_kv_value_and_rejects_larger_command() {
    let consensus = open_ready(Options::new(Storage::Memory, ADDRESS)).await.unwrap();
    put(&consensus, &"k".repeat(500), &vec![0xff; 512 << 10]).await;
    let error = try_put(&consensus, "key", &vec![0xff; MAX_COMMAND_BYTES]).await.unwrap_err();
    assert!(matches!(error, ProposeError::TooLarge { limit: MAX_COMMAND_BYTES, .. }), "{error}");
    assert_eq!(keys(&consensus.store(), "").len(), 1);
    consensus.shutdown().await;
}

#[tokio::test]
async fn a_server_that_was_not_bootstrapped_waits_to_be_joined() {
    let options = Options { bootstrap: false, ..Options::new(Storage::Memory, ADDRESS) };
    let consensus = Consensus::open(options).await.unwrap();
    let soon = rt::now() + Duration::from_millis(50);
    assert_eq!(consensus.ready(soon).await, Err(NotReady::NoLeader));
    assert_eq!(consensus.leader_address(), None);
    let error = try_put(&consensus, "key", b"").await.unwrap_err();
    assert!(matches!(error, ProposeError::NoLeader), "{error}");
    consensus.shutdown().await;
}

#[tokio::test]
async fn leader_address_follows_configuration() {
    let directory = tempfile::tempdir().unwrap();
    let consensus = start_in(directory.path()).await;
    assert_eq!(consensus.leader_address().as_deref(), Some(ADDRESS));
    consensus.shutdown().await;
    let moved = Options { server_address: "10.0.0.2:8300".into(), ..options(directory.path()) };
    let consensus = open_ready(moved).await.unwrap();
    assert_eq!(consensus.leader_address().as_deref(), Some("10.0.0.2:8300"));
    consensus.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_in_flight_are_bounded_in_bytes() {
    let options =
        Options { max_in_flight_bytes: 100_000, ..Options::new(Storage::Memory, ADDRESS) };
    let consensus = open_ready(options).await.unwrap();
    // The writes total ten times the in-flight limit, followed by one write that exceeds the limit
    // on its own.
    let sizes = (0..40).map(|_| 25_000).chain([300_000]);
    let writers: Vec<_> = sizes
        .enumerate()
        .map(|(number, size)| {
            let consensus = consensus.clone();
            tokio::spawn(async move { put(&consensus, &number.to_string(), &vec![1; size]).await })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
    assert_eq!(keys(&consensus.store(), "").len(), 41);
    consensus.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queued_writes_are_bounded_in_bytes() {
    let options = Options {
        max_in_flight_bytes: 60_000,
        max_queued_bytes: 120_000,
        ..Options::new(Storage::Memory, ADDRESS)
    };
    let consensus = open_ready(options).await.unwrap();
    let writers: Vec<_> = (0..200)
        .map(|number: u32| {
            let consensus = consensus.clone();
            tokio::spawn(
                async move { try_put(&consensus, &number.to_string(), &[1; 50_000]).await },
            )
        })
        .collect();
    let mut done = 0;
    let mut rejected = 0;
    for writer in writers {
        match writer.await.unwrap() {
            Ok(()) => done += 1,
            Err(error @ ProposeError::Busy { limit: 120_000 }) => {
                let expected = "too many pending writes (limit is 120000 bytes); try again later";
                assert_eq!(error.to_string(), expected);
                rejected += 1;
            }
            Err(other) => panic!("{other}"),
        }
    }
    assert!(done >= 3 && rejected > 0, "{done} succeeded, {rejected} rejected");
    assert_eq!(keys(&consensus.store(), "").len(), done);
    put(&consensus, "after", b"").await;
    consensus.shutdown().await;
}

#[tokio::test]
async fn queued_writes_are_bounded_in_count() {
    let options = Options {
        max_in_flight_bytes: 1,
        max_queued_bytes: 8 * 1_024,
        ..Options::new(Storage::Memory, ADDRESS)
    };
    let consensus = open_ready(options).await.unwrap();
    // Once this write completes, the leader's initial writes have released their permits.
    put(&consensus, "first", b"").await;
    // All writes start before the first completes, because no other task runs on this thread in the
    // meantime.
    let writers = (0..100).map(|number: u32| {
        let consensus = &consensus;
        async move { try_put(consensus, &number.to_string(), b"").await }
    });
    let results = futures_util::future::join_all(writers).await;
    let busy = |result: &Result<_, _>| matches!(result, Err(ProposeError::Busy { limit: 8_192 }));
    assert_eq!(
        results.iter().filter(|result| result.is_ok()).count(),
        9,
        "one write is in flight and eight are queued"
    );
    assert_eq!(results.iter().filter(|result| busy(result)).count(), 91);
    consensus.shutdown().await;
}
