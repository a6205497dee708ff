//! Loading the configured TLS certificates and monitoring their expiry.

pub(crate) mod expiry;
pub(crate) mod files;
pub(crate) mod rpc;
