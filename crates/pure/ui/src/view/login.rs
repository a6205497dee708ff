//! The login page, for an ACL token or an OIDC provider.

use askama::Template;
use serde_json::json;

use super::ICONS;
use crate::{context::RenderContext, data::OidcProvider};

#[derive(Template)]
#[template(path = "login.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    /// Each provider's display name, and the JSON that identifies its auth method in API requests.
    providers: Vec<(&'a str, String)>,
    /// URL of the page to open afterwards.
    destination: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, providers: &'a [OidcProvider]) -> Self {
        let tenancy = &context.data.page.location.tenancy;
        let to_button = |provider: &'a OidcProvider| {
            let method = json!({
                "AuthMethod": provider.method,
                "Partition": tenancy.partition,
                "Namespace": tenancy.namespace,
            });
            (&*provider.name, method.to_string())
        };
        let destination = if context.asks_for_login() {
            format!("{}{}", context.shell.base, context.data.page.path())
        } else {
            context.href("services")
        };
        Self {
            context,
            icons: ICONS,
            providers: providers.iter().map(to_button).collect(),
            destination,
        }
    }
}
