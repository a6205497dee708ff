//! Data for the ACL pages. It never includes a token's secret, which the script fetches on demand.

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

use crate::page::{Acl, Noun, Opened};

/// An ACL list or a single ACL object. `None` stands for the form that creates one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Acls {
    Tokens(Vec<TokenRow>),
    Policies(Vec<Arc<Policy>>),
    Roles(Vec<Arc<Role>>),
    AuthMethods(Vec<Arc<AuthMethod>>),
    Token(Option<TokenRow>, Choices),
    /// A policy with the tokens and roles that link to it.
    Policy(Option<Arc<Policy>>, Holders),
    /// A role with the tokens that link to it.
    Role(Option<Arc<Role>>, Choices, Holders),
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
    pub ends: Option<Timestamp>,
}

/// The policies and roles that a token or role can link to.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Choices {
    pub policies: Vec<Link>,
    pub roles: Vec<Link>,
}

/// The tokens and roles that link to a policy or role.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Holders {
    /// Tokens that link to it directly, not through a role.
    pub tokens: Vec<TokenRow>,
    pub roles: Vec<Link>,
}

/// An OIDC provider offered on the login page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provider {
    /// The name of its auth method.
    pub method: Str,
    /// Display name.
    pub name: Str,
}

impl Acls {
    /// Reads the page's data, or returns `None` if the object does not exist.
    pub(super) fn read(
        reader: &Reader<'_>,
        place: &Tenancy,
        acl: &Acl,
        now: Timestamp,
    ) -> Option<Self> {
        Some(match (acl.noun, &acl.open) {
            (Noun::Tokens, Opened::List) => {
                let all =
                    query::TokenList { tenancy: place.clone(), filter: TokenFilter::default() };
                Self::Tokens(tokens(reader.query(&all), now))
            }
            (Noun::Tokens, Opened::New) => Self::Token(None, Choices::read(reader, place)),
            (Noun::Tokens, Opened::One(id)) => {
                let token = tokens(
                    reader.query(&query::TokenGet { tenancy: place.clone(), accessor: id.clone() }),
                    now,
                )
                .pop()?;
                Self::Token(Some(token), Choices::read(reader, place))
            }
            (Noun::Policies, Opened::List) => Self::Policies(policies(reader, place)),
            (Noun::Policies, Opened::New) => Self::Policy(None, Holders::default()),
            (Noun::Policies, Opened::One(id)) => {
                let policy =
                    reader.query(&query::PolicyGet { tenancy: place.clone(), id: id.clone() });
                let holders = Holders {
                    roles: links(&roles(reader, place, id)),
                    tokens: holders(reader, place, id, &"".into(), now),
                };
                Self::Policy(Some(policy?), holders)
            }
            (Noun::Roles, Opened::List) => Self::Roles(roles(reader, place, &"".into())),
            (Noun::Roles, Opened::New) => {
                Self::Role(None, Choices::read(reader, place), Holders::default())
            }
            (Noun::Roles, Opened::One(id)) => {
                let role = reader.query(&query::RoleGet { tenancy: place.clone(), id: id.clone() });
                let tokens = holders(reader, place, &"".into(), id, now);
                let holders = Holders { tokens, roles: Vec::new() };
                Self::Role(Some(role?), Choices::read(reader, place), holders)
            }
            (Noun::AuthMethods, Opened::List | Opened::New) => {
                Self::AuthMethods(methods(reader.query(&all_methods(place))))
            }
            (Noun::AuthMethods, Opened::One(name)) => {
                let found = reader
                    .query(&query::AuthMethodGet { tenancy: place.clone(), name: name.clone() });
                let method = methods(found).pop()?;
                let (tenancy, method_name) = (place.clone(), method.name.clone());
                let rules = query::BindingRuleList { tenancy, method: method_name };
                Self::AuthMethod(method, reader.query(&rules))
            }
        })
    }
}

impl Choices {
    fn read(reader: &Reader<'_>, place: &Tenancy) -> Self {
        let link = |id: &Str, name: &Str| Link { id: id.clone(), name: name.clone() };
        Self {
            policies: policies(reader, place).iter().map(|one| link(&one.id, &one.name)).collect(),
            roles: links(&roles(reader, place, &"".into())),
        }
    }
}

impl Provider {
    /// Lists OIDC providers without ACL filtering, because users need them before they have a
    /// token.
    pub(super) fn all(reader: &Reader<'_>, place: &Tenancy) -> Vec<Self> {
        let methods = methods(reader.query_unfiltered(&all_methods(place))).into_iter();
        let of = |method: Arc<AuthMethod>| Self {
            name: match &*method.display_name {
                "" => method.name.clone(),
                _ => method.display_name.clone(),
            },
            method: method.name.clone(),
        };
        methods.filter(|method| &*method.kind == "oidc").map(of).collect()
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
            ends: token.expiration_time,
        }
    }
}

fn tokens(tokens: impl IntoIterator<Item = Arc<Token>>, now: Timestamp) -> Vec<TokenRow> {
    let good = tokens.into_iter().filter(|token| !token.is_expired(now));
    good.map(|token| TokenRow::from(&*token)).collect()
}

fn policies(reader: &Reader<'_>, place: &Tenancy) -> Vec<Arc<Policy>> {
    reader.query(&query::PolicyList { tenancy: place.clone() })
}

/// Lists all roles, or those that link to `policy` if it is not empty.
fn roles(reader: &Reader<'_>, place: &Tenancy, policy: &Str) -> Vec<Arc<Role>> {
    reader.query(&query::RoleList { tenancy: place.clone(), policy: policy.clone() })
}

fn links(roles: &[Arc<Role>]) -> Vec<Link> {
    roles.iter().map(|role| Link { id: role.id.clone(), name: role.name.clone() }).collect()
}

/// Lists the tokens that link to a policy or role.
fn holders(
    reader: &Reader<'_>,
    place: &Tenancy,
    policy: &Str,
    role: &Str,
    now: Timestamp,
) -> Vec<TokenRow> {
    let filter =
        TokenFilter { policy: policy.clone(), role: role.clone(), ..TokenFilter::default() };
    tokens(reader.query(&query::TokenList { tenancy: place.clone(), filter }), now)
}

fn all_methods(place: &Tenancy) -> query::AuthMethodList {
    query::AuthMethodList { tenancy: place.clone() }
}

/// Extracts the auth methods from a query result and redacts their secrets.
fn methods(methods: impl IntoIterator<Item = Arc<AuthMethod>>) -> Vec<Arc<AuthMethod>> {
    methods.into_iter().map(|method| Arc::new(method.redacted())).collect()
}
