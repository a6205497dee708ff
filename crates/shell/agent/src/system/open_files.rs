//! The process's file descriptor limit.

use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit before it was raised.
static FOUND: OnceLock<u64> = OnceLock::new();

/// Raises the soft limit to the hard limit. With the low default, a thousand idle clients would
/// leave no descriptor for writing a snapshot.
pub fn allow_many_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // On failure, keep the current limit.
    if current != maximum
        && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok()
        && let Some(found) = current
    {
        let _ = FOUND.set(found);
    }
}

/// Returns the original limit, if it was raised.
pub(crate) fn found() -> Option<u64> {
    FOUND.get().copied()
}

/// Sets the soft limit for this process and any program it executes. `None` selects the hard limit.
pub(crate) fn limit(most: Option<u64>) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // Best effort: run the program even if the limit cannot be set.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: most.or(maximum), maximum });
}
