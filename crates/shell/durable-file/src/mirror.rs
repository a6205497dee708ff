//! Keeps the content of a directory's small files in memory, and rewrites those that another
//! program deletes or replaces.
//!
//! Writers need no handle: [`replace`], [`remove`] and [`change`] find the [`Mirror`] by the path,
//! and only write if there is none. A file must have one writer at a time. It is not checked while
//! that writer changes it, so a [`Mirror::check`] never undoes a change.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    ffi::{OsStr, OsString},
    fs, io,
    ops::Bound,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

use crate::{Mode, Volume, create_directories, is_missing};

/// Subdirectory for the files that another program has put in place of mirrored ones.
pub const REPLACED_DIRECTORY: &str = "replaced";
/// Maximum number of files of one directory in a [`Coverage::Sample`], which bounds its cost.
const SAMPLE_SIZE: usize = 64;

/// The mirrors of this process. Only tests run several agents in one.
static MIRRORS: Mutex<Vec<Weak<Mirror>>> = Mutex::new(Vec::new());

/// The expected content of the files below one directory.
pub struct Mirror {
    root: PathBuf,
    volume: Volume,
    /// By path. It is a string, because comparing a `Path` parses it.
    directories: Mutex<BTreeMap<OsString, Directory>>,
}

#[derive(Default)]
struct Directory {
    files: BTreeMap<OsString, Content>,
    /// `true` if the directory must exist even without files.
    is_required: bool,
    /// Its permission bits when a file was adopted. Without them, it is for the owner only.
    mode: Option<u32>,
    /// The last file of the previous sample, unless that reached the end.
    sampled: Option<OsString>,
}

struct Content {
    bytes: Box<[u8]>,
    mode: Mode,
    /// The file's metadata when it last had these bytes.
    verified: Option<Stamp>,
}

/// The inode, the length and the time of the last change.
type Stamp = (u64, u64, i64, i64);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// The next files of each directory. If one of them is lost, all files are checked.
    Sample,
    All,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Deleted,
    DeletedWithDirectory,
    Replaced,
}

/// A file that did not have the expected content.
#[derive(Debug)]
pub struct Loss {
    pub path: PathBuf,
    pub damage: Damage,
    /// The result of rewriting it, or `None` if the caller has declined.
    pub rewritten: Option<io::Result<()>>,
}

/// Like [`crate::replace`], for a file that may be mirrored.
pub fn replace(path: &Path, bytes: &[u8], mode: Mode) -> io::Result<()> {
    change(path, Some((bytes, mode)), || crate::replace(path, bytes, mode))
}

/// Removes a file that may be mirrored, unless it is missing.
pub fn remove(path: &Path) -> io::Result<()> {
    change(path, None, || match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    })
}

/// Runs `write`, which gives the file this `content`, or with `None` removes it. After an error,
/// the previous content is still expected.
pub fn change<T, E>(
    path: &Path,
    content: Option<(&[u8], Mode)>,
    write: impl FnOnce() -> Result<T, E>,
) -> Result<T, E> {
    let Some(mirror) = Mirror::containing(path) else { return write() };
    let previous = mirror.set(path, None);
    let result = write();
    let next = content.map(|(bytes, mode)| Content { bytes: bytes.into(), mode, verified: None });
    mirror.set(path, if result.is_ok() { next } else { previous });
    result
}

/// Mirrors a file as it is now, unless it is mirrored already. A symbolic link is left to its
/// owner.
pub fn adopt(path: &Path) {
    let Some((mirror, (parent, name))) = Mirror::containing(path).zip(split(path)) else { return };
    let mut directories = mirror.directories.lock();
    let directory = directories.entry(parent.into()).or_default();
    if let Entry::Vacant(entry) = directory.files.entry(name.into())
        && let Some(found) = fs::symlink_metadata(path).ok().filter(fs::Metadata::is_file)
        && let Ok(bytes) = fs::read(path)
    {
        let mode = Mode::Exact(found.mode() & 0o777);
        entry.insert(Content { bytes: bytes.into(), mode, verified: Some(stamp(&found)) });
        directory.mode = fs::metadata(parent).ok().map(|it| it.mode() & 0o777);
    }
}

/// Has the mirror create this directory again, also while it has no files.
pub fn require_directory(path: &Path) {
    if let Some(mirror) = Mirror::containing(path) {
        mirror.directories.lock().entry(path.into()).or_default().is_required = true;
    }
}

/// Returns the directory and the name. It does not parse the path, as each registration calls it.
fn split(path: &Path) -> Option<(&OsStr, &OsStr)> {
    let bytes = path.as_os_str().as_bytes();
    let (parent, name) = bytes.split_at(bytes.iter().rposition(|byte| *byte == b'/')?);
    Some((OsStr::from_bytes(parent), OsStr::from_bytes(&name[1..])))
}

fn stamp(file: &fs::Metadata) -> Stamp {
    (file.ino(), file.len(), file.ctime(), file.ctime_nsec())
}

impl Mirror {
    /// Mirrors the files below `root` that are written or adopted from now on, until it is dropped.
    pub fn new(root: &Path) -> Arc<Self> {
        let mirror =
            Self { root: root.into(), volume: Volume::of(root), directories: Mutex::default() };
        let mirror = Arc::new(mirror);
        let mut mirrors = MIRRORS.lock();
        mirrors.retain(|it| it.strong_count() > 0);
        mirrors.push(Arc::downgrade(&mirror));
        mirror
    }

    fn containing(path: &Path) -> Option<Arc<Self>> {
        MIRRORS.lock().iter().rev().filter_map(Weak::upgrade).find(|it| it.contains(path))
    }

    fn contains(&self, path: &Path) -> bool {
        let root = self.root.as_os_str().as_bytes();
        let rest = path.as_os_str().as_bytes().strip_prefix(root);
        rest.is_some_and(|rest| root.ends_with(b"/") || rest.starts_with(b"/"))
    }

    /// Creates the root again if it was deleted.
    pub fn recreate_root(&self) -> io::Result<()> {
        self.volume.require_at(&self.root)?;
        create_directories(&self.root)
    }

    /// Stops mirroring a file.
    pub fn forget(&self, path: &Path) {
        self.set(path, None);
    }

    /// Returns the previous content.
    fn set(&self, path: &Path, content: Option<Content>) -> Option<Content> {
        let (parent, name) = split(path)?;
        let mut directories = self.directories.lock();
        let Some(content) = content else { return directories.get_mut(parent)?.files.remove(name) };
        directories.entry(parent.into()).or_default().files.insert(name.into(), content)
    }

    /// Finds the deleted and replaced files, and rewrites those that `may_rewrite` accepts. That
    /// function must not use the mirror.
    pub fn check(
        &self,
        coverage: Coverage,
        may_rewrite: &dyn Fn(&Path, Damage) -> bool,
    ) -> Vec<Loss> {
        if coverage == Coverage::Sample && self.is_sample_intact() {
            return Vec::new();
        }
        let mut losses = Vec::new();
        let parents: Vec<OsString> = self.directories.lock().keys().cloned().collect();
        for parent in parents {
            let listed = self.directories.lock().get(&parent).map(|directory| {
                (
                    directory.is_required,
                    directory.mode,
                    Vec::from_iter(directory.files.keys().cloned()),
                )
            });
            let (is_required, mode, names) = listed.unwrap_or_default();
            let path = Path::new(&parent);
            let is_deleted = !path.is_dir();
            if is_required && is_deleted {
                let rewritten = may_rewrite(path, Damage::Deleted)
                    .then(|| self.recreate_root().and_then(|()| create_directories(path)));
                losses.push(Loss { path: path.into(), damage: Damage::Deleted, rewritten });
            }
            for name in names {
                // Lock for each file, so that a writer waits for at most one rewrite.
                let mut directories = self.directories.lock();
                let content = directories.get_mut(&parent).and_then(|it| it.files.get_mut(&name));
                let Some(content) = content else { continue };
                let path = path.join(name);
                if let Some(damage) = content.compare(&path) {
                    let damage = if is_deleted { Damage::DeletedWithDirectory } else { damage };
                    let rewritten =
                        may_rewrite(&path, damage).then(|| self.rewrite(&path, content, mode));
                    losses.push(Loss { path, damage, rewritten });
                }
            }
        }
        losses
    }

    fn is_sample_intact(&self) -> bool {
        let mut directories = self.directories.lock();
        directories.retain(|_, directory| directory.is_required || !directory.files.is_empty());
        directories.iter_mut().all(|(path, directory)| directory.is_sample_intact(Path::new(path)))
    }

    fn rewrite(
        &self,
        path: &Path,
        content: &Content,
        directory_mode: Option<u32>,
    ) -> io::Result<()> {
        self.recreate_root()?;
        if let Ok(relative) = path.strip_prefix(&self.root)
            && path.is_file()
        {
            let copy = self.root.join(REPLACED_DIRECTORY).join(relative);
            copy.parent().map_or(Ok(()), create_directories)?;
            fs::copy(path, copy)?;
        }
        if let Some(directory) = path.parent().filter(|it| !it.is_dir()) {
            create_directories(directory)?;
            if let Some(mode) = directory_mode {
                fs::set_permissions(directory, fs::Permissions::from_mode(mode))?;
            }
        }
        crate::replace(path, &content.bytes, content.mode)
    }
}

/// Omits the content, which has secrets.
impl std::fmt::Debug for Mirror {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mirror").field("root", &self.root).finish_non_exhaustive()
    }
}

impl Directory {
    fn is_sample_intact(&mut self, path: &Path) -> bool {
        let start = self.sampled.take().map_or(Bound::Unbounded, Bound::Excluded);
        let sample = self.files.range_mut((start, Bound::Unbounded)).take(SAMPLE_SIZE);
        let mut count = 0;
        for (name, content) in sample {
            if content.compare(&path.join(name)).is_some() {
                return false;
            }
            count += 1;
            self.sampled = (count == SAMPLE_SIZE).then(|| name.clone());
        }
        count > 0 || !self.is_required || path.is_dir()
    }
}

impl Content {
    fn compare(&mut self, path: &Path) -> Option<Damage> {
        let found = match fs::metadata(path) {
            Ok(found) => found,
            Err(error) => return is_missing(&error).then_some(Damage::Deleted),
        };
        if self.verified == Some(stamp(&found)) {
            return None;
        }
        if !found.is_file() || found.len() != self.bytes.len() as u64 {
            return Some(Damage::Replaced);
        }
        // An error, such as a lack of file descriptors, says nothing about the content.
        if *fs::read(path).ok()? != *self.bytes {
            return Some(Damage::Replaced);
        }
        self.verified = Some(stamp(&found));
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the damage of each lost file, all of which must have been rewritten.
    fn repair(mirror: &Mirror, coverage: Coverage) -> Vec<Damage> {
        let losses = mirror.check(coverage, &|_, _| true).into_iter();
        losses.map(|loss| loss.rewritten.unwrap().map(|()| loss.damage).unwrap()).collect()
    }

    #[test]
    fn rewrites_deleted_and_replaced_files_with_their_mode() {
        let parent = tempfile::tempdir().unwrap();
        let root = parent.path().join("data");
        let [written, adopted, empty] = ["a/written", "adopted", "b/c"].map(|it| root.join(it));
        create_directories(&root.join("a")).unwrap();
        let mirror = Mirror::new(&root);
        replace(&written, b"one", Mode::Private).unwrap();
        crate::replace(&adopted, b"two", Mode::Exact(0o640)).unwrap();
        adopt(&adopted);
        assert_eq!(repair(&mirror, Coverage::Sample), []);
        require_directory(&empty);
        fs::remove_dir_all(&root).unwrap();
        let lost = [Damage::DeletedWithDirectory, Damage::DeletedWithDirectory, Damage::Deleted];
        assert_eq!(repair(&mirror, Coverage::Sample), lost);
        assert!(empty.is_dir());
        for (path, bytes, mode) in [(&written, b"one", 0o600), (&adopted, b"two", 0o640)] {
            assert_eq!(fs::metadata(path).unwrap().mode() & 0o777, mode);
            crate::replace(path, bytes, Mode::Private).unwrap();
            assert_eq!(repair(&mirror, Coverage::Sample), [], "an equal copy is no damage");
            crate::replace(path, b"new", Mode::Private).unwrap();
            adopt(path);
            assert!(mirror.check(Coverage::All, &|_, _| false)[0].rewritten.is_none());
            assert_eq!(repair(&mirror, Coverage::Sample), [Damage::Replaced]);
            assert_eq!(fs::read(path).unwrap(), bytes);
        }
        assert_eq!(fs::read(root.join("replaced/a/written")).unwrap(), b"new");
    }

    #[test]
    fn own_changes_are_never_undone_and_failed_ones_have_no_effect() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("file");
        let mirror = Mirror::new(root.path());
        replace(&path, b"old", Mode::Private).unwrap();
        let write = || fs::write(&path, "new").map(|()| repair(&mirror, Coverage::All));
        assert_eq!(change(&path, Some((b"new", Mode::Private)), write).unwrap(), []);
        change(&path, None, || fs::remove_file(&path).and_then(|()| fs::read(&path))).unwrap_err();
        assert_eq!(repair(&mirror, Coverage::All), [Damage::Deleted]);
        assert_eq!(fs::read(&path).unwrap(), b"new");
        remove(&path).unwrap();
        assert_eq!(repair(&mirror, Coverage::All), []);
    }

    #[test]
    fn samples_reach_every_file_of_a_large_directory() {
        let root = tempfile::tempdir().unwrap();
        let mirror = Mirror::new(root.path());
        let paths =
            Vec::from_iter((0..=SAMPLE_SIZE).map(|it| root.path().join(format!("{it:03}"))));
        for path in &paths {
            change(path, Some((b"", Mode::Private)), || fs::write(path, "")).unwrap();
        }
        fs::remove_file(&paths[SAMPLE_SIZE]).unwrap();
        assert_eq!(repair(&mirror, Coverage::Sample), []);
        assert_eq!(repair(&mirror, Coverage::Sample), [Damage::Deleted]);
    }
}
