//! Envoy's protobuf messages, generated from the trimmed definitions in `proto/`.
//!
//! All messages are in one package, so a message does not know its name in Envoy's API. The code
//! that packs it into an [`Any`] supplies the name.

use std::{fmt, time::Duration};

pub use generated::*;
pub use prost::{DecodeError, Message, bytes::Bytes};
use prost_types::value::Kind;
use serde_json::{Map, Value};

#[allow(clippy::all, clippy::use_self, unused_qualifications, reason = "generated code")]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/envoy.rs"));
}

impl Any {
    pub(crate) fn pack(type_name: &str, message: &impl Message) -> Self {
        let type_url = format!("type.googleapis.com/{type_name}");
        Self { type_url, value: message.encode_to_vec().into() }
    }
}

impl fmt::Debug for Any {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Any({}, {} bytes)", self.type_url, self.value.len())
    }
}

impl DataSource {
    pub(crate) fn inline(text: impl Into<String>) -> Self {
        Self { inline_string: Some(text.into()), ..Self::default() }
    }

    pub(crate) fn file(path: &str) -> Self {
        Self { filename: Some(path.into()), ..Self::default() }
    }
}

impl fmt::Debug for DataSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DataSource({})", self.filename.as_deref().unwrap_or("inline"))
    }
}

impl ConfigSource {
    /// Returns the source that is the proxy's own xDS stream.
    pub(crate) fn aggregated() -> Self {
        let resource_api_version = ApiVersion::V3.into();
        Self { ads: Some(Empty {}), resource_api_version, api_config_source: None }
    }
}

impl Address {
    pub(crate) fn tcp(address: &str, port: u16) -> Self {
        let socket = SocketAddress { address: address.into(), port_value: Some(port.into()) };
        Self { socket_address: Some(socket), pipe: None }
    }

    pub(crate) fn unix(path: &str, mode: u32) -> Self {
        Self { socket_address: None, pipe: Some(Pipe { path: path.into(), mode }) }
    }
}

impl Filter {
    pub(crate) fn inline(name: &str, config: Any) -> Self {
        Self { name: name.into(), typed_config: Some(config), config_discovery: None }
    }
}

/// Converts a duration, saturating at 68 years, because Envoy rejects much longer ones.
pub(crate) fn duration(duration: Duration) -> prost_types::Duration {
    let seconds = i32::try_from(duration.as_secs()).unwrap_or(i32::MAX).into();
    prost_types::Duration { seconds, nanos: duration.subsec_nanos().cast_signed() }
}

/// Converts a JSON object. The parser has already limited its depth.
pub fn json_struct(object: &Map<String, Value>) -> prost_types::Struct {
    let fields = object.iter().map(|(key, value)| (key.clone(), json_value(value)));
    prost_types::Struct { fields: fields.collect() }
}

fn json_value(value: &Value) -> prost_types::Value {
    let kind = match value {
        Value::Null => Kind::NullValue(0),
        Value::Bool(flag) => Kind::BoolValue(*flag),
        Value::Number(number) => Kind::NumberValue(number.as_f64().unwrap_or_default()),
        Value::String(text) => Kind::StringValue(text.clone()),
        Value::Array(items) => Kind::ListValue(prost_types::ListValue {
            values: items.iter().map(json_value).collect(),
        }),
        Value::Object(object) => Kind::StructValue(json_struct(object)),
    };
    prost_types::Value { kind: Some(kind) }
}
