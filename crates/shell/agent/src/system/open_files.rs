//! The process's file descriptor limit.

use std::{fs, sync::OnceLock};

use rustix::{
    io::Errno,
    process::{Resource, Rlimit, getrlimit, setrlimit},
};

/// The soft open-file limit that the process had before it was raised.
static ORIGINAL_LIMIT: OnceLock<u64> = OnceLock::new();

/// Raises the soft open-file limit to the hard limit. With a typical default of 1024, a thousand
/// idle clients would leave no descriptor for writing a snapshot.
pub fn raise_open_file_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // On failure, keep the current limit.
    if current != maximum
        && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok()
        && let Some(original_limit) = current
    {
        let _ = ORIGINAL_LIMIT.set(original_limit);
    }
}

/// Returns the soft limit, or `None` if there is none.
pub(crate) fn limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Returns the number of open descriptors, or `None` if the OS does not list them.
pub(crate) fn count() -> Option<u64> {
    match fs::read_dir("/proc/self/fd") {
        // Subtract the descriptor that is opened to list the directory.
        Ok(all) => Some(all.count().saturating_sub(1) as u64),
        Err(error) if Errno::from_io_error(&error) == Some(Errno::MFILE) => limit(),
        Err(_) => None,
    }
}

/// Returns the original limit, if it was raised.
pub(crate) fn original_limit() -> Option<u64> {
    ORIGINAL_LIMIT.get().copied()
}

/// Sets the soft limit for this process and any program it executes. `None` selects the hard limit.
pub(crate) fn set_limit(soft_limit: Option<u64>) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // Best effort: run the program even if the limit cannot be set.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: soft_limit.or(maximum), maximum });
}
