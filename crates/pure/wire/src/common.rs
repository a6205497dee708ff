//! Types shared by several packages: `EnterpriseMeta`, `Locality` and `RaftIndex`.
// Generated code; see `proto/common.proto` for documentation.
#![allow(unreachable_pub, unused_qualifications, clippy::all)]

include!(concat!(env!("OUT_DIR"), "/hashicorp.consul.internal.common.rs"));
