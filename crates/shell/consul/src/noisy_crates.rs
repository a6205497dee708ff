//! Libraries whose log output is too verbose for operators.

/// Crates whose log level is capped at `WARN`, because their more verbose messages are not useful
/// to operators.
pub(crate) const WARN_ONLY_CRATES: [&str; 5] = ["h2", "hyper", "hyper_util", "tonic", "rustls"];
/// Name of the Raft library's crate. Its log level is capped at `ERROR`, because it warns about
/// every election, even on a single server.
pub(crate) const RAFT_CRATE: &str = "openraft";
