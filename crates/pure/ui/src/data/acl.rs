//! Data for the ACL pages. The data never includes a token's secret; the browser fetches the secret
//! from the API on demand.

use std::sync::Arc;

use model::{
    Str, Tenancy, Timestamp,
    acl::{AuthMethod, BindingRule, Grants, Link, Policy, Role, Token},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{self, TokenFilter},
};

use crate::page::{AclKind, AclPage, AclView};

/// Data for an ACL list page or for the page of one ACL object. If a variant's object is `None`,
/// the page shows the creation form.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AclData {
    Tokens(Vec<TokenRow>),
    Policies(Vec<Arc<Policy>>),
    Roles(Vec<Arc<Role>>),
    AuthMethods(Vec<Arc<AuthMethod>>),
    Token(Option<TokenRow>, LinkChoices),
    /// A policy (`None` when creating one), and the tokens and roles that use it.
    Policy(Option<Arc<Policy>>, UsedBy),
    /// A role (`None` when creating one), the objects that it can link to, and the tokens that use
    /// it.
    Role(Option<Arc<Role>>, LinkChoices, UsedBy),
    /// An auth method with its binding rules.
    AuthMethod(Arc<AuthMethod>, Vec<Arc<BindingRule>>),
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TokenRow {
    pub accessor: Str,
    pub description: Str,
    /// Policies, identities and templated policies linked directly.
    pub grants: Grants,
    pub roles: Vec<Link>,
    /// `true` if the token is valid only in this datacenter.
    pub local: bool,
    /// The auth method that created the token, or empty.
    pub auth_method: Str,
    pub created: Timestamp,
    /// Expiration time, if the token has one.
    pub expires_at: Option<Timestamp>,
}

/// The policies and roles that a token or role can link to.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LinkChoices {
    pub policies: Vec<Link>,
    pub roles: Vec<Link>,
}

/// The tokens and roles that link to a policy or role.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct UsedBy {
    /// Tokens that link to the policy or role directly, not through another role.
    pub tokens: Vec<TokenRow>,
    pub roles: Vec<Link>,
}

/// An OIDC provider offered on the login page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OidcProvider {
    /// Name of the provider's auth method.
    pub method: Str,
    /// Display name.
    pub name: Str,
}

impl AclData {
    /// Reads the page's data, or returns `None` if the object does not exist.
    pub(super) fn read(
        reader: &Reader<'_>,
        tenancy: &Tenancy,
        acl: &AclPage,
        now: Timestamp,
    ) -> Option<Self> {
        Some(match (acl.kind, &acl.open) {
            (AclKind::Tokens, AclView::List) => {
                let all =
                    query::TokenList { tenancy: tenancy.clone(), filter: TokenFilter::default() };
                Self::Tokens(unexpired_token_rows(reader.query(&all), now))
            }
            (AclKind::Tokens, AclView::New) => {
                Self::Token(None, LinkChoices::read(reader, tenancy))
            }
            (AclKind::Tokens, AclView::Detail(id)) => {
                let token = unexpired_token_rows(
                    reader
                        .query(&query::TokenGet { tenancy: tenancy.clone(), accessor: id.clone() }),
                    now,
                )
                .pop()?;
                Self::Token(Some(token), LinkChoices::read(reader, tenancy))
            }
            (AclKind::Policies, AclView::List) => Self::Policies(policies(reader, tenancy)),
            (AclKind::Policies, AclView::New) => Self::Policy(None, UsedBy::default()),
            (AclKind::Policies, AclView::Detail(id)) => {
                let policy =
                    reader.query(&query::PolicyGet { tenancy: tenancy.clone(), id: id.clone() });
                let used_by = UsedBy {
                    roles: role_links(&roles(reader, tenancy, id)),
                    tokens: linked_tokens(reader, tenancy, id, &"".into(), now),
                };
                Self::Policy(Some(policy?), used_by)
            }
            (AclKind::Roles, AclView::List) => Self::Roles(roles(reader, tenancy, &"".into())),
            (AclKind::Roles, AclView::New) => {
                Self::Role(None, LinkChoices::read(reader, tenancy), UsedBy::default())
            }
            (AclKind::Roles, AclView::Detail(id)) => {
                let role =
                    reader.query(&query::RoleGet { tenancy: tenancy.clone(), id: id.clone() });
                let tokens = linked_tokens(reader, tenancy, &"".into(), id, now);
                let used_by = UsedBy { tokens, roles: Vec::new() };
                Self::Role(Some(role?), LinkChoices::read(reader, tenancy), used_by)
            }
            (AclKind::AuthMethods, AclView::List | AclView::New) => {
                Self::AuthMethods(redact_methods(reader.query(&auth_method_query(tenancy))))
            }
            (AclKind::AuthMethods, AclView::Detail(name)) => {
                let found = reader
                    .query(&query::AuthMethodGet { tenancy: tenancy.clone(), name: name.clone() });
                let method = redact_methods(found).pop()?;
                let (tenancy, method_name) = (tenancy.clone(), method.name.clone());
                let rules = query::BindingRuleList { tenancy, method: method_name };
                Self::AuthMethod(method, reader.query(&rules))
            }
        })
    }
}

impl LinkChoices {
    fn read(reader: &Reader<'_>, tenancy: &Tenancy) -> Self {
        let link = |id: &Str, name: &Str| Link { id: id.clone(), name: name.clone() };
        Self {
            policies: policies(reader, tenancy)
                .iter()
                .map(|item| link(&item.id, &item.name))
                .collect(),
            roles: role_links(&roles(reader, tenancy, &"".into())),
        }
    }
}

impl OidcProvider {
    /// Lists OIDC providers without ACL filtering, because users need them before they have a
    /// token.
    pub(super) fn list(reader: &Reader<'_>, tenancy: &Tenancy) -> Vec<Self> {
        let methods =
            redact_methods(reader.query_unfiltered(&auth_method_query(tenancy))).into_iter();
        let to_provider = |method: Arc<AuthMethod>| Self {
            name: match &*method.display_name {
                "" => method.name.clone(),
                _ => method.display_name.clone(),
            },
            method: method.name.clone(),
        };
        methods.filter(|method| &*method.kind == "oidc").map(to_provider).collect()
    }
}

impl TokenRow {
    /// Returns the description, or the accessor ID if there is none.
    pub(crate) fn name(&self) -> &str {
        if self.description.is_empty() { &self.accessor } else { &self.description }
    }
}

impl From<&Token> for TokenRow {
    fn from(token: &Token) -> Self {
        Self {
            accessor: token.accessor_id.clone(),
            description: token.description.clone(),
            grants: token.grants.clone(),
            roles: token.roles.clone(),
            local: token.local,
            auth_method: token.auth_method.clone(),
            created: token.create_time,
            expires_at: token.expiration_time,
        }
    }
}

fn unexpired_token_rows(
    tokens: impl IntoIterator<Item = Arc<Token>>,
    now: Timestamp,
) -> Vec<TokenRow> {
    let unexpired = tokens.into_iter().filter(|token| !token.is_expired(now));
    unexpired.map(|token| TokenRow::from(&*token)).collect()
}

fn policies(reader: &Reader<'_>, tenancy: &Tenancy) -> Vec<Arc<Policy>> {
    reader.query(&query::PolicyList { tenancy: tenancy.clone() })
}

/// Lists the roles that link to `policy`, or all roles if `policy` is empty.
fn roles(reader: &Reader<'_>, tenancy: &Tenancy, policy: &Str) -> Vec<Arc<Role>> {
    reader.query(&query::RoleList { tenancy: tenancy.clone(), policy: policy.clone() })
}

fn role_links(roles: &[Arc<Role>]) -> Vec<Link> {
    roles.iter().map(|role| Link { id: role.id.clone(), name: role.name.clone() }).collect()
}

/// Lists the tokens that link to a policy or role.
fn linked_tokens(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    policy: &Str,
    role: &Str,
    now: Timestamp,
) -> Vec<TokenRow> {
    let filter =
        TokenFilter { policy: policy.clone(), role: role.clone(), ..TokenFilter::default() };
    unexpired_token_rows(reader.query(&query::TokenList { tenancy: tenancy.clone(), filter }), now)
}

fn auth_method_query(tenancy: &Tenancy) -> query::AuthMethodList {
    query::AuthMethodList { tenancy: tenancy.clone() }
}

/// Redacts the secrets in the given auth methods.
fn redact_methods(methods: impl IntoIterator<Item = Arc<AuthMethod>>) -> Vec<Arc<AuthMethod>> {
    methods.into_iter().map(|method| Arc::new(method.redacted())).collect()
}
