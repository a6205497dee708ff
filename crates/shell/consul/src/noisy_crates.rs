//! Libraries whose log output is too verbose for operators.

/// Crates that are capped at `WARN`, since their other messages matter only to their developers.
pub(crate) const WARN_ONLY_CRATES: [&str; 5] = ["h2", "hyper", "hyper_util", "tonic", "rustls"];
/// The Raft library, capped at `ERROR` because it warns about every election, even that of a single
/// server.
pub(crate) const RAFT_CRATE: &str = "openraft";
