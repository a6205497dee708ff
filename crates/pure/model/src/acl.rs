//! ACL objects (policies, roles, tokens, auth methods, binding rules) and the authorizer that
//! evaluates their rules. The `auth` crate implements logins.

mod authorization;
mod digest;
mod name;
mod rule_text;

mod identity;
mod template;

mod grants;
mod policy;
mod role;
mod token;

mod auth_method;
mod binding_rule;

mod object_macro;

mod builtin;
mod namespace_management;
mod request_tenancy;
mod settings;

pub use auth_method::{AuthMethod, MethodConfig, NamespaceRule};
pub use authorization::{
    ANONYMOUS, Access, Authorizer, ConsulRules, DefaultPolicy, ImpliedAccess, Level,
    MissingPermission, Names, Permission, Required, Resource, RewrittenPolicy, Rules, RulesError,
};
pub use binding_rule::BindingRule;
pub use builtin::{ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, builtin_policies};
pub use digest::{ContentHash, fingerprint, hmac};
pub use grants::{GrantOwner, Grants, Link};
pub use identity::{NodeIdentity, ServiceIdentity};
pub use name::{
    RESERVED_ID_PREFIX, is_uuid, is_valid_identity_name, is_valid_role_name, validate_policy_name,
};
pub use policy::Policy;
pub use request_tenancy::{RequestTenancy, Subject, TenancyInference};
pub use role::Role;
pub use settings::AclSettings;
pub use template::{TEMPLATES, Template, TemplateVariables, TemplatedPolicy};
pub use token::{MAX_TOKEN_NAME_LEN, MIN_TOKEN_TTL, REDACTED, Token};

/// A validation error for an ACL object. The message matches Consul's, because clients depend on
/// the wording.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidObject(pub String);

impl InvalidObject {
    /// Returns a validation error with the given reason.
    pub fn err<T>(reason: impl Into<String>) -> Result<T, Self> {
        Err(Self(reason.into()))
    }
}
