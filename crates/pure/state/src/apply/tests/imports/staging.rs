//! Tests the lifetime and the limits of staged updates.

use super::*;
use crate::apply::import_staging::{IDLE_TIMEOUT_MS, MAX_TOTAL_BYTES, MAX_UPDATE_BYTES};

fn with_staged_part() -> (Store, Stream) {
    let (mut store, mut stream) = peered();
    assert_eq!(apply(&mut store, stream.stage(0, upsert(web("a", "passing")))).reply, Reply::Done);
    (store, stream)
}

#[test]
fn staged_parts_survive_a_snapshot_a_retry_and_other_patches() {
    let (store, mut stream) = with_staged_part();
    let mut store = reload(&store);
    let second = stream.stage(1, upsert(web("b", "passing")));
    apply(&mut store, second.clone());
    assert_eq!(apply(&mut store, second).reply, Reply::Done);
    let db = ServicePatch { name: "db".into(), ..upsert(web("d", "passing")) };
    apply(&mut store, stream.publish(0, vec![db]));
    assert!(stream.health(&store).is_empty());
    apply(&mut store, stream.publish(2, vec![upsert(web("c", "passing"))]));
    assert_eq!(stream.health(&store), ["a passing", "b passing", "c passing"]);
    assert!(store.staged_imports.is_unused());
}

#[test]
fn rejects_missing_parts_and_parts_of_another_service() {
    let (mut store, mut stream) = with_staged_part();
    let patch = || upsert(web("b", "passing"));
    for command in [
        stream.stage(2, patch()),
        stream.publish(2, vec![patch()]),
        stream.publish(1, Vec::new()),
        stream.publish(1, vec![ServicePatch { name: "db".into(), ..patch() }]),
    ] {
        assert_eq!(apply(&mut store, command).reply, Reply::Rejected(ApplyError::ImportIncomplete));
    }
    assert!(store.services.rows.is_empty());
}

#[test]
fn new_epoch_end_of_peering_and_restore_discard_staged_parts() {
    for ending in [
        Some(Command::ImportBegin { id: "beta".into(), peer_id: None }),
        Some(Command::PeeringDelete { partition: "default".into(), name: "beta".into() }),
        Some(Command::PeeringTerminate { id: "beta".into(), epoch: None }),
        None,
    ] {
        let (mut store, mut stream) = with_staged_part();
        match ending {
            Some(command) => drop(apply(&mut store, command)),
            None => restore_from(&mut store, &with_staged_part().0),
        }
        assert!(store.staged_imports.is_unused());
        let last = stream.publish(1, vec![upsert(web("b", "passing"))]);
        assert!(matches!(apply(&mut store, last).reply, Reply::Rejected(_)));
    }
}

#[test]
fn restore_ends_the_epoch_of_a_running_stream() {
    let (mut store, mut stream) = peered();
    let archived = store.clone();
    restore_from(&mut store, &archived);
    let late = stream.publish(0, vec![upsert(web("a", "passing"))]);
    assert_eq!(apply(&mut store, late).reply, Reply::Rejected(ApplyError::StaleEpoch));
    apply(&mut store, Command::ImportBegin { id: "beta".into(), peer_id: None });
    stream.epoch = store.index();
    stream.sync(&mut store, &[web("b", "passing")]);
    assert_eq!(stream.health(&store), ["b passing"]);
}

#[test]
fn endless_updates_are_bounded_and_expire() {
    let (mut store, _) = peered();
    // The parts share one string, so the test needs little memory.
    let mut row = web("a", "passing");
    Arc::make_mut(&mut row.node).address = "x".repeat(16 << 20).into();
    let stage_until_rejected = |store: &mut Store, name| {
        let mut stream = Stream::open(store, name);
        (0..40)
            .map(|part| apply(store, stream.stage(part, upsert(row.clone()))).reply)
            .find(|reply| *reply != Reply::Done)
    };
    let full = |limit| Some(Reply::Rejected(ApplyError::ImportStagingFull { limit }));
    assert_eq!(stage_until_rejected(&mut store, "a"), full(MAX_UPDATE_BYTES));
    assert_eq!(stage_until_rejected(&mut store, "b"), full(MAX_UPDATE_BYTES));
    assert_eq!(stage_until_rejected(&mut store, "c"), full(MAX_TOTAL_BYTES));
    store.now += IDLE_TIMEOUT_MS;
    assert_eq!(stage_until_rejected(&mut store, "c"), full(MAX_UPDATE_BYTES));
    store.now += IDLE_TIMEOUT_MS;
    apply(&mut store, Command::ReapTombstones { index: 1 });
    assert!(store.staged_imports.is_unused());
}
