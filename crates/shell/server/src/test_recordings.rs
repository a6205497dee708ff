//! Replays the RPC messages of earlier releases through this build's codec.

use recordings::Format;
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    RpcError,
    forward::{decode, encode},
};

fn write<T: Serialize>(message: T) -> Vec<u8> {
    encode(&message).unwrap().into()
}

fn reencode<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Result<Vec<u8>, String> {
    decode(bytes).map(write::<T>).map_err(|error| error.to_string())
}

/// Checks the recordings of one of a method's messages.
pub(crate) fn check_message<T: Serialize + DeserializeOwned>(method: &str, part: &str) {
    recordings::check(&format!("{method}.{part}"), Format::MessagePack, write::<T>, reencode::<T>);
}

pub(crate) fn check_method<Request, Response>(method: &str)
where
    Request: Serialize + DeserializeOwned,
    Response: Serialize + DeserializeOwned,
{
    check_message::<Request>(method, "request");
    check_message::<Result<Response, RpcError>>(method, "response");
}
