//! Replays the messages that agents of earlier releases send to the methods of this crate.

use recordings::Format;
use serde::{Serialize, de::DeserializeOwned};
use state::msgpack;

/// Checks the recordings of one of a method's messages.
pub(crate) fn check_message<T: Serialize + DeserializeOwned>(method: &str, part: &str) {
    fn write<T: Serialize>(message: T) -> Vec<u8> {
        msgpack::write(Vec::new(), &message).unwrap()
    }
    recordings::check(&format!("{method}.{part}"), Format::MessagePack, write::<T>, |bytes| {
        msgpack::read(bytes).map(write::<T>).map_err(|error| error.to_string())
    });
}
