//! JSON representations of ACL tokens, and the summary forms of other ACL objects in list
//! responses.

use std::sync::Arc;

use model::{
    Str, Timestamp,
    acl::{AuthMethod, ContentHash, Grants, Link, Policy, Role, TEMPLATES, Template, Token},
};
use serde::Serialize;
use serde_json::{Value, json};
use state::query::ExpandedToken;

use super::is_default;

/// A token in a response. The query has already redacted the secret if the caller may not see it.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct TokenResponse<'t> {
    #[serde(rename = "AccessorID")]
    accessor_id: &'t str,
    #[serde(rename = "SecretID")]
    secret_id: &'t str,
    #[serde(skip_serializing_if = "str::is_empty")]
    name: &'t str,
    description: &'t str,
    #[serde(skip_serializing_if = "is_empty")]
    policies: &'t [Link],
    #[serde(skip_serializing_if = "is_empty")]
    roles: &'t [Link],
    #[serde(flatten)]
    identities: Grants,
    local: bool,
    #[serde(skip_serializing_if = "str::is_empty")]
    auth_method: &'t str,
    #[serde(skip_serializing_if = "Option::is_none")]
    auth_method_namespace: Option<&'t str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expiration_time: Option<Timestamp>,
    create_time: Timestamp,
    hash: &'t ContentHash,
    #[serde(skip_serializing_if = "is_default")]
    partition: &'t str,
    #[serde(skip_serializing_if = "is_default")]
    namespace: &'t str,
    create_index: u64,
    modify_index: u64,
}

impl<'t> TokenResponse<'t> {
    /// Converts tokens to their list representation, omitting expired tokens.
    pub(crate) fn from_unexpired(tokens: &'t [Arc<Token>], now: Timestamp) -> Vec<Self> {
        let valid = tokens.iter().filter(|token| !token.is_expired(now));
        valid.map(|token| (&**token).into()).collect()
    }
}

fn is_empty(links: &[Link]) -> bool {
    links.is_empty()
}

impl<'t> From<&'t Token> for TokenResponse<'t> {
    fn from(token: &'t Token) -> Self {
        Self {
            accessor_id: &token.accessor_id,
            secret_id: token.secret_id.expose(),
            name: &token.name,
            description: &token.description,
            // Policies are a separate field so that they are serialized before roles, as in Consul.
            policies: &token.grants.policies,
            roles: &token.roles,
            identities: Grants { policies: Vec::new(), ..token.grants.clone() },
            local: token.local,
            auth_method: &token.auth_method,
            auth_method_namespace: token.by_namespace_rule.then(|| token.auth_method_namespace()),
            expiration_time: token.expiration_time,
            create_time: token.create_time,
            hash: &token.hash,
            partition: &token.partition,
            namespace: &token.namespace,
            create_index: token.create_index,
            modify_index: token.modify_index,
        }
    }
}

/// The response to an ACL bootstrap request. Legacy clients read the token's secret from `ID`.
#[derive(Debug, Serialize)]
pub(crate) struct BootstrapResponse<'t> {
    #[serde(rename = "ID")]
    id: &'t str,
    #[serde(flatten)]
    token: TokenResponse<'t>,
}

impl<'t> From<&'t Token> for BootstrapResponse<'t> {
    fn from(token: &'t Token) -> Self {
        Self { id: token.secret_id.expose(), token: token.into() }
    }
}

/// A token with its resolved policies and roles, and the agent's default policy.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ExpandedTokenResponse<'t> {
    #[serde(flatten)]
    token: TokenResponse<'t>,
    expanded_policies: &'t [Arc<Policy>],
    expanded_roles: &'t [Arc<Role>],
    #[serde(rename = "NamespaceDefaultPolicyIDs")]
    default_policies: (),
    #[serde(rename = "NamespaceDefaultRoleIDs")]
    default_roles: (),
    #[serde(rename = "AgentACLDefaultPolicy")]
    default_policy: &'t str,
    #[serde(rename = "AgentACLDownPolicy")]
    down_policy: &'t str,
    resolved_by_agent: &'t str,
}

impl<'t> ExpandedTokenResponse<'t> {
    pub(crate) fn new(
        expanded: &'t ExpandedToken,
        default_policy: &'t str,
        down_policy: &'t str,
        agent: &'t str,
    ) -> Self {
        Self {
            token: (&*expanded.token).into(),
            expanded_policies: &expanded.policies,
            expanded_roles: &expanded.roles,
            default_policies: (),
            default_roles: (),
            default_policy,
            down_policy,
            resolved_by_agent: agent,
        }
    }
}

/// Summary of a policy in a list response, which omits the rules.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListedPolicy<'p> {
    #[serde(rename = "ID")]
    id: &'p str,
    name: &'p str,
    description: &'p str,
    /// The datacenters in which the policy is valid, or `null` for all datacenters.
    datacenters: Option<&'p [Str]>,
    hash: &'p ContentHash,
    #[serde(skip_serializing_if = "is_default")]
    partition: &'p str,
    #[serde(skip_serializing_if = "is_default")]
    namespace: &'p str,
    create_index: u64,
    modify_index: u64,
}

impl<'p> From<&'p Policy> for ListedPolicy<'p> {
    fn from(policy: &'p Policy) -> Self {
        Self {
            id: &policy.id,
            name: &policy.name,
            description: &policy.description,
            datacenters: Some(&*policy.datacenters).filter(|names| !names.is_empty()),
            hash: &policy.hash,
            partition: &policy.partition,
            namespace: &policy.namespace,
            create_index: policy.create_index,
            modify_index: policy.modify_index,
        }
    }
}

/// Serializes an auth method for a list, without its `Config` and `NamespaceRules`.
pub(crate) fn auth_method_list_entry(method: &AuthMethod) -> Value {
    let mut value = json!(method);
    if let Some(fields) = value.as_object_mut() {
        fields.shift_remove("Config");
        fields.shift_remove("NamespaceRules");
    }
    value
}

pub(crate) fn template_json(template: &Template) -> Value {
    json!({
        "TemplateName": template.name,
        "Schema": template.schema(),
        "Template": template.text(),
        "Description": template.description,
    })
}

/// Returns all templates, keyed by name.
pub(crate) fn templates_json() -> Value {
    TEMPLATES.iter().map(|item| (item.name.to_owned(), template_json(item))).collect()
}

#[cfg(test)]
mod tests {
    use model::{Secret, Tenancy};

    use super::*;

    /// Covers acl/A-34 in `tests/inventory/acl.md`.
    #[test]
    fn list_omits_expired_tokens() {
        let token = Token::new(&Tenancy::default(), "a".into(), Secret::default());
        let expiring = Token { expiration_time: Some(Timestamp(5)), ..token.clone() };
        let tokens = [Arc::new(token), Arc::new(expiring)];
        let listed = |now| TokenResponse::from_unexpired(&tokens, Timestamp(now)).len();
        assert_eq!((listed(4), listed(5)), (2, 1));
    }
}
