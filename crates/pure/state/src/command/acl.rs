//! ACL commands. The proposer generates IDs, secrets and timestamps, and does all validation that
//! does not need the store.

use model::{
    Str, Tenancy,
    acl::{
        Access::Write, AuthMethod, BindingRule, Permission, Policy, Required, Resource, Role,
        Rules, Token,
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
        /// The policy to write. Its `CreateIndex` and `ModifyIndex` are ignored.
        policy: Policy,
        /// If `false`, the policy must already exist.
        create: bool,
    },
    /// Deletes a policy. Tokens and roles that reference the policy are not updated.
    PolicyDelete { tenancy: Tenancy, id: Str },
    /// Writes a role. The role may reference its policies by ID or by name.
    RolePut {
        /// The role to write. Its `CreateIndex` and `ModifyIndex` are ignored.
        role: Role,
        /// If `false`, the role must already exist.
        create: bool,
    },
    /// Deletes a role. Tokens that reference the role are not updated.
    RoleDelete { tenancy: Tenancy, id: Str },
    /// Writes a token. The token may reference its policies and roles by ID or by name. If the
    /// token is created by a login, references to missing policies and roles are dropped, and the
    /// token is rejected if it then grants nothing.
    TokenPut {
        /// The token to write. Its `CreateIndex` and `ModifyIndex` are ignored.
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
    /// Deletes a token that was created by a login.
    Logout {
        /// Fingerprint of the token's secret ID.
        #[serde(rename = "secret")]
        secret_fingerprint: Str,
    },
    /// Creates the initial management token.
    Bootstrap {
        /// The management token to create. Its `CreateIndex` and `ModifyIndex` are ignored.
        token: Token,
        /// Raft index of the previous bootstrap. An operator supplies this reset index to bootstrap
        /// again.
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
        /// The binding rule to write. Its `CreateIndex` and `ModifyIndex` are ignored.
        rule: BindingRule,
        /// If `false`, the rule must already exist.
        create: bool,
    },
    /// Deletes a binding rule.
    BindingRuleDelete { tenancy: Tenancy, id: Str },
}

impl AclCommand {
    /// Returns `true` if the object reaches other namespaces in a way that 0.5.0 does not know. Its
    /// servers would reject every token of such a policy, and drop the new fields of the others.
    pub(crate) fn spans_namespaces(&self) -> bool {
        match self {
            Self::PolicyPut { policy, .. } => {
                let tenancy = policy.tenancy();
                tenancy != Tenancy::default()
                    && Rules::cover_other_tenancies(&policy.rules, &tenancy)
            }
            Self::AuthMethodPut(method) => !method.namespace_rules.is_empty(),
            Self::TokenPut { token, .. } => token.by_namespace_rule,
            _ => false,
        }
    }

    /// Returns the permissions required to propose this command. Deletions need `acl:write`, and a
    /// logout needs none. All other commands may be proposed only by servers, after they have
    /// validated the request.
    pub(crate) fn required_permissions(&self) -> Required {
        match self {
            Self::PolicyDelete { tenancy, .. }
            | Self::RoleDelete { tenancy, .. }
            | Self::TokenDelete { tenancy, .. }
            | Self::AuthMethodDelete { tenancy, .. }
            | Self::BindingRuleDelete { tenancy, .. } => {
                Permission::unnamed(Resource::Acl, Write, tenancy)
            }
            // A logout needs no permission, because the caller proves ownership by presenting the
            // token's secret.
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
