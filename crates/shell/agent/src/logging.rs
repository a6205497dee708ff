//! Log destinations: rotating files, the monitor feed and the audit log.

pub(crate) mod audit;
pub(crate) mod failures;
pub(crate) mod feed;
pub(crate) mod file;
