//! JSON as the official commands print it: with the fields of the official client's types, in their
//! order.

use serde_json::{Map, Value};

/// What a field is printed as when it is absent.
#[derive(Clone, Copy)]
pub(super) enum Absent {
    /// Not at all.
    Omitted,
    /// `null`
    Null,
}

/// The fields of a type, in their order.
pub(super) type Kind = [(&'static str, Absent)];

use Absent::{Null, Omitted};

pub(super) const TOKEN: &Kind = &[
    ("ExpandedPolicies", Omitted),
    ("ExpandedRoles", Omitted),
    ("NamespaceDefaultPolicyIDs", Omitted),
    ("NamespaceDefaultRoleIDs", Omitted),
    ("AgentACLDefaultPolicy", Omitted),
    ("AgentACLDownPolicy", Omitted),
    ("ResolvedByAgent", Omitted),
    ("CreateIndex", Null),
    ("ModifyIndex", Null),
    ("AccessorID", Null),
    ("SecretID", Null),
    ("Name", Omitted),
    ("Description", Null),
    ("Policies", Omitted),
    ("Roles", Omitted),
    ("ServiceIdentities", Omitted),
    ("NodeIdentities", Omitted),
    ("TemplatedPolicies", Omitted),
    ("Local", Null),
    ("AuthMethod", Omitted),
    ("ExpirationTime", Omitted),
    ("CreateTime", Null),
    ("Hash", Omitted),
    ("Namespace", Omitted),
    ("Partition", Omitted),
];

pub(super) const POLICY: &Kind = &[
    ("ID", Null),
    ("Name", Null),
    ("Description", Null),
    ("Rules", Omitted),
    ("Datacenters", Null),
    ("Hash", Null),
    ("CreateIndex", Null),
    ("ModifyIndex", Null),
    ("Namespace", Omitted),
    ("Partition", Omitted),
];

pub(super) const ROLE: &Kind = &[
    ("ID", Null),
    ("Name", Null),
    ("Description", Null),
    ("Policies", Omitted),
    ("ServiceIdentities", Omitted),
    ("NodeIdentities", Omitted),
    ("TemplatedPolicies", Omitted),
    ("Hash", Null),
    ("CreateIndex", Null),
    ("ModifyIndex", Null),
    ("Namespace", Omitted),
    ("Partition", Omitted),
];

pub(super) const AUTH_METHOD: &Kind = &[
    ("MaxTokenTTL", Omitted),
    ("Name", Null),
    ("Type", Null),
    ("DisplayName", Omitted),
    ("Description", Omitted),
    ("TokenLocality", Omitted),
    ("TokenNameFormat", Omitted),
    ("Config", Omitted),
    ("CreateIndex", Null),
    ("ModifyIndex", Null),
    ("Namespace", Omitted),
    ("Partition", Omitted),
];

pub(super) const BINDING_RULE: &Kind = &[
    ("ID", Null),
    ("Description", Null),
    ("AuthMethod", Null),
    ("Selector", Null),
    ("BindType", Null),
    ("BindName", Null),
    ("BindVars", Omitted),
    ("CreateIndex", Null),
    ("ModifyIndex", Null),
    ("Namespace", Omitted),
    ("Partition", Omitted),
];

/// An answer as the official client reads it and prints it again. An empty kind leaves it as it is.
pub(super) fn as_api(value: &Value, kind: &Kind) -> Value {
    match value {
        Value::Array(items) => items.iter().map(|item| as_api(item, kind)).collect(),
        Value::Object(object) if !kind.is_empty() => {
            let mut ordered = Map::new();
            for (name, absent) in kind {
                match (object.get(*name), absent) {
                    (Some(found), _) => drop(ordered.insert((*name).to_owned(), found.clone())),
                    (None, Null) => drop(ordered.insert((*name).to_owned(), Value::Null)),
                    (None, Omitted) => {}
                }
            }
            Value::Object(ordered)
        }
        other => other.clone(),
    }
}
