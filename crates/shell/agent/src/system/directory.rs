//! Explains a failure to create a file or socket in terms of its directory.

use std::{io, path::Path};

/// Names the directory of `path` if it is missing, which the OS error does not say.
pub(crate) fn explain_missing(path: &Path, error: io::Error) -> io::Error {
    let is_missing = |it: &&Path| error.kind() == io::ErrorKind::NotFound && !it.exists();
    let Some(directory) = path.parent().filter(is_missing) else { return error };
    let text = format!(
        "the directory {} does not exist; create it, writable by the agent's user",
        directory.display()
    );
    io::Error::new(error.kind(), text)
}
