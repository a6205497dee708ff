//! The page that creates or edits a role.

use askama::Template;
use model::acl::{Grants, Role};
use syntax::shell::quoted;

use super::{
    dialogs::{delete_dialog, dialog_url},
    grants::GrantFields,
    list_url, object_url,
    used_by::UsedByList,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{LinkChoices, UiAction, UsedBy},
    page::{AclKind, Dialog},
    url,
    view::{ICONS, button::Button, delete::DeleteDialog, form_error::FormError},
};

#[derive(Template)]
#[template(path = "acl_role.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The role being edited; `None` when creating one.
    role: Option<&'a Role>,
    title: &'a str,
    back_url: String,
    delete: Option<Button>,
    api_path: String,
    then: String,
    fields: GrantFields,
    save: Button,
    used_by: UsedByList,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        role: Option<&'a Role>,
        choices: &LinkChoices,
        holders: &UsedBy,
    ) -> Self {
        let missing_permission = || context.missing_permission(UiAction::ManageAcls);
        let used_by = UsedByList::links(context, holders);
        let id = role.map_or("", |role| &role.id);
        let (api_path, command) = match role {
            Some(_) => (
                context.api_path(&format!("/v1/acl/role/{}", url::encode_segment(id))),
                format!("consul acl role update -no-merge -id {}", quoted(id)),
            ),
            None => (context.api_path("/v1/acl/role"), "consul acl role create".to_owned()),
        };
        let dialog = match (context.dialog(), role) {
            (Some(Dialog::Delete(_)), Some(role)) => {
                let back_url = object_url(context, AclKind::Roles, id);
                let confirmation = delete_dialog(context, AclKind::Roles, id, &role.name, back_url);
                DeleteDialog { consequences: used_by.consequences(), ..confirmation }.to_string()
            }
            _ => String::new(),
        };
        let grants = role.map_or_else(Grants::default, |role| role.grants.clone());
        Self {
            context,
            icons: ICONS,
            title: role.map_or("Create role", |role| &role.name),
            back_url: list_url(context, AclKind::Roles),
            delete: role.map(|_| {
                let href = dialog_url(context, AclKind::Roles, id, &Dialog::Delete(id.into()));
                Button::dialog("Delete", href, missing_permission())
            }),
            then: match role {
                Some(_) => "stay".to_owned(),
                None => context.href("acls/roles/{ID}"),
            },
            fields: GrantFields::new(context, &grants, None, choices, "-templated-policy"),
            save: Button::submit(
                if role.is_some() { "Save" } else { "Create role" },
                missing_permission(),
            ),
            used_by,
            commands: Commands::new(command)
                .append_bound("flags", "")
                .append(context.flags())
                .add_command(context.curl_prefix("--request PUT --data "))
                .append_bound("body", "'{}'")
                .append(format!(" {}", quoted(&context.url(&api_path)))),
            dialog,
            api_path,
            role,
        }
    }
}
