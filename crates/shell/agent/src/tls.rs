//! TLS certificates: loading from files, and expiry warnings.

pub(crate) mod expiry;
pub(crate) mod files;
pub(crate) mod rpc;
