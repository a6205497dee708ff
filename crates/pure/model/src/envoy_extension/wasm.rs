//! The arguments of `builtin/wasm`.

use serde_json::{Value, json};
use syntax::decoder::Fields;

use super::{
    action::{Action, Change, EnvoyConfig, Filter, Position, Server, ServerAddress},
    arguments::{
        Parsed, http_uri, invalid, read_choice, read_duration, read_required, read_retry_policy,
        read_service, read_traffic,
    },
};

/// A part of the Wasm filter's JSON, and the server from which Envoy downloads a remote module.
type Part = (Value, Option<Server>);

/// Parses the arguments. Unless the extension `is_required`, calls bypass a plugin that has failed.
pub(super) fn read(fields: &mut Fields<'_, '_>, is_required: bool) -> Parsed<Action> {
    let is_http = read_choice(fields, "Protocol", &["tcp", "http"], None)? == "http";
    let traffic = read_traffic(fields, "ListenerType", None)?;
    let (mut plugin, server) = read_required(fields, "PluginConfig", read_plugin)?;
    plugin["fail_open"] = json!(!is_required);
    let config = |layer| EnvoyConfig::filter(layer, "wasm", "Wasm", json!({"config": plugin}));
    let filter = Filter {
        http: is_http.then(|| config("http")),
        network: (!is_http).then(|| config("network")),
        position: Position::Last,
    };
    Ok(Action::new(traffic, Change::Filter(Box::new(filter)), server))
}

fn read_plugin(fields: &mut Fields<'_, '_>) -> Parsed<Part> {
    let (machine, server) = read_required(fields, "VmConfig", read_machine)?;
    let restriction = fields.nested("CapabilityRestrictionConfiguration", |restriction| {
        let names = restriction.object("AllowedCapabilities").into_iter();
        let allowed: Value = names.map(|(name, _)| (name, json!({}))).collect();
        json!({"allowed_capabilities": allowed})
    });
    let plugin = json!({
        "name": fields.text("Name"),
        "root_id": fields.text("RootID"),
        "vm_config": machine,
        "configuration": read_configuration(fields),
        "capability_restriction_config": restriction,
    });
    Ok((plugin, server))
}

fn read_configuration(fields: &mut Fields<'_, '_>) -> Option<Value> {
    let text = Some(fields.text("Configuration")).filter(|text| !text.is_empty())?;
    Some(json!({"@type": "type.googleapis.com/google.protobuf.StringValue", "value": text}))
}

fn read_machine(fields: &mut Fields<'_, '_>) -> Parsed<Part> {
    let runtime = read_choice(fields, "Runtime", &["v8", "wamr", "wavm", "wasmtime"], Some("v8"))?;
    let (code, server) = read_required(fields, "Code", read_code)?;
    let environment = fields.nested("EnvironmentVariables", |it| {
        json!({"host_env_keys": it.strings("HostEnvKeys"), "key_values": it.string_map("KeyValues")})
    });
    let machine = json!({
        "vm_id": fields.text("VmID"),
        "runtime": format!("envoy.wasm.runtime.{runtime}"),
        "code": code,
        "configuration": read_configuration(fields),
        "environment_variables": environment,
    });
    Ok((machine, server))
}

fn read_code(fields: &mut Fields<'_, '_>) -> Parsed<Part> {
    let file = fields.nested("Local", |local| local.text("Filename")).filter(|it| !it.is_empty());
    let local = file.map(|file| (json!({"local": {"filename": file}}), None));
    let remote = if fields.is_empty_collection("Remote") {
        fields.ignore(&["Remote"]);
        None
    } else {
        fields.nested("Remote", read_remote).transpose()?
    };
    local.xor(remote).ok_or_else(|| invalid(fields, "Local", "or Remote must be set, but not both"))
}

fn read_remote(fields: &mut Fields<'_, '_>) -> Parsed<Part> {
    let (uri, address) = read_required(fields, "HttpURI", |source| {
        let uri = source.text("URI");
        let service = source.nested("Service", read_service).flatten().filter(|_| !uri.is_empty());
        let (tenancy, name) =
            service.ok_or_else(|| invalid(source, "Service", "and URI are required"))?;
        let timeout = read_duration(source, "Timeout")?;
        Ok((http_uri(&uri, timeout), ServerAddress::Service(tenancy, name)))
    })?;
    // Lowercase the digest, because Envoy compares it as text with the lowercase one it computes.
    let digest = fields.text("SHA256").to_ascii_lowercase();
    if digest.len() != 64 || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err(invalid(fields, "SHA256", "must have 64 hexadecimal digits"));
    }
    let retries = fields.nested("RetryPolicy", read_retry_policy).transpose()?;
    let code = json!({"remote": {"http_uri": uri, "sha256": digest, "retry_policy": retries}});
    Ok((code, Some(Server { address, is_grpc: false })))
}
