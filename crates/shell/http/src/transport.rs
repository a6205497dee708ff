//! The transport layer: the accept loop and the connection adapters for hyper.

pub(crate) mod h2_reset;
pub(crate) mod lenient_uri;
pub(crate) mod overload;
pub(crate) mod self_wake;
pub(crate) mod serve;
