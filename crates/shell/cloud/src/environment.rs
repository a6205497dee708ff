//! The environment variables and files from which endpoints and credentials are read.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

/// Maximum size of a credential or configuration file, in bytes.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// A process environment. `Debug` omits the variables, which hold credentials.
#[derive(Clone, Default)]
pub struct Environment {
    pub variables: BTreeMap<String, String>,
    /// Base directory for relative paths. If empty, the process's working directory is used.
    pub directory: PathBuf,
    /// Directory with the token and CA of a Kubernetes pod's service account.
    pub service_account: PathBuf,
}

impl std::fmt::Debug for Environment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Environment").field("directory", &self.directory).finish_non_exhaustive()
    }
}

impl Environment {
    /// Captures the current process's environment, skipping variables that are not UTF-8.
    pub fn from_process() -> Self {
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let service_account = "/var/run/secrets/kubernetes.io/serviceaccount".into();
        Self { variables, directory: PathBuf::new(), service_account }
    }

    /// Returns a variable's value, or `None` if it is unset or empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns `true` if the variable is set to `true`, ignoring case.
    pub(crate) fn is_true(&self, name: &str) -> bool {
        self.variable(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(crate) fn read(&self, path: impl AsRef<Path>) -> Result<String, String> {
        let missing = || format!("cannot read {}: no such file", path.as_ref().display());
        self.read_if_exists(&path)?.ok_or_else(missing)
    }

    pub(crate) fn read_if_exists(&self, path: impl AsRef<Path>) -> Result<Option<String>, String> {
        let failed = |cause: String| format!("cannot read {}: {cause}", path.as_ref().display());
        let mut text = String::new();
        let file = File::open(self.directory.join(&path));
        match file.and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_string(&mut text)) {
            Ok(size) if size as u64 > MAX_FILE_BYTES => Err(failed("larger than 4 MiB".into())),
            Ok(_) => Ok(Some(text.trim_start_matches('\u{feff}').to_owned())),
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                Ok(None)
            }
            Err(error) => Err(failed(error.to_string())),
        }
    }
}
