//! Queries for policies, roles, tokens, auth methods and binding rules.

mod expanded;
mod read;

use std::sync::Arc;

use model::{
    Str, Tenancy,
    acl::{
        Access::{self, Read, Write},
        AuthMethod, BindingRule, Names, Permission, Policy, Required, Resource, Role, Token,
        fingerprint,
    },
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, Filter, KeyListPolicy, StoreQuery};
use crate::{Key, Reader, keys::acl_key};

pub use read::tokens_by_fingerprint;

/// Query for all policies, sorted by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyList {
    pub tenancy: Tenancy,
}

impl StoreQuery for PolicyList {
    type Rows = Vec<Arc<Policy>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let mut policies = read::rows(reader, &reader.store.acl_policies, &self.tenancy);
        policies.sort_by(|a, b| a.name.cmp(&b.name));
        policies
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_objects(rows))
    }
}

/// Query for a policy by ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyGet {
    pub tenancy: Tenancy,
    pub id: Str,
}

impl StoreQuery for PolicyGet {
    type Rows = Option<Arc<Policy>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::policy(reader, &self.tenancy, &self.id)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Query for a policy by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PolicyGetByName {
    pub tenancy: Tenancy,
    pub name: Str,
}

impl StoreQuery for PolicyGetByName {
    type Rows = Option<Arc<Policy>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::policy_by_name(reader, &self.tenancy, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Query for roles, sorted by name and optionally limited to those linked to one policy.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoleList {
    pub tenancy: Tenancy,
    /// ID of a policy to which the roles must be linked. If empty, all roles are listed.
    pub policy: Str,
}

impl StoreQuery for RoleList {
    type Rows = Vec<Arc<Role>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::roles(reader, &self.tenancy, &self.policy)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_objects(rows))
    }
}

/// Query for a role by ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoleGet {
    pub tenancy: Tenancy,
    pub id: Str,
}

impl StoreQuery for RoleGet {
    type Rows = Option<Arc<Role>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::role(reader, &self.tenancy, &self.id)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Query for a role by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct RoleGetByName {
    pub tenancy: Tenancy,
    pub name: Str,
}

impl StoreQuery for RoleGetByName {
    type Rows = Option<Arc<Role>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::role_by_name(reader, &self.tenancy, &self.name)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Query for the tokens that match a filter.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenList {
    pub tenancy: Tenancy,
    pub filter: TokenFilter,
}

impl StoreQuery for TokenList {
    type Rows = Vec<Arc<Token>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::tokens(reader, &self.tenancy, &self.filter)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_objects(rows))
    }
}

/// Query for a token by accessor ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenGet {
    pub tenancy: Tenancy,
    pub accessor: Str,
}

impl StoreQuery for TokenGet {
    type Rows = Option<Arc<Token>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::token(reader, &acl_key(&self.tenancy, &self.accessor))
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Query for a token by its secret. Knowing the secret is sufficient authorization.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenGetSelf {
    /// The [`fingerprint`] of the secret.
    pub fingerprint: Str,
}

impl StoreQuery for TokenGetSelf {
    type Rows = Option<Arc<Token>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let key = reader.get(&reader.store.acl_token_ids, &Key::of(&[&self.fingerprint]))?;
        // `acl_token_ids` also contains accessor IDs. An accessor ID must not be accepted as a
        // secret.
        read::token(reader, key)
            .filter(|token| fingerprint(token.secret_id.expose()) == self.fingerprint)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::none()
    }
}

/// Query for a token with its effective policies and roles.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenGetExpanded {
    pub tenancy: Tenancy,
    pub accessor: Str,
}

impl StoreQuery for TokenGetExpanded {
    type Rows = Option<ExpandedToken>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        expanded::expanded_token(reader, &self.tenancy, &self.accessor)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            rows.map(|found| ExpandedToken { token: acl.redact(found.token), ..found })
        })
    }
}

/// Query for all auth methods.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuthMethodList {
    pub tenancy: Tenancy,
}

impl StoreQuery for AuthMethodList {
    type Rows = Vec<Arc<AuthMethod>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read::rows(reader, &reader.store.acl_auth_methods, &self.tenancy)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_objects(rows))
    }
}

/// Query for an auth method by name.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AuthMethodGet {
    pub tenancy: Tenancy,
    pub name: Str,
}

impl StoreQuery for AuthMethodGet {
    type Rows = Option<Arc<AuthMethod>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let key = acl_key(&self.tenancy, &self.name.to_lowercase());
        reader.get(&reader.store.acl_auth_methods, &key).cloned()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Query for the binding rules of a tenancy, optionally limited to one auth method.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BindingRuleList {
    pub tenancy: Tenancy,
    /// Name of the auth method whose rules are listed. If empty, all rules are listed.
    pub method: Str,
}

impl StoreQuery for BindingRuleList {
    type Rows = Vec<Arc<BindingRule>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let mut rules = read::rows(reader, &reader.store.acl_binding_rules, &self.tenancy);
        rules.retain(|rule| {
            self.method.is_empty() || rule.auth_method.eq_ignore_ascii_case(&self.method)
        });
        rules
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_objects(rows))
    }
}

/// Query for a binding rule by ID.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct BindingRuleGet {
    pub tenancy: Tenancy,
    pub id: Str,
}

impl StoreQuery for BindingRuleGet {
    type Rows = Option<Arc<BindingRule>>;

    const CACHEABLE: bool = false;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        reader.get(&reader.store.acl_binding_rules, &acl_key(&self.tenancy, &self.id)).cloned()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::unnamed(Resource::Acl, Read, &self.tenancy)
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| acl.filter_object(rows))
    }
}

/// Filter criteria for a [`TokenList`] query. An empty field matches every token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TokenFilter {
    /// If not empty, matches tokens linked to the policy with this ID.
    pub policy: Str,
    /// If not empty, matches tokens linked to the role with this ID.
    pub role: Str,
    /// If not empty, matches tokens issued by this auth method.
    pub auth_method: Str,
    /// If not empty, matches tokens that name this service in a service identity or templated
    /// policy.
    pub service: Str,
}

/// The result of [`TokenGetExpanded`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpandedToken {
    pub token: Arc<Token>,
    /// The token's effective policies, including the policies of its roles and those rendered from
    /// identities and templated policies.
    pub policies: Vec<Arc<Policy>>,
    pub roles: Vec<Arc<Role>>,
}

/// An ACL object. Reading it requires `acl:read` in its tenancy; its secrets require `acl:write`.
trait AclObject: Sized {
    fn object_tenancy(&self) -> Tenancy;

    /// Returns a copy without secrets, or `None` for a type that has none.
    fn without_secrets(&self) -> Option<Self>;
}

impl AclObject for Policy {
    fn object_tenancy(&self) -> Tenancy {
        self.tenancy()
    }

    fn without_secrets(&self) -> Option<Self> {
        None
    }
}

impl AclObject for Role {
    fn object_tenancy(&self) -> Tenancy {
        self.tenancy()
    }

    fn without_secrets(&self) -> Option<Self> {
        None
    }
}

impl AclObject for BindingRule {
    fn object_tenancy(&self) -> Tenancy {
        self.tenancy()
    }

    fn without_secrets(&self) -> Option<Self> {
        None
    }
}

impl AclObject for Token {
    fn object_tenancy(&self) -> Tenancy {
        self.tenancy()
    }

    fn without_secrets(&self) -> Option<Self> {
        Some(self.redacted())
    }
}

impl AclObject for AuthMethod {
    fn object_tenancy(&self) -> Tenancy {
        self.tenancy()
    }

    fn without_secrets(&self) -> Option<Self> {
        Some(self.redacted())
    }
}

impl AclFilter<'_> {
    pub(super) fn has_acl_access(&self, access: Access, tenancy: Tenancy) -> bool {
        let resource = Resource::Acl;
        let names = Names::Unnamed;
        self.authorizer.allows(&Permission { resource, access, names, tenancy })
    }

    fn filter_objects<T: AclObject>(&self, rows: Vec<Arc<T>>) -> Vec<Arc<T>> {
        let visible = self.retain(rows, |row| self.has_acl_access(Read, row.object_tenancy()));
        visible.into_iter().map(|row| self.redact(row)).collect()
    }

    fn filter_object<T: AclObject>(&self, row: Option<Arc<T>>) -> Option<Arc<T>> {
        self.retain_one(row, |row| self.has_acl_access(Read, row.object_tenancy()))
            .map(|row| self.redact(row))
    }

    fn redact<T: AclObject>(&self, row: Arc<T>) -> Arc<T> {
        if self.has_acl_access(Write, row.object_tenancy()) {
            return row;
        }
        row.without_secrets().map_or(row, Arc::new)
    }
}
