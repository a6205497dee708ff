//! Tests that when the disk is full or failing, writes are rejected, reads continue, no
//! acknowledged write is lost, and the server recovers once the disk does.

use std::{collections::BTreeMap, fs, sync::Arc, time::Duration};

use model::{KvEntry, Tenancy};
use openraft::{
    RaftSnapshotBuilder,
    storage::{RaftLogStorage, RaftStateMachine},
};
use state::{Command, Store, query};

use crate::{
    Consensus, Health, Options, ProposeError, Storage,
    log::{DiskLog, simulated_disk::SimulatedDisk},
    rt,
    snapshot::Snapshots,
    start::{self, OpenedStorage},
    version::StoreVersion,
};

/// Timeout for every wait in these tests.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

async fn start_empty(disk: DiskLog, snapshots: Snapshots, options: Options) -> Consensus {
    start_from(disk, (snapshots, StoreVersion::default()), options).await
}

async fn start_from(
    disk: DiskLog,
    snapshots: (Snapshots, StoreVersion),
    options: Options,
) -> Consensus {
    let opened = OpenedStorage::new(disk, snapshots.0, snapshots.1).unwrap();
    let inner = Arc::new(start::start_with_storage(opened, options).await.unwrap());
    let consensus = Consensus { inner };
    consensus.ready(rt::now() + TEST_TIMEOUT).await.unwrap();
    consensus
}

fn options() -> Options {
    Options::new(Storage::Memory, "10.0.0.1:8300")
}

fn open_log(disk: &SimulatedDisk) -> DiskLog {
    DiskLog::open_in("raft.db".into(), Arc::new(disk.clone())).unwrap()
}

async fn start_on(disk: &SimulatedDisk) -> Consensus {
    start_empty(open_log(disk), Snapshots::in_memory(), options()).await
}

async fn put(consensus: &Consensus, key: &str, value: &[u8]) -> Result<(), ProposeError> {
    let entry = KvEntry {
        lock_index: 0,
        key: key.into(),
        flags: 0,
        value: value.to_vec(),
        session: "".into(),
        partition: "default".into(),
        namespace: "default".into(),
        create_index: 0,
        modify_index: 0,
    };
    consensus.propose(rt::request_id(), Command::KvPut { entry, cas: None }).await.map(|_| ())
}

fn keys(store: &Store) -> BTreeMap<String, Vec<u8>> {
    let query = query::KvList { tenancy: Tenancy::default(), prefix: "".into() };
    store.query(&query).iter().map(|entry| (entry.key.to_string(), entry.value.clone())).collect()
}

async fn wait_until_healthy(consensus: &Consensus) {
    let mut health = consensus.health();
    let recovered = health.wait_for(|health| *health == Health::Healthy);
    drop(tokio::time::timeout(TEST_TIMEOUT, recovered).await.unwrap().unwrap());
}

/// Functions that inject and clear a disk fault.
type DiskFault = (fn(&SimulatedDisk), fn(&SimulatedDisk));

const DISK_FAULTS: [DiskFault; 2] = [
    (SimulatedDisk::set_full, SimulatedDisk::free_space),
    (SimulatedDisk::fail_syncs, SimulatedDisk::restore_syncs),
];

#[tokio::test]
async fn disk_fault_rejects_writes_and_recovers_without_restart() {
    for (inject_fault, clear_fault) in DISK_FAULTS {
        let disk = SimulatedDisk::default();
        let consensus = start_on(&disk).await;
        put(&consensus, "before", b"1").await.unwrap();
        inject_fault(&disk);
        let in_flight = put(&consensus, "begun", &[7; 5000]).await.unwrap_err();
        assert!(matches!(in_flight, ProposeError::Unconfirmed { .. }), "{in_flight}");
        let text = in_flight.to_string();
        assert!(
            text.starts_with(
                "the write may or may not have been applied: cannot write \"raft.db\": "
            )
        );
        for _ in 0..3 {
            let rejected = put(&consensus, "refused", b"").await.unwrap_err();
            assert!(matches!(rejected, ProposeError::Failed { .. }), "{rejected}");
            let text = rejected.to_string();
            assert!(text.starts_with("writes are disabled: cannot write \"raft.db\": "), "{text}");
            assert!(text.ends_with(
                "free disk space or fix the disk, and writes will resume automatically"
            ));
            assert!(!text.contains('\n'));
        }
        // Consistent reads, which require a leader, keep working as well as stale reads.
        consensus.ready(rt::now() + TEST_TIMEOUT).await.unwrap();
        assert_eq!(keys(&consensus.store()).into_keys().collect::<Vec<_>>(), ["before"]);

        clear_fault(&disk);
        wait_until_healthy(&consensus).await;
        put(&consensus, "after", b"2").await.unwrap();
        let expected: BTreeMap<String, Vec<u8>> = BTreeMap::from([
            ("before".to_owned(), b"1".to_vec()),
            ("begun".to_owned(), vec![7; 5000]),
            ("after".to_owned(), b"2".to_vec()),
        ]);
        assert_eq!(keys(&consensus.store()), expected);
        consensus.shutdown().await;

        let consensus = start_on(&disk).await;
        assert_eq!(keys(&consensus.store()), expected);
        consensus.shutdown().await;
    }
}

/// Runs concurrent writers while the disk repeatedly fails and recovers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_repeated_disk_faults() {
    const WRITERS: usize = 4;
    let disk = SimulatedDisk::default();
    let consensus = start_on(&disk).await;
    let (stop, stopped) = rt::channel::watch::channel(false);
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let consensus = consensus.clone();
            let stopped = stopped.clone();
            rt::spawn(async move {
                let mut acknowledged = Vec::new();
                let mut unconfirmed = Vec::new();
                for number in 0.. {
                    let key = format!("{writer}/{number}");
                    match put(&consensus, &key, key.as_bytes()).await {
                        Ok(()) => acknowledged.push(key),
                        Err(ProposeError::Unconfirmed { .. }) => unconfirmed.push(key),
                        Err(ProposeError::Failed { .. }) => wait_until_healthy(&consensus).await,
                        Err(other) => panic!("{other}"),
                    }
                    if *stopped.borrow() {
                        break;
                    }
                }
                (acknowledged, unconfirmed)
            })
        })
        .collect();
    for round in 0..12 {
        let (inject_fault, clear_fault) = DISK_FAULTS[round % 2];
        let target_index = consensus.store().index() + 20;
        let mut changes = consensus.subscribe();
        while consensus.store().index() < target_index {
            assert!(changes.next().await.is_some());
        }
        inject_fault(&disk);
        let mut health = consensus.health();
        let degraded = health.wait_for(|health| health.rejection_reason().is_some());
        drop(tokio::time::timeout(TEST_TIMEOUT, degraded).await.unwrap().unwrap());
        clear_fault(&disk);
        wait_until_healthy(&consensus).await;
    }
    stop.send_replace(true);
    let mut acknowledged = Vec::new();
    let mut unconfirmed = Vec::new();
    for writer in writers {
        let (done, in_flight) = writer.await.unwrap();
        acknowledged.extend(done);
        unconfirmed.extend(in_flight);
    }
    assert!(acknowledged.len() >= 100 && !unconfirmed.is_empty());
    let before = keys(&consensus.store());
    consensus.shutdown().await;
    let consensus = start_on(&disk).await;
    let stored = keys(&consensus.store());
    // Check for a subset, not equality: unconfirmed writes may have been applied after `before` was
    // read.
    for (key, value) in &before {
        assert_eq!(stored.get(key), Some(value), "{key} existed before the restart");
    }
    for key in &acknowledged {
        assert_eq!(
            stored.get(key).map(Vec::as_slice),
            Some(key.as_bytes()),
            "{key} was acknowledged"
        );
    }
    for (key, value) in &stored {
        assert_eq!(value, key.as_bytes(), "the value is complete");
        assert!(
            acknowledged.contains(key) || unconfirmed.contains(key),
            "{key} is stored although its write was rejected"
        );
    }
    consensus.shutdown().await;
}

#[tokio::test]
async fn full_disk_does_not_block_shutdown() {
    let disk = SimulatedDisk::default();
    let consensus = start_on(&disk).await;
    put(&consensus, "before", b"").await.unwrap();
    disk.set_full();
    put(&consensus, "begun", b"").await.unwrap_err();
    tokio::time::timeout(TEST_TIMEOUT, consensus.shutdown()).await.unwrap();
    disk.free_space();
    let consensus = start_on(&disk).await;
    assert!(keys(&consensus.store()).contains_key("before"));
    consensus.shutdown().await;
}

#[tokio::test]
async fn failed_snapshot_is_retried_without_blocking_writes() {
    let directory = tempfile::tempdir().unwrap();
    let snapshot_dir = directory.path().join("snapshots");
    fs::create_dir(&snapshot_dir).unwrap();
    let (snapshots, _) = Snapshots::open(&snapshot_dir).unwrap();
    let options = Options {
        snapshot_after_bytes: 10_000,
        snapshot_retry_after: Duration::from_millis(5),
        ..options()
    };
    let consensus = start_empty(open_log(&SimulatedDisk::default()), snapshots, options).await;
    fs::remove_dir(&snapshot_dir).unwrap();
    for number in 0..100 {
        put(&consensus, &number.to_string(), &[1; 1000]).await.unwrap();
    }
    assert_eq!(
        (consensus.counters().snapshots, consensus.health().borrow().clone()),
        (0, Health::Healthy)
    );
    fs::create_dir(&snapshot_dir).unwrap();
    let deadline = rt::now() + TEST_TIMEOUT;
    while consensus.counters().snapshots == 0 {
        assert!(rt::now() < deadline, "no snapshot was written");
        tokio::task::yield_now().await;
    }
    put(&consensus, "after", b"").await.unwrap();
    assert_eq!(keys(&consensus.store()).len(), 101);
    consensus.shutdown().await;
    assert!(fs::read_dir(&snapshot_dir).unwrap().count() > 0);
}

#[tokio::test]
async fn purge_interrupted_by_crash_resumes_at_startup() {
    let directory = tempfile::tempdir().unwrap();
    let disk = SimulatedDisk::default();
    let opened = || open_log(&disk);
    let consensus =
        start_from(opened(), Snapshots::open(directory.path()).unwrap(), options()).await;
    for number in 0..3 {
        put(&consensus, &number.to_string(), b"").await.unwrap();
        let mut machine = consensus.inner.machine.clone();
        machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    }
    let older = consensus.inner.machine.purgeable_index();
    let purged = async |consensus: &Consensus| {
        let state = consensus.inner.log.clone().get_log_state().await.unwrap();
        state.last_purged_log_id.map(|id| id.index)
    };
    assert!(older.is_some() && purged(&consensus).await.is_none());
    consensus.shutdown().await;

    let consensus =
        start_from(opened(), Snapshots::open(directory.path()).unwrap(), options()).await;
    let deadline = rt::now() + TEST_TIMEOUT;
    while purged(&consensus).await != older {
        assert!(rt::now() < deadline, "nothing was purged");
        tokio::task::yield_now().await;
    }
    assert_eq!(keys(&consensus.store()).len(), 3);
    consensus.shutdown().await;
}

#[tokio::test]
async fn single_server_raises_version_and_rejects_downgrade() {
    let directory = tempfile::tempdir().unwrap();
    let options = |apply_version| Options {
        apply_version,
        ..Options::new(Storage::Directory(directory.path().into()), "10.0.0.1:8300")
    };
    let newer = state::APPLY_VERSION + 1;
    let consensus = Consensus::open(options(newer)).await.unwrap();
    consensus.ready(rt::now() + TEST_TIMEOUT).await.unwrap();
    let mut changes = consensus.subscribe();
    while consensus.store().apply_version() < newer {
        assert!(tokio::time::timeout(TEST_TIMEOUT, changes.next()).await.unwrap().is_some());
    }
    let more = Command::RaiseApplyVersion { version: newer + 1 };
    let rejected = consensus.propose(rt::request_id(), more).await.unwrap_err();
    assert!(matches!(rejected, ProposeError::TooNew { .. }), "{rejected}");
    consensus.shutdown().await;

    let expected = format!(
        "the cluster is at command version {newer}, but this release supports up to {}; run the newer release",
        state::APPLY_VERSION
    );
    let consensus = match Consensus::open(options(state::APPLY_VERSION)).await {
        Ok(consensus) => consensus,
        Err(error) => return assert!(error.to_string().contains(&expected), "{error}"),
    };
    let mut health = consensus.health();
    let failed = health.wait_for(|health| matches!(health, Health::Failed { .. }));
    let failed = tokio::time::timeout(TEST_TIMEOUT, failed).await.unwrap().unwrap().clone();
    assert_eq!(failed.rejection_reason().map(|reason| &**reason), Some(&*expected));
    consensus.shutdown().await;
}
