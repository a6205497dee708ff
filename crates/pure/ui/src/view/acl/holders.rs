//! The list of tokens and roles that link to a policy or role.

use askama::{Template, filters::HtmlSafe};

use super::to_one;
use crate::{facts::Holders, look::Look, page::Noun};

/// Maximum number of tokens listed by name; the rest are counted.
const MOST: usize = 50;

/// A list of links that renders nothing if the object is unused.
#[derive(Clone, Debug, Template)]
#[template(path = "acl_holders.html")]
pub(super) struct Had {
    /// Label and URL of each link.
    by: Vec<(String, String)>,
    others: usize,
}

impl HtmlSafe for Had {}

impl Had {
    pub(super) fn by(look: &Look<'_>, holders: &Holders) -> Self {
        let role = |role: &model::acl::Link| {
            (format!("role {}", role.name), to_one(look, Noun::Roles, &role.id))
        };
        let tokens = holders.tokens.iter().take(MOST);
        let tokens = tokens
            .map(|token| (token.name().to_owned(), to_one(look, Noun::Tokens, &token.accessor)));
        Self {
            by: holders.roles.iter().map(role).chain(tokens).collect(),
            others: holders.tokens.len().saturating_sub(MOST),
        }
    }

    /// Returns the warnings for the delete dialog.
    pub(super) fn losses(&self) -> Vec<String> {
        match self.by.len() + self.others {
            0 => Vec::new(),
            1 => vec!["It is used by 1 token or role.".to_owned()],
            count => vec![format!("It is used by {count} tokens or roles.")],
        }
    }
}
