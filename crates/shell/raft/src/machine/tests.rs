//! Tests that the state machine applies entries in order, publishes them before replying, and stops
//! at an entry that it cannot decode.

use std::{fs, path::Path, time::Duration};

use futures_util::{FutureExt, stream};
use model::{KvEntry, Tenancy};
use openraft::RaftSnapshotBuilder;
use state::{Command, Envelope, FORMAT, RequestId, Store, query};

use super::*;
use crate::{
    published::Change,
    types::{EncodedCommand, Entry, log_id},
};

fn put_entry(index: u64, key: &str) -> Entry {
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
    raw_entry(index, envelope.encode().unwrap())
}

fn raw_entry(index: u64, bytes: Vec<u8>) -> Entry {
    Entry {
        log_id: log_id(1, index),
        payload: EntryPayload::Normal(EncodedCommand::new(bytes.into())),
    }
}

async fn apply(
    machine: &mut StateMachine,
    entries: impl IntoIterator<Item = Entry>,
) -> io::Result<()> {
    let entries: Vec<_> = entries.into_iter().map(|entry| Ok((entry, None))).collect();
    machine.apply(stream::iter(entries)).await
}

fn keys(store: &Store) -> Vec<String> {
    let all = query::KvList { tenancy: Tenancy::default(), prefix: "".into() };
    store.query(&all).iter().map(|entry| entry.key.to_string()).collect()
}

fn machine() -> StateMachine {
    StateMachine::start(
        StoreVersion::default(),
        Snapshots::in_memory(),
        HealthTracker::default(),
        state::APPLY_VERSION,
    )
    .unwrap()
}

fn machine_on_disk(directory: &Path) -> StateMachine {
    let (snapshots, version) = Snapshots::open(directory).unwrap();
    StateMachine::start(version, snapshots, HealthTracker::default(), state::APPLY_VERSION).unwrap()
}

#[test]
fn entry_reuses_its_decoded_command_without_keeping_it_alive() {
    let mut entry = put_entry(1, "a");
    let decoded = Applier::decode_if_small(&mut entry).unwrap();
    let EntryPayload::Normal(write) = entry.payload else { unreachable!() };
    assert!(Arc::ptr_eq(&write.decode().unwrap(), &decoded));
    let released = Arc::into_inner(decoded).unwrap();
    assert_eq!(write.decode().unwrap().envelope(), released.envelope());
}

#[cfg(debug_assertions)]
#[test]
#[should_panic(expected = "differs from its log entry")]
fn detects_an_attached_command_that_differs() {
    let other = Applier::decode_if_small(&mut put_entry(1, "b")).unwrap();
    let EntryPayload::Normal(mut write) = put_entry(1, "a").payload else { unreachable!() };
    write.attach(&other);
    drop(write.decode());
}

#[tokio::test]
async fn shutdown_during_a_replay_is_no_failure() {
    let mut machine = machine();
    machine.close().await;
    apply(&mut machine, [put_entry(1, "a"), put_entry(2, "b")]).await.unwrap_err();
    assert_eq!(machine.health.fatal_reason(), None);
}

#[tokio::test]
async fn undecodable_entry_halts_apply() {
    for (bytes, expected) in [
        (b"nonsense".to_vec(), "it is corrupt"),
        (
            Envelope { format: FORMAT + 1, ..sample_envelope() }.encode().unwrap(),
            "run the newer release",
        ),
    ] {
        let mut machine = machine();
        let error = apply(
            &mut machine,
            [put_entry(1, "a"), put_entry(2, "b"), raw_entry(3, bytes), put_entry(4, "d")],
        )
        .await;
        let error = error.unwrap_err().to_string();
        assert!(
            error.starts_with("committed log entry 3 cannot be applied: ")
                && error.contains(expected),
            "{error}"
        );
        assert_eq!(machine.health.fatal_reason().as_deref(), Some(&*error));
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
    let error = apply(&mut machine, [put_entry(1, "a"), put_entry(3, "b")]).await.unwrap_err();
    assert_eq!(error.to_string(), "committed log entry 2 is missing: found 3 instead");
    assert_eq!(keys(&machine.publisher().version().store), ["a"]);
}

fn sample_envelope() -> Envelope {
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
    apply(&mut machine, [put_entry(1, "a"), put_entry(2, "b")]).await.unwrap();
    let Some(Change::Batch(batch)) = subscription.next().await else { panic!("expected a batch") };
    assert_eq!(batch.store.index(), 2);
    assert_eq!(batch.touched.len(), 2);
    // A blank entry advances the log without notifying subscribers.
    let blank = Entry { log_id: log_id(2, 3), payload: EntryPayload::Blank };
    apply(&mut machine, [blank]).await.unwrap();
    apply(&mut machine, [put_entry(4, "c")]).await.unwrap();
    let Some(Change::Batch(batch)) = subscription.next().await else { panic!("expected a batch") };
    assert_eq!(batch.store.index(), 4);
    assert_eq!(*machine.publisher().applied_term().borrow(), 1);
}

#[tokio::test]
async fn lagging_subscriber_gets_rescan() {
    let mut machine = machine();
    let mut subscription = machine.publisher().subscribe(None);
    for index in 1..=1000 {
        apply(&mut machine, [put_entry(index, "a")]).await.unwrap();
    }
    assert!(matches!(subscription.next().await, Some(Change::Rescan)));
    let Some(Change::Batch(next)) = subscription.next().await else { panic!("expected a batch") };
    assert!(next.store.index() > 700);
}

#[tokio::test]
async fn table_watch_merges_changes_and_holds_no_store() {
    let mut machine = machine();
    let mut keys = machine.publisher().watch_tables(&[state::TableId::Kv]);
    let mut sessions = machine.publisher().watch_tables(&[state::TableId::Sessions]);
    apply(&mut machine, [put_entry(1, "a")]).await.unwrap();
    let first = Arc::downgrade(&machine.publisher().version().store);
    apply(&mut machine, [put_entry(2, "b")]).await.unwrap();
    assert_eq!(first.strong_count(), 0);
    assert_eq!(keys.next().now_or_never(), Some(Some(())));
    assert_eq!(keys.next().now_or_never(), None);
    assert_eq!(sessions.next().now_or_never(), None);
    machine.publisher().replace((*machine.publisher().version()).clone());
    assert_eq!(sessions.next().now_or_never(), Some(Some(())));
}

#[tokio::test]
async fn snapshot_captures_version_at_request_time() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = machine_on_disk(directory.path());
    apply(&mut machine, [put_entry(1, "a")]).await.unwrap();
    let mut builder = machine.get_snapshot_builder().await;
    apply(&mut machine, [put_entry(2, "b")]).await.unwrap();
    let built = builder.build_snapshot().await.unwrap();
    assert_eq!(built.meta.last_log_id, Some(log_id(1, 1)));

    let mut other = self::machine();
    let mut subscription = other.publisher().subscribe(None);
    other.install_snapshot(&built.meta, built.snapshot).await.unwrap();
    assert_eq!(keys(&other.publisher().version().store), ["a"]);
    assert!(matches!(subscription.next().await, Some(Change::Rescan)));
    apply(&mut other, [put_entry(2, "c")]).await.unwrap();
    assert_eq!(keys(&other.publisher().version().store), ["a", "c"]);

    assert_eq!(keys(&machine_on_disk(directory.path()).publisher().version().store), ["a"]);
}

#[tokio::test]
async fn failed_snapshot_does_not_stop_apply() {
    let directory = tempfile::tempdir().unwrap();
    let mut machine = machine_on_disk(directory.path());
    apply(&mut machine, [put_entry(1, "a")]).await.unwrap();
    machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    fs::create_dir(directory.path().join("snapshot-2")).unwrap();
    apply(&mut machine, [put_entry(2, "b")]).await.unwrap();
    let mut finished = machine.subscribe_snapshot_attempts();
    let built = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    assert_eq!(built.meta.last_log_id, Some(log_id(1, 1)), "the previous snapshot is returned");
    tokio::time::timeout(Duration::from_secs(30), finished.changed()).await.unwrap().unwrap();
    assert_eq!((machine.snapshot_count(), machine.health.fatal_reason()), (1, None));
    apply(&mut machine, [put_entry(3, "c")]).await.unwrap();
}
