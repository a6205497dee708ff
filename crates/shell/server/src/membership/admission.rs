//! Server admission: with ACLs, only a server with a certificate or the cluster secret takes part
//! in Raft and in the other RPC between servers (docs/internals/admission.md).
//!
//! The `rpc` crate checks each call. This module decides who holds the secret:
//!
//! - `holder` stores it, and responds to other servers.
//! - `credentials` challenges a server on the secrets in its configuration.
//! - `distributor` agrees on it with the members, and gives it to new servers.

mod credentials;
mod distributor;
mod holder;

pub use distributor::ApproveServer;
pub(crate) use distributor::ServerAdmission;
pub(crate) use holder::{CHALLENGE, GRANT};

#[cfg(test)]
mod tests;
