//! The certificates that the agent has loaded, and its TLS configuration for RPC.

pub(crate) mod loaded;
pub(crate) mod rpc;
