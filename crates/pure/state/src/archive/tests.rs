//! Tests for writing, reading and restoring archives, and for rejecting invalid ones.

use std::io::{Read, Write};

use flate2::{Compression, read::GzDecoder, write::GzEncoder};
use model::{KvEntry, Tenancy};
use proptest::prelude::*;
use serde_json::json;

use super::*;
use crate::{Command, Envelope, FORMAT, Reply, RequestId, Store, pack_for_log};

fn apply(store: &mut Store, index: u64, command: Command) -> Reply {
    let envelope = Envelope { format: FORMAT, now: 5, request_id: RequestId(index, 1), command };
    store.apply(index, &envelope).reply
}

fn put(key: &str, value: &str) -> Command {
    let entry: KvEntry = serde_json::from_value(json!({"Key": key})).unwrap();
    Command::KvPut { entry: KvEntry { value: value.into(), ..entry }, cas: None }
}

/// Builds a store with one key written at `index`.
fn store(index: u64, key: &str) -> Store {
    let mut store = Store::default();
    apply(&mut store, index, put(key, "value"));
    store
}

fn archive(store: &Store) -> Vec<u8> {
    let mut bytes = Vec::new();
    store.write_archive(3, 1_700, &mut bytes).unwrap();
    bytes
}

fn keys(store: &Store) -> (Vec<String>, u64) {
    let query = crate::query::KvList { tenancy: Tenancy::default(), prefix: "".into() };
    let (entries, index, _) = store.query_tracked(&query);

    (entries.iter().map(|entry| entry.key.to_string()).collect(), index)
}

/// Restores `from` into `store` through the log, in parts of `size` bytes.
fn restore(store: &mut Store, index: u64, from: &Store, size: usize) -> Reply {
    let encoded = pack_for_log(from).unwrap();
    let mut parts = 0;
    for bytes in encoded.chunks(size) {
        let bytes = model::Secret::new(bytes.to_vec().into());
        let part = Command::RestorePart { restore: "r".into(), number: parts, bytes };
        assert_eq!(apply(store, index + u64::from(parts), part), Reply::Done);
        parts += 1;
    }
    let last = Command::Restore { restore: "r".into(), parts, node_grace: 0 };
    apply(store, index + u64::from(parts), last)
}

/// Packs files into a gzipped tar archive, with trailing padding like that of the `tar` command.
fn pack_files(files: &[(&str, &[u8])]) -> Vec<u8> {
    let mut to = GzEncoder::new(Vec::new(), Compression::default());
    for (name, content) in files {
        tar::write(&mut to, name, content).unwrap();
    }
    tar::finish(&mut to).unwrap();
    // Most tar implementations add extra padding.
    to.write_all(&[0; 8_192]).unwrap();
    to.finish().unwrap()
}

#[test]
fn archive_round_trips() {
    let saved = store(9, "a");
    let read = Archive::read(&archive(&saved)).unwrap();
    let meta = read.meta();
    assert_eq!((meta.version, &*meta.id, meta.index, meta.term), (2, "3-9-1700", 9, 3));
    assert_eq!(keys(&read.to_store().unwrap().store), keys(&saved));
}

/// Covers cluster/C-28.
#[test]
fn restore_replaces_state_and_never_lowers_index() {
    for (old, new) in [(100, 9), (9, 100)] {
        let mut target = store(old, "old");
        let before = keys(&target).1;
        let reply = restore(&mut target, old + 1, &store(new, "new"), 50);
        let (restored, index) = keys(&target);
        assert_eq!(restored, ["new"]);
        assert_eq!(reply, Reply::Index(index));
        assert!(index > before.max(new), "{index}");
        assert_eq!(target.restored_at(), index);
        // After a restore, Raft log indexes continue from their earlier value. The store's index
        // must still rise.
        apply(&mut target, old + 99, put("next", ""));
        assert_eq!(keys(&target).0, ["new", "next"]);
        assert!(keys(&target).1 > index);
        let again = Store::read_snapshot(&target.write_snapshot().unwrap()).unwrap();
        assert_eq!(keys(&again), keys(&target));
    }
}

#[test]
fn restore_with_missing_parts_changes_nothing() {
    let mut target = store(5, "old");
    let before = keys(&target);
    let command = Command::Restore { restore: "r".into(), parts: 3, node_grace: 0 };
    let Reply::Rejected(error) = apply(&mut target, 6, command) else {
        panic!("the restore was not rejected")
    };
    assert_eq!(error.to_string(), "nothing was restored: another restore started in the meantime");
    assert_eq!(keys(&target), before);
}

#[test]
fn invalid_archives_give_one_line_errors() {
    let error_text = |bytes: &[u8]| Archive::read(bytes).unwrap_err().to_string();
    let intact = archive(&store(1, "a"));
    assert_eq!(error_text(b""), "not a snapshot archive: it is empty");
    assert_eq!(error_text(b"nope"), "not a snapshot archive: it is not compressed with gzip");
    let truncated = "the archive is truncated: copy or save it again";
    assert_eq!(error_text(&intact[..intact.len() - 1]), truncated);
    assert_eq!(error_text(&intact[..40]), truncated);
    let foreign = "not a snapshot archive: unexpected file \"etc/passwd\" in it";
    assert_eq!(error_text(&pack_files(&[("etc/passwd", b"x")])), foreign);
    let wrong = [("meta.json", &b"{}"[..]), ("state.bin", b""), ("SHA256SUMS", b"0  meta.json\n")];
    let damaged =
        "the archive is damaged: meta.json does not match its checksum; copy or save it again";
    assert_eq!(error_text(&pack_files(&wrong)), damaged);
    assert_eq!(error_text(&pack_files(&wrong[..0])), "not a snapshot archive: it has no meta.json");
}

/// Covers cluster/C-31.
#[test]
fn accepts_manually_repacked_archive() {
    let mut plain = Vec::new();
    GzDecoder::new(&archive(&store(1, "a"))[..]).read_to_end(&mut plain).unwrap();
    let mut rest = &plain[..];
    let [meta, state, sums] = [META_FILE, STATE_FILE, SUMS_FILE].map(|name| {
        let head = tar::read_header(&mut rest).unwrap().unwrap();
        let mut content = Vec::new();
        assert_eq!(head.name, name);
        tar::copy(&mut rest, head.size, &mut content).unwrap();
        content
    });
    let repacked =
        pack_files(&[("./SHA256SUMS", &sums), ("./state.bin", &state), ("./meta.json", &meta)]);
    assert_eq!(keys(&Archive::read(&repacked).unwrap().to_store().unwrap().store).0, ["a"]);
}

/// Covers cluster/C-33.
#[test]
fn oversized_archive_is_rejected_for_restore_only() {
    let with_declared_size = |size| {
        let mut to = GzEncoder::new(Vec::new(), Compression::best());
        tar::begin_member(&mut to, STATE_FILE, size).unwrap();
        to.finish().unwrap()
    };
    let largest = with_declared_size(MAX_STATE_BYTES);
    let larger = with_declared_size(MAX_STATE_BYTES + 1);
    assert_eq!(Archive::read(&largest).unwrap_err(), ArchiveError::Truncated);
    assert_eq!(Archive::read(&larger).unwrap_err(), ArchiveError::TooLarge(8 << 30));
    assert_eq!(Archive::verify(&mut &larger[..]).unwrap_err(), ArchiveError::Truncated);
}

#[test]
fn metadata_and_padding_are_limited_too() {
    let error = Archive::read(&pack_files(&[(META_FILE, &vec![b' '; (1 << 20) + 1])])).unwrap_err();
    assert_eq!(error, ArchiveError::NotAnArchive("its meta.json exceeds 1048576 bytes".into()));
    let limits = Limits { state: 1_000, unpacked: 2_000 };
    let error = verify::verify(&mut &pack_files(&[])[..], limits).unwrap_err();
    assert_eq!(error, ArchiveError::TooLarge(1_000));
}

/// Builds a store with `count` values of 100 kB that compress almost a thousandfold.
fn compressible_store(count: u64) -> Store {
    let mut store = Store::default();
    for index in 1..=count {
        apply(&mut store, index, put(&format!("{index:03}"), &"a".repeat(100_000)));
    }
    store
}

#[test]
fn highly_compressible_data_are_restored() {
    let saved = compressible_store(30);
    let bytes = archive(&saved);
    let read = Archive::read(&bytes).unwrap();
    assert!(read.meta().size > 300 * bytes.len() as u64, "{read:?} in {} bytes", bytes.len());
    let mut target = Store::default();
    restore(&mut target, 1, &read.to_store().unwrap().store, 1_000);
    assert_eq!(keys(&target).0, keys(&saved).0);
    assert!(target.kv.rows.values().all(|row| row.value.value == [b'a'; 100_000]));
}

#[test]
fn inspection_streams_rows() {
    /// An archive source that counts the bytes read in the current pass.
    struct CountingSource(Vec<u8>, std::rc::Rc<std::cell::Cell<usize>>);
    impl Read for &CountingSource {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let length = (&self.0[self.1.get()..]).read(buffer)?;
            self.1.set(self.1.get() + length);
            Ok(length)
        }
    }
    impl ArchiveSource for CountingSource {
        fn open(&self) -> io::Result<Box<dyn Read + '_>> {
            self.1.set(0);
            Ok(Box::new(self))
        }
    }
    let store = compressible_store(30);
    let state = store.write_snapshot().unwrap();
    let position = std::rc::Rc::default();
    let meta = json!({"Version": NATIVE_VERSION, "Size": state.len()}).to_string();
    let archive =
        Archive::from_parts(meta.as_bytes(), CountingSource(state, std::rc::Rc::clone(&position)));
    let mut records = Vec::new();
    let mut expected = Vec::new();
    let visit = |record| {
        assert!(position.get() < records.len() * 100_100 + 500_000, "read too far ahead");
        records.push(record);
    };
    archive.unwrap().each_record(visit).unwrap();
    store.each_record(|record| expected.push(record));
    assert!(records.len() == 30 && records == expected);
}

#[test]
fn inspection_matches_store_for_every_table() {
    let consul = include_bytes!("../../tests/archives/1.22-accepts.snap");
    let store = Archive::read(consul).unwrap().to_store().unwrap().store;
    let mut records = Vec::new();
    let mut expected = Vec::new();
    Archive::read(&archive(&store)).unwrap().each_record(|record| records.push(record)).unwrap();
    store.each_record(|record| expected.push(record));
    assert_eq!(records, expected);
}

#[test]
fn rejects_archive_from_newer_release() {
    let mut store = store(1, "a");
    store.apply_version = APPLY_VERSION + 1;
    let read = Archive::read(&archive(&store)).unwrap();
    assert_eq!(read.to_store().unwrap_err(), ArchiveError::NewerRelease);
    assert_eq!(read.each_record(drop), Err(ArchiveError::NewerRelease));
    // An archive in a newer format is reported as such even if its rows cannot be decoded.
    let state = rmp_serde::to_vec_named(&json!({"format": FORMAT + 1, "nodes": 7})).unwrap();
    let meta = json!({"Version": NATIVE_VERSION, "Size": state.len()}).to_string();
    let read = Archive::from_parts(meta.as_bytes(), state).unwrap();
    assert_eq!(read.to_store().unwrap_err(), ArchiveError::NewerRelease);
    assert_eq!(read.each_record(drop), Err(ArchiveError::NewerRelease));
}

#[test]
fn inspection_redacts_secrets() {
    let mut store = store(1, "a/b");
    apply(
        &mut store,
        2,
        Command::RestorePart {
            restore: "r".into(),
            number: 0,
            bytes: model::Secret::new(b"hunter2".to_vec().into()),
        },
    );
    let mut records = Vec::new();
    store.each_record(|record| records.push(record));
    let kinds: Vec<_> = records.iter().map(|record| (record.kind, record.key.as_deref())).collect();
    assert_eq!(kinds, [("kv", Some("a/b")), ("restores", None)]);
    assert_eq!(records[1].data["Row"], "has a secret");
    let mut saved = Vec::new();
    Archive::read(&archive(&store)).unwrap().each_record(|record| saved.push(record.kind)).unwrap();
    assert_eq!(saved, ["kv"], "staged restore parts must not be archived");
}

proptest! {
    #[test]
    fn a_flipped_byte_is_an_error_or_changes_nothing(at: prop::sample::Index, mask in 1..=255_u8) {
        let intact = archive(&store(1, "a"));
        let mut flipped = intact.clone();
        flipped[at.index(intact.len())] ^= mask;
        if let Ok(read) = Archive::read(&flipped) {
            prop_assert_eq!(keys(&read.to_store().unwrap().store).0, ["a"]);
        }
    }
}
