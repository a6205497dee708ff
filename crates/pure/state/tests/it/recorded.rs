//! Format compatibility. `tests/data/release-<version>/` holds a log entry for each command and a
//! snapshot, as each release wrote them; the current code must decode them to the same values.
//!
//! `cargo test -p state --test it record -- --ignored` adds the files that the current version
//! lacks. It never rewrites a file, so a snapshot may precede the last commands of its directory.
#![allow(clippy::disallowed_methods, reason = "recorded bytes are files")]

use std::{collections::BTreeSet, fs, path::PathBuf};

use state::{Command, Envelope, Store};

use super::samples;

fn fixtures_dir() -> PathBuf {
    project::path("crates/pure/state/tests/data")
}

/// Returns the fixture directory of this release, `release-<major>.<minor>`.
fn current_release_dir() -> PathBuf {
    let version = [env!("CARGO_PKG_VERSION_MAJOR"), env!("CARGO_PKG_VERSION_MINOR")].join(".");
    fixtures_dir().join(format!("release-{version}"))
}

fn release_dirs() -> Vec<PathBuf> {
    let mut directories: Vec<PathBuf> =
        fixtures_dir().read_dir().unwrap().map(|entry| entry.unwrap().path()).collect();
    directories.sort();
    directories
}

/// Returns the file name of the fixture for a sample command.
fn name(position: usize, command: &Command) -> String {
    format!("{position:02}-{}.msgpack", command.name())
}

#[test]
#[ignore = "writes the bytes of a new release"]
fn record() {
    let directory = current_release_dir();
    fs::create_dir_all(&directory).unwrap();
    let add = |name: &str, bytes: Vec<u8>| {
        if !directory.join(name).exists() {
            fs::write(directory.join(name), bytes).unwrap();
        }
    };
    for (position, command) in samples::commands().into_iter().enumerate() {
        add(&name(position, &command), samples::envelope(position, command).encode().unwrap());
    }
    add("snapshot.msgpack", samples::store().write_snapshot().unwrap());
}

#[test]
fn every_command_has_a_sample_under_its_stored_name() {
    let sampled: BTreeSet<&str> = samples::commands().iter().map(Command::name).collect();
    assert_eq!(sampled, Command::NAMES.iter().copied().collect());
    for (position, command) in samples::commands().into_iter().enumerate() {
        assert!(command.since() <= state::APPLY_VERSION);
        let name = command.name();
        let bytes = samples::envelope(position, command).encode().unwrap();
        // The variant tag: a msgpack string of 1 to 31 bytes.
        let tag = [&[0xa0 | name.len() as u8], name.as_bytes()].concat();
        assert!(bytes.windows(tag.len()).any(|window| window == tag), "{name}");
    }
}

#[test]
fn decodes_log_entries_of_every_release() {
    assert!(release_dirs().contains(&fixtures_dir().join("release-0.1")));
    let samples = samples::commands();
    for directory in release_dirs() {
        let mut read = 0;
        for (position, command) in samples.iter().enumerate() {
            let path = directory.join(name(position, command));
            let Ok(bytes) = fs::read(&path) else { continue };
            let envelope = Envelope::decode(&bytes);
            assert_eq!(
                envelope,
                Ok(samples::envelope(position, command.clone())),
                "{}",
                path.display()
            );
            read += 1;
        }
        let recorded = directory.read_dir().unwrap().count() - 1;
        assert_eq!(read, recorded, "every entry of {} has a sample", directory.display());
    }
}

/// All changes of a release share one apply version: 10 in 0.6, and 11 in 0.7.
#[test]
fn release_adds_at_most_one_apply_version() {
    let minor: u32 = env!("CARGO_PKG_VERSION_MINOR").parse().unwrap();
    assert!(state::APPLY_VERSION <= minor + 4, "use the version that this release has added");
}

#[test]
fn this_release_has_recorded_every_command() {
    for (position, command) in samples::commands().iter().enumerate() {
        let path = current_release_dir().join(name(position, command));
        assert!(path.is_file(), "{} is missing; see the top of this file", path.display());
    }
}

/// Returns the store's serialized fields for comparison. Secondary indexes that the first release
/// lacked are omitted, because their tombstones cannot be reconstructed from an old snapshot.
fn snapshot_fields(store: &Store) -> Vec<(rmpv::Value, rmpv::Value)> {
    let bytes = store.write_snapshot().unwrap();
    let rmpv::Value::Map(mut fields) = rmpv::decode::read_value(&mut &bytes[..]).unwrap() else {
        panic!("a snapshot is a map")
    };
    let count = fields.len();
    fields.retain(|(name, _)| {
        !["checks_by_status", "service_names", "nodes_by_id"].contains(&name.as_str().unwrap())
    });
    assert_eq!(fields.len(), count - 3);
    fields
}

/// Returns the number of samples that had been applied when the store's snapshot was written.
fn samples_in(store: &Store) -> usize {
    let mut counts = (0..=samples::commands().len()).rev();
    counts.find(|count| samples::store_after(*count).index() == store.index()).unwrap()
}

#[test]
fn snapshot_of_this_version_holds_the_result_of_every_command() {
    let store = samples::store();
    let read = Store::read_snapshot(&store.write_snapshot().unwrap()).unwrap();
    assert!(snapshot_fields(&read) == snapshot_fields(&store));
    assert_eq!(state::peering::pending_route_ids(&read), ["x".into()]);
}

/// Checks that each release's snapshot decodes to the same rows, Raft indexes, tombstones and
/// cached replies.
#[test]
fn decodes_snapshot_of_every_release() {
    for directory in release_dirs() {
        let path = directory.join("snapshot.msgpack");
        let read = Store::read_snapshot(&fs::read(&path).unwrap()).unwrap();
        let expected = samples::store_after(samples_in(&read));
        assert!(snapshot_fields(&read) == snapshot_fields(&expected), "{}", path.display());
    }
    let usage = samples::store().usage();
    let counts = [usage.nodes, usage.services, usage.kv_entries, usage.peerings];
    assert!(counts.iter().all(|count| *count > 0), "{usage:?}");
    assert_eq!(usage.config_entries["exported-services"], 1);
}

#[test]
fn retry_after_snapshot_uses_cached_reply() {
    let mut store =
        Store::read_snapshot(&fs::read(current_release_dir().join("snapshot.msgpack")).unwrap())
            .unwrap();
    let next = store.index() + 1;
    let count = samples_in(&store);
    for (position, command) in samples::commands().into_iter().take(count).enumerate() {
        let again = store.apply(next + position as u64, &samples::envelope(position, command));
        assert_eq!(again.touched, []);
    }
}
