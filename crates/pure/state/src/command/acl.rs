//! ACL commands. The proposer generates IDs, secrets and timestamps, and does all validation that
//! does not need the store.

use model::{
    Str, Tenancy,
    acl::{
        Access::Write, AuthMethod, BindingRule, Permission, Policy, Required, Resource, Role, Token,
    },
};
use serde::{Deserialize, Serialize};

/// A change to ACL objects. Do not add variants: earlier releases could not apply them. Add a
/// versioned [`super::Command`] instead.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "commands are created, encoded and dropped one at a time"
)]
pub enum AclCommand {
    /// Writes a policy.
    PolicyPut {
        /// The row; indexes in it are ignored.
        policy: Policy,
        /// If `false`, the policy must already exist.
        create: bool,
    },
    /// Deletes a policy. Links to it are left dangling.
    PolicyDelete { tenancy: Tenancy, id: Str },
    /// Writes a role. Its links may have IDs or names.
    RolePut {
        /// The row; indexes in it are ignored.
        role: Role,
        /// If `false`, the role must already exist.
        create: bool,
    },
    /// Deletes a role. Links to it are left dangling.
    RoleDelete { tenancy: Tenancy, id: Str },
    /// Writes a token. Links may use IDs or names. For a login, dangling links are dropped and a
    /// token without permissions is rejected.
    TokenPut {
        /// The row; indexes in it are ignored.
        token: Token,
        /// If `false`, the token must already exist.
        create: bool,
    },
    /// Deletes a token.
    TokenDelete {
        tenancy: Tenancy,
        accessor: Str,
        /// Fingerprint of the caller's secret, to prevent a token from deleting itself.
        #[serde(default)]
        #[serde(rename = "asked_with")]
        caller_fingerprint: Option<Str>,
    },
    /// Deletes the token of a login.
    Logout {
        /// The fingerprint of its secret.
        secret: Str,
    },
    /// Creates the initial management token.
    Bootstrap {
        /// The row; indexes in it are ignored.
        token: Token,
        /// Index of the previous bootstrap, supplied by an operator to reset it.
        #[serde(default)]
        reset: Option<u64>,
    },
    /// Deletes a batch of expired tokens. Replies `Bool(true)` if more may remain.
    Expire,
    /// Writes an auth method.
    AuthMethodPut(AuthMethod),
    /// Deletes an auth method with its binding rules and tokens.
    AuthMethodDelete { tenancy: Tenancy, name: Str },
    /// Writes a binding rule.
    BindingRulePut {
        /// The row; indexes in it are ignored.
        rule: BindingRule,
        /// If `false`, the rule must already exist.
        create: bool,
    },
    /// Deletes a binding rule.
    BindingRuleDelete { tenancy: Tenancy, id: Str },
}

impl AclCommand {
    /// Returns the required permission. Deletes need `acl:write`; writes are internal, proposed
    /// only by operations that validate them.
    pub(crate) fn required_permissions(&self) -> Required {
        match self {
            Self::PolicyDelete { tenancy, .. }
            | Self::RoleDelete { tenancy, .. }
            | Self::TokenDelete { tenancy, .. }
            | Self::AuthMethodDelete { tenancy, .. }
            | Self::BindingRuleDelete { tenancy, .. } => {
                Permission::unnamed(Resource::Acl, Write, tenancy)
            }
            // Knowing the secret is sufficient.
            Self::Logout { .. } => Required::Nothing,
            Self::PolicyPut { .. }
            | Self::RolePut { .. }
            | Self::TokenPut { .. }
            | Self::Bootstrap { .. }
            | Self::Expire
            | Self::AuthMethodPut(_)
            | Self::BindingRulePut { .. } => Required::ServerOnly,
        }
    }
}
