//! DNS wire format (RFC 1035 section 4). The `hickory_proto` dependency is confined to this module.

mod decode;
mod encode;
mod name;
mod writer;

pub use decode::{PacketRejection, decode, decode_records};
pub use encode::{Compression, Header, encode, encode_question, encode_rejection};

/// Size of a message header, in bytes.
pub const HEADER_LEN: usize = 12;
