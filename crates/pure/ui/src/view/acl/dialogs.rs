//! Dialogs for deleting a token, policy or role, and for cloning a token.

use askama::{Template, filters::HtmlSafe};
use syntax::shell::quoted;

use super::{list::is_own, to_list, to_one};
use crate::{
    command::Commands,
    facts::{Acls, TokenRow},
    look::Look,
    page::{Dialog, Noun},
    url,
    view::{answer::Answer, delete::Delete},
};

/// The dialog that clones a token.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_clone.html")]
struct CloneToken<'a> {
    token: &'a TokenRow,
    back: String,
    call: String,
    /// URL pattern of the new token's page.
    then: String,
    commands: Commands,
}

impl HtmlSafe for CloneToken<'_> {}

/// Renders the dialog over a list, if the URL opens one.
pub(super) fn of_list(look: &Look<'_>, acls: &Acls) -> Option<String> {
    let (Dialog::Delete(id) | Dialog::Clone(id)) = look.dialog()? else { return None };
    match acls {
        Acls::Tokens(all) => {
            of_token(look, all.iter().find(|one| one.accessor == *id)?, to_list(look, Noun::Tokens))
        }
        Acls::Policies(all) => {
            let policy = all.iter().find(|one| one.id == *id && !one.is_builtin())?;
            let back = to_list(look, Noun::Policies);
            Some(delete(look, Noun::Policies, id, &policy.name, back).to_string())
        }
        Acls::Roles(all) => {
            let role = all.iter().find(|one| one.id == *id)?;
            let back = to_list(look, Noun::Roles);
            Some(delete(look, Noun::Roles, id, &role.name, back).to_string())
        }
        _ => None,
    }
}

/// Renders the dialog for a token over the page at `back`.
pub(super) fn of_token(look: &Look<'_>, token: &TokenRow, back: String) -> Option<String> {
    let id = &*token.accessor;
    match look.dialog()? {
        Dialog::Delete(_) if !is_own(look, token) => {
            Some(delete(look, Noun::Tokens, id, token.name(), back).to_string())
        }
        Dialog::Clone(_) => {
            let call = look.call(&format!("/v1/acl/token/{}/clone", url::segment(id)));
            let dialog = CloneToken {
                token,
                back,
                then: look.to("acls/tokens/{AccessorID}"),
                commands: Commands::new(format!(
                    "consul acl token clone -accessor-id {}",
                    quoted(id)
                ))
                .follow("flags", "")
                .then(look.flags())
                .and(look.curl("--request PUT --data "))
                .follow("body", "'{}'")
                .then(format!(" {}", quoted(&look.url(&call)))),
                call,
            };
            Some(dialog.to_string())
        }
        _ => None,
    }
}

/// Builds the confirmation dialog for deleting an ACL object.
pub(super) fn delete(look: &Look<'_>, noun: Noun, id: &str, name: &str, back: String) -> Delete {
    let (kind, flag, warning) = match noun {
        Noun::Tokens | Noun::AuthMethods => {
            ("token", "accessor-id", "Requests that use this token will be rejected immediately.")
        }
        Noun::Policies => {
            ("policy", "id", "Tokens and roles linked to this policy lose its permissions.")
        }
        Noun::Roles => ("role", "id", "Tokens linked to this role lose its permissions."),
    };
    let call = look.call(&format!("/v1/acl/{kind}/{}", url::segment(id)));
    Delete {
        name: format!("{kind} {name}"),
        warning,
        losses: Vec::new(),
        back,
        then: to_list(look, noun),
        said: format!("Deleted {kind} {name}"),
        commands: Commands::new(format!(
            "consul acl {kind} delete -{flag} {}{}",
            quoted(id),
            look.flags()
        ))
        .and_delete(look, &call),
        call,
    }
}

/// Returns the URL that opens a dialog over an object's page.
pub(super) fn to_dialog(look: &Look<'_>, noun: Noun, id: &str, dialog: &Dialog) -> String {
    to_one(look, noun, id) + &dialog.query()
}
