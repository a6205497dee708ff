//! Protobuf messages of the peering stream and of `consul-dataplane`, without a transport.
//!
//! The modules mirror Consul's `hashicorp.consul.*` packages and are generated from `proto/`.
//! Decoding ignores unknown fields. Encoding is deterministic, because maps are ordered.
//!
//! [`fields`] reads untrusted messages one field at a time, and [`type_url`] names the stream's
//! resource types. `Debug` output never includes secrets. The stream's service and client are in
//! the `wire-grpc` crate.

pub mod common;
pub mod peering;
pub mod peerstream;
pub mod service;
pub mod status;

pub mod acl;
pub mod dataplane;
pub mod dns;
pub mod serverdiscovery;

pub mod fields;
pub mod type_url;

mod secrecy;

#[cfg(feature = "transcript")]
pub mod transcript;

pub use prost::{DecodeError, Message};
pub use prost_types::Any;
