//! `consul acl`: manages tokens, policies, roles, auth methods and binding rules.

mod auth_method;
mod binding_rule;
mod bootstrap;
mod delete;
mod fields;
mod grants;
mod json;
mod lookup;
mod partition_bootstrap;
mod policy;
mod read;
mod role;
mod set_agent_token;
mod style;
mod templated_policy;
mod templates;
mod token;
mod token_expanded;
mod token_text;
mod token_update;

pub(crate) use auth_method::{AuthMethodCreate, AuthMethodUpdate};
pub(crate) use binding_rule::{BindingRuleCreate, BindingRuleUpdate};
pub(crate) use bootstrap::Bootstrap;
pub(crate) use delete::{
    AuthMethodDelete, BindingRuleDelete, PolicyDelete, RoleDelete, TokenDelete,
};
pub(crate) use partition_bootstrap::PartitionBootstrap;
pub(crate) use policy::{PolicyCreate, PolicyUpdate};
pub(crate) use read::{
    AuthMethodList, AuthMethodRead, BindingRuleList, BindingRuleRead, PolicyList, PolicyRead,
    RoleList, RoleRead, TokenList,
};
pub(crate) use role::{RoleCreate, RoleUpdate};
pub(crate) use set_agent_token::SetAgentToken;
pub(crate) use templated_policy::{
    TemplatedPolicyList, TemplatedPolicyPreview, TemplatedPolicyRead,
};
pub(crate) use token::{TokenClone, TokenCreate, TokenRead};
pub(crate) use token_update::TokenUpdate;

use crate::help::HelpPage;

pub(crate) const GROUP: HelpPage = HelpPage {
    path: "acl",
    synopsis: "Manage ACL tokens, policies and roles",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Manage ACL tokens, the policies and roles linked to them, and the auth methods that \
         issue tokens at login. For example, bootstrap the ACL system, then create a policy and \
         a token for a service:",
        "$ consul acl bootstrap",
        "$ consul acl policy create -name readers -rules 'node_prefix \"\" { policy = \"read\" }'",
        "$ consul acl token create -service-identity web -policy-name readers",
    ],
};

macro_rules! groups {
    ($($name:ident $path:literal $synopsis:literal $about:literal;)*) => {
        $(pub(crate) const $name: HelpPage = HelpPage {
            path: $path,
            synopsis: $synopsis,
            usage: &["<subcommand> [options] [args]"],
            about: &[$about],
        };)*
    };
}

groups! {
    AUTH_METHOD "acl auth-method" "Manage ACL auth methods"
        "An auth method delegates authentication to an external identity provider. Applications \
         and users exchange that provider's credentials for an ACL token with `consul login`.";
    BINDING_RULE "acl binding-rule" "Manage ACL binding rules"
        "A binding rule determines which role, policy or identity a token receives at login \
         through an auth method. The rule's selector is an expression that determines which \
         logins the rule applies to.";
    POLICY "acl policy" "Manage ACL policies"
        "A policy is a named set of ACL rules. To grant the permissions that a policy defines, \
         link the policy to a token or role.";
    ROLE "acl role" "Manage ACL roles"
        "A role is a named set of policies, service identities and node identities that many \
         tokens can share.";
    TEMPLATED_POLICY "acl templated-policy" "Inspect the built-in templated policies"
        "A templated policy is a built-in policy for a common use case, such as a service or a \
         node. Its rules are generated from variables, such as the service name.";
    TOKEN "acl token" "Manage ACL tokens"
        "Manage ACL tokens. Clients authenticate by sending a token's secret ID with each \
         request. A token's permissions come from the policies, roles and identities linked to \
         it.";
}
