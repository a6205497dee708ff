//! The questions before a token, a policy or a role goes, or before a token is copied.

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

/// Another token with the rights of one.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_clone.html")]
struct CloneToken<'a> {
    token: &'a TokenRow,
    back: String,
    call: String,
    /// The page of the new one.
    then: String,
    commands: Commands,
}

impl HtmlSafe for CloneToken<'_> {}

/// The dialog over a list, if its address opens one.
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

/// The dialog about a token, over the page `back`.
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

/// What is lost with a thing.
pub(super) fn delete(look: &Look<'_>, noun: Noun, id: &str, name: &str, back: String) -> Delete {
    let (kind, flag, warning) = match noun {
        Noun::Tokens | Noun::AuthMethods => {
            ("token", "accessor-id", "Whoever uses it has no rights any more, from now on.")
        }
        Noun::Policies => ("policy", "id", "Tokens and roles that have it lose what it gives."),
        Noun::Roles => ("role", "id", "Tokens that have it lose what it gives."),
    };
    let call = look.call(&format!("/v1/acl/{kind}/{}", url::segment(id)));
    Delete {
        name: format!("the {kind} {name}"),
        warning,
        losses: Vec::new(),
        back,
        then: to_list(look, noun),
        said: format!("Deleted the {kind} {name}"),
        commands: Commands::new(format!(
            "consul acl {kind} delete -{flag} {}{}",
            quoted(id),
            look.flags()
        ))
        .and_delete(look, &call),
        call,
    }
}

/// The address of a dialog over the page of a thing.
pub(super) fn to_dialog(look: &Look<'_>, noun: Noun, id: &str, dialog: &Dialog) -> String {
    to_one(look, noun, id) + &dialog.query()
}
