//! Dialogs for deleting a token, policy or role, and for cloning a token.

use askama::{Template, filters::HtmlSafe};
use syntax::shell::quoted;

use super::{list::is_current_token, list_url, object_url};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{AclData, TokenRow},
    page::{AclKind, Dialog},
    url,
    view::{delete::DeleteDialog, form_error::FormError},
};

/// The dialog for cloning a token.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_clone.html")]
struct CloneTokenDialog<'a> {
    token: &'a TokenRow,
    back_url: String,
    api_path: String,
    /// URL template of the new token's page. The client-side script substitutes the `{AccessorID}`
    /// placeholder.
    then: String,
    commands: Commands,
}

impl HtmlSafe for CloneTokenDialog<'_> {}

/// Renders the delete or clone dialog for an ACL list page. Returns `None` if the URL opens no such
/// dialog.
pub(super) fn render_for_list(context: &RenderContext<'_>, acls: &AclData) -> Option<String> {
    let (Dialog::Delete(id) | Dialog::Clone(id)) = context.dialog()? else { return None };
    match acls {
        AclData::Tokens(all) => render_for_token(
            context,
            all.iter().find(|item| item.accessor == *id)?,
            list_url(context, AclKind::Tokens),
        ),
        AclData::Policies(all) => {
            let policy = all.iter().find(|item| item.id == *id && !item.is_builtin())?;
            let back_url = list_url(context, AclKind::Policies);
            Some(delete_dialog(context, AclKind::Policies, id, &policy.name, back_url).to_string())
        }
        AclData::Roles(all) => {
            let role = all.iter().find(|item| item.id == *id)?;
            let back_url = list_url(context, AclKind::Roles);
            Some(delete_dialog(context, AclKind::Roles, id, &role.name, back_url).to_string())
        }
        _ => None,
    }
}

/// Renders the delete or clone dialog for `token`, if the URL opens one. `back_url` is the page
/// behind the dialog.
pub(super) fn render_for_token(
    context: &RenderContext<'_>,
    token: &TokenRow,
    back_url: String,
) -> Option<String> {
    let id = &*token.accessor;
    match context.dialog()? {
        Dialog::Delete(_) if !is_current_token(context, token) => {
            Some(delete_dialog(context, AclKind::Tokens, id, token.name(), back_url).to_string())
        }
        Dialog::Clone(_) => {
            let api_path =
                context.api_path(&format!("/v1/acl/token/{}/clone", url::encode_segment(id)));
            let dialog = CloneTokenDialog {
                token,
                back_url,
                then: context.href("acls/tokens/{AccessorID}"),
                commands: Commands::new(format!(
                    "consul acl token clone -accessor-id {}",
                    quoted(id)
                ))
                .append_bound("flags", "")
                .append(context.flags())
                .add_command(context.curl_prefix("--request PUT --data "))
                .append_bound("body", "'{}'")
                .append(format!(" {}", quoted(&context.url(&api_path)))),
                api_path,
            };
            Some(dialog.to_string())
        }
        _ => None,
    }
}

/// Builds the confirmation dialog for deleting an ACL object.
pub(super) fn delete_dialog(
    context: &RenderContext<'_>,
    acl_kind: AclKind,
    id: &str,
    name: &str,
    back_url: String,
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
    let api_path = context.api_path(&format!("/v1/acl/{kind}/{}", url::encode_segment(id)));
    DeleteDialog {
        name: format!("{kind} “{name}”"),
        warning,
        consequences: Vec::new(),
        back_url,
        then: list_url(context, acl_kind),
        message: format!("Deleted {kind} {name}"),
        commands: Commands::new(format!(
            "consul acl {kind} delete -{flag} {}{}",
            quoted(id),
            context.flags()
        ))
        .add_curl_delete(context, &api_path),
        api_path,
    }
}

/// Returns the URL that opens a dialog over an object's page.
pub(super) fn dialog_url(
    context: &RenderContext<'_>,
    acl_kind: AclKind,
    id: &str,
    dialog: &Dialog,
) -> String {
    object_url(context, acl_kind, id) + &dialog.query()
}
