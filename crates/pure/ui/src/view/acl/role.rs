//! The page that creates or edits a role.

use askama::Template;
use model::acl::{Grants, Role};
use syntax::shell::quoted;

use super::{
    dialogs::{delete, to_dialog},
    grants::Fields,
    to_list, to_object,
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
    back: String,
    delete: Option<Button>,
    call: String,
    then: String,
    fields: Fields,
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
        let (call, command) = match role {
            Some(_) => (
                context.call(&format!("/v1/acl/role/{}", url::segment(id))),
                format!("consul acl role update -no-merge -id {}", quoted(id)),
            ),
            None => (context.call("/v1/acl/role"), "consul acl role create".to_owned()),
        };
        let dialog = match (context.dialog(), role) {
            (Some(Dialog::Delete(_)), Some(role)) => {
                let back = to_object(context, AclKind::Roles, id);
                let confirmation = delete(context, AclKind::Roles, id, &role.name, back);
                DeleteDialog { consequences: used_by.consequences(), ..confirmation }.to_string()
            }
            _ => String::new(),
        };
        let grants = role.map_or_else(Grants::default, |role| role.grants.clone());
        Self {
            context,
            icons: ICONS,
            title: role.map_or("Create role", |role| &role.name),
            back: to_list(context, AclKind::Roles),
            delete: role.map(|_| {
                let to = to_dialog(context, AclKind::Roles, id, &Dialog::Delete(id.into()));
                Button::dialog("Delete", to, missing_permission())
            }),
            then: match role {
                Some(_) => "stay".to_owned(),
                None => context.to("acls/roles/{ID}"),
            },
            fields: Fields::new(context, &grants, None, choices, "-templated-policy"),
            save: Button::submit(
                if role.is_some() { "Save" } else { "Create role" },
                missing_permission(),
            ),
            used_by,
            commands: Commands::new(command)
                .append_bound("flags", "")
                .then(context.flags())
                .and(context.curl("--request PUT --data "))
                .append_bound("body", "'{}'")
                .then(format!(" {}", quoted(&context.url(&call)))),
            dialog,
            call,
            role,
        }
    }
}
