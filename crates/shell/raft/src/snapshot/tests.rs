//! Tests that a snapshot is either restored intact or rejected with a clear error.

use std::collections::BTreeMap;

use model::{KvEntry, Tenancy};
use state::{Command, Envelope, FORMAT, RequestId, Store, query};

use super::*;
use crate::{
    identity::ServerInfo,
    types::{StoredMembership, log_id},
};

/// Builds a store version at log index `index` that contains one key.
fn version(index: u64) -> StoreVersion {
    let entry = entry(index);
    let command = Command::KvPut { entry, cas: None };
    let envelope = Envelope { format: FORMAT, now: 5, request_id: RequestId(1, index), command };
    let mut store = Store::default();
    store.apply(index, &envelope);
    let servers = BTreeMap::from([(7, ServerInfo { raft_id: 7, ..ServerInfo::default() })]);
    StoreVersion {
        history: Arc::default(),
        store: Arc::new(store),
        applied: Some(log_id(3, index)),
        membership: StoredMembership::new(Some(log_id(0, 0)), servers.into()),
    }
}

fn entry(index: u64) -> KvEntry {
    KvEntry {
        lock_index: 0,
        key: "key".into(),
        flags: index,
        value: b"value".to_vec(),
        session: "".into(),
        partition: "default".into(),
        namespace: "default".into(),
        create_index: 0,
        modify_index: 0,
    }
}

fn kv_listing(store: &Store) -> (Vec<Arc<KvEntry>>, u64) {
    let query = query::KvList { tenancy: Tenancy::default(), prefix: "".into() };
    let (kv_listing, index, _) = store.query_tracked(&query);
    (kv_listing, index)
}

fn file_names(directory: &Path) -> Vec<String> {
    let mut file_names: Vec<String> = fs::read_dir(directory)
        .unwrap()
        .map(|file| file.unwrap().file_name().into_string().unwrap())
        .collect();
    file_names.sort();
    file_names
}

#[test]
fn retains_latest_two_and_restores_latest() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let (snapshots, empty) = Snapshots::open(path).unwrap();
    assert_eq!(empty.applied, None);
    for (index, purgeable) in [(8, None), (9, Some(8)), (10, Some(9)), (110, Some(10))] {
        snapshots.save(&version(index)).unwrap();
        assert_eq!(snapshots.purgeable_index(), purgeable);
        assert_eq!(snapshots.reclaimer.has_started(), index >= 10);
    }
    fs::write(path.join("snapshot-111.tmp"), "half").unwrap();
    fs::write(path.join("raft.db"), "").unwrap();
    assert_eq!(file_names(path), ["raft.db", "snapshot-10", "snapshot-110", "snapshot-111.tmp"]);

    let (snapshots, restored) = Snapshots::open(path).unwrap();
    assert_eq!(file_names(path), ["raft.db", "snapshot-10", "snapshot-110"]);
    let expected = version(110);
    assert_eq!(kv_listing(&restored.store), kv_listing(&expected.store));
    assert_eq!(restored.store.index(), 110);
    assert_eq!(restored.meta(), expected.meta());
    assert_eq!(snapshots.purgeable_index(), Some(10));
    let (meta, data) = snapshots.newest().unwrap();
    assert_eq!(kv_listing(&load(&meta, data).unwrap().store), kv_listing(&expected.store));
}

#[test]
fn late_build_does_not_replace_later_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path()).unwrap();
    for index in [5, 20, 10] {
        snapshots.save(&version(index)).unwrap();
    }
    assert_eq!(snapshots.newest().unwrap().0.last_log_id, Some(log_id(3, 20)));
    assert_eq!(file_names(directory.path()), ["snapshot-20", "snapshot-5"]);
}

#[test]
fn snapshot_in_transfer_outlives_its_removal() {
    let directory = tempfile::tempdir().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path()).unwrap();
    snapshots.save(&version(8)).unwrap();
    let (meta, data) = snapshots.newest().unwrap();
    snapshots.save(&version(9)).unwrap();
    snapshots.save(&version(10)).unwrap();
    assert_eq!(file_names(directory.path()), ["snapshot-10", "snapshot-9"]);
    assert!(!snapshots.reclaimer.has_started(), "the reclaimer would truncate the file");
    assert_eq!(load(&meta, data).unwrap().store.index(), 8);
}

#[test]
fn saving_same_index_twice_keeps_one_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path()).unwrap();
    snapshots.save(&version(8)).unwrap();
    snapshots.save(&version(8)).unwrap();
    assert_eq!(snapshots.purgeable_index(), None);
    assert_eq!(file_names(directory.path()), ["snapshot-8"]);
}

#[test]
fn corrupt_snapshot_is_named_and_previous_is_usable() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let (snapshots, _) = Snapshots::open(path).unwrap();
    snapshots.save(&version(8)).unwrap();
    snapshots.save(&version(9)).unwrap();
    let newest = path.join("snapshot-9");
    let intact = fs::read(&newest).unwrap();
    let open_error = |bytes: &[u8]| {
        fs::write(&newest, bytes).unwrap();
        Snapshots::open(path).unwrap_err().to_string()
    };
    for at in 0..intact.len() {
        let mut damaged = intact.clone();
        damaged[at] ^= 0x10;
        let error = open_error(&damaged);
        assert!(error.contains("snapshot-9\" cannot be used: "), "{error}");
    }
    for length in 0..intact.len() {
        open_error(&intact[..length]);
    }
    assert!(open_error(&[&intact[..], b"more"].concat()).contains("bytes long but is"));
    let mut newer = intact.clone();
    newer[11] += 1;
    assert!(open_error(&newer).contains("checksum mismatch"), "only the number is damaged");
    newer[24] ^= 1;
    let error = open_error(&newer);
    assert!(
        error.contains("it uses snapshot format 2, but this release supports up to 1"),
        "{error}"
    );
    assert!(error.contains("the previous snapshot and the log"), "{error}");

    fs::rename(&newest, path.join("snapshot-10")).unwrap();
    fs::write(path.join("snapshot-10"), &intact).unwrap();
    let error = Snapshots::open(path).unwrap_err().to_string();
    assert!(
        error.contains("snapshot-10\" cannot be used: its name does not match its log index"),
        "{error}"
    );

    fs::remove_file(path.join("snapshot-10")).unwrap();
    let (_, restored) = Snapshots::open(path).unwrap();
    assert_eq!(restored.store.index(), 8);
}

#[test]
fn in_memory_snapshot_allows_full_purge() {
    let snapshots = Snapshots::in_memory();
    let saved = version(8);
    snapshots.save(&saved).unwrap();
    assert_eq!(snapshots.purgeable_index(), Some(8));
    let (_, data) = snapshots.newest().unwrap();
    assert!(matches!(data, SnapshotData::Memory(it) if Arc::ptr_eq(&it.store, &saved.store)));
}

#[test]
fn failed_write_preserves_earlier_snapshots() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft");
    fs::create_dir(&path).unwrap();
    let (snapshots, _) = Snapshots::open(&path).unwrap();
    snapshots.save(&version(8)).unwrap();
    // A directory at the file's path makes the write fail, even for root.
    fs::create_dir(path.join("snapshot-9")).unwrap();
    let error = snapshots.save(&version(9)).unwrap_err().to_string();
    assert!(error.starts_with("cannot write \"") && error.contains("snapshot-9\": "), "{error}");
    assert_eq!(snapshots.newest().unwrap().0.last_log_id, Some(log_id(3, 8)));
    assert_eq!(file_names(&path), ["snapshot-8", "snapshot-9"]);
}

#[test]
fn failed_cleanup_does_not_fail_new_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (snapshots, _) = Snapshots::open(directory.path()).unwrap();
    // Use a directory, so that removing it as a file fails.
    fs::create_dir(directory.path().join("snapshot-3")).unwrap();
    for (index, purgeable) in [(8, None), (9, Some(8)), (10, Some(9))] {
        snapshots.save(&version(index)).unwrap();
        assert_eq!(snapshots.purgeable_index(), purgeable);
    }
    assert_eq!(file_names(directory.path()), ["snapshot-10", "snapshot-3", "snapshot-9"]);
}
