//! Dialogs for deleting a token, policy or role, and for cloning a token.

use askama::{Template, filters::HtmlSafe};
use syntax::shell::quoted;

use super::{list::is_current_token, to_list, to_object};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{Acls, TokenRow},
    page::{AclKind, Dialog},
    url,
    view::{delete::DeleteDialog, form_error::FormError},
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
pub(super) fn for_list(context: &RenderContext<'_>, acls: &Acls) -> Option<String> {
    let (Dialog::Delete(id) | Dialog::Clone(id)) = context.dialog()? else { return None };
    match acls {
        Acls::Tokens(all) => for_token(
            context,
            all.iter().find(|one| one.accessor == *id)?,
            to_list(context, AclKind::Tokens),
        ),
        Acls::Policies(all) => {
            let policy = all.iter().find(|one| one.id == *id && !one.is_builtin())?;
            let back = to_list(context, AclKind::Policies);
            Some(delete(context, AclKind::Policies, id, &policy.name, back).to_string())
        }
        Acls::Roles(all) => {
            let role = all.iter().find(|one| one.id == *id)?;
            let back = to_list(context, AclKind::Roles);
            Some(delete(context, AclKind::Roles, id, &role.name, back).to_string())
        }
        _ => None,
    }
}

/// Renders the dialog for a token over the page at `back`.
pub(super) fn for_token(
    context: &RenderContext<'_>,
    token: &TokenRow,
    back: String,
) -> Option<String> {
    let id = &*token.accessor;
    match context.dialog()? {
        Dialog::Delete(_) if !is_current_token(context, token) => {
            Some(delete(context, AclKind::Tokens, id, token.name(), back).to_string())
        }
        Dialog::Clone(_) => {
            let call = context.call(&format!("/v1/acl/token/{}/clone", url::segment(id)));
            let dialog = CloneToken {
                token,
                back,
                then: context.to("acls/tokens/{AccessorID}"),
                commands: Commands::new(format!(
                    "consul acl token clone -accessor-id {}",
                    quoted(id)
                ))
                .append_bound("flags", "")
                .then(context.flags())
                .and(context.curl("--request PUT --data "))
                .append_bound("body", "'{}'")
                .then(format!(" {}", quoted(&context.url(&call)))),
                call,
            };
            Some(dialog.to_string())
        }
        _ => None,
    }
}

/// Builds the confirmation dialog for deleting an ACL object.
pub(super) fn delete(
    context: &RenderContext<'_>,
    acl_kind: AclKind,
    id: &str,
    name: &str,
    back: String,
) -> DeleteDialog {
    let (kind, flag, warning) = match acl_kind {
        AclKind::Tokens | AclKind::AuthMethods => {
            ("token", "accessor-id", "Requests that use this token will be rejected immediately.")
        }
        AclKind::Policies => {
            ("policy", "id", "Tokens and roles linked to this policy lose its permissions.")
        }
        AclKind::Roles => ("role", "id", "Tokens linked to this role lose its permissions."),
    };
    let call = context.call(&format!("/v1/acl/{kind}/{}", url::segment(id)));
    DeleteDialog {
        name: format!("{kind} {name}"),
        warning,
        consequences: Vec::new(),
        back,
        then: to_list(context, acl_kind),
        message: format!("Deleted {kind} {name}"),
        commands: Commands::new(format!(
            "consul acl {kind} delete -{flag} {}{}",
            quoted(id),
            context.flags()
        ))
        .and_delete(context, &call),
        call,
    }
}

/// Returns the URL that opens a dialog over an object's page.
pub(super) fn to_dialog(
    context: &RenderContext<'_>,
    acl_kind: AclKind,
    id: &str,
    dialog: &Dialog,
) -> String {
    to_object(context, acl_kind, id) + &dialog.query()
}
