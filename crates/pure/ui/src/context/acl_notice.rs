//! The notice above a page whose content is restricted by ACLs.

use askama::{Template, filters::HtmlSafe};
use model::Str;

use super::RenderContext;
use crate::{page::PageKind, shell::UserIdentity};

/// A notice about missing permissions or filtered results, with a login link.
#[derive(Clone, Debug, Template)]
#[template(path = "hidden.html")]
pub(crate) struct AclNotice {
    headline: String,
    detail: &'static str,
    is_urgent: bool,
    /// Missing write permissions, joined with commas. The client-side script reloads the page when
    /// they change.
    missing_permission: String,
    /// URL of the login page; empty if the user is logged in, or if this page has the form.
    login_url: String,
}

impl HtmlSafe for AclNotice {}

impl AclNotice {
    pub(super) fn new(context: &RenderContext<'_>) -> Self {
        let permissions = &context.data.permissions;
        let has_token = matches!(context.shell.visitor, UserIdentity::Authenticated { .. });
        let has_form = context.asks_for_login();
        let subject = match context.data.page.topic {
            PageKind::Overview | PageKind::Search { .. } if !has_form => "Parts of this page need",
            _ => "This page needs",
        };
        let (headline, detail) = match permissions.missing_reads.as_slice() {
            _ if context.shell.visitor == UserIdentity::InvalidToken => (
                "Your token is no longer valid.".to_owned(),
                "It was deleted or has expired. You are now logged out.",
            ),
            [] if !permissions.is_partial => Default::default(),
            [] if has_token => (
                "Results are filtered by your token's ACLs.".to_owned(),
                "Some results may not be shown.",
            ),
            [] => ("You are not logged in.".to_owned(), "Some results may not be shown."),
            missing_reads if has_token => (
                format!("{subject} {}.", listed(missing_reads)),
                "Your token does not grant this access.",
            ),
            missing_reads => (
                format!("{subject} {}.", listed(missing_reads)),
                "Log in with a token that grants this access.",
            ),
        };
        Self {
            is_urgent: context.shell.visitor == UserIdentity::InvalidToken
                || !permissions.missing_reads.is_empty() && !has_form,
            login_url: if has_token || has_form { String::new() } else { context.login_url() },
            missing_permission: permissions
                .missing_permission
                .values()
                .map(|permission| &**permission)
                .collect::<Vec<_>>()
                .join(", "),
            headline,
            detail,
        }
    }
}

/// Formats permissions as `a`, `a and b` or `a, b and c`.
fn listed(permissions: &[Str]) -> String {
    match permissions {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => permissions.join(""),
    }
}
