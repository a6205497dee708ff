//! How many files and sockets this process may have open at a time.

use std::sync::OnceLock;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit before it was raised.
static FOUND: OnceLock<u64> = OnceLock::new();

/// Raises the limit as far as the system allows this user. Systems begin with a low one for the
/// sake of old programs; a thousand idle clients would use it up, and the store could not open a
/// file for its snapshot.
pub fn allow_many_open_files() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // If the system refuses, the present limit has to do.
    if current != maximum
        && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok()
        && let Some(found) = current
    {
        let _ = FOUND.set(found);
    }
}

/// The limit that this process found, if it was raised.
pub(crate) fn found() -> Option<u64> {
    FOUND.get().copied()
}

/// Sets the limit for this process and the program that it may become.
pub(crate) fn limit(most: Option<u64>) {
    let maximum = getrlimit(Resource::Nofile).maximum;
    // A program with more open files is better than none.
    let _ = setrlimit(Resource::Nofile, Rlimit { current: most.or(maximum), maximum });
}
