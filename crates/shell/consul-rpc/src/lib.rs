//! Serves Consul's client agents by translating their RPC protocol to `ClusterClient`.
//!
//! `rpc::Acceptor` completes TLS and passes on each connection whose first byte is one of Consul's.
//! `transport` splits it into requests, and `dispatch` finds each one's handler in the `METHODS` or
//! `GRPC_METHODS` table of a module. A handler decodes its `Call`, uses the cluster client with the
//! caller's token, and encodes a `Reply` (docs/internals/consul-agents.md).
//!
//! Invariants:
//!
//! - The crate has no rules of its own: validation, defaults and authorization happen below it.
//! - A certificate admits a connection and grants no permission. Only the token does.
//! - A server that is not active answers no call from its store, except stale reads between a
//!   rollback's export and the election of Consul's leader.

#![recursion_limit = "256"]

mod dispatch;
mod out_of_service;
mod redirect;
mod transport;

// The interface of handlers.
mod call;
mod error;
mod method;
mod reply;

// Handlers.
mod acl;
mod auto_config;
mod auto_encrypt;
mod discovery;
mod keyring;
mod operator;
mod service_mesh;
mod status;

pub use transport::{handler, serve};
