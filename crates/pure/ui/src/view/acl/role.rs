//! The page that creates or edits a role.

use askama::Template;
use model::acl::{Grants, Role};
use syntax::shell::quoted;

use super::{
    dialogs::{delete, to_dialog},
    grants::Fields,
    holders::Had,
    to_list, to_one,
};
use crate::{
    command::Commands,
    facts::{Act, Choices, Holders},
    look::Look,
    page::{Dialog, Noun},
    url,
    view::{ICONS, answer::Answer, button::Button, delete::Delete},
};

#[derive(Template)]
#[template(path = "acl_role.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    /// `None` when creating a role.
    role: Option<&'a Role>,
    title: &'a str,
    back: String,
    delete: Option<Button>,
    call: String,
    then: String,
    fields: Fields,
    save: Button,
    had: Had,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(
        look: &'a Look<'a>,
        role: Option<&'a Role>,
        choices: &Choices,
        holders: &Holders,
    ) -> Self {
        let lacking = || look.lacking(Act::Administer);
        let had = Had::by(look, holders);
        let id = role.map_or("", |role| &role.id);
        let (call, command) = match role {
            Some(_) => (
                look.call(&format!("/v1/acl/role/{}", url::segment(id))),
                format!("consul acl role update -no-merge -id {}", quoted(id)),
            ),
            None => (look.call("/v1/acl/role"), "consul acl role create".to_owned()),
        };
        let dialog = match (look.dialog(), role) {
            (Some(Dialog::Delete(_)), Some(role)) => {
                let back = to_one(look, Noun::Roles, id);
                let question = delete(look, Noun::Roles, id, &role.name, back);
                Delete { losses: had.losses(), ..question }.to_string()
            }
            _ => String::new(),
        };
        let grants = role.map_or_else(Grants::default, |role| role.grants.clone());
        Self {
            look,
            icons: ICONS,
            title: role.map_or("Create role", |role| &role.name),
            back: to_list(look, Noun::Roles),
            delete: role.map(|_| {
                let to = to_dialog(look, Noun::Roles, id, &Dialog::Delete(id.into()));
                Button::dialog("Delete", to, lacking())
            }),
            then: match role {
                Some(_) => "stay".to_owned(),
                None => look.to("acls/roles/{ID}"),
            },
            fields: Fields::new(look, &grants, None, choices, "-templated-policy"),
            save: Button::send(if role.is_some() { "Save" } else { "Create role" }, lacking()),
            had,
            commands: Commands::new(command)
                .follow("flags", "")
                .then(look.flags())
                .and(look.curl("--request PUT --data "))
                .follow("body", "'{}'")
                .then(format!(" {}", quoted(&look.url(&call)))),
            dialog,
            call,
            role,
        }
    }
}
