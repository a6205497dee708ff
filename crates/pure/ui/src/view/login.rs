//! The login page, for an ACL token or an OIDC provider.

use askama::Template;
use serde_json::json;

use super::ICONS;
use crate::{facts::Provider, look::Look};

#[derive(Template)]
#[template(path = "login.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    /// Each provider's display name, and the JSON that identifies its auth method in API requests.
    providers: Vec<(&'a str, String)>,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, providers: &'a [Provider]) -> Self {
        let place = &look.facts.page.place.tenancy;
        let named = |provider: &'a Provider| {
            let method = json!({
                "AuthMethod": provider.method,
                "Partition": place.partition,
                "Namespace": place.namespace,
            });
            (&*provider.name, method.to_string())
        };
        Self { look, icons: ICONS, providers: providers.iter().map(named).collect() }
    }
}
