//! Envoy's protobuf messages, generated from the trimmed definitions in `proto/`.

use std::fmt;

pub use generated::*;
pub use prost::{DecodeError, Message, bytes::Bytes};

#[allow(clippy::all, clippy::use_self, unused_qualifications, reason = "generated code")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/envoy.rs"));
}

impl fmt::Debug for Any {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Any({}, {} bytes)", self.type_url, self.value.len())
    }
}
