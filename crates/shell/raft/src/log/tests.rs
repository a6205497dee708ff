//! Log store tests: acknowledged entries survive any crash, and corruption yields a clear error.

use std::{fs, path::Path, sync::atomic::AtomicU64, time::Duration};

use openraft::{
    EntryPayload,
    storage::{IOFlushed, RaftLogStorageExt},
    type_config::TypeConfigExt,
};
use proptest::prelude::*;

use super::{disk::folder::LogFileName, *};
use crate::{
    error::OpenError,
    types::{EncodedCommand, log_id},
};
use simulated_disk::{Crash, Image, SimulatedDisk};

fn entry(index: u64, bytes: usize) -> Entry {
    let text: Vec<u8> = index.to_be_bytes().into_iter().cycle().take(bytes).collect();
    Entry {
        log_id: log_id(1, index),
        payload: EntryPayload::Normal(EncodedCommand::new(text.into())),
    }
}

fn start_log_store(disk: DiskLog) -> LogStore {
    LogStore::start(disk, 0, HealthTracker::default()).unwrap()
}

fn open_disk(disk: &SimulatedDisk) -> DiskLog {
    try_open_disk(disk).unwrap()
}

fn try_open_disk(disk: &SimulatedDisk) -> Result<DiskLog, OpenError> {
    DiskLog::open_in("raft.db".into(), Arc::new(disk.clone()))
}

async fn all_entries(store: &mut LogStore) -> Vec<Entry> {
    store.get_log_reader().await.try_get_log_entries(..).await.unwrap()
}

fn indexes(entries: &[Entry]) -> Vec<u64> {
    entries.iter().map(|entry| entry.log_id.index).collect()
}

/// Appends entries without waiting. The returned future resolves once they are durable.
async fn append(
    store: &mut LogStore,
    entries: Vec<Entry>,
) -> impl Future<Output = Option<io::Result<()>>> + use<> {
    let (sender, on_disk) = TypeConfig::oneshot();
    store.append(entries, IOFlushed::signal(sender)).await.unwrap();
    async { on_disk.await.ok() }
}

#[tokio::test]
async fn state_survives_reopen() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    let disk = DiskLog::open(&path).unwrap();
    let server = disk.recover(None).unwrap().server_id;
    let mut log = start_log_store(disk);
    log.save_vote(&Vote::new_committed(7, server)).await.unwrap();
    log.blocking_append((0..20).map(|index| entry(index, 100))).await.unwrap();
    log.save_committed(Some(log_id(1, 15))).await.unwrap();
    log.truncate_after(Some(log_id(1, 17))).await.unwrap();
    log.purge(log_id(1, 4)).await.unwrap();
    log.save_committed(Some(log_id(1, 16))).await.unwrap();
    log.close().await;

    let disk = DiskLog::open(&path).unwrap();
    let recovered = disk.recover(Some(6)).unwrap();
    assert_eq!(recovered.server_id, server);
    assert!((11 * 100..11 * 200).contains(&recovered.unsnapshotted_bytes), "{recovered:?}");
    let mut log = start_log_store(disk);
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 4)));
    assert_eq!(state.last_log_id, Some(log_id(1, 17)));
    assert_eq!(log.read_committed().await.unwrap(), Some(log_id(1, 16)));
    let vote = log.get_log_reader().await.read_vote().await.unwrap();
    assert_eq!(vote, Some(Vote::new_committed(7, server)));
    assert_eq!(
        all_entries(&mut log).await,
        (5..=17).map(|index| entry(index, 100)).collect::<Vec<_>>()
    );
}

#[tokio::test]
async fn purged_log_retains_last_log_id() {
    let mut log = start_log_store(DiskLog::in_memory().unwrap());
    log.blocking_append((0..3).map(|index| entry(index, 10))).await.unwrap();
    log.purge(log_id(1, 2)).await.unwrap();
    assert_eq!(all_entries(&mut log).await, []);
    log.truncate_after(Some(log_id(1, 2))).await.unwrap();
    let state = log.get_log_state().await.unwrap();
    assert_eq!(state.last_log_id, Some(log_id(1, 2)));
}

#[tokio::test]
async fn reads_span_disk_and_memory() {
    let mut log = start_log_store(DiskLog::in_memory().unwrap());
    // 3 MB of entries, of which about the last third stays in memory.
    for index in 0..300 {
        log.blocking_append([entry(index, 10_000)]).await.unwrap();
    }
    let first_in_memory = log.shared.tail().first_index().unwrap();
    assert!((100..290).contains(&first_in_memory), "{first_in_memory}");
    let mut reader = log.get_log_reader().await;
    for (start, end) in
        [(0, 300), (0, 5), (first_in_memory - 3, first_in_memory + 3), (299, 400), (290, 300)]
    {
        let expected: Vec<u64> = (start..end.min(300)).collect();
        let read = reader.try_get_log_entries(start..end).await.unwrap();
        assert_eq!(indexes(&read), expected);

        let limited = reader.limited_get_log_entries(start, end).await.unwrap();
        assert!(!limited.is_empty() && expected.starts_with(&indexes(&limited)));
        let bytes: usize = limited.iter().map(tail::entry_size).sum();
        assert!(
            bytes <= MAX_READ_BYTES
                && (limited.len() == expected.len() || bytes > MAX_READ_BYTES - 20_000)
        );

        let streamed: Vec<Entry> =
            reader.entries_stream(start..end).await.try_collect().await.unwrap();
        assert_eq!(indexes(&streamed), expected);
    }
    let large = start_log_store(DiskLog::in_memory().unwrap());
    large.clone().blocking_append([entry(0, MAX_READ_BYTES * 2), entry(1, 10)]).await.unwrap();
    let limited = large.clone().get_log_reader().await.limited_get_log_entries(0, 2).await.unwrap();
    assert_eq!(indexes(&limited), [0]);
}

#[tokio::test]
async fn appends_queued_during_fsync_share_one_commit() {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    disk.hold_syncs();
    let mut waiting = vec![append(&mut log, vec![entry(0, 10)]).await];
    disk.wait_for_sync();
    for index in 1..=100 {
        waiting.push(append(&mut log, vec![entry(index, 10)]).await);
    }
    assert_eq!(indexes(&all_entries(&mut log).await).len(), 101, "readable before it is on disk");
    disk.release_syncs();
    for on_disk in waiting {
        on_disk.await.unwrap().unwrap();
    }
    assert_eq!(log.counters().commits.load(Ordering::Relaxed), 2);
    assert_eq!(log.counters().entries.load(Ordering::Relaxed), 101);
}

/// Waits until the writer reports a disk failure and returns the reason.
async fn wait_for_disk_failure(log: &LogStore) -> Arc<str> {
    tokio::time::timeout(Duration::from_secs(60), log.shared.health.wait_for_rejection())
        .await
        .unwrap()
}

/// Builds a log of 40 entries, the older of which are only on disk, with one further append blocked
/// by a full disk.
async fn log_on_full_disk()
-> (SimulatedDisk, LogStore, impl Future<Output = Option<io::Result<()>>>) {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    for index in 0..40 {
        log.blocking_append([entry(index, 100_000)]).await.unwrap();
    }
    disk.set_full();
    let on_disk = append(&mut log, vec![entry(40, 10)]).await;
    wait_for_disk_failure(&log).await;
    (disk, log, on_disk)
}

#[tokio::test]
async fn full_disk_blocks_writes_until_space_is_freed() {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    log.blocking_append((0..10).map(|index| entry(index, 1000))).await.unwrap();
    disk.set_full();
    let mut on_disk = Box::pin(append(&mut log, vec![entry(10, 5000)]).await);
    let reason = wait_for_disk_failure(&log).await;
    assert!(reason.starts_with("cannot write \"raft.db\": "), "{reason}");
    assert!(
        reason.ends_with("; free disk space or fix the disk, and writes will resume automatically")
    );
    log.purge(log_id(1, 3)).await.unwrap();
    let later = append(&mut log, vec![entry(11, 10)]).await;
    assert!(futures_util::poll!(&mut on_disk).is_pending(), "nothing is acknowledged");
    let actual = log.get_log_reader().await.try_get_log_entries(4..12).await.unwrap();
    assert_eq!(indexes(&actual), (4..12).collect::<Vec<_>>(), "reads still work");

    disk.free_space();
    on_disk.await.unwrap().unwrap();
    later.await.unwrap().unwrap();
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    assert_eq!(log.shared.health.rejection_reason(), None);
    log.close().await;

    let disk = try_open_disk(&disk).unwrap();
    disk.recover(Some(3)).unwrap();
    let mut log = start_log_store(disk);
    let expected: Vec<Entry> =
        (4..10).map(|i| entry(i, 1000)).chain([entry(10, 5000), entry(11, 10)]).collect();
    assert_eq!(all_entries(&mut log).await, expected);
    let vote = log.get_log_reader().await.read_vote().await.unwrap();
    assert_eq!(vote, Some(Vote::new(2, 1)));
}

#[tokio::test]
async fn disk_reads_do_not_wait_for_writes() {
    let (disk, mut log, on_disk) = log_on_full_disk().await;
    assert_eq!(all_entries(&mut log).await.len(), 41, "while the disk is full");
    disk.hold_syncs();
    disk.free_space();
    disk.wait_for_sync();
    let (sender, channel_end) = std::sync::mpsc::channel();
    let shared = log.shared.clone();
    std::thread::spawn(move || sender.send(shared.read(0, 41, usize::MAX)));
    let read = channel_end.recv_timeout(Duration::from_secs(30));
    disk.release_syncs();
    assert_eq!(read.unwrap().unwrap().len(), 41, "while a sync is in progress");
    on_disk.await.unwrap().unwrap();
}

#[tokio::test]
async fn read_fails_promptly_after_permanent_failure() {
    let (_disk, mut log, on_disk) = log_on_full_disk().await;
    let mut reader = log.get_log_reader().await;
    log.stop_retrying();
    on_disk.await.unwrap().unwrap_err();
    log.close().await;
    let read = reader.try_get_log_entries(..);
    tokio::time::timeout(Duration::from_secs(30), read).await.unwrap().unwrap_err();
}

#[tokio::test]
async fn entries_truncated_in_same_batch_are_not_marked_flushed() {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    disk.hold_syncs();
    let held = append(&mut log, vec![entry(0, 10)]).await;
    disk.wait_for_sync();
    let appended = append(&mut log, (1..10).map(|index| entry(index, 10)).collect()).await;
    let mut other = log.clone();
    let truncated = tokio::spawn(async move { other.truncate_after(Some(log_id(1, 4))).await });
    // Wait until the truncation job is queued. `truncate_after` shortens the in-memory tail just
    // before it queues the job.
    while log.shared.tail().last().is_some_and(|last| last.log_id.index > 4) {
        tokio::task::yield_now().await;
    }
    disk.release_syncs();
    for on_disk in [held, appended] {
        on_disk.await.unwrap().unwrap();
    }
    truncated.await.unwrap().unwrap();
    assert_eq!(log.shared.tail().first_unflushed_index(), 5);
}

/// Returns the total size of the log files, in bytes.
fn log_files_size(directory: &tempfile::TempDir) -> u64 {
    fs::read_dir(directory).unwrap().map(|file| file.unwrap().metadata().unwrap().len()).sum()
}

#[tokio::test]
async fn repeated_purges_bound_disk_usage() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    let mut log = start_log_store(DiskLog::open(&path).unwrap());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    let length = || log_files_size(&directory);
    let mut peak_size = 0;
    for index in 0..80 {
        log.blocking_append([entry(2 * index, 500_000), entry(2 * index + 1, 300_000)])
            .await
            .unwrap();
        peak_size = peak_size.max(length());
        // Simulate a snapshot every 16 MB, purging up to the previous one.
        if index % 20 == 19 && index > 20 {
            log.purge(log_id(1, 2 * (index - 20))).await.unwrap();
            log.save_vote(&Vote::new(index, 1)).await.unwrap();
        }
    }
    log.close().await;
    let held = 20 * (500_000 + 300_000);
    assert!(peak_size < 5 * held / 2, "{peak_size}");
    assert!(length() < 3 * held / 2 + (8 << 20), "{}", length());
}

#[tokio::test]
async fn shutdown_on_full_disk_fails_pending_appends() {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    log.blocking_append((0..3).map(|index| entry(index, 1000))).await.unwrap();
    disk.set_full();
    let on_disk = append(&mut log, vec![entry(3, 10)]).await;
    wait_for_disk_failure(&log).await;
    let later = append(&mut log, vec![entry(4, 10)]).await;
    log.stop_retrying();
    let error = on_disk.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    // The second append must fail even though the disk has space again, because the entry before it
    // was never written.
    disk.free_space();
    assert!(later.await.unwrap().is_err());
    log.close().await;
    let mut log = start_log_store(try_open_disk(&disk).unwrap());
    assert_eq!(indexes(&all_entries(&mut log).await), [0, 1, 2]);
}

#[tokio::test]
async fn losing_acknowledged_entries_is_fatal() {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    log.blocking_append([entry(0, 10)]).await.unwrap();
    let earlier = disk.image();
    log.blocking_append([entry(1, 10)]).await.unwrap();
    disk.fail_syncs();
    let on_disk = append(&mut log, vec![entry(2, 10)]).await;
    wait_for_disk_failure(&log).await;
    disk.replace(earlier);
    disk.restore_syncs();
    let error = on_disk.await.unwrap().unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    assert_eq!(log.shared.health.fatal_reason().as_deref(), Some(&*error.to_string()));
}

#[tokio::test]
async fn a_transaction_is_bounded_in_bytes() {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    disk.hold_syncs();
    let mut waiting = vec![append(&mut log, vec![entry(0, 10)]).await];
    disk.wait_for_sync();
    for index in 1..=40 {
        waiting.push(append(&mut log, vec![entry(index, 500_000)]).await);
    }
    let before = log.counters().commits.load(Ordering::Relaxed);
    disk.release_syncs();
    for on_disk in waiting {
        on_disk.await.unwrap().unwrap();
    }
    // 20 MB of entries take 4 or 5 commits of 4 MiB, since a commit may exceed that size by one
    // entry. The commit whose sync was blocked adds one more.
    let commits = log.counters().commits.load(Ordering::Relaxed) - before;
    assert!((5..=6).contains(&commits), "{commits}");
}

/// Simulates crashes between and during writes to the file. Any part of the unsynced data may be
/// lost.
#[tokio::test]
async fn acknowledged_entries_survive_any_crash() {
    for seed in 0..4 {
        let acknowledged_count = Arc::new(AtomicU64::new(0));
        let disk = SimulatedDisk::default();
        let mut log = start_log_store(open_disk(&disk));
        log.save_vote(&Vote::new(0, 1)).await.unwrap();
        disk.record_crashes(seed, acknowledged_count.clone());
        let mut next = 0;
        for step in 0..60_u64 {
            let mut waiting = Vec::new();
            for _ in 0..=(step % 3) {
                let count = 1 + (step * 7 + seed) % 5;
                let entries: Vec<Entry> =
                    (next..next + count).map(|i| entry(i, 20 + (i as usize * 97) % 3000)).collect();
                next += count;
                waiting.push((next, append(&mut log, entries).await));
            }
            if step % 4 == 0 {
                log.save_vote(&Vote::new(step + 1, 1)).await.unwrap();
            }
            for (end, on_disk) in waiting {
                on_disk.await.unwrap().unwrap();
                acknowledged_count.store(end, Ordering::SeqCst);
            }
            if step % 20 == 19 {
                log.purge(log_id(1, next - 20)).await.unwrap();
            }
        }
        log.close().await;

        let crashes = disk.take_crashes();
        assert!(crashes.len() > 50, "{}", crashes.len());
        for Crash { image, acknowledged_count } in crashes {
            let disk = try_open_disk(&SimulatedDisk::from_image(image)).unwrap();
            disk.recover(Some(disk.next_index().unwrap()))
                .map(|_| ())
                .or_else(|error| {
                    // Recovery may reject a log that has no vote yet, but only if nothing was
                    // acknowledged.
                    if acknowledged_count == 0 { Ok(()) } else { Err(error) }
                })
                .unwrap();
            let mut log = start_log_store(disk);
            let actual = all_entries(&mut log).await;
            let state = log.get_log_state().await.unwrap();
            let end = state.last_log_id.map_or(0, |last| last.index + 1);
            assert!(
                end >= acknowledged_count,
                "{acknowledged_count} entries were acknowledged, but only {end} exist"
            );
            for read in &actual {
                let index = read.log_id.index;
                assert_eq!(*read, entry(index, 20 + (index as usize * 97) % 3000));
            }
            let purged = state.last_purged_log_id.map_or(0, |purged| purged.index + 1);
            assert_eq!(indexes(&actual), (purged..end).collect::<Vec<_>>());
        }
    }
}

#[tokio::test]
async fn purge_frees_disk_space() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    let mut log = start_log_store(DiskLog::open(&path).unwrap());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    for index in 0..40 {
        log.blocking_append([entry(index, 500_000)]).await.unwrap();
    }
    let before = log_files_size(&directory);
    log.purge(log_id(1, 35)).await.unwrap();
    log.close().await;
    let mut log = start_log_store(DiskLog::open(&path).unwrap());
    assert_eq!(
        all_entries(&mut log).await,
        (36..40).map(|index| entry(index, 500_000)).collect::<Vec<_>>()
    );
    log.close().await;
    let after = log_files_size(&directory);
    assert!(before > 20_000_000 && after < before / 3, "{before} {after}");
}

#[test]
fn leftover_temporary_file_is_replaced() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    let unfinished = directory.path().join("raft.db.tmp");
    for left in [&b""[..], &[0; 4096], &[7; 100_000]] {
        fs::write(&unfinished, left).unwrap();
        let disk = DiskLog::open(&path).unwrap();
        let server = disk.recover(None).unwrap().server_id;
        disk.close();
        let files: Vec<_> =
            fs::read_dir(&directory).unwrap().map(|file| file.unwrap().path()).collect();
        assert_eq!(files, [path.as_path()]);
        assert_eq!(DiskLog::open(&path).unwrap().recover(None).unwrap().server_id, server);
        fs::remove_file(&path).unwrap();
    }
}

fn open_error(path: &Path) -> String {
    DiskLog::open(path).unwrap_err().to_string()
}

#[test]
fn foreign_file_error_names_the_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    fs::write(&path, "certainly not a database. ".repeat(1000)).unwrap();
    let error = open_error(&path);
    assert!(error.contains("raft.db\" cannot be used: it is corrupt or not a Raft log"), "{error}");
    assert!(error.contains("restore the data directory from a backup"), "{error}");

    let path = directory.path().join("other.db");
    let other = redb::Database::create(&path).unwrap();
    let write = other.begin_write().unwrap();
    write
        .open_table(redb::TableDefinition::<u64, u64>::new("numbers"))
        .unwrap()
        .insert(1, 2)
        .unwrap();
    write.commit().unwrap();
    drop(other);
    let error = open_error(&path);
    assert!(error.contains("it is a database of another program"), "{error}");
}

#[test]
fn rejects_second_open() {
    let directory = tempfile::tempdir().unwrap();
    let raft = directory.path().join("raft");
    fs::create_dir(&raft).unwrap();
    let path = raft.join("raft.db");
    let first = DiskLog::open(&path).unwrap();
    let error = open_error(&path);
    let expected =
        format!("data directory \"{}\" is in use by another agent (", directory.path().display());
    assert!(error.starts_with(&expected), "{error}");
    first.close();
    DiskLog::open(&path).unwrap();
}

#[tokio::test]
async fn rejects_log_inconsistent_with_snapshot() {
    let path = |directory: &tempfile::TempDir| directory.path().join("raft.db");
    let directory = tempfile::tempdir().unwrap();
    fs::write(path(&directory), "").unwrap();
    assert!(
        open_error(&path(&directory)).contains("raft.db\" cannot be used: it is empty; restore")
    );
    fs::remove_file(path(&directory)).unwrap();
    let error = DiskLog::open(&path(&directory)).unwrap().recover(Some(7)).unwrap_err();
    assert!(
        error.to_string().contains("it is empty, but there is a snapshot of entry 7"),
        "{error}"
    );

    let mut log = start_log_store(DiskLog::open(&path(&directory)).unwrap());
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    log.blocking_append((0..10).map(|index| entry(index, 10))).await.unwrap();
    log.purge(log_id(1, 5)).await.unwrap();
    log.close().await;
    let disk = DiskLog::open(&path(&directory)).unwrap();
    for snapshot in [None, Some(4)] {
        let error = disk.recover(snapshot).unwrap_err();
        assert!(error.to_string().contains("it begins after entry 5"), "{error}");
    }
    disk.recover(Some(5)).unwrap();
}

/// Returns the disk image of a cleanly closed log.
async fn image() -> Image {
    let disk = SimulatedDisk::default();
    let mut log = start_log_store(open_disk(&disk));
    log.save_vote(&Vote::new(1, 1)).await.unwrap();
    log.blocking_append((0..50).map(|index| entry(index, 300))).await.unwrap();
    log.close().await;
    disk.image()
}

#[test]
fn corruption_is_rejected_or_harmless_and_never_panics() {
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let image = runtime.block_on(image());
    let damage = (any::<prop::sample::Index>(), 1..=255_u8, 1..64_usize, any::<bool>());
    proptest!(ProptestConfig::with_cases(300), |((at, bits, length, truncate) in damage)| {
        let mut image = image.clone();
        let file = image.get_mut(&LogFileName::Current).unwrap();
        let at = at.index(file.len());
        if truncate {
            file.truncate(at);
        } else {
            let end = file.len().min(at + length);
            file[at..end].iter_mut().for_each(|byte| *byte ^= bits);
        }
        let opened = try_open_disk(&SimulatedDisk::from_image(image)).and_then(|disk| {
            disk.recover(None)?;
            Ok(disk)
        });
        if let Ok(disk) = opened {
            let mut log = start_log_store(disk);
            let actual = runtime.block_on(async { log.get_log_reader().await.try_get_log_entries(..).await });
            for read in actual.unwrap_or_default() {
                prop_assert_eq!(&read, &entry(read.log_id.index, 300));
            }
        }
    });
}

#[tokio::test]
async fn growth_is_counted_in_bytes() {
    let mut log = start_log_store(DiskLog::in_memory().unwrap());
    let waiting = tokio::spawn({
        let log = log.clone();
        async move { log.wait_for_growth(10_000).await }
    });
    for index in 0..9 {
        log.blocking_append([entry(index, 1000)]).await.unwrap();
    }
    assert!(!waiting.is_finished());
    log.blocking_append([entry(9, 1000)]).await.unwrap();
    tokio::time::timeout(Duration::from_secs(30), waiting).await.unwrap().unwrap();
}

#[tokio::test]
async fn recovered_entries_count_as_flushed() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("raft.db");
    let reopened = || start_log_store(DiskLog::open(&path).unwrap());
    let mut log = reopened();
    assert_eq!(log.shared.tail().first_unflushed_index(), 0);
    log.blocking_append((0..5).map(|index| entry(index, 10))).await.unwrap();
    log.close().await;
    drop(log);
    let mut log = reopened();
    assert_eq!(log.shared.tail().first_unflushed_index(), 5);
    log.purge(log_id(1, 7)).await.unwrap();
    log.save_vote(&Vote::new(2, 1)).await.unwrap();
    log.close().await;
    drop(log);
    assert_eq!(reopened().shared.tail().first_unflushed_index(), 8);
}
