//! The wire format of memberlist.
//!
//! From the outside in, a packet has a label, encryption, a checksum, compression and a compound
//! of messages; each layer is optional. A stream has the label, encryption and compression around
//! one message. Every decoder bounds its memory and none recurses on its input.

mod compression;
mod envelope;
mod error;
mod message;
pub(crate) mod msgpack;
mod stream;

pub use envelope::{Cipher, Envelope, MAX_PACKET_LEN, NONCE_LEN, TAG_LEN};
pub use error::DecodeError;
pub use message::{Accusation, Alive, IndirectPing, MAX_META_LEN, MAX_NAME_LEN, Message, Ping};
pub use stream::{Framer, MAX_STREAM_LEN, NodeState, PushPull, StreamMessage};
