//! Request URI syntax: percent-encoding, paths and query strings.

pub(crate) mod path;
pub(crate) mod percent;
pub(crate) mod query;
