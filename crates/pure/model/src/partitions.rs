//! Partitions and namespaces as things that are created, read and deleted.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    Timestamp,
    acl::Link,
    label, shape, shown,
    tenancy::{DEFAULT, Str, default_name},
};

/// A part of the cluster with nodes, services, keys, settings and peerings of its own. The fields
/// are those of the official client's type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Partition {
    /// A DNS label in lower case.
    pub name: Str,
    /// For people.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub description: Str,
    /// Kept for clients that set it; partitions have no gossip of their own.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub disable_gossip: bool,
    /// Since when it is being deleted: nothing more is accepted into it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<Timestamp>,
    /// Index of its creation.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub create_index: u64,
    /// Index of its last change.
    #[serde(default)]
    pub modify_index: u64,
}

/// A part of a partition in which names of services, keys and entries are its own. The fields are
/// those of the official client's type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Namespace {
    /// A DNS label in lower case.
    pub name: Str,
    /// For people.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub description: Str,
    /// Free pairs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    /// The policies and roles that all tokens in it have besides their own.
    #[serde(rename = "ACLs", default, skip_serializing_if = "Map::is_empty")]
    pub acls: Map<String, Value>,
    /// Since when it is being deleted: nothing more is accepted into it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_at: Option<Timestamp>,
    /// The partition that it is a part of.
    #[serde(default = "default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Index of its creation.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub create_index: u64,
    /// Index of its last change.
    #[serde(default)]
    pub modify_index: u64,
}

/// A name that no partition and no namespace can have.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid {noun} name \"{}\": use 1 to 63 lower-case letters, digits and '-', beginning and ending with a letter or digit",
    shown(.name)
)]
pub struct InvalidTenancyName {
    /// `partition` or `namespace`.
    pub noun: &'static str,
    /// What was given.
    pub name: String,
}

fn check(noun: &'static str, name: &str) -> Result<(), InvalidTenancyName> {
    if label::is_label(name) {
        return Ok(());
    }
    Err(InvalidTenancyName { noun, name: name.to_owned() })
}

impl Partition {
    /// The partition that every cluster has and nobody can delete.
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

    /// Checks the name.
    ///
    /// # Errors
    /// Unless it is a lower-case DNS label.
    pub fn validate(&self) -> Result<(), InvalidTenancyName> {
        check("partition", &self.name)
    }

    /// Whether this is [`Self::builtin`]'s name.
    pub fn is_builtin(name: &str) -> bool {
        name == DEFAULT
    }
}

impl Namespace {
    /// The namespace that every partition has and nobody can delete.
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

    /// What all tokens in it link to: `PolicyDefaults` or `RoleDefaults`.
    pub fn acl_defaults(&self, field: &str) -> Vec<Link> {
        let named = self.acls.iter().filter(|(name, _)| name.eq_ignore_ascii_case(field));
        let links = named.filter_map(|(_, links)| links.as_array()).flatten();
        let links = links.filter_map(|link| Link::deserialize(link).ok());
        // An empty link would lead to whatever has no name.
        links.filter(|link| !link.id.is_empty() || !link.name.is_empty()).collect()
    }

    /// Why part of `ACLs` would be ignored, so that a default which denies would deny nothing.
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
                shown(key)
            ))
        })
    }

    /// Checks the name.
    ///
    /// # Errors
    /// Unless it is a lower-case DNS label.
    pub fn validate(&self) -> Result<(), InvalidTenancyName> {
        check("namespace", &self.name)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn printed_as_the_official_client_reads_them() {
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
    fn names_are_labels() {
        let named = |name: &str| Partition { name: name.into(), ..Partition::builtin() };
        assert!(named("team-1").validate().is_ok());
        for bad in ["", "*", "Team", "a.b", "a/b", "-a"] {
            assert!(named(bad).validate().is_err(), "{bad}");
        }
    }
}
