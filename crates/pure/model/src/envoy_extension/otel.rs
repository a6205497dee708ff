//! The arguments of `builtin/otel-access-logging`.

use serde_json::{Value, json};
use syntax::decoder::Fields;

use super::{
    action::{Action, Change, EnvoyConfig, Traffic},
    arguments::{
        Parsed, duration_json, read_duration, read_grpc_service, read_required, read_retry_policy,
        read_text_or, read_traffic,
    },
};

pub(super) fn read(fields: &mut Fields<'_, '_>) -> Parsed<Action> {
    let traffic = read_traffic(fields, "ListenerType", Some("inbound"))?;
    read_required(fields, "Config", |config| read_config(config, traffic))
}

fn read_config(fields: &mut Fields<'_, '_>, traffic: Traffic) -> Parsed<Action> {
    let (server, service) = read_required(fields, "GrpcService", read_grpc_service)?;
    let default_name = if traffic == Traffic::Inbound { "inbound" } else { "outbound" };
    let transport = json!({
        "log_name": read_text_or(fields, "LogName", default_name),
        "grpc_service": service,
        "transport_api_version": "V3",
        "buffer_flush_interval": read_duration(fields, "BufferFlushInterval")?.map(duration_json),
        "buffer_size_bytes": fields.number::<u32>("BufferSizeBytes"),
        "filter_state_objects_to_log": fields.strings("FilterStateObjectsToLog"),
        "grpc_stream_retry_policy": fields.nested("RetryPolicy", read_retry_policy).transpose()?,
    });
    let config = json!({
        "common_config": transport,
        "body": fields.take("Body").map(|(_, body)| string_value(body)),
        "attributes": read_attributes(fields, "Attributes", string_value),
        "resource_attributes": read_attributes(fields, "ResourceAttributes", typed_value),
    });
    let config =
        EnvoyConfig::new("access_loggers.open_telemetry", "OpenTelemetryAccessLogConfig", config);
    Ok(Action::new(traffic, Change::AccessLog(config), Some(server)))
}

fn read_attributes(
    fields: &mut Fields<'_, '_>,
    key: &'static str,
    convert: fn(&Value) -> Value,
) -> Value {
    let attributes = fields.object(key).into_iter();
    let values = attributes.map(|(key, value)| json!({"key": key, "value": convert(&value)}));
    json!({"values": values.collect::<Value>()})
}

/// Converts a value to a format string. Envoy rejects numbers and booleans in a log record.
fn string_value(value: &Value) -> Value {
    json!({"string_value": value.as_str().map_or_else(|| value.to_string(), str::to_owned)})
}

fn typed_value(value: &Value) -> Value {
    match value {
        Value::Bool(_) => json!({"bool_value": value}),
        Value::Number(_) => json!({"double_value": value}),
        _ => string_value(value),
    }
}
