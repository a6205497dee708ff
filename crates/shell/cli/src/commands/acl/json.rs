//! JSON output that matches Consul's CLI: the fields of the Go client's types, in their declared
//! order.

use serde_json::{Map, Value};

/// Serialization policy for a field that is missing from the API response.
#[derive(Clone, Copy)]
pub(super) enum IfAbsent {
    Omitted,
    Null,
}

/// The JSON fields of a struct in Consul's Go client, in output order.
pub(super) type Schema = [(&'static str, IfAbsent)];

use IfAbsent::{Null, Omitted};

pub(super) const TOKEN: &Schema = &[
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
    ("AuthMethodNamespace", Omitted),
];

pub(super) const POLICY: &Schema = &[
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

pub(super) const ROLE: &Schema = &[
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

pub(super) const AUTH_METHOD: &Schema = &[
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
    ("NamespaceRules", Omitted),
    ("Namespace", Omitted),
    ("Partition", Omitted),
];

pub(super) const BINDING_RULE: &Schema = &[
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

/// Reshapes a response as if Consul's Go client had decoded and re-encoded it. If `schema` is
/// empty, the response is returned unchanged.
pub(super) fn to_client_json(value: &Value, schema: &Schema) -> Value {
    match value {
        Value::Array(items) => items.iter().map(|item| to_client_json(item, schema)).collect(),
        Value::Object(object) if !schema.is_empty() => {
            let mut ordered = Map::new();
            for (name, absent) in schema {
                match (object.get(*name), absent) {
                    (Some(found), _) => drop(ordered.insert((*name).to_owned(), found.clone())),
                    (None, Null) => drop(ordered.insert((*name).to_owned(), Value::Null)),
                    (None, Omitted) => {}
                }
            }
            let mut object = Value::Object(ordered);
            add_nested_client_fields(&mut object);
            object
        }
        other => other.clone(),
    }
}

/// Adds the nested fields that Consul's Go client prints: `Name` in template variables, and
/// `Datacenters` in every expanded policy. The lowercase `name` variable from the API is kept,
/// because existing scripts may read it.
fn add_nested_client_fields(object: &mut Value) {
    for field in ["TemplateVariables", "BindVars"] {
        if let Some(Value::Object(variables)) = object.get_mut(field) {
            let name = variables.get("name").cloned().unwrap_or_else(|| "".into());
            variables.entry("Name").or_insert(name);
        }
    }
    if let Some(Value::Array(policies)) = object.get_mut("ExpandedPolicies") {
        for policy in policies.iter_mut().filter_map(Value::as_object_mut) {
            policy.entry("Datacenters").or_insert(Value::Null);
        }
    }
    for field in ["TemplatedPolicies", "ExpandedRoles"] {
        if let Some(Value::Array(items)) = object.get_mut(field) {
            items.iter_mut().for_each(add_nested_client_fields);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{BINDING_RULE, TOKEN, to_client_json};

    #[test]
    fn nested_objects_include_go_client_fields() {
        let templated = json!([{"TemplateVariables": {"name": "web"}}]);
        let token = json!({
            "TemplatedPolicies": templated, "ExpandedRoles": [{"TemplatedPolicies": templated}],
            "ExpandedPolicies": [{"Name": "p"}],
        });
        let token = to_client_json(&token, TOKEN);
        let both = json!({"name": "web", "Name": "web"});
        for holder in [&token, &token["ExpandedRoles"][0]] {
            assert_eq!(holder["TemplatedPolicies"][0]["TemplateVariables"], both);
        }
        assert_eq!(token["ExpandedPolicies"], json!([{"Name": "p", "Datacenters": null}]));
        assert_eq!(
            to_client_json(&json!({"BindVars": {"name": "web"}}), BINDING_RULE)["BindVars"],
            both
        );
    }
}
