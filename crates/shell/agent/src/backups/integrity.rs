//! Verifies the retained backups again, so that damage is found before a restore needs them.

use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time::Instant;

use super::series::{Series, Stamp, verify};

/// Time after which an unchanged file is read again, because a failing disk changes no stamp.
const INTACT_INTERVAL: Duration = Duration::from_secs(86_400);
/// The same for a file that could not be read, whose error may have been transient.
const DAMAGED_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
struct Verdict {
    stamp: Stamp,
    /// Time of the next verification. `None` if there has been none yet.
    due: Option<Instant>,
    fault: Option<String>,
}

/// The results of the verifications, for each file of a series.
#[derive(Clone, Debug, Default)]
pub(super) struct Integrity(BTreeMap<PathBuf, Verdict>);

impl Integrity {
    /// Lists the series, and verifies every file that has changed. Of the others it verifies at
    /// most one that is due, so that a server does not read all of its backups at once.
    pub(super) fn update(mut self, series: &Series, now: Instant) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        let mut changed = Vec::new();
        for (path, stamp) in series.stamps()? {
            let known = self.0.remove(&path).unwrap_or(Verdict { stamp, due: None, fault: None });
            changed.extend((known.stamp != stamp).then(|| path.clone()));
            files.insert(path, Verdict { stamp, ..known });
        }
        let due = files.iter().rev().filter(|(_, verdict)| verdict.due <= Some(now));
        let next = due.min_by_key(|(_, verdict)| verdict.due).map(|(path, _)| path.clone());
        for (path, verdict) in &mut files {
            if changed.contains(path) || next.as_ref() == Some(path) {
                // A file that was moved away in the meantime is not damaged.
                let error = verify(path).err().filter(|it| it.kind() != ErrorKind::NotFound);
                let interval = if error.is_some() { DAMAGED_INTERVAL } else { INTACT_INTERVAL };
                verdict.due = now.checked_add(interval);
                verdict.fault = error.map(|error| error.to_string());
            }
        }
        Ok(Self(files))
    }

    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    /// Returns the damaged files with their faults, newest first.
    pub(super) fn damaged(&self) -> impl Iterator<Item = (&Path, &str)> {
        let files = self.0.iter().rev();
        files.filter_map(|(path, verdict)| Some((path.as_path(), verdict.fault.as_deref()?)))
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{super::series::tests::add, *};

    #[test]
    fn finds_changed_files_at_once_and_unknown_ones_in_turn() {
        let root = tempfile::tempdir().unwrap();
        let series = Series::new(root.path(), "dc1-s1", "owner");
        let [first, second, third] = [1, 2, 3].map(|time| add(&series, time));
        let intact = fs::read(&first).unwrap();
        fs::write(&first, "damaged before the start").unwrap();
        let now = Instant::now();
        let mut integrity = Integrity::default();
        let mut damaged = || {
            integrity = integrity.clone().update(&series, now).unwrap();
            integrity.damaged().map(|(path, _)| path.to_owned()).collect::<Vec<_>>()
        };
        assert_eq!([damaged(), damaged(), damaged()], [vec![], vec![], vec![first.clone()]]);
        for path in [&second, &third] {
            fs::write(path, &intact[..100]).unwrap();
        }
        assert_eq!(damaged(), [third.as_path(), second.as_path(), first.as_path()]);
        fs::write(&first, intact).unwrap();
        fs::remove_file(&second).unwrap();
        assert_eq!(damaged(), [third]);
    }
}
