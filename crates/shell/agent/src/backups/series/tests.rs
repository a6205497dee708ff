//! Tests of the naming, verification and retention of backups.

use std::cell::Cell;

use super::*;

const HOUR: u64 = 3_600;

thread_local! {
    /// Number of system calls that succeed before one fails.
    static CALLS_UNTIL_ERROR: Cell<Option<usize>> = const { Cell::new(None) };
}

pub(super) fn count_call() -> io::Result<()> {
    let remaining = CALLS_UNTIL_ERROR.get();
    CALLS_UNTIL_ERROR.set(remaining.and_then(|count| count.checked_sub(1)));
    if remaining == Some(0) { Err(io::Error::other("injected")) } else { Ok(()) }
}

fn archive(seconds: u64) -> Bytes {
    let mut bytes = Vec::new();
    state::Store::default().write_archive(1, seconds * 1_000, &mut bytes).unwrap();
    bytes.into()
}

pub(crate) fn add(series: &Series, seconds: u64) -> PathBuf {
    let now = Timestamp::from_millis(seconds * 1_000);
    series.add([Ok(archive(seconds))].into_iter(), now, None).unwrap()
}

fn files(directory: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect()
}

#[test]
fn backup_is_private_and_stays_in_its_directory() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(&root.path().join("a/b"), "dc1-../s1", "owner");
    let path = add(&series, 61);
    assert_eq!(path.parent(), Some(&*series.directory));
    assert!(path.to_str().unwrap().ends_with("-000001-19700101T000101Z.snap"), "{path:?}");
    assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    assert_eq!(series.directory.metadata().unwrap().mode() & 0o777, 0o700);
}

#[test]
fn retention_ignores_the_clock_and_files_of_others() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path(), "dc1-s1", "new cluster");
    let other = add(&Series::new(root.path(), "dc1-s1", "wiped cluster"), 1);
    let [first, _, third, fourth] = [500, 9_000_000, 600, 5].map(|time| add(&series, time));
    let copy = first.with_extension("keep.snap");
    fs::copy(first, &copy).unwrap();
    series.prune(Retention { newest: 2, days: 0 }, &[]).unwrap();
    assert_eq!(files(root.path()), [other, copy, third, fourth].into());
}

#[test]
fn retention_keeps_the_last_backup_of_each_day() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path(), "dc1-s1", "owner");
    // Two backups on each of four days, of which the last follows a long downtime.
    let saved = [1, 23, 25, 47, 49, 71, 2_401, 2_402].map(|hour| add(&series, hour * HOUR));
    series.prune(Retention { newest: 2, days: 2 }, &[]).unwrap();
    assert_eq!(files(root.path()), [3, 5, 6, 7].map(|index| saved[index].clone()).into());
}

#[test]
fn damaged_backups_displace_no_intact_one() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path(), "dc1-s1", "owner");
    let [_, intact, second, third, fourth] = [1, 2, 3, 4, 5].map(|time| add(&series, time));
    let damaged = [second, third, fourth.clone()];
    series.prune(Retention { newest: 1, days: 0 }, &damaged).unwrap();
    assert_eq!(files(root.path()), [intact, fourth].into());
}

#[test]
fn error_at_any_system_call_is_reported_and_leaves_no_file() {
    let root = tempfile::tempdir().unwrap();
    for calls in 0.. {
        let series = Series::new(&root.path().join(calls.to_string()), "dc1-s1", "owner");
        CALLS_UNTIL_ERROR.set(Some(calls));
        let result = series.add([Ok(archive(1))].into_iter(), Timestamp(0), None);
        if CALLS_UNTIL_ERROR.take().is_some() {
            assert!(result.is_ok() && calls > 10, "{calls}: {result:?}");
            break;
        }
        assert_eq!(result.unwrap_err().to_string(), "injected");
        let retried = add(&series, 2);
        assert_eq!(files(&series.directory), [retried].into(), "{calls}");
    }
}

#[test]
fn file_that_cannot_be_deleted_preserves_no_other() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path(), "dc1-s1", "owner");
    let [_, _, protected, newest] = [1, 2, 3, 4].map(|time| add(&series, time));
    CALLS_UNTIL_ERROR.set(Some(1));
    series.prune(Retention { newest: 1, days: 0 }, &[]).unwrap_err();
    assert_eq!(files(root.path()), [protected, newest].into());
}

#[test]
fn incomplete_archive_leaves_no_file() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path(), "dc1-s1", "owner");
    fs::write(root.path().join(format!(".{}partial", series.prefix)), "killed").unwrap();
    let intact = add(&series, 1);
    let start = || Ok(archive(2).slice(..100));
    for chunks in [vec![start()], vec![start(), Err(ErrorKind::BrokenPipe.into())]] {
        series.add(chunks.into_iter(), Timestamp(0), None).unwrap_err();
        assert_eq!(files(root.path()), [intact.clone()].into());
    }
}

#[test]
fn schedule_continues_from_newest_intact_backup() {
    let root = tempfile::tempdir().unwrap();
    let series = Series::new(root.path(), "dc1-s1", "owner");
    let age = || series.newest(Timestamp::from_millis(100_000)).unwrap().map(|it| it.1.as_secs());
    assert_eq!(age(), None);
    add(&series, 10);
    let newest = add(&series, 70);
    assert_eq!(age(), Some(30));
    fs::write(newest, "damaged").unwrap();
    assert_eq!(age(), Some(90));
    add(&series, 9_100);
    assert_eq!(age(), Some(9_000));
}
