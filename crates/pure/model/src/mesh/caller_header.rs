//! The setting with which a built-in sidecar tells its application who is calling.

use serde_json::{Map, Value};

/// Key in a proxy's `Config`.
pub const KEY: &str = "caller_header";
/// Name of the request header, in lowercase.
pub const NAME: &str = "x-consul-caller";

/// A value of [`KEY`] that is not a boolean.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("caller_header must be true or false")]
pub struct InvalidSetting;

/// Returns `true` if a proxy's `Config` asks for the header.
///
/// # Errors
/// Fails for any other value than a boolean, because the application may trust the header.
pub fn is_requested(config: &Map<String, Value>) -> Result<bool, InvalidSetting> {
    match config.get(KEY) {
        None | Some(Value::Null) => Ok(false),
        Some(Value::Bool(value)) => Ok(*value),
        Some(Value::String(text)) => text.to_ascii_lowercase().parse().map_err(|_| InvalidSetting),
        Some(_) => Err(InvalidSetting),
    }
}
