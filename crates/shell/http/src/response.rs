//! Response building: JSON encoding, metadata headers and compression.

pub(crate) mod cached;
pub(crate) mod gzip;
pub(crate) mod json;
pub(crate) mod meta;
pub(crate) mod reply;
