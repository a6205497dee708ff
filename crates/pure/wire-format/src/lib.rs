//! Readers that find the boundaries of values in untrusted bytes, without allocating for them.
//!
//! Limits and error texts belong to the callers. The readers are `#[inline]`, because they run for
//! each value and the release profile has no LTO.

pub mod http2;
pub mod msgpack;
pub mod protobuf;
