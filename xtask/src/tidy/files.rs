//! The files that the rules check: those tracked by git, and untracked ones that are not ignored.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

/// A text file in the repository.
#[derive(Debug, Clone)]
pub(crate) struct SourceFile {
    /// Path relative to the workspace root, with `/` as the separator.
    pub(crate) path: String,
    pub(crate) text: String,
}

impl SourceFile {
    #[cfg(test)]
    pub(crate) fn new(path: &str, text: &str) -> Self {
        Self { path: path.to_owned(), text: text.to_owned() }
    }

    pub(crate) fn is_rust(&self) -> bool {
        self.path.ends_with(".rs")
    }

    /// Also recognizes a file that imports the runner with `use super::*`.
    pub(crate) fn uses_proptest(&self) -> bool {
        let has = |name: &str| memchr::memmem::find(self.text.as_bytes(), name.as_bytes());
        self.is_rust() && has("proptest").or_else(|| has("TestRunner")).is_some()
    }

    /// Returns `true` if the file is under the directory `folder`.
    pub(super) fn is_in(&self, folder: &str) -> bool {
        self.path.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
    }

    /// Returns `true` if the whole file is test code: an integration test, `tests.rs`, `test_….rs`,
    /// or part of the product tests.
    pub(super) fn is_test(&self) -> bool {
        self.path.starts_with("tests/")
            || self.path.contains("/tests/")
            || self.path.ends_with("/tests.rs")
            || self.path.rsplit('/').next().is_some_and(|name| name.starts_with("test_"))
    }

    /// Returns `true` for production code: non-test Rust files under `crates/`.
    pub(super) fn is_production_code(&self) -> bool {
        self.is_rust() && self.path.starts_with("crates/") && !self.is_test()
    }
}

/// Lists all tracked files, and untracked ones that are not ignored.
pub(crate) fn list_paths(root: &Path) -> Result<Vec<String>, String> {
    list_with_git(root, &["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
}

/// Lists the files that are new or differ from the last commit.
pub(crate) fn list_edited(root: &Path) -> Result<Vec<String>, String> {
    let new = list_with_git(root, &["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok([new, list_with_git(root, &["diff", "-z", "--name-only", "HEAD"])?].concat())
}

fn list_with_git(root: &Path, arguments: &[&str]) -> Result<Vec<String>, String> {
    let output = Command::new("git")
        .args(["-c", "safe.directory=*"])
        .args(arguments)
        .current_dir(root)
        .output()
        .map_err(|e| format!("tidy: cannot run git: {e}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(format!("tidy: git failed (it needs a git checkout): {}", stderr.trim()));
    }
    let listing = String::from_utf8_lossy(&output.stdout).into_owned();
    let paths: BTreeSet<&str> = listing.split('\0').filter(|path| !path.is_empty()).collect();
    Ok(paths.into_iter().map(str::to_owned).collect())
}

/// Reads the text files among [`list_paths`].
pub(crate) fn read_all(root: &Path) -> Result<Vec<SourceFile>, String> {
    let mut files = Vec::new();
    for path in list_paths(root)? {
        // Skip tracked files that were deleted, and binary files.
        if let Ok(text) = std::fs::read_to_string(root.join(&path)) {
            files.push(SourceFile { path, text });
        }
    }
    Ok(files)
}
