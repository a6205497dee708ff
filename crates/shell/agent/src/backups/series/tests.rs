//! Tests of the naming, verification and retention of backups.

use std::collections::BTreeSet;

use super::*;

fn archive(seconds: u64) -> Bytes {
    let mut bytes = Vec::new();
    state::Store::default().write_archive(1, seconds * 1_000, &mut bytes).unwrap();
    bytes.into()
}

fn add(series: &Series, seconds: u64) -> PathBuf {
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
    series.prune(2).unwrap();
    assert_eq!(files(root.path()), [other, copy, third, fourth].into());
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
