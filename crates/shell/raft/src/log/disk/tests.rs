//! Tests for the crash atomicity of appends, truncations and purges, and for the migration of
//! legacy logs.

mod lost_end;

use std::{collections::BTreeMap, sync::atomic::AtomicU64};

use openraft::EntryPayload;
use proptest::prelude::*;

use super::{
    super::simulated_disk::{Image, SimulatedDisk},
    *,
};
use crate::{
    stored::StoredVote,
    types::{EncodedCommand, Vote, log_id},
};

fn open(disk: &SimulatedDisk) -> DiskLog {
    let disk = DiskLog::open_in("raft.db".into(), Arc::new(disk.clone())).unwrap();
    DiskLog { segment_bytes: 2_000, ..disk }
}

fn entry(index: u64, term: u64) -> Entry {
    let text = vec![term as u8; 30 + (index * 37 % 400) as usize];
    Entry {
        log_id: log_id(term, index),
        payload: EntryPayload::Normal(EncodedCommand::new(text.into())),
    }
}

fn append(index: u64, term: u64) -> Change {
    Change::Append(index, stored::encode_entry(&entry(index, term)))
}

fn purge(index: u64) -> [Change; 2] {
    let id = StoredLogId::from(&log_id(1, index));
    [Change::Set(MetadataKey::Purged, stored::encode(&id)), Change::RemoveThrough(index)]
}

/// Summary of a log: the term of each entry by index, and the next index.
type Content = (BTreeMap<u64, u64>, u64);

fn content(disk: &DiskLog) -> Content {
    let view = disk.view().unwrap();
    let entries = view.entries(0, u64::MAX, usize::MAX).unwrap();
    for read in &entries {
        assert_eq!(*read, entry(read.log_id.index, read.log_id.leader_id.term));
    }
    assert_eq!(view.last().unwrap().as_ref(), entries.last());
    let terms = entries.iter().map(|entry| (entry.log_id.index, entry.log_id.leader_id.term));
    (terms.collect(), disk.next_index().unwrap())
}

/// Parameters of one commit: the numbers of entries to truncate and to append, and an optional
/// purge.
#[derive(Clone, Debug)]
struct Step {
    appended: u64,
    truncated: u64,
    purged: Option<u64>,
    reopens: bool,
}

fn step() -> impl Strategy<Value = Step> {
    (
        0..12_u64,
        prop_oneof![3 => Just(0), 1 => 0..30_u64],
        proptest::option::weighted(0.2, 0..40_u64),
        any::<bool>(),
    )
        .prop_map(|(appended, truncated, purged, reopens)| Step {
            appended,
            truncated,
            purged,
            reopens,
        })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn commits_are_atomic_across_crashes(
        steps in proptest::collection::vec(step(), 1..25),
        seed in any::<u64>(),
    ) {
        let simulated = SimulatedDisk::default();
        let mut disk = open(&simulated);
        let (mut terms, mut end) = (BTreeMap::new(), 0);
        let mut first = 0;
        for (term, step) in steps.into_iter().enumerate() {
            let term = term as u64 + 1;
            let before: Content = (terms.clone(), end);
            let mut changes = Vec::new();
            let from = end.saturating_sub(step.truncated).max(first);
            if from < end {
                changes.push(Change::RemoveFrom(from));
                terms.split_off(&from);
                end = from;
            }
            let between: Content = (terms.clone(), end);
            for index in end..end + step.appended {
                changes.push(append(index, term));
                terms.insert(index, term);
            }
            end += step.appended;
            if let Some(retained) = step.purged {
                // The purge index is sometimes past the last entry, as it is after a snapshot is
                // installed.
                let upto = (end + 5).saturating_sub(retained).max(first);
                changes.extend(purge(upto));
                terms = terms.split_off(&(upto + 1));
                first = upto + 1;
                end = end.max(first);
            }
            simulated.record_crashes(seed ^ term, Arc::new(AtomicU64::new(0)));
            disk.commit(&changes).unwrap();
            let crashes = simulated.take_crashes();
            let after: Content = (terms.clone(), end);
            prop_assert_eq!(&content(&disk), &after);
            for crash in crashes {
                let reopened = open(&SimulatedDisk::from_image(crash.image));
                let recovered = reopened.recover(None).err().map(|error| error.to_string());
                prop_assert!(recovered.is_none_or(|error| !error.contains("is missing")));
                let found = content(&reopened);
                let purged = |(terms, _): &Content| {
                    terms.iter().all(|(index, term)| *index < first || found.0.get(index) == Some(term))
                };
                prop_assert!(
                    found == before || found == after || (found.1 <= before.1.max(after.1) && purged(&between)),
                    "{:?} between {:?} and {:?}", found, before, after
                );
            }
            if step.reopens {
                disk = open(&simulated);
                prop_assert_eq!(&content(&disk), &after);
            }
        }
        // A full purge removes all old segments, including those with truncated entries.
        disk.commit(&purge(end)).unwrap();
        for _ in 0..30 {
            disk.commit(&[]).unwrap();
        }
        let files = simulated.image().len();
        prop_assert!(files <= 4, "{} files remain although the log is empty", files);
    }
}

#[test]
fn missing_segment_error_names_the_file() {
    let simulated = SimulatedDisk::default();
    let disk = open(&simulated);
    for index in 0..40 {
        disk.commit(&[append(index, 1)]).unwrap();
    }
    let intact = simulated.image();
    let newest =
        intact.keys().filter(|name| matches!(name, LogFileName::Older(_))).max().copied().unwrap();
    let open_error = |change: &dyn Fn(&mut Image)| {
        let mut image = intact.clone();
        change(&mut image);
        let opened = DiskLog::open_in("raft.db".into(), Arc::new(SimulatedDisk::from_image(image)));
        opened.and_then(|disk| disk.recover(None)).unwrap_err().to_string()
    };
    let message = open_error(&|image| drop(image.remove(&LogFileName::Current)));
    assert!(message.starts_with("\"raft.db\" cannot be used: it is missing, but"), "{message}");
    let message = open_error(&|image| drop(image.remove(&newest)));
    let missing =
        format!("{:?} cannot be used: the segment is missing", newest.to_path("raft.db".as_ref()));
    assert!(message.starts_with(&missing), "{message}");
    // A missing segment is an error even if a snapshot covers its entries, because Raft reads the
    // log from its first entry.
    let mut image = intact.clone();
    image.remove(&LogFileName::Older(1));
    let message =
        open(&SimulatedDisk::from_image(image)).recover(Some(39)).unwrap_err().to_string();
    assert!(
        message.starts_with("\"raft.db.1\" cannot be used: the segment is missing"),
        "{message}"
    );
    assert!(message.ends_with(RESTORE_HINT), "{message}");
    let message = open_error(&|image| {
        let older = image.remove(&newest).unwrap();
        image.insert(LogFileName::Current, older.clone());
        image.insert(newest, older);
    });
    assert!(message.contains("it is older than segment \"raft.db."), "{message}");
    let message = open_error(&|image| image.get_mut(&newest).unwrap()[100] ^= 1);
    assert!(message.starts_with("\"raft.db.") && message.contains("it is corrupt"), "{message}");
}

#[test]
fn segment_removals_per_commit_are_bounded() {
    let simulated = SimulatedDisk::default();
    let disk = open(&simulated);
    for index in 0..200 {
        disk.commit(&[append(index, 1)]).unwrap();
    }
    let before = simulated.image().len();
    disk.commit(&purge(199)).unwrap();
    assert_eq!(simulated.image().len(), before - MAX_REMOVALS_PER_COMMIT);
    assert!(disk.reclaimer.has_started());
    for _ in 0..before {
        disk.commit(&[]).unwrap();
    }
    assert!(simulated.image().len() <= 3);
}

/// Builds the disk image of a legacy log (release 0.1.0) whose first entry has
/// index 5.
fn legacy_image() -> Image {
    let simulated = SimulatedDisk::default();
    let file = simulated.create(LogFileName::Current).unwrap();
    let rows = [
        ("server", stored::encode(&77_u64)),
        ("vote", stored::encode(&StoredVote::from(&Vote::new(1, 77)))),
        ("purged", stored::encode(&StoredLogId::from(&log_id(1, 4)))),
    ];
    let entries = (5..900).map(|index| (index, stored::encode_entry(&entry(index, 1))));
    legacy::tests::write(file, &rows, entries);
    simulated.image()
}

#[test]
fn legacy_migration_survives_crash_at_any_point() {
    let image = legacy_image();
    let simulated = SimulatedDisk::from_image(image);
    simulated.record_crashes(7, Arc::new(AtomicU64::new(0)));
    let disk = open(&simulated);
    let crashes = simulated.take_crashes();
    let expected: Content = ((5..900).map(|index| (index, 1)).collect(), 900);
    assert_eq!(content(&disk), expected);
    assert_eq!(disk.recover(Some(4)).unwrap().server_id, 77);
    assert!(crashes.len() > 3, "{}", crashes.len());
    for crash in crashes {
        let disk = open(&SimulatedDisk::from_image(crash.image));
        assert_eq!(content(&disk), expected);
        assert_eq!(disk.recover(Some(4)).unwrap().server_id, 77);
        disk.commit(&[append(900, 2)]).unwrap();
    }
    // A full disk leaves the legacy log intact.
    let simulated = SimulatedDisk::from_image(legacy_image());
    simulated.set_full();
    let open_error = DiskLog::open_in("raft.db".into(), Arc::new(simulated.clone())).unwrap_err();
    assert!(open_error.to_string().contains("\"raft.db\": "), "{open_error}");
    simulated.free_space();
    assert_eq!(content(&open(&simulated)), expected);
}

#[test]
fn single_commit_has_small_overhead() {
    let simulated = SimulatedDisk::default();
    let disk = DiskLog::open_in("raft.db".into(), Arc::new(simulated.clone())).unwrap();
    let length = || simulated.image()[&LogFileName::Current].len();
    let change = append(0, 1);
    let Change::Append(_, entry) = &change else { unreachable!() };
    let before = length();
    let entry = entry.len();
    disk.commit(&[change]).unwrap();
    disk.close();
    assert_eq!(length() - before, entry + 21, "one frame, in one write");
}

#[test]
fn small_commits_use_preallocated_space_and_survive_crash() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    let copy = directory.path().join("crashed.db");
    let disk = DiskLog::open(&path).unwrap();
    disk.commit(&[append(0, 1)]).unwrap();
    let length = path.metadata().unwrap().len();
    for index in 1..20 {
        disk.commit(&[append(index, 1)]).unwrap();
    }
    assert_eq!(std::fs::copy(&path, &copy).unwrap(), length);
    assert_eq!(content(&DiskLog::open(&copy).unwrap()), content(&disk));
}
