//! The page that creates or edits a token, and reveals its secret on request.

use askama::Template;
use syntax::shell::quoted;

use super::{
    dialogs::{dialog_url, render_for_token},
    grants::GrantFields,
    list::{format_to_minute, is_current_token},
    list_url, object_url,
};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{LinkChoices, TokenRow, UiAction},
    page::{AclKind, Dialog},
    url,
    view::{ICONS, button::Button, form_error::FormError},
};

#[derive(Template)]
#[template(path = "acl_token.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// The token being edited; `None` when creating one.
    token: Option<&'a TokenRow>,
    title: &'a str,
    back_url: String,
    may_write: bool,
    /// API path from which the client-side script fetches the token's secret.
    secret: String,
    clone: Option<Button>,
    delete: Option<Button>,
    /// JSON object with the token fields that the form does not edit but must preserve in its
    /// request.
    entry: String,
    api_path: String,
    then: String,
    fields: GrantFields,
    save: Button,
    commands: Commands,
    dialog: String,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        token: Option<&'a TokenRow>,
        choices: &LinkChoices,
    ) -> Self {
        let missing_permission = || context.missing_permission(UiAction::ManageAcls);
        let id = token.map_or("", |token| &token.accessor);
        let path = match token {
            Some(_) => context.api_path(&format!("/v1/acl/token/{}", url::encode_segment(id))),
            None => context.api_path("/v1/acl/token"),
        };
        let button = |text, dialog: Dialog| {
            Button::dialog(
                text,
                dialog_url(context, AclKind::Tokens, id, &dialog),
                missing_permission(),
            )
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
            context,
            icons: ICONS,
            title: token.map_or("Create token", TokenRow::name),
            back_url: list_url(context, AclKind::Tokens),
            may_write: missing_permission().is_none(),
            secret: path.clone(),
            clone: token
                .filter(|token| token.auth_method.is_empty())
                .map(|_| button("Clone", Dialog::Clone(id.into()))),
            delete: token
                .filter(|token| !is_current_token(context, token))
                .map(|_| button("Delete", Dialog::Delete(id.into()))),
            entry: match token {
                Some(token) if token.local => r#"{"Local":true}"#.to_owned(),
                _ => "{}".to_owned(),
            },
            then: match token {
                Some(_) => "stay".to_owned(),
                None => context.href("acls/tokens/{AccessorID}"),
            },
            fields: GrantFields::new(context, &grants, Some(roles), choices, template_flag),
            save: Button::submit(
                if token.is_some() { "Save" } else { "Create token" },
                missing_permission(),
            ),
            commands: Commands::new(command)
                .append_bound("flags", "")
                .append(context.flags())
                .add_command(context.curl_prefix("--request PUT --data "))
                .append_bound("body", "'{}'")
                .append(format!(" {}", quoted(&context.url(&path)))),
            dialog: token
                .and_then(|token| {
                    render_for_token(context, token, object_url(context, AclKind::Tokens, id))
                })
                .unwrap_or_default(),
            api_path: path,
            token,
        }
    }

    fn time(&self, time: &model::Timestamp) -> String {
        format_to_minute(&time.to_string())
    }
}
