//! State machine tests: entries apply in order, are published before the reply, and stop at an
//! undecodable entry.

use std::{fs, path::Path, time::Duration};

use futures_util::stream;
use model::{KvEntry, Tenancy};
use openraft::RaftSnapshotBuilder;
use state::{Command, Envelope, FORMAT, RequestId, Store, query};

use super::*;
use crate::{
    published::Change,
    types::{Entry, Write, log_id},
};

fn put(index: u64, key: &str) -> Entry {
    let entry = KvEntry {
        lock_index: 0,
        key: key.into(),
        flags: 0,
        value: Vec::new(),
        session: "".into(),
        partition: "default".into(),
        namespace: "default".into(),
        create_index: 0,
        modify_index: 0,
    };
    let command = Command::KvPut { entry, cas: None };
    let envelope = Envelope { format: FORMAT, now: 5, request_id: RequestId(1, index), command };
    write(index, envelope.encode().unwrap())
}

fn write(index: u64, bytes: Vec<u8>) -> Entry {
    Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(Write(bytes.into())) }
}

async fn apply(machine: &mut Machine, entries: impl IntoIterator<Item = Entry>) -> io::Result<()> {
    let entries: Vec<_> = entries.into_iter().map(|entry| Ok((entry, None))).collect();
    machine.apply(stream::iter(entries)).await
}

fn keys(store: &Store) -> Vec<String> {
    let all = query::KvList { tenancy: Tenancy::default(), prefix: "".into() };
    store.query(&all).iter().map(|entry| entry.key.to_string()).collect()
}

fn machine() -> Machine {
    Machine::start(
        Version::default(),
        Snapshots::in_memory(),
        Failure::default(),
        state::APPLY_VERSION,
    )
    .unwrap()
}

fn on_disk(directory: &Path) -> Machine {
    let (snapshots, version) = Snapshots::open(directory).unwrap();
    Machine::start(version, snapshots, Failure::default(), state::APPLY_VERSION).unwrap()
}

#[tokio::test]
async fn undecodable_entry_halts_apply() {
    for (bytes, expected) in [
        (b"nonsense".to_vec(), "it is corrupt"),
        (
            Envelope { format: FORMAT + 1, ..newer() }.encode().unwrap(),
            "run the newer release",
        ),
    ] {
        let mut machine = machine();
        let error =
            apply(&mut machine, [put(1, "a"), put(2, "b"), write(3, bytes), put(4, "d")]).await;
        let error = error.unwrap_err().to_string();
        assert!(
            error.starts_with("committed log entry 3 cannot be applied: ")
                && error.contains(expected),
            "{error}"
        );
        assert_eq!(machine.failure.get().as_deref(), Some(&*error));
        assert_eq!(
            keys(&machine.publisher().version().store),
            ["a", "b"],
            "earlier entries stay applied"
        );
        assert_eq!(machine.applied_state().await.unwrap().0, Some(log_id(1, 2)));
    }
}

#[tokio::test]
async fn missing_entry_halts_apply() {
    let mut machine = machine();
    let error = apply(&mut machine, [put(1, "a"), put(3, "b")]).await.unwrap_err();
    assert_eq!(error.to_string(), "committed log entry 2 is missing: found 3 instead");
    assert_eq!(keys(&machine.publisher().version().store), ["a"]);
}

fn newer() -> Envelope {
    Envelope {
        format: 0,
        now: 0,
        request_id: RequestId::default(),
        command: Command::ReapTombstones { index: 0 },
    }
}

#[tokio::test]
async fn batch_is_published_once_with_all_touched_rows() {
    let mut machine = machine();
    let mut subscription = machine.publisher().subscribe(None);
    apply(&mut machine, [put(1, "a"), put(2, "b")]).await.unwrap();
    let Some(Change::Batch(batch)) = subscription.next().await else { panic!("expected a batch") };
    assert_eq!(batch.store.index(), 2);
    assert_eq!(batch.touched.len(), 2);
    // A blank entry advances the log without notifying subscribers.
    let blank = Entry { log_id: log_id(2, 3), payload: EntryPayload::Blank };
    apply(&mut machine, [blank]).await.unwrap();
    apply(&mut machine, [put(4, "c")]).await.unwrap();
    let Some(Change::Batch(batch)) = subscription.next().await else { panic!("expected a batch") };
    assert_eq!(batch.store.index(), 4);
    assert_eq!(*machine.publisher().applied_term().borrow(), 1);
}

#[tokio::test]
async fn lagging_subscriber_gets_rescan() {
    let mut machine = machine();
    let mut subscription = machine.publisher().subscribe(None);
    for index in 1..=1000 {
        apply(&mut machine, [put(index, "a")]).await.unwrap();
    }
    assert!(matches!(subscription.next().await, Some(Change::Rescan)));
    let Some(Change::Batch(next)) = subscription.next().await else { panic!("expected a batch") };
    assert!(next.store.index() > 700);
}

#[tokio::test]
async fn snapshot_captures_version_at_request_time() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = on_disk(directory.path());
    apply(&mut machine, [put(1, "a")]).await.unwrap();
    let mut builder = machine.get_snapshot_builder().await;
    apply(&mut machine, [put(2, "b")]).await.unwrap();
    let built = builder.build_snapshot().await.unwrap();
    assert_eq!(built.meta.last_log_id, Some(log_id(1, 1)));

    let mut other = self::machine();
    let mut subscription = other.publisher().subscribe(None);
    other.install_snapshot(&built.meta, built.snapshot).await.unwrap();
    assert_eq!(keys(&other.publisher().version().store), ["a"]);
    assert!(matches!(subscription.next().await, Some(Change::Rescan)));
    apply(&mut other, [put(2, "c")]).await.unwrap();
    assert_eq!(keys(&other.publisher().version().store), ["a", "c"]);

    assert_eq!(keys(&on_disk(directory.path()).publisher().version().store), ["a"]);
}

#[tokio::test]
async fn failed_snapshot_does_not_stop_apply() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = on_disk(directory.path());
    apply(&mut machine, [put(1, "a")]).await.unwrap();
    machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    fs::create_dir(directory.path().join("snapshot-2")).unwrap();
    apply(&mut machine, [put(2, "b")]).await.unwrap();
    let mut finished = machine.finished_snapshots();
    let built = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    assert_eq!(built.meta.last_log_id, Some(log_id(1, 1)), "the previous snapshot is returned");
    tokio::time::timeout(Duration::from_secs(30), finished.changed()).await.unwrap().unwrap();
    assert_eq!((machine.built_snapshots(), machine.failure.get()), (1, None));
    apply(&mut machine, [put(3, "c")]).await.unwrap();
}
