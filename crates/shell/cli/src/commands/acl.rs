//! `consul acl`: policies, roles, tokens, and the ways to log in for one.

mod auth_method;
mod binding_rule;
mod bootstrap;
mod delete;
mod fields;
mod grants;
mod json;
mod lookup;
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

use crate::help::Page;

pub(crate) const GROUP: Page = Page {
    path: "acl",
    synopsis: "Looks after tokens and what they allow",
    usage: &["<subcommand> [options] [args]"],
    about: &[
        "Looks after tokens, the policies and roles that they link to, and the ways to log in for \
         a token. The first token of a cluster, and one for a service:",
        "$ consul acl bootstrap",
        "$ consul acl policy create -name readers -rules 'node_prefix \"\" { policy = \"read\" }'",
        "$ consul acl token create -service-identity web -policy-name readers",
    ],
};

macro_rules! groups {
    ($($name:ident $path:literal $synopsis:literal $about:literal;)*) => {
        $(pub(crate) const $name: Page = Page {
            path: $path,
            synopsis: $synopsis,
            usage: &["<subcommand> [options] [args]"],
            about: &[$about],
        };)*
    };
}

groups! {
    AUTH_METHOD "acl auth-method" "Looks after the ways to log in"
        "An auth method says whom the servers ask whether somebody is who they say. With `consul \
         login` that somebody then gets a token.";
    BINDING_RULE "acl binding-rule" "Says what a login gives"
        "A binding rule says what those get who log in by an auth method, and whom it is about.";
    POLICY "acl policy" "Looks after policies"
        "A policy is a text of rules under a name.";
    ROLE "acl role" "Looks after roles"
        "A role is a bundle of policies and identities under a name.";
    TEMPLATED_POLICY "acl templated-policy" "Shows the built-in templates of policies"
        "A templated policy is a built-in one with a gap for a name, for services, nodes and the \
         like.";
    TOKEN "acl token" "Looks after tokens"
        "A token is a secret that requests carry. What it allows is said by the policies, roles and \
         identities that it links to.";
}
