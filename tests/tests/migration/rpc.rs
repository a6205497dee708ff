//! Consul's RPC protocol, tested without Consul.

mod acl;
mod client;
mod replay;
mod service_mesh;
mod transport;
