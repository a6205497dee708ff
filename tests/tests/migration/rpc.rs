//! Consul's RPC protocol, tested without Consul.

mod acl;
pub(crate) mod client;
mod replay;
mod service_mesh;
mod transport;
mod versions;
