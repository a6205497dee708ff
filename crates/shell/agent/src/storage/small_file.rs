//! Reading and atomically replacing small text files in the data directory. Each write also
//! updates the directory's [`mirror`].

use std::{fs, io::ErrorKind, os::unix::fs::PermissionsExt, path::Path};

use durable_file::{Mode, mirror};

use crate::StartError;

/// Reads the file, or returns an empty string if it does not exist.
pub(crate) fn read(path: &Path) -> Result<String, StartError> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(text),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
        Err(cause) => Err(StartError::Data { path: path.to_owned(), cause }),
    }
}

/// Replaces the file atomically. The new text is durable on success.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), StartError> {
    replace_with(path, text, Mode::Umask)
}

/// Replaces the file like [`replace`], with owner-only permissions.
pub(crate) fn replace_secret(path: &Path, text: &str) -> Result<(), StartError> {
    replace_with(path, text, Mode::Private)
}

/// Replaces an existing file like [`replace`], and keeps its permissions regardless of the umask.
pub(crate) fn replace_keeping_mode(path: &Path, text: &str) -> Result<(), StartError> {
    let failed = |cause| StartError::Data { path: path.to_owned(), cause };
    let permissions = fs::metadata(path).map_err(failed)?.permissions();
    replace_with(path, text, Mode::Exact(permissions.mode()))
}

/// Removes the file, unless it is missing.
pub(crate) fn remove(path: &Path) -> Result<(), StartError> {
    mirror::remove(path).map_err(|cause| StartError::Data { path: path.to_owned(), cause })
}

fn replace_with(path: &Path, text: &str, mode: Mode) -> Result<(), StartError> {
    mirror::replace(path, text.as_bytes(), mode)
        .map_err(|cause| StartError::Data { path: path.to_owned(), cause })
}
