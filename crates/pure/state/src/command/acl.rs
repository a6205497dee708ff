//! Commands about the objects of access control. IDs, secrets and times in them were drawn by their
//! proposer, who has also checked all that can be checked without the store.

use model::{
    Str, Tenancy,
    acl::{Access::Write, AuthMethod, BindingRule, Policy, Required, Resource, Right, Role, Token},
};
use serde::{Deserialize, Serialize};

/// A change of access control. A further variant is a command that earlier releases do not know: it
/// becomes a [`super::Command`] of its own, with its own version.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "commands are made, encoded and dropped one at a time"
)]
pub enum AclCommand {
    /// Writes a policy.
    PolicyPut {
        /// The row; indexes in it are ignored.
        policy: Policy,
        /// Whether it is new. One that is not must be there.
        create: bool,
    },
    /// Deletes a policy. Links to it lead nowhere from then on.
    PolicyDelete {
        /// Where.
        tenancy: Tenancy,
        /// Its UUID.
        id: Str,
    },
    /// Writes a role. Its links may have IDs or names.
    RolePut {
        /// The row; indexes in it are ignored.
        role: Role,
        /// Whether it is new. One that is not must be there.
        create: bool,
    },
    /// Deletes a role. Links to it lead nowhere from then on.
    RoleDelete {
        /// Where.
        tenancy: Tenancy,
        /// Its UUID.
        id: Str,
    },
    /// Writes a token. Its links may have IDs or names. Links of a login that lead nowhere are left
    /// out, and a login without any right is refused.
    TokenPut {
        /// The row; indexes in it are ignored.
        token: Token,
        /// Whether it is new. One that is not must be there.
        create: bool,
    },
    /// Deletes a token.
    TokenDelete {
        /// Where.
        tenancy: Tenancy,
        /// Its accessor.
        accessor: Str,
        /// The fingerprint of the secret with which this is asked: nobody deletes the token that
        /// they use.
        #[serde(default)]
        asked_with: Option<Str>,
    },
    /// Deletes the token of a login.
    Logout {
        /// The fingerprint of its secret.
        secret: Str,
    },
    /// Writes the first token with all rights.
    Bootstrap {
        /// The row; indexes in it are ignored.
        token: Token,
        /// The index of the last bootstrap, from an operator who has lost all tokens.
        #[serde(default)]
        reset: Option<u64>,
    },
    /// Deletes some of the tokens whose time is over. Replies `Bool(true)` while there are more.
    Expire,
    /// Writes an auth method.
    AuthMethodPut(AuthMethod),
    /// Deletes an auth method with its binding rules, and the tokens that it made.
    AuthMethodDelete {
        /// Where.
        tenancy: Tenancy,
        /// Its name.
        name: Str,
    },
    /// Writes a binding rule.
    BindingRulePut {
        /// The row; indexes in it are ignored.
        rule: BindingRule,
        /// Whether it is new. One that is not must be there.
        create: bool,
    },
    /// Deletes a binding rule.
    BindingRuleDelete {
        /// Where.
        tenancy: Tenancy,
        /// Its UUID.
        id: Str,
    },
}

impl AclCommand {
    /// Everybody with the right may delete. What is written comes from operations, which check it.
    pub(crate) fn requires(&self) -> Required {
        match self {
            Self::PolicyDelete { tenancy, .. }
            | Self::RoleDelete { tenancy, .. }
            | Self::TokenDelete { tenancy, .. }
            | Self::AuthMethodDelete { tenancy, .. }
            | Self::BindingRuleDelete { tenancy, .. } => {
                Right::to_all(Resource::Acl, Write, tenancy)
            }
            // Who has the secret may give it up.
            Self::Logout { .. } => Required::Nothing,
            Self::PolicyPut { .. }
            | Self::RolePut { .. }
            | Self::TokenPut { .. }
            | Self::Bootstrap { .. }
            | Self::Expire
            | Self::AuthMethodPut(_)
            | Self::BindingRulePut { .. } => Required::Duty,
        }
    }
}
