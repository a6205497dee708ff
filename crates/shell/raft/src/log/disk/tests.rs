//! Crash atomicity of appends, truncations and purges, and migration of legacy logs.

mod lost_end;

use std::{collections::BTreeMap, sync::atomic::AtomicU64};

use openraft::EntryPayload;
use proptest::prelude::*;

use super::{
    super::tests::simulated_disk::{Image, SimulatedDisk},
    *,
};
use crate::{
    stored::StoredVote,
    types::{Vote, Write, log_id},
};

fn open(disk: &SimulatedDisk) -> Disk {
    let disk = Disk::over("raft.db".into(), Arc::new(disk.clone())).unwrap();
    Disk { segment_bytes: 2_000, ..disk }
}

fn entry(index: u64, term: u64) -> Entry {
    let text = vec![term as u8; 30 + (index * 37 % 400) as usize];
    Entry { log_id: log_id(term, index), payload: EntryPayload::Normal(Write(text.into())) }
}

fn append(index: u64, term: u64) -> Change {
    Change::Append(index, stored::encode_entry(&entry(index, term)))
}

fn purge(index: u64) -> [Change; 2] {
    let id = StoredLogId::from(&log_id(1, index));
    [Change::Set(About::Purged, stored::encode(&id)), Change::RemoveTo(index)]
}

/// The terms of the entries by index, and the index of the next entry.
type Content = (BTreeMap<u64, u64>, u64);

fn content(disk: &Disk) -> Content {
    let view = disk.view().unwrap();
    let entries = view.entries(0, u64::MAX, usize::MAX).unwrap();
    for read in &entries {
        assert_eq!(*read, entry(read.log_id.index, read.log_id.leader_id.term));
    }
    assert_eq!(view.last().unwrap().as_ref(), entries.last());
    let terms = entries.iter().map(|entry| (entry.log_id.index, entry.log_id.leader_id.term));
    (terms.collect(), disk.end().unwrap())
}

/// One commit: entries to truncate, entries to append, and an optional purge.
#[derive(Clone, Debug)]
struct Step {
    appended: u64,
    taken_back: u64,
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
        .prop_map(|(appended, taken_back, purged, reopens)| Step {
            appended,
            taken_back,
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
            let from = end.saturating_sub(step.taken_back).max(first);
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
            if let Some(kept) = step.purged {
                // Sometimes past the last entry, as after installing a snapshot.
                let upto = (end + 5).saturating_sub(kept).max(first);
                changes.extend(purge(upto));
                terms = terms.split_off(&(upto + 1));
                first = upto + 1;
                end = end.max(first);
            }
            simulated.crash(seed ^ term, Arc::new(AtomicU64::new(0)));
            disk.commit(&changes).unwrap();
            let crashes = simulated.crashes();
            let after: Content = (terms.clone(), end);
            prop_assert_eq!(&content(&disk), &after);
            for crash in crashes {
                let reopened = open(&SimulatedDisk::with(crash.image));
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
        prop_assert!(files <= 4, "{} files without an entry", files);
    }
}

#[test]
fn missing_segment_error_names_the_file() {
    let simulated = SimulatedDisk::default();
    let disk = open(&simulated);
    for index in 0..40 {
        disk.commit(&[append(index, 1)]).unwrap();
    }
    let whole = simulated.image();
    let newest = whole.keys().filter(|name| matches!(name, Name::Older(_))).max().copied().unwrap();
    let refused = |change: &dyn Fn(&mut Image)| {
        let mut image = whole.clone();
        change(&mut image);
        let opened = Disk::over("raft.db".into(), Arc::new(SimulatedDisk::with(image)));
        opened.and_then(|disk| disk.recover(None)).unwrap_err().to_string()
    };
    let said = refused(&|image| drop(image.remove(&Name::Current)));
    assert!(said.starts_with("\"raft.db\" cannot be used: it is missing, but"), "{said}");
    let said = refused(&|image| drop(image.remove(&newest)));
    let missing = format!("{:?} cannot be used: it is missing", newest.beside("raft.db".as_ref()));
    assert!(said.starts_with(&missing), "{said}");
    // Rejected even if a snapshot covers the entries: Raft reads the log from its first entry.
    let mut image = whole.clone();
    image.remove(&Name::Older(1));
    let said = open(&SimulatedDisk::with(image)).recover(Some(39)).unwrap_err().to_string();
    assert!(said.starts_with("\"raft.db.1\" cannot be used: it is missing"), "{said}");
    assert!(said.ends_with(RESTORE), "{said}");
    let said = refused(&|image| {
        let older = image.remove(&newest).unwrap();
        image.insert(Name::Current, older.clone());
        image.insert(newest, older);
    });
    assert!(said.contains("it is older than the part \"raft.db."), "{said}");
    let said = refused(&|image| image.get_mut(&newest).unwrap()[100] ^= 1);
    assert!(said.starts_with("\"raft.db.") && said.contains("it is damaged"), "{said}");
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
    assert_eq!(simulated.image().len(), before - REMOVED_AT_ONCE);
    assert!(disk.reclaimer.has_begun());
    for _ in 0..before {
        disk.commit(&[]).unwrap();
    }
    assert!(simulated.image().len() <= 3);
}

/// Builds a legacy log (releases up to 3a3cf76) with entries from index 5.
fn released() -> Image {
    let simulated = SimulatedDisk::default();
    let file = simulated.create(Name::Current).unwrap();
    let rows = [
        ("server", stored::encode(&77_u64)),
        ("vote", stored::encode(&StoredVote::from(&Vote::new(1, 77)))),
        ("purged", stored::encode(&StoredLogId::from(&log_id(1, 4)))),
    ];
    let entries = (5..900).map(|index| (index, stored::encode_entry(&entry(index, 1))));
    released::tests::write(file, &rows, entries);
    simulated.image()
}

#[test]
fn legacy_migration_survives_crash_at_any_point() {
    let image = released();
    let simulated = SimulatedDisk::with(image);
    simulated.crash(7, Arc::new(AtomicU64::new(0)));
    let disk = open(&simulated);
    let crashes = simulated.crashes();
    let expected: Content = ((5..900).map(|index| (index, 1)).collect(), 900);
    assert_eq!(content(&disk), expected);
    assert_eq!(disk.recover(Some(4)).unwrap().server, 77);
    assert!(crashes.len() > 3, "{}", crashes.len());
    for crash in crashes {
        let disk = open(&SimulatedDisk::with(crash.image));
        assert_eq!(content(&disk), expected);
        assert_eq!(disk.recover(Some(4)).unwrap().server, 77);
        disk.commit(&[append(900, 2)]).unwrap();
    }
    // A full disk leaves the legacy log intact.
    let simulated = SimulatedDisk::with(released());
    simulated.fill();
    let refused = Disk::over("raft.db".into(), Arc::new(simulated.clone())).unwrap_err();
    assert!(refused.to_string().contains("\"raft.db\": "), "{refused}");
    simulated.make_room();
    assert_eq!(content(&open(&simulated)), expected);
}

#[test]
fn single_commit_has_small_overhead() {
    let simulated = SimulatedDisk::default();
    let disk = Disk::over("raft.db".into(), Arc::new(simulated.clone())).unwrap();
    let length = || simulated.image()[&Name::Current].len();
    let change = append(0, 1);
    let Change::Append(_, entry) = &change else { unreachable!() };
    let (before, entry) = (length(), entry.len());
    disk.commit(&[change]).unwrap();
    disk.close();
    assert_eq!(length() - before, entry + 21, "one frame, in one write");
}

#[cfg(target_os = "linux")]
#[test]
fn small_commits_use_preallocated_space_and_survive_crash() {
    let directory = tempfile::tempdir().unwrap();
    let (path, copy) = (directory.path().join("raft.db"), directory.path().join("crashed.db"));
    let disk = Disk::open(&path).unwrap();
    disk.commit(&[append(0, 1)]).unwrap();
    let length = path.metadata().unwrap().len();
    for index in 1..20 {
        disk.commit(&[append(index, 1)]).unwrap();
    }
    assert_eq!(std::fs::copy(&path, &copy).unwrap(), length);
    assert_eq!(content(&Disk::open(&copy).unwrap()), content(&disk));
}
