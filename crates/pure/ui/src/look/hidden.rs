//! The notice above a page whose content is restricted by ACLs.

use askama::{Template, filters::HtmlSafe};

use super::Look;
use crate::shell::Visitor;

/// A notice about missing permissions or filtered results, with a login link.
#[derive(Clone, Debug, Template)]
#[template(path = "hidden.html")]
pub(crate) struct Hidden {
    what: String,
    why: &'static str,
    is_urgent: bool,
    /// The missing write permissions. The script reloads the page when they change.
    lacking: String,
    /// URL of the login page; empty if the user is logged in.
    to_login: String,
}

impl HtmlSafe for Hidden {}

impl Hidden {
    pub(super) fn of(look: &Look<'_>) -> Self {
        let rights = &look.facts.rights;
        let has_token = matches!(look.shell.visitor, Visitor::Holder { .. });
        let (what, why) = match rights.unseen.as_slice() {
            _ if look.shell.visitor == Visitor::Former => (
                "Your token is no longer valid.".to_owned(),
                "It was deleted or has expired. You are now logged out.",
            ),
            [] if !rights.is_partial => Default::default(),
            [] if has_token => (
                "Results are filtered by your token's ACLs.".to_owned(),
                "Some results may not be shown.",
            ),
            [] => ("You are not logged in.".to_owned(), "Some results may not be shown."),
            unseen if has_token => (
                format!("This page needs {}.", unseen.join(" and ")),
                "Your token does not grant this access.",
            ),
            unseen => (
                format!("This page needs {}.", unseen.join(" and ")),
                "Log in with a token that grants this access.",
            ),
        };
        Self {
            is_urgent: look.shell.visitor == Visitor::Former || !rights.unseen.is_empty(),
            to_login: if has_token { String::new() } else { look.to_login() },
            lacking: rights.lacking.values().map(|right| &**right).collect::<Vec<_>>().join(", "),
            what,
            why,
        }
    }
}
