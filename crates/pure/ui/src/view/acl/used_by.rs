//! The list of tokens and roles that link to a policy or role.

use askama::{Template, filters::HtmlSafe};

use super::object_url;
use crate::{context::RenderContext, data::UsedBy, page::AclKind};

/// Maximum number of tokens that are listed by name. Further tokens are only counted.
const MAX_LISTED_TOKENS: usize = 50;

/// Links to the tokens and roles that use an ACL object. Renders nothing if the object is unused.
#[derive(Clone, Debug, Template)]
#[template(path = "acl_holders.html")]
pub(super) struct UsedByList {
    /// Label and URL of each link.
    links: Vec<(String, String)>,
    others: usize,
}

impl HtmlSafe for UsedByList {}

impl UsedByList {
    pub(super) fn links(context: &RenderContext<'_>, used_by: &UsedBy) -> Self {
        let role = |role: &model::acl::Link| {
            (format!("role {}", role.name), object_url(context, AclKind::Roles, &role.id))
        };
        let tokens = used_by.tokens.iter().take(MAX_LISTED_TOKENS);
        let tokens = tokens.map(|token| {
            (
                format!("token “{}”", token.name()),
                object_url(context, AclKind::Tokens, &token.accessor),
            )
        });
        Self {
            links: used_by.roles.iter().map(role).chain(tokens).collect(),
            others: used_by.tokens.len().saturating_sub(MAX_LISTED_TOKENS),
        }
    }

    /// Returns the warnings for the delete dialog.
    pub(super) fn consequences(&self) -> Vec<String> {
        match self.links.len() + self.others {
            0 => Vec::new(),
            1 => vec!["It is used by 1 token or role.".to_owned()],
            count => vec![format!("It is used by {count} tokens or roles.")],
        }
    }
}
