//! Replays the messages that agents of earlier releases send to the methods of this crate.

use recordings::Format;
use serde::{Serialize, de::DeserializeOwned};
use state::msgpack;

fn write<T: Serialize>(message: T) -> Vec<u8> {
    msgpack::write(Vec::new(), &message).unwrap()
}

fn reencode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>, String> {
    msgpack::read(bytes).map(write::<T>).map_err(|error| error.to_string())
}

/// Checks the recordings of one of a method's messages.
pub(crate) fn check_message<T: Serialize + DeserializeOwned>(method: &str, part: &str) {
    recordings::check(&format!("{method}.{part}"), Format::MessagePack, write::<T>, reencode::<T>);
}

/// Like [`check_message`], for a message in JSON.
pub(crate) fn check_json<T: Serialize + DeserializeOwned>(method: &str, part: &str) {
    recordings::check_json::<T>(&format!("{method}.{part}"));
}
