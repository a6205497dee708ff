//! Resolves ACL objects by name or ID prefix.

use serde_json::Value;

use super::fields::text;
use crate::client::{Client, ClientError};

/// Length of a hyphenated UUID, in characters.
const UUID_LEN: usize = 36;

/// A kind of ACL object that is addressed by ID.
#[derive(Clone, Copy)]
pub(super) struct ObjectKind {
    /// Name of the object kind in error messages, such as `policy`.
    pub(super) label: &'static str,
    /// API path for a single object, without its ID.
    pub(super) item_path: &'static str,
    /// API path that lists all objects of this kind.
    pub(super) list_path: &'static str,
    /// JSON field that holds the ID.
    pub(super) id: &'static str,
}

pub(super) const POLICY_KIND: ObjectKind = ObjectKind {
    label: "policy",
    item_path: "/v1/acl/policy",
    list_path: "/v1/acl/policies",
    id: "ID",
};
pub(super) const ROLE_KIND: ObjectKind =
    ObjectKind { label: "role", item_path: "/v1/acl/role", list_path: "/v1/acl/roles", id: "ID" };
pub(super) const TOKEN_KIND: ObjectKind = ObjectKind {
    label: "token",
    item_path: "/v1/acl/token",
    list_path: "/v1/acl/tokens",
    id: "AccessorID",
};
pub(super) const BINDING_RULE_KIND: ObjectKind = ObjectKind {
    label: "rule",
    item_path: "/v1/acl/binding-rule",
    list_path: "/v1/acl/binding-rules",
    id: "ID",
};

impl ObjectKind {
    /// Resolves an ID prefix, `anonymous` or the name of a built-in policy to a full ID.
    pub(super) async fn id(self, client: &Client, prefix: &str) -> Result<String, String> {
        if self.label == "token" && prefix == "anonymous" {
            return Ok(model::acl::ANONYMOUS_ACCESSOR.to_owned());
        }
        if self.label == POLICY_KIND.label
            && let Some(policy) =
                model::acl::builtin_policies().iter().find(|builtin| *builtin.name == *prefix)
        {
            return Ok(policy.id.to_string());
        }
        if prefix.len() == UUID_LEN {
            return Ok(prefix.to_owned());
        }
        let rows =
            client.get(self.list_path).fetch::<Value>().await.map_err(|error| error.to_string())?;
        let rows = rows.as_array().into_iter().flatten();
        let mut found = rows.map(|row| text(row, self.id)).filter(|id| id.starts_with(prefix));
        match (found.next(), found.next()) {
            (Some(id), None) => Ok(id.to_owned()),
            (Some(_), Some(_)) => Err(format!("Partial {} ID is not unique", self.label)),
            (None, _) => Err(format!("No such {} ID with prefix: {prefix}", self.label)),
        }
    }

    /// Fetches a policy or role by name.
    pub(super) async fn find_by_name(
        self,
        client: &Client,
        name: &str,
    ) -> Result<Option<Value>, ClientError> {
        let path = format!("{}/name/{name}", self.item_path);
        client.get(&path).send_optional().await?.map(|found| found.value()).transpose()
    }

    /// Returns the full ID of the object selected by `-id` or `-name`.
    pub(super) async fn resolve_id_or_name(
        self,
        client: &Client,
        id: &str,
        name: &str,
    ) -> Result<String, String> {
        if !id.is_empty() {
            return self.id(client, id).await;
        }
        let found = self.find_by_name(client, name).await.map_err(|error| error.to_string())?;
        let found = found.map(|found| text(&found, self.id).to_owned());
        found.ok_or_else(|| format!("No such {} with name: {name}", self.label))
    }
}
