//! TLS certificates: loading from files, issuance by the servers, and expiry warnings.

pub(crate) mod auto_encrypt;
pub(crate) mod expiry;
pub(crate) mod files;
pub(crate) mod rpc;
