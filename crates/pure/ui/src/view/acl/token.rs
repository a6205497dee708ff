//! The page that creates or edits a token, and reveals its secret on request.

use askama::Template;
use syntax::shell::quoted;

use super::{
    dialogs::{of_token, to_dialog},
    grants::Fields,
    list::{is_own, minutes},
    to_list, to_one,
};
use crate::{
    command::Commands,
    facts::{Act, Choices, TokenRow},
    look::Look,
    page::{Dialog, Noun},
    url,
    view::{ICONS, answer::Answer, button::Button},
};

#[derive(Template)]
#[template(path = "acl_token.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    /// `None` when creating a token.
    token: Option<&'a TokenRow>,
    title: &'a str,
    back: String,
    may_write: bool,
    /// API path from which the script fetches the secret.
    secret: String,
    clone: Option<Button>,
    delete: Option<Button>,
    /// JSON of the fields that the form must send unchanged.
    entry: String,
    call: String,
    then: String,
    fields: Fields,
    save: Button,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, token: Option<&'a TokenRow>, choices: &Choices) -> Self {
        let lacking = || look.lacking(Act::Administer);
        let id = token.map_or("", |token| &token.accessor);
        let path = match token {
            Some(_) => look.call(&format!("/v1/acl/token/{}", url::segment(id))),
            None => look.call("/v1/acl/token"),
        };
        let button = |text, dialog: Dialog| {
            Button::dialog(text, to_dialog(look, Noun::Tokens, id, &dialog), lacking())
        };
        let (command, template_flag) = match token {
            Some(_) => (
                format!("consul acl token update -accessor-id {}", quoted(id)),
                "-replace-templated-policy",
            ),
            None => ("consul acl token create".to_owned(), "-templated-policy"),
        };
        let (grants, roles) =
            token.map(|token| (token.grants.clone(), &*token.roles)).unwrap_or_default();
        Self {
            look,
            icons: ICONS,
            title: token.map_or("Create token", TokenRow::name),
            back: to_list(look, Noun::Tokens),
            may_write: lacking().is_none(),
            secret: path.clone(),
            clone: token
                .filter(|token| token.auth_method.is_empty())
                .map(|_| button("Clone", Dialog::Clone(id.into()))),
            delete: token
                .filter(|token| !is_own(look, token))
                .map(|_| button("Delete", Dialog::Delete(id.into()))),
            entry: match token {
                Some(token) if token.local => r#"{"Local":true}"#.to_owned(),
                _ => "{}".to_owned(),
            },
            then: match token {
                Some(_) => "stay".to_owned(),
                None => look.to("acls/tokens/{AccessorID}"),
            },
            fields: Fields::new(look, &grants, Some(roles), choices, template_flag),
            save: Button::send(if token.is_some() { "Save" } else { "Create token" }, lacking()),
            commands: Commands::new(command)
                .follow("flags", "")
                .then(look.flags())
                .and(look.curl("--request PUT --data "))
                .follow("body", "'{}'")
                .then(format!(" {}", quoted(&look.url(&path)))),
            dialog: token
                .and_then(|token| of_token(look, token, to_one(look, Noun::Tokens, id)))
                .unwrap_or_default(),
            call: path,
            token,
        }
    }

    fn time(&self, time: &model::Timestamp) -> String {
        minutes(&time.to_string())
    }
}
