//! Tests the lifetime and the limits of staged updates.

use super::*;
use crate::{
    TableId,
    apply::import_staging::{IDLE_TIMEOUT_MS, MAX_TOTAL_BYTES, MAX_UPDATE_BYTES},
    import_state::StagedUpdate,
    key_map::handled_keys,
    msgpack,
};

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

/// Stages up to 40 parts, and returns the first rejection.
fn stage_until_rejected(store: &mut Store, name: &'static str) -> Option<Reply> {
    let mut stream = Stream::open(store, name);
    for part in 0..40 {
        let reply = apply(store, stream.stage(part, upsert(web("a", "passing")))).reply;
        if reply != Reply::Done {
            return Some(reply);
        }
        // Charge 16 MiB for the part without storing that much.
        let key = Key::of(&[name]);
        let mut update = StagedUpdate::clone(store.staged_imports.get(&key).unwrap());
        update.bytes = u64::from(part + 1) * (16 << 20);
        store.staged_imports.put(store.index, key, update);
    }
    None
}

#[test]
fn part_is_charged_by_its_size() {
    let (mut store, mut stream) = peered();
    let mut row = web("a", "passing");
    Arc::make_mut(&mut row.node).address = "x".repeat(1 << 20).into();
    apply(&mut store, stream.stage(0, upsert(row)));
    assert!(store.staged_imports.get(&Key::of(&["beta"])).unwrap().bytes > 1 << 20);
}

#[test]
fn part_is_stored_as_its_patch() {
    let (store, _) = with_staged_part();
    let parts = &store.staged_imports.get(&Key::of(&["beta"])).unwrap().parts;
    let expected = msgpack::write(Vec::new(), &vec![upsert(web("a", "passing"))]).unwrap();
    assert_eq!(msgpack::write(Vec::new(), parts).unwrap(), expected);
}

#[test]
fn publication_adds_the_rows_that_staging_prepared() {
    let (mut store, mut stream) = peered();
    let row = web("a", "passing");
    apply(&mut store, stream.stage(0, upsert(row.clone())));
    let touched = apply(&mut store, stream.publish(1, vec![upsert(web("b", "passing"))])).touched;
    // Decoding the part would allocate another string.
    assert!(Arc::ptr_eq(&stream.read(&store, "web")[0].node.address, &row.node.address));
    // The general path would write the index by name before the check.
    let tables: Vec<TableId> = touched.iter().take(3).map(|row| row.table).collect();
    assert_eq!(tables, [TableId::Nodes, TableId::Services, TableId::Checks]);
}

#[test]
fn last_part_decides_the_case_of_the_name() {
    let (mut store, mut stream) = with_staged_part();
    let last = ServicePatch { name: "Web".into(), ..upsert(web("b", "passing")) };
    apply(&mut store, stream.publish(1, vec![last]));
    let rows = stream.read(&store, "web");
    let names: Vec<&str> = rows.iter().map(|row| row.service.service.as_str()).collect();
    assert_eq!(names, ["Web", "Web"]);
}

#[test]
fn endless_updates_are_bounded_and_expire() {
    let (mut store, _) = peered();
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

/// Stages four parts of `size` instances, two on each node, and returns the number of keys that
/// the publishing entry handles one by one.
fn publication_cost(store: &mut Store, stream: &mut Stream, name: &str, size: u32) -> usize {
    let empty = ServicePatch::empty(&"default".into(), &name.into());
    for part in 0..4 {
        let rows = (0..size).map(|number| {
            let node = format!("n{}-{part}", number / 2);
            instance(&node, name, &format!("{name}{number}"), "passing")
        });
        apply(store, stream.stage(part, ServicePatch { upserts: rows.collect(), ..empty.clone() }));
        apply(store, register("local", "local", &format!("l{part}"), "passing"));
    }
    handled_keys::COUNT.set(0);
    apply(store, stream.publish(4, vec![empty]));
    let cost = handled_keys::COUNT.get();
    assert_eq!(stream.read(store, name).len(), 4 * size as usize);
    cost
}

#[test]
fn publishing_new_instances_searches_for_none_of_their_keys() {
    let [small, large] = [2, 200].map(|size| {
        let (mut store, mut stream) = peered();
        // The second service finds its nodes stored.
        ["web", "db"].map(|name| publication_cost(&mut store, &mut stream, name, size))
    });
    assert_eq!(small, large);
}
