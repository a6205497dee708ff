//! Table access for ACL queries. In returned tokens and roles, each link to a policy or role
//! carries the target's current name. Links to deleted targets are dropped.

use std::{collections::BTreeMap, sync::Arc};

use model::{
    Secret, ServiceName, Str, Tenancy, Timestamp,
    acl::{Link, Policy, Role, TemplatedPolicy, Token, fingerprint},
};

use super::TokenFilter;
use crate::{
    Key, Reader, Store,
    keys::{acl_key, acl_prefix},
    table::Table,
};

pub(super) fn policy(reader: &Reader<'_>, tenancy: &Tenancy, id: &str) -> Option<Arc<Policy>> {
    reader.get(&reader.store.acl_policies, &acl_key(tenancy, id)).cloned()
}

pub(super) fn policy_by_name(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    name: &str,
) -> Option<Arc<Policy>> {
    let id = reader.get(&reader.store.acl_policy_names, &acl_key(tenancy, &name.to_lowercase()))?;
    policy(reader, tenancy, id)
}

pub(super) fn role(reader: &Reader<'_>, tenancy: &Tenancy, id: &str) -> Option<Arc<Role>> {
    let role = reader.get(&reader.store.acl_roles, &acl_key(tenancy, id))?;
    let policies = linked_policies(reader, tenancy, &role.grants.policies);
    Some(Arc::new(with_policies(
        role,
        policies.iter().map(|policy| link_to_policy(policy)).collect(),
    )))
}

pub(super) fn role_by_name(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    name: &str,
) -> Option<Arc<Role>> {
    let id = reader.get(&reader.store.acl_role_names, &acl_key(tenancy, &name.to_lowercase()))?;
    role(reader, tenancy, id)
}

pub(super) fn roles(reader: &Reader<'_>, tenancy: &Tenancy, policy: &str) -> Vec<Arc<Role>> {
    let mut roles = rows(reader, &reader.store.acl_roles, tenancy);
    roles.retain(|role| policy.is_empty() || has_link(&role.grants.policies, policy));
    roles.sort_by(|a, b| a.name.cmp(&b.name));
    resolve_role_links(reader, tenancy, roles)
}

pub(super) fn token(reader: &Reader<'_>, key: &Key) -> Option<Arc<Token>> {
    let mut token = Token::clone(reader.get(&reader.store.acl_tokens, key)?);
    let tenancy = token.tenancy();
    let policies = linked_policies(reader, &tenancy, &token.grants.policies);
    token.grants.policies = policies.iter().map(|policy| link_to_policy(policy)).collect();
    let roles = token.roles.iter().filter_map(|link| role(reader, &tenancy, &link.id));
    token.roles = roles.map(|role| link_to_role(&role)).collect();
    Some(Arc::new(token))
}

pub(super) fn rows<V>(reader: &Reader<'_>, table: &Table<V>, tenancy: &Tenancy) -> Vec<Arc<V>> {
    let prefix = acl_prefix(tenancy);
    reader.watch(table, &prefix);
    table.range(&prefix).map(|(_, row)| row.value.clone()).collect()
}

fn resolve_role_links(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    roles: Vec<Arc<Role>>,
) -> Vec<Arc<Role>> {
    let policies = links_by_id(&rows(reader, &reader.store.acl_policies, tenancy), link_to_policy);
    let with_link_names = |role: Arc<Role>| {
        Arc::new(with_policies(&role, resolve_links(&role.grants.policies, &policies)))
    };
    roles.into_iter().map(with_link_names).collect()
}

pub(super) fn linked_policies(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    links: &[Link],
) -> Vec<Arc<Policy>> {
    links.iter().filter_map(|link| policy(reader, tenancy, &link.id)).collect()
}

pub(super) fn tokens(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    filter: &TokenFilter,
) -> Vec<Arc<Token>> {
    let TokenFilter { policy, role, auth_method, service } = filter;
    let mut tokens = rows(reader, &reader.store.acl_tokens, tenancy);
    tokens.retain(|token| {
        (policy.is_empty() || has_link(&token.grants.policies, policy))
            && (role.is_empty() || has_link(&token.roles, role))
            && (auth_method.is_empty() || token.auth_method.eq_ignore_ascii_case(auth_method))
            && (service.is_empty() || has_service_identity(token, service))
    });
    let policies = links_by_id(&rows(reader, &reader.store.acl_policies, tenancy), link_to_policy);
    let roles = links_by_id(&rows(reader, &reader.store.acl_roles, tenancy), link_to_role);
    let with_names = |token: Arc<Token>| {
        let mut token = Token::clone(&token);
        token.grants.policies = resolve_links(&token.grants.policies, &policies);
        token.roles = resolve_links(&token.roles, &roles);
        Arc::new(token)
    };
    tokens.into_iter().map(with_names).collect()
}

/// Token lookups that record no dependencies for blocking queries.
impl Store {
    /// Returns the unexpired token with this secret.
    pub fn acl_token(&self, secret: &str, now: Timestamp) -> Option<Arc<Token>> {
        let key = self.acl_token_ids.get(&Key::of(&[&fingerprint(secret)]))?;
        let token = self.acl_tokens.get(key)?;
        // `acl_token_ids` also contains accessor IDs. An accessor ID must not be accepted as a
        // secret.
        let is_secret = token.secret_id.constant_time_eq(&Secret::new(secret.to_owned()));
        (is_secret && !token.is_expired(now)).then(|| token.clone())
    }

    /// Returns the unexpired token with this accessor ID.
    pub fn acl_token_by_accessor(&self, accessor: &str, now: Timestamp) -> Option<Arc<Token>> {
        let key = self.acl_token_ids.get(&Key::of(&[&fingerprint(accessor)]))?;
        let token = self.acl_tokens.get(key)?;
        (*token.accessor_id == *accessor && !token.is_expired(now)).then(|| token.clone())
    }

    /// Returns `true` once the ACL system has been bootstrapped.
    pub fn acl_is_bootstrapped(&self) -> bool {
        self.acl_bootstrap_index().is_some()
    }

    /// Returns the index of the last bootstrap.
    pub fn acl_bootstrap_index(&self) -> Option<u64> {
        self.acl_bootstrap.get(&Key::of(&[])).map(|index| **index)
    }

    /// Returns the tokens that have an expiration time, the earliest first.
    pub fn acl_tokens_by_expiration(&self) -> impl Iterator<Item = &Token> {
        let keys = self.acl_token_ends.rows.values();
        keys.filter_map(|row| self.acl_tokens.get(&row.value)).map(Arc::as_ref)
    }
}

/// Returns the tokens whose secret or accessor ID has a fingerprint that starts with `prefix`.
pub fn tokens_by_fingerprint(store: &Store, prefix: &str, limit: usize) -> Vec<Arc<Token>> {
    let prefix = Key::with_partial(&[], prefix);
    let rows = store.acl_token_ids.range(&prefix).take(limit);
    rows.filter_map(|(_, row)| store.acl_tokens.get(&row.value)).cloned().collect()
}

fn has_service_identity(token: &Token, service: &str) -> bool {
    let name = |template: TemplatedPolicy| Some(template.template_variables?.name);
    let identities =
        token.grants.service_identities.iter().map(|identity| identity.service_name.clone());
    let templates = token.grants.templated_policies.iter().cloned().filter_map(name);
    identities.chain(templates).any(|name| ServiceName::of(&name).matches_ascii(service))
}

fn has_link(links: &[Link], id: &str) -> bool {
    links.iter().any(|link| *link.id == *id)
}

fn link_to_policy(policy: &Policy) -> Link {
    Link { id: policy.id.clone(), name: policy.name.clone() }
}

fn link_to_role(role: &Role) -> Link {
    Link { id: role.id.clone(), name: role.name.clone() }
}

fn links_by_id<V>(rows: &[Arc<V>], link: fn(&V) -> Link) -> BTreeMap<Str, Link> {
    rows.iter().map(|row| link(row)).map(|link| (link.id.clone(), link)).collect()
}

fn resolve_links(links: &[Link], links_by_id: &BTreeMap<Str, Link>) -> Vec<Link> {
    links.iter().filter_map(|link| links_by_id.get(&link.id)).cloned().collect()
}

fn with_policies(role: &Role, policies: Vec<Link>) -> Role {
    let mut role = role.clone();
    role.grants.policies = policies;
    role
}
