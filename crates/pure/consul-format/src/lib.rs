//! Consul's msgpack structures, as its snapshots and its RPC protocol hold them.
//!
//! Consul encodes a struct as a map of its Go field names, a duration as nanoseconds, and a time in
//! Go's binary form. Strings and bytes share one wire type. Its decoder ignores unknown fields and
//! leaves missing ones zero.
//!
//! - [`Value`] is a decoded value that borrows its input, and [`decode`] turns it into rows. Both
//!   are defined in `state`, which restores Consul's snapshots.
//! - [`GoValue`] is a value to be written, and [`encode`] builds one from a row.
//! - [`Message`] and [`MessageWriter`] do the same for the protobuf messages of peerings.
//! - [`export`] converts a whole store to a snapshot that Consul restores.

pub mod encode;
pub mod export;
mod go_value;
mod message_writer;

pub use go_value::GoValue;
pub use message_writer::MessageWriter;
pub use state::consul_snapshot::{InvalidEncoding, Message, Value, rows as decode};
