//! Decodes the `Check` and `Checks` fields of a catalog registration.

use model::{
    HealthCheck,
    agent::{CheckDefinition, CheckKind},
};
use serde_json::{Map, Value};
use syntax::decoder::Fields;

/// Reads one check. An empty partition or namespace defaults to that of the request.
pub fn read(fields: &mut Fields<'_, '_>) -> HealthCheck {
    fields.ignore(&["PeerName", "CreateIndex", "ModifyIndex"]);
    let mut check = HealthCheck::new(fields.text("Node").into(), fields.text("CheckID"));
    check.name = fields.text("Name");
    check.status = fields.text("Status").into();
    check.notes = fields.text("Notes");
    check.output = fields.text("Output");
    check.service_id = fields.text("ServiceID");
    check.service_name = fields.text("ServiceName").into();
    check.service_tags = fields.strings("ServiceTags").into();
    check.kind = fields.text("Type");
    check.interval = fields.text("Interval");
    check.timeout = fields.text("Timeout");
    check.exposed_port = fields.number("ExposedPort");
    check.definition = fields.nested("Definition", read_definition).unwrap_or_default();
    if check.kind.is_empty() && !check.definition.is_empty() {
        let definition = CheckDefinition::from_stored(&Value::Object(check.definition.clone()));
        let kind = definition.ok().and_then(|definition| definition.kind());
        check.kind = kind.map_or("", CheckKind::as_str).into();
    }
    check.partition = fields.text("Partition");
    check.namespace = fields.text("Namespace");
    check
}

/// Reads the definition that an external agent needs to run the check. Keeps only fields that are
/// set, with durations as strings.
fn read_definition(fields: &mut Fields<'_, '_>) -> Map<String, Value> {
    // Consul's clients send this field, but responses never include it.
    fields.ignore(&["OutputMaxSize"]);
    let mut definition = Map::new();
    for name in ["HTTP", "TLSServerName"] {
        copy_string_if_set(&mut definition, fields, name);
    }
    copy_bool_if_set(&mut definition, fields, "TLSSkipVerify");
    let headers = fields.string_list_map("Header");
    if !headers.is_empty() {
        definition.insert("Header".to_owned(), headers.into_iter().collect());
    }
    for name in ["Method", "Body"] {
        copy_string_if_set(&mut definition, fields, name);
    }
    copy_bool_if_set(&mut definition, fields, "DisableRedirects");
    copy_string_if_set(&mut definition, fields, "TCP");
    copy_bool_if_set(&mut definition, fields, "TCPUseTLS");
    for name in ["UDP", "H2PING", "OSService"] {
        copy_string_if_set(&mut definition, fields, name);
    }
    copy_bool_if_set(&mut definition, fields, "H2PingUseTLS");
    for (name, go_client_name) in [
        ("Interval", "IntervalDuration"),
        ("Timeout", "TimeoutDuration"),
        ("DeregisterCriticalServiceAfter", "DeregisterCriticalServiceAfterDuration"),
        ("TTL", "TTLDuration"),
    ] {
        let duration = fields.duration(name);
        let other = fields.duration(go_client_name);
        if let Some(duration) = duration.or(other).filter(|duration| duration.0 != 0) {
            definition.insert(name.to_owned(), Value::from(duration.to_string()));
        }
    }
    let script: Vec<String> =
        fields.strings("ScriptArgs").iter().map(ToString::to_string).collect();
    if !script.is_empty() {
        definition.insert("ScriptArgs".to_owned(), Value::from(script));
    }
    for name in ["DockerContainerID", "Shell", "GRPC", "AliasNode", "AliasService", "SessionName"] {
        copy_string_if_set(&mut definition, fields, name);
    }
    copy_bool_if_set(&mut definition, fields, "GRPCUseTLS");
    definition
}

fn copy_string_if_set(
    definition: &mut Map<String, Value>,
    fields: &mut Fields<'_, '_>,
    name: &'static str,
) {
    let text = fields.text(name);
    if !text.is_empty() {
        definition.insert(name.to_owned(), Value::from(&*text));
    }
}

fn copy_bool_if_set(
    definition: &mut Map<String, Value>,
    fields: &mut Fields<'_, '_>,
    name: &'static str,
) {
    if fields.flag(name) == Some(true) {
        definition.insert(name.to_owned(), Value::Bool(true));
    }
}
