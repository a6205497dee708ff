//! Decodes Consul's structures, from a snapshot or an RPC request, into rows. Nothing is validated
//! here, and errors never quote a value.

use model::{
    AutopilotConfig, HealthCheck, KvEntry, Node, NodeService, PreparedQuery, Secret, Session,
    Tenancy, Timestamp,
    acl::{AuthMethod, BindingRule, Link, Policy, Role, Token},
};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;
use syntax::duration::GoDuration;

use super::value::Value;

/// Duration fields of a check's definition.
pub const CHECK_DURATIONS: [&str; 4] =
    ["Interval", "Timeout", "TTL", "DeregisterCriticalServiceAfter"];
/// Duration fields of the autopilot configuration.
pub const AUTOPILOT_DURATIONS: [&str; 2] = ["LastContactThreshold", "ServerStabilizationTime"];
/// Fields with user-defined keys and values: metadata, opaque config and HTTP headers. Empty
/// strings are significant in them.
pub const USER_MAP_FIELDS: [&str; 6] = ["Meta", "LegacyMeta", "Config", "Arguments", "Add", "Set"];

/// Decodes any type whose JSON has the fields of `record`.
pub fn row<T: DeserializeOwned>(record: &Value<'_>) -> Result<T, String> {
    decode_row(to_json(record))
}

/// Decodes a node, or the node of a registration request.
pub fn node(record: &Value<'_>) -> Result<Node, String> {
    let mut fields = object_fields(record)?;
    if let Some(meta) = fields.get_mut("NodeMeta").map(Json::take) {
        fields["Meta"] = meta;
    }
    decode_row(fields)
}

pub fn service(record: &Value<'_>) -> Result<NodeService, String> {
    Ok(fitted_service(record)?.0)
}

/// Decodes a service, and returns with it the changes that [`fit_numbers`] made.
pub(crate) fn fitted_service(record: &Value<'_>) -> Result<(NodeService, Vec<String>), String> {
    let mut fields = object_fields(record)?;
    let changes = fit_numbers(&mut fields);
    Ok((decode_row(fields)?, changes))
}

/// Replaces the ports and weights of a service or check that exceed 16 bits, and describes each
/// change. Consul accepts any integer there. A port becomes 0, which means none, and a weight
/// becomes the nearest valid one.
pub fn fit_numbers(value: &mut Json) -> Vec<String> {
    let mut changes = Vec::new();
    match value {
        Json::Array(items) => changes.extend(items.iter_mut().flat_map(fit_numbers)),
        Json::Object(fields) => {
            for (name, inner) in fields {
                let is_weight = matches!(name.as_str(), "Passing" | "Warning");
                match inner.as_i64() {
                    Some(number) if u16::try_from(number).is_ok() => {}
                    Some(number) if is_weight || name.ends_with("Port") => {
                        let fitted = if is_weight && number > 0 { u16::MAX } else { 0 };
                        changes.push(format!("{name} {number} becomes {fitted}"));
                        *inner = fitted.into();
                    }
                    _ if USER_MAP_FIELDS.contains(&name.as_str()) => {}
                    _ => changes.extend(fit_numbers(inner)),
                }
            }
        }
        _ => {}
    }
    changes
}

pub fn check(record: &Value<'_>) -> Result<HealthCheck, String> {
    decode_row(check_json(record)?)
}

pub fn session(record: &Value<'_>) -> Result<Session, String> {
    let mut fields = object_fields(record)?;
    // Consul stores a negative lock delay, and treats it as none.
    if fields["LockDelay"].as_i64().is_some_and(i64::is_negative) {
        fields["LockDelay"] = 0.into();
    }
    decode_row(fields)
}

pub fn prepared_query(record: &Value<'_>) -> Result<PreparedQuery, String> {
    decode_row(object_fields(record)?)
}

pub fn policy(record: &Value<'_>) -> Result<Policy, String> {
    decode_row(acl_json(record)?)
}

pub fn role(record: &Value<'_>) -> Result<Role, String> {
    decode_row(acl_json(record)?)
}

pub fn auth_method(record: &Value<'_>) -> Result<AuthMethod, String> {
    let mut fields = acl_json(record)?;
    // Without its rules, the method would grant every login its bindings in the default namespace.
    if !record.field("NamespaceRules").items().is_empty() {
        return Err("it has NamespaceRules; create the namespaces, then the method".into());
    }
    // An empty list can be nil.
    if let Some(fields) = fields.as_object_mut() {
        fields.remove("NamespaceRules");
    }
    decode_row(fields)
}

pub fn binding_rule(record: &Value<'_>) -> Result<BindingRule, String> {
    decode_row(acl_json(record)?)
}

/// Decodes a token of the default namespace.
pub fn token(record: &Value<'_>) -> Result<Token, String> {
    let mut fields = acl_json(record)?;
    let secret = Secret::new(record.text("SecretID").to_owned());
    Ok(Token {
        name: record.text("Name").into(),
        description: record.text("Description").into(),
        roles: decode_row::<Option<Vec<Link>>>(fields["Roles"].take())?.unwrap_or_default(),
        local: record.flag("Local"),
        auth_method: record.text("AuthMethod").into(),
        expiration_time: decode_row(fields["ExpirationTime"].take())?,
        create_time: decode_row::<Option<Timestamp>>(fields["CreateTime"].take())?
            .unwrap_or_default(),
        grants: decode_row(fields)?,
        ..Token::new(&Tenancy::default(), record.text("AccessorID").into(), secret)
    })
}

pub fn kv_entry(record: &Value<'_>) -> Result<KvEntry, String> {
    let Value::Map(fields) = record else { return Err("it is not a map".into()) };
    // A KV value can hold arbitrary bytes, so copy it directly instead of decoding it from JSON.
    let others = fields.iter().filter(|(name, _)| *name != b"Value").cloned().collect();
    let value = record.field("Value").bytes().unwrap_or_default().to_vec();
    Ok(KvEntry { value, ..row(&Value::Map(others))? })
}

pub fn autopilot(record: &Value<'_>) -> Result<AutopilotConfig, String> {
    let mut fields = object_fields(record)?;
    durations_to_text(&mut fields, &AUTOPILOT_DURATIONS);
    decode_row(fields)
}

/// Unpacks a config entry request into its kind, the request and the entry. The record is a byte
/// string that holds the first two. The request's `Entry` is either the entry or a byte string
/// that encodes it.
pub fn config_request<'b>(record: &Value<'b>) -> Result<(&'b str, Value<'b>, Value<'b>), String> {
    let unreadable = |_| "it is corrupt".to_owned();
    let mut bytes = record.bytes().ok_or("it is corrupt")?;
    let kind = Value::read(&mut bytes).map_err(unreadable)?;
    let kind = kind.bytes().and_then(|kind| std::str::from_utf8(kind).ok()).unwrap_or_default();
    let request = Value::read(&mut bytes).map_err(unreadable)?;
    let entry = match request.get("Entry") {
        Some(&Value::Bytes(mut packed)) => Value::read(&mut packed).map_err(unreadable)?,
        Some(entry) => entry.clone(),
        None => return Err("it is corrupt".into()),
    };
    Ok((kind, request, entry))
}

/// Returns a config entry as the JSON that `ConfigEntry::decode` reads.
pub fn config_entry_json(kind: &str, entry: &Value<'_>) -> Result<Json, String> {
    let mut fields = object_fields(entry)?;
    drop_empty_strings(&mut fields);
    fields["Kind"] = kind.into();
    if kind == "proxy-defaults"
        && let Some(fields) = fields.as_object_mut()
    {
        // Consul's top-level `Protocol` field only duplicates the protocol in `Config`.
        fields.remove("Protocol");
    }
    Ok(fields)
}

/// Returns a health check as the JSON of the HTTP API.
pub fn check_json(record: &Value<'_>) -> Result<Json, String> {
    let mut fields = object_fields(record)?;
    fit_numbers(&mut fields);
    if let Some(definition) = fields.get_mut("Definition") {
        *definition = convert_check_definition(definition);
    }
    Ok(fields)
}

/// Returns the record's fields as JSON, with template variables in their API form. `Hash` is
/// removed because it is recomputed on write.
pub fn acl_json(record: &Value<'_>) -> Result<Json, String> {
    let mut fields = object_fields(record)?;
    if let Some(fields) = fields.as_object_mut() {
        fields.remove("Hash");
    }
    durations_to_text(&mut fields, &["MaxTokenTTL"]);
    normalize_variables(fields.get_mut("BindVars"));
    if let Some(Json::Array(templates)) = fields.get_mut("TemplatedPolicies") {
        for template in templates {
            normalize_variables(template.get_mut("TemplateVariables"));
        }
    }
    Ok(fields)
}

/// Renames the template variable `Name`, as stored in archives, to the API's `name`.
fn normalize_variables(variables: Option<&mut Json>) {
    if let Some(Json::Object(variables)) = variables
        && let Some(name) = variables.remove("Name")
    {
        variables.insert("name".to_owned(), name);
    }
}

fn durations_to_text(object: &mut Json, names: &[&str]) {
    for name in names {
        if let Some(nanoseconds) = object.get(name).and_then(Json::as_i64) {
            object[name] = GoDuration(nanoseconds).to_string().into();
        }
    }
}

/// Converts a check definition to its API form: unset fields are omitted and durations are strings.
fn convert_check_definition(stored: &Json) -> Json {
    let fields = stored.as_object().into_iter().flatten();
    let non_empty_fields = fields.filter_map(|(name, value)| {
        let converted = match value {
            Json::Number(nanos) if CHECK_DURATIONS.contains(&&**name) => {
                let nanos = nanos.as_i64().filter(|nanos| *nanos != 0)?;
                GoDuration(nanos).to_string().into()
            }
            Json::Null => return None,
            Json::Bool(false) => return None,
            Json::Number(number) if number.as_i64() == Some(0) => return None,
            Json::String(text) if text.is_empty() => return None,
            other => other.clone(),
        };
        Some((name.clone(), converted))
    });
    Json::Object(non_empty_fields.collect())
}

/// Recursively removes fields whose value is an empty string, except inside `USER_MAP_FIELDS`.
/// Consul stores every field, including fields that clients are not allowed to set.
fn drop_empty_strings(value: &mut Json) {
    match value {
        Json::Object(fields) => {
            fields.retain(|_, value| value != "");
            for (name, value) in fields {
                if !USER_MAP_FIELDS.contains(&name.as_str()) {
                    drop_empty_strings(value);
                }
            }
        }
        Json::Array(items) => items.iter_mut().for_each(drop_empty_strings),
        _ => {}
    }
}

/// Deserializes a row from a record with the same fields. Errors never include field values.
pub(crate) fn decode_row<T: DeserializeOwned>(fields_json: Json) -> Result<T, String> {
    serde_json::from_value(fields_json).map_err(|error| {
        let text = error.to_string();
        if text.starts_with("missing field") {
            text
        } else {
            "a field has an invalid value".to_owned()
        }
    })
}

pub(crate) fn to_json(value: &Value<'_>) -> Json {
    value.json().unwrap_or_default()
}

/// Returns the record as a JSON object. Fails if the record is not a map, which is possible because
/// the record is untrusted input.
pub(crate) fn object_fields(value: &Value<'_>) -> Result<Json, String> {
    let object = to_json(value);
    if object.is_object() { Ok(object) } else { Err("it is not a map".into()) }
}
