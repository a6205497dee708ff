//! Detects changes to the configuration and TLS files, for `auto_reload_config`.
//!
//! The files are polled. Unlike file system notifications, polling also works on network file
//! systems and when a symbolic link is swapped, as Kubernetes does for mounted secrets.

use std::{
    collections::BTreeMap,
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use config::{AgentArgs, Format, SourceRef, TlsAuthority, TlsConfig};

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum directory depth under a `ca_path`. Matches the limit used when loading the CA files.
const MAX_DEPTH: usize = 16;

/// Version of each existing file: inode, size, and ctime in seconds and nanoseconds.
type FileVersions = BTreeMap<PathBuf, (u64, u64, i64, i64)>;

/// Polls the configuration and TLS files for changes.
#[derive(Debug)]
pub(crate) struct FileWatcher {
    args: AgentArgs,
    /// File versions as of the last reported change.
    reported: FileVersions,
    /// File versions at the last poll.
    last_polled: FileVersions,
}

impl FileWatcher {
    /// Records the current file versions as the baseline. Performs blocking I/O.
    pub(crate) fn new(args: &AgentArgs, tls: &TlsConfig) -> Self {
        let last_polled = read_file_versions(args, tls);
        Self { args: args.clone(), reported: last_polled.clone(), last_polled }
    }

    /// Waits one interval and returns whether a reload is due.
    pub(crate) async fn poll(&mut self, tls: TlsConfig) -> bool {
        tokio::time::sleep(POLL_INTERVAL).await;
        let args = self.args.clone();
        let current = tokio::task::spawn_blocking(move || read_file_versions(&args, &tls)).await;
        current.is_ok_and(|current| self.observe(current))
    }

    /// Records a poll and returns `true` if a reload is due. A change is reported only after the
    /// files have been stable for one interval, because a certificate and its key are not replaced
    /// atomically.
    fn observe(&mut self, current: FileVersions) -> bool {
        let is_due = current == self.last_polled && current != self.reported;
        if is_due {
            self.reported.clone_from(&current);
        }
        self.last_polled = current;
        is_due
    }
}

fn read_file_versions(args: &AgentArgs, tls: &TlsConfig) -> FileVersions {
    let mut paths = Vec::new();
    for source in &args.sources {
        let (SourceRef::File(path) | SourceRef::Directory(path)) = source else { continue };
        let is_watched = |entry: &PathBuf| {
            Format::detect(&entry.to_string_lossy(), args.config_format).is_some()
        };
        paths.extend(list_directory(Path::new(path)).filter(is_watched));
        paths.push(PathBuf::from(path));
    }
    for section in [&tls.https, &tls.grpc, &tls.internal_rpc] {
        let pair = section.identity.iter().flat_map(|pair| [&pair.certificate, &pair.key]);
        paths.extend(pair.map(|file| file.path.clone()));
        if let Some(TlsAuthority::File(file) | TlsAuthority::Directory(file)) = &section.authority {
            collect_tree(file.path.clone(), MAX_DEPTH, &mut paths);
        }
    }
    let version = |path: PathBuf| {
        let file = fs::metadata(&path).ok().filter(fs::Metadata::is_file)?;
        Some((path, (file.ino(), file.len(), file.ctime(), file.ctime_nsec())))
    };
    paths.into_iter().filter_map(version).collect()
}

/// Lists a directory. Yields nothing for a file.
fn list_directory(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn collect_tree(path: PathBuf, depth: usize, paths: &mut Vec<PathBuf>) {
    if let Some(depth) = depth.checked_sub(1) {
        // Skip symbolic links to directories, as a reload does, because they may form a cycle.
        let is_watched = |entry: &PathBuf| !(entry.is_symlink() && entry.is_dir());
        list_directory(&path)
            .filter(is_watched)
            .for_each(|entry| collect_tree(entry, depth, paths));
    }
    paths.push(path);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_each_file_change_once_stable() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().to_str().unwrap();
        let hcl = format!(
            r#"tls {{ defaults {{ cert_file = "{root}/c.pem" key_file = "{root}/k.pem"
                ca_path = "{root}/ca" }} }}"#
        );
        fs::create_dir_all(dir.path().join("ca/old")).unwrap();
        let args = config::parse_args(&["-dev", "-config-dir", root, "-hcl", &hcl]).unwrap();
        let tls = crate::load(&args).unwrap().0.tls;
        let mut watcher = FileWatcher::new(&args, &tls);
        let mut polls = || [(); 3].map(|()| watcher.observe(read_file_versions(&args, &tls)));
        for name in ["c.pem", "k.pem", "ca/old/a.pem", "a.hcl"] {
            for text in ["1", "22"] {
                fs::write(dir.path().join(name), text).unwrap();
                assert_eq!(polls(), [false, true, false], "{name}");
            }
        }
        fs::remove_file(dir.path().join("a.hcl")).unwrap();
        assert_eq!(polls(), [false, true, false]);
        fs::write(dir.path().join("agent.log"), "a line").unwrap();
        assert_eq!(polls(), [false; 3], "a reload does not read this file");
    }
}
