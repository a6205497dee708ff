//! The `Status` message, which carries the error when a peer rejects (NACKs) a replicated resource.
// Generated code; see `proto/status.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.status.rs"));
