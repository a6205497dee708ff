//! Service instances: `CheckServiceNode` and its nested messages.
// Generated code; see `proto/service.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.service.rs"));
