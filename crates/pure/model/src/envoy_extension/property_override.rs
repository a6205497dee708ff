//! The arguments of `builtin/property-override`.

use serde_json::Value;
use syntax::decoder::Fields;

use super::{
    action::{Action, Change, ExtensionError, FieldEdit, FieldValue, PatchedResource, Traffic},
    arguments::{Parsed, invalid, read_choice, read_required, read_service, read_traffic},
    envoy_fields::{self, Kind},
};

const RESOURCE_TYPES: [&str; 4] = ["cluster", "cluster-load-assignment", "listener", "route"];
/// Protobuf field number of `value`, the only field of a wrapper message such as `UInt32Value`.
const WRAPPED_FIELD: u32 = 1;

pub(super) fn read(fields: &mut Fields<'_, '_>) -> Parsed<Vec<Action>> {
    // Ignore `Debug`. In Consul it makes errors list more fields; here they always list all.
    fields.ignore(&["Debug"]);
    let patches = fields.objects("Patches", read_patch);
    if patches.is_empty() {
        return Err(invalid(fields, "Patches", "is required"));
    }
    patches.into_iter().collect()
}

fn read_patch(fields: &mut Fields<'_, '_>) -> Parsed<Action> {
    let (resource, traffic, upstreams) = read_required(fields, "ResourceFilter", |filter| {
        let resource = read_choice(filter, "ResourceType", &RESOURCE_TYPES, None)?;
        let traffic = read_traffic(filter, "TrafficDirection", None)?;
        match filter.objects("Services", read_service).into_iter().collect::<Option<Vec<_>>>() {
            None => Err(invalid(filter, "Services", "must each have a Name")),
            Some(all) if all.is_empty() || traffic == Traffic::Outbound => {
                Ok((resource, traffic, all))
            }
            Some(_) => Err(invalid(filter, "Services", "requires the TrafficDirection outbound")),
        }
    })?;
    let (resource, kind) = match resource {
        "cluster" => (PatchedResource::Cluster, envoy_fields::CLUSTER),
        "listener" => (PatchedResource::Listener, envoy_fields::LISTENER),
        "route" => (PatchedResource::Route, envoy_fields::ROUTE),
        _ => (PatchedResource::Endpoints, envoy_fields::ENDPOINTS),
    };
    let is_addition = read_choice(fields, "Op", &["add", "remove"], None)? == "add";
    let value = fields.take("Value");
    if value.is_some() != is_addition {
        return Err(invalid(fields, "Value", "must be set for add, and not for remove"));
    }
    let mut field = Field { path: Vec::new(), kind };
    for name in fields.text("Path").trim_start_matches('/').split('/') {
        if name.is_empty() {
            return Err(invalid(fields, "Path", "must name a field, such as /respect_dns_ttl"));
        }
        field = field.child(name)?;
    }
    let mut edits = Vec::new();
    match value {
        Some((key, value)) => field.set(&key, value, &mut edits)?,
        None => edits.push(FieldEdit { path: field.path, value: FieldValue::Absent }),
    }
    Ok(Action { traffic, upstreams, server: None, change: Change::Patch { resource, edits } })
}

struct Field {
    path: Vec<u32>,
    kind: Kind,
}

impl Field {
    fn child(&self, name: &str) -> Parsed<Self> {
        let members = match self.kind {
            Kind::Message(members) => members.to_vec(),
            Kind::Wrapper(max) => vec![("value", WRAPPED_FIELD, Kind::Number(max))],
            _ => Vec::new(),
        };
        let Some(&(_, number, kind)) = members.iter().find(|member| member.0 == name) else {
            let names: Vec<&str> = members.iter().map(|member| member.0).collect();
            return Err(ExtensionError::Unsupported(format!(
                "the field \"{:.64}\" cannot be patched (supported there: {})",
                name.escape_debug().to_string(),
                names.join(", ")
            )));
        };
        Ok(Self { path: self.path.iter().copied().chain([number]).collect(), kind })
    }

    /// Adds the edits that replace the field by `value`, which the user wrote at `key`.
    fn set(self, key: &str, value: &Value, edits: &mut Vec<FieldEdit>) -> Parsed<()> {
        // Accept a single value as a list, and a list of one element as that value, because HCL
        // does not distinguish them.
        let items = value.as_array().map_or_else(|| std::slice::from_ref(value), Vec::as_slice);
        let value = if let [only] = items { only } else { value };
        let (converted, expected) = match (self.kind, value) {
            (Kind::Message(_) | Kind::Wrapper(_), Value::Object(members)) => {
                edits.push(FieldEdit { path: self.path.clone(), value: FieldValue::EmptyMessage });
                return members.iter().try_for_each(|(name, value)| {
                    self.child(name)?.set(&format!("{key}.{name}"), value, edits)
                });
            }
            (Kind::Wrapper(_), _) => return self.child("value")?.set(key, value, edits),
            (Kind::Message(_), _) => (None, "an object".to_owned()),
            (Kind::Number(max), _) => {
                (whole_number(value, max.into()), format!("a whole number from 0 to {max}"))
            }
            (Kind::Percentage, _) => {
                let number = value.as_f64().filter(|number| (0.0..=100.0).contains(number));
                let bits = number.map(f64::to_bits);
                (bits.map(FieldValue::Double), "a number from 0 to 100".to_owned())
            }
            (Kind::Flag, _) => (
                value.as_bool().map(|flag| FieldValue::Varint(flag.into())),
                "a boolean".to_owned(),
            ),
            (Kind::Enumeration(members), _) => {
                let found = members.iter().find(|(name, number)| {
                    value.as_str() == Some(*name) || value.as_f64() == Some(*number as f64)
                });
                let names: Vec<&str> = members.iter().map(|member| member.0).collect();
                (found.map(|member| FieldValue::Varint(member.1)), names.join(" or "))
            }
            (Kind::Text, _) => (strings(std::slice::from_ref(value)), "a string".to_owned()),
            (Kind::TextList, _) => (strings(items), "a list of strings".to_owned()),
        };
        let mismatch = || ExtensionError::Invalid(format!("{key} must be {expected}"));
        edits.push(FieldEdit { path: self.path, value: converted.ok_or_else(mismatch)? });
        Ok(())
    }
}

/// Converts a whole number of at most `max`. Also accepts `5.0`, because Consul's snapshots store
/// every number as a float.
fn whole_number(value: &Value, max: u64) -> Option<FieldValue> {
    let number = value.as_f64()?.to_string().parse::<u64>().ok()?;
    (number <= max).then_some(FieldValue::Varint(number))
}

fn strings(items: &[Value]) -> Option<FieldValue> {
    let strings = items.iter().map(|item| item.as_str().map(str::to_owned));
    strings.collect::<Option<_>>().map(FieldValue::Strings)
}
