//! Resolves ACL objects by name or ID prefix.

use serde_json::Value;

use super::fields::text;
use crate::client::{Client, ClientError};

/// Length of a formatted UUID.
const WHOLE: usize = 36;

/// A kind of ACL object that is addressed by ID.
#[derive(Clone, Copy)]
pub(super) struct Noun {
    /// Name used in messages.
    pub(super) word: &'static str,
    /// API path for a single object.
    pub(super) one: &'static str,
    /// API path for listing.
    pub(super) all: &'static str,
    /// JSON field that holds the ID.
    pub(super) id: &'static str,
}

pub(super) const POLICY: Noun =
    Noun { word: "policy", one: "/v1/acl/policy", all: "/v1/acl/policies", id: "ID" };
pub(super) const ROLE: Noun =
    Noun { word: "role", one: "/v1/acl/role", all: "/v1/acl/roles", id: "ID" };
pub(super) const TOKEN: Noun =
    Noun { word: "token", one: "/v1/acl/token", all: "/v1/acl/tokens", id: "AccessorID" };
pub(super) const RULE: Noun =
    Noun { word: "rule", one: "/v1/acl/binding-rule", all: "/v1/acl/binding-rules", id: "ID" };

impl Noun {
    /// Resolves an ID prefix, `anonymous` or the name of a built-in policy to a full ID.
    pub(super) async fn id(self, client: &Client, begin: &str) -> Result<String, String> {
        if self.word == "token" && begin == "anonymous" {
            return Ok(model::acl::ANONYMOUS_ACCESSOR.to_owned());
        }
        if self.word == POLICY.word
            && let Some(policy) =
                model::acl::builtin_policies().iter().find(|one| *one.name == *begin)
        {
            return Ok(policy.id.to_string());
        }
        if begin.len() == WHOLE {
            return Ok(begin.to_owned());
        }
        let rows =
            client.get(self.all).fetch::<Value>().await.map_err(|error| error.to_string())?;
        let rows = rows.as_array().into_iter().flatten();
        let mut found = rows.map(|row| text(row, self.id)).filter(|id| id.starts_with(begin));
        match (found.next(), found.next()) {
            (Some(id), None) => Ok(id.to_owned()),
            (Some(_), Some(_)) => Err(format!("Partial {} ID is not unique", self.word)),
            (None, _) => Err(format!("No such {} ID with prefix: {begin}", self.word)),
        }
    }

    /// Fetches a policy or role by name.
    pub(super) async fn named(
        self,
        client: &Client,
        name: &str,
    ) -> Result<Option<Value>, ClientError> {
        let path = format!("{}/name/{name}", self.one);
        client.get(&path).find().await?.map(|found| found.value()).transpose()
    }

    /// Returns the full ID of the object selected by `-id` or `-name`.
    pub(super) async fn meant(
        self,
        client: &Client,
        id: &str,
        name: &str,
    ) -> Result<String, String> {
        if !id.is_empty() {
            return self.id(client, id).await;
        }
        let found = self.named(client, name).await.map_err(|error| error.to_string())?;
        let found = found.map(|found| text(&found, self.id).to_owned());
        found.ok_or_else(|| format!("No such {} with name: {name}", self.word))
    }
}
