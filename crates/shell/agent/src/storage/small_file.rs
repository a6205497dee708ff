//! Reading and atomically replacing small text files in the data directory.

use std::{
    fs::{self, File, OpenOptions},
    io::{ErrorKind, Write},
    path::Path,
};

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
    replace_with(path, text, File::options().create(true).write(true).truncate(true), None)
}

/// Replaces the file like [`replace`], with owner-only permissions.
pub(crate) fn replace_secret(path: &Path, text: &str) -> Result<(), StartError> {
    replace_with(path, text, &private_options(), None)
}

/// Replaces an existing file like [`replace`], and keeps its permissions regardless of the umask.
pub(crate) fn replace_keeping_mode(path: &Path, text: &str) -> Result<(), StartError> {
    let failed = |cause| StartError::Data { path: path.to_owned(), cause };
    let permissions = fs::metadata(path).map_err(failed)?.permissions();
    replace_with(path, text, &private_options(), Some(permissions))
}

fn private_options() -> OpenOptions {
    let mut options = File::options();
    options.create(true).write(true).truncate(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options
}

fn replace_with(
    path: &Path,
    text: &str,
    options: &OpenOptions,
    permissions: Option<fs::Permissions>,
) -> Result<(), StartError> {
    let failed = |cause| StartError::Data { path: path.to_owned(), cause };
    // Write to a temporary file first, so that a full disk cannot leave the target file empty.
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    let new = Path::new(&name);
    let mut file = options.open(new).map_err(failed)?;
    file.write_all(text.as_bytes()).map_err(failed)?;
    permissions.map_or(Ok(()), |it| file.set_permissions(it)).map_err(failed)?;
    file.sync_all().map_err(failed)?;
    fs::rename(new, path).map_err(failed)?;
    let directory = path.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all());
    directory.map_err(failed)
}
