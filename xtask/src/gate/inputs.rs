//! The digests of everything on which a test's result depends.
//!
//! A test reports the files that it uses through the `project` crate. The repository is hashed
//! before any test starts, and a test whose files are edited during the run keeps no pass.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::time::SystemTime;

use product_tests::binary::{BINARY_ENV, FAILPOINTS_BINARY_ENV, LAST_RELEASE_ENV, ORACLE_ENV};
use product_tests::ecosystem::{CHART_VARIABLES, PACKAGE_ENV};

use super::digest::{self, DigestCache};
use crate::tidy::files::SourceFile;

/// Variables that the runner sets for a test, in addition to its own environment.
pub(super) type Variables = BTreeMap<&'static str, OsString>;

/// Variables that no test's result depends on, although the sources name them.
const UNRELATED_VARIABLES: [&str; 3] = ["CI", "PWD", "_"];

#[derive(Debug)]
struct File {
    digest: String,
    modified: SystemTime,
}

#[derive(Debug)]
pub(super) struct Inputs {
    root: PathBuf,
    /// The files that git does not ignore, by their paths from `root`.
    files: BTreeMap<PathBuf, File>,
    pub(super) cache: DigestCache,
}

impl Inputs {
    pub(super) fn read(root: &Path, paths: &[String], cache: DigestCache) -> Self {
        // A tracked file may have been deleted.
        let hash = |path: &String| {
            let metadata = root.join(path).metadata().ok()?;
            let parts =
                [std::fs::read(root.join(path)).ok()?, metadata.mode().to_le_bytes().into()];
            Some((
                path.into(),
                File { digest: digest::of_parts(parts), modified: metadata.modified().ok()? },
            ))
        };
        Self { root: root.to_owned(), files: paths.iter().filter_map(hash).collect(), cache }
    }

    /// Returns `true` if a file of `input` has been written since it was hashed.
    pub(super) fn was_edited(&self, input: &str) -> bool {
        let modified = |path| self.root.join(path).metadata().and_then(|it| it.modified()).ok();
        self.files_below(input.as_ref()).any(|(path, file)| modified(path) != Some(file.modified))
    }

    /// Returns the digest of a line that a test has written to [`project::INPUTS_ENV`].
    ///
    /// [`project::INPUTS_ENV`]: product_tests::project::INPUTS_ENV
    pub(super) fn digest(&self, input: &str, variables: &Variables) -> String {
        let Some(name) = input.strip_prefix('$') else { return self.of_files(input.as_ref()) };
        let Some(path) = variables.get(name).cloned().or_else(|| std::env::var_os(name)) else {
            return "unset".to_owned();
        };
        let digest = if [BINARY_ENV, FAILPOINTS_BINARY_ENV].contains(&name) {
            self.cache.of_consul(path.as_ref())
        } else {
            self.cache.of_path(path.as_ref())
        };
        digest.unwrap_or_else(|error| error.to_string())
    }

    fn of_files(&self, path: &Path) -> String {
        digest::of_parts(
            self.files_below(path).flat_map(|(path, file)| {
                [path.as_os_str().as_encoded_bytes(), file.digest.as_bytes()]
            }),
        )
    }

    /// Returns the files at or below `path`. A path that may lead elsewhere stands for all files.
    fn files_below<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = (&'a PathBuf, &'a File)> {
        let is_plain = path.components().all(|part| matches!(part, Component::Normal(_)));
        let prefix = if is_plain { path } else { Path::new("") };
        self.files.range(prefix.to_owned()..).take_while(move |(file, _)| file.starts_with(prefix))
    }
}

/// Returns the digest of the variables that can change what a test does, such as its seeds: those
/// of proptest, and those that any Rust file names. Variables that name a program under test count
/// only for the tests that use them, and by the program's contents.
pub(super) fn digest_environment(
    environment: impl Iterator<Item = (OsString, OsString)>,
    sources: &[SourceFile],
) -> String {
    let programs = [BINARY_ENV, FAILPOINTS_BINARY_ENV, LAST_RELEASE_ENV, ORACLE_ENV, PACKAGE_ENV];
    let excluded = [&UNRELATED_VARIABLES[..], &programs, &CHART_VARIABLES].concat();
    let code: String = sources.iter().filter(|it| it.is_rust()).map(|it| &*it.text).collect();
    let is_relevant = |name: &str| {
        let literal = format!("{name:?}");
        let is_named = || memchr::memmem::find(code.as_bytes(), literal.as_bytes()).is_some();
        !name.starts_with("CARGO")
            && !excluded.contains(&name)
            && (name.starts_with("PROPTEST_") || is_named())
    };
    let relevant: BTreeMap<_, _> =
        environment.filter(|(name, _)| name.to_str().is_some_and(is_relevant)).collect();
    digest::of_parts(relevant.iter().flat_map(|(a, b)| [a, b].map(|it| it.as_encoded_bytes())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_that_tests_can_read_count() {
        let text = r#"var("SOME_SEED"); var("CI"); var("CONSUL_ORACLE");"#.to_owned();
        let sources = [SourceFile { path: "a.rs".to_owned(), text }];
        let digest =
            |name: &str| digest_environment([(name.into(), "1".into())].into_iter(), &sources);
        let empty = digest_environment(std::iter::empty(), &sources);
        for name in ["SOME_SEED", "PROPTEST_CASES"] {
            assert_ne!(digest(name), empty, "{name}");
        }
        for name in ["SOME", "CI", "CONSUL_ORACLE"] {
            assert_eq!(digest(name), empty, "{name}");
        }
    }
}
