//! The process's file descriptor limit.

use std::fs;

use rustix::{
    io::Errno,
    process::{Resource, getrlimit},
};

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
