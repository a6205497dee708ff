//! Admin partition and namespace objects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    Str, Timestamp,
    acl::Link,
    label, sanitize_name, shape,
    tenancy::{DEFAULT, default_name},
};

/// Rules of the policy that `consul partition bootstrap` creates in a partition.
pub const PARTITION_MANAGEMENT_RULES: &str = r#"acl = "write"
mesh = "write"
operator = "write"
peering = "write"
agent_prefix "" { policy = "write" }
query_prefix "" { policy = "write" }
namespace "default" {
  node_prefix "" { policy = "write" }
}
namespace_prefix "" {
  acl = "write"
  key_prefix "" { policy = "write" }
  node_prefix "" { policy = "read" }
  service_prefix "" {
    policy = "write"
    intentions = "write"
  }
  session_prefix "" { policy = "write" }
}
"#;

/// An admin partition, with its own nodes, services, keys, config entries and peerings. The fields
/// match Consul's Go client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Partition {
    /// Name of the partition. Must be a lowercase DNS label.
    pub name: Str,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub description: Str,
    /// Stored for compatibility with Consul clients. It has no effect, because partitions have no
    /// separate gossip pools.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub disable_gossip: bool,
    /// Time at which deletion began. A partition that is being deleted accepts no further writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<Timestamp>,
    /// Raft index at creation.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

/// A namespace, which scopes service, key and entry names within a partition. The fields match
/// Consul's Go client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Namespace {
    /// Name of the namespace. Must be a lowercase DNS label.
    pub name: Str,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub description: Str,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    /// Default policies and roles, added to every token in the namespace.
    #[serde(rename = "ACLs", default, skip_serializing_if = "Map::is_empty")]
    pub acls: Map<String, Value>,
    /// Time at which deletion began. A namespace that is being deleted accepts no further writes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<Timestamp>,
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Raft index at creation.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

/// An invalid partition or namespace name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid {kind} name \"{}\": use 1 to 63 lower-case letters, digits and '-', beginning and ending with a letter or digit",
    sanitize_name(.name)
)]
pub struct InvalidTenancyName {
    /// Kind of the invalid name: `partition` or `namespace`.
    pub kind: &'static str,
    pub name: String,
}

fn validate_tenancy_name(kind: &'static str, name: &str) -> Result<(), InvalidTenancyName> {
    if label::is_dns_label(name) {
        return Ok(());
    }
    Err(InvalidTenancyName { kind, name: name.to_owned() })
}

impl Partition {
    /// Returns the default partition, which always exists and cannot be deleted.
    pub fn builtin() -> Self {
        Self {
            name: default_name(),
            description: "Builtin Default Partition".into(),
            disable_gossip: false,
            deleted_at: None,
            create_index: 1,
            modify_index: 1,
        }
    }

    /// Checks that the name is a lowercase DNS label.
    pub fn validate(&self) -> Result<(), InvalidTenancyName> {
        validate_tenancy_name("partition", &self.name)
    }

    /// Returns `true` if `name` is the name of the default partition.
    pub fn is_builtin(name: &str) -> bool {
        name == DEFAULT
    }
}

impl Namespace {
    /// Returns the default namespace of `partition`, which always exists and cannot be deleted.
    pub fn builtin(partition: &str) -> Self {
        Self {
            name: default_name(),
            description: "Builtin Default Namespace".into(),
            meta: BTreeMap::new(),
            acls: Map::new(),
            deleted_at: None,
            partition: partition.into(),
            create_index: 1,
            modify_index: 1,
        }
    }

    /// Returns the default policies or roles of the namespace. `field` must be `PolicyDefaults` or
    /// `RoleDefaults`.
    pub fn acl_defaults(&self, field: &str) -> Vec<Link> {
        let named = self.acls.iter().filter(|(name, _)| name.eq_ignore_ascii_case(field));
        let links = named.filter_map(|(_, links)| links.as_array()).flatten();
        let links = links.filter_map(|link| Link::deserialize(link).ok());
        // Drop references that have neither an ID nor a name, because they would match any object
        // whose name is empty.
        links.filter(|link| !link.id.is_empty() || !link.name.is_empty()).collect()
    }

    /// Returns an error message if `ACLs` has an unknown key or a malformed reference. Ignoring
    /// such input could silently drop a policy that denies access.
    pub fn acl_problem(&self) -> Option<String> {
        let is_link = |link: &Value| {
            Link::deserialize(link).is_ok_and(|link| !link.id.is_empty() || !link.name.is_empty())
        };
        self.acls.iter().find_map(|(key, links)| {
            let fields = ["PolicyDefaults", "RoleDefaults"];
            let is_known = fields.iter().any(|field| key.eq_ignore_ascii_case(field));
            let is_valid = match links {
                Value::Array(links) => links.iter().all(|link| is_known && is_link(link)),
                other => other.is_null(),
            };
            (!is_valid).then(|| format!(
                "Invalid ACLs.{}: expected PolicyDefaults or RoleDefaults, as a list of objects with a Name or an ID",
                sanitize_name(key)
            ))
        })
    }

    /// Checks that the name is a lowercase DNS label.
    pub fn validate(&self) -> Result<(), InvalidTenancyName> {
        validate_tenancy_name("namespace", &self.name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_matches_consul_client() {
        let partition = serde_json::to_value(Partition::builtin()).unwrap();
        let expected = json!({"Name": "default", "Description": "Builtin Default Partition",
                              "CreateIndex": 1, "ModifyIndex": 1});
        assert_eq!(partition, expected);
        let namespace = serde_json::to_value(Namespace::builtin("team")).unwrap();
        let expected = json!({"Name": "default", "Description": "Builtin Default Namespace",
                              "Partition": "team", "CreateIndex": 1, "ModifyIndex": 1});
        assert_eq!(namespace, expected);
    }

    #[test]
    fn names_must_be_dns_labels() {
        let named = |name: &str| Partition { name: name.into(), ..Partition::builtin() };
        assert!(named("team-1").validate().is_ok());
        for bad in ["", "*", "Team", "a.b", "a/b", "-a"] {
            assert!(named(bad).validate().is_err(), "{bad}");
        }
    }
}
