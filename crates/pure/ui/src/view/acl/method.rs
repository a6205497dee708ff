//! The page of an auth method and its binding rules.

use askama::Template;
use model::acl::{AuthMethod, BindingRule};
use serde_json::Value;
use syntax::shell::quoted;

use super::list_url;
use crate::{
    command::Commands, context::RenderContext, page::AclKind, url, url::element_id, view::ICONS,
};

#[derive(Template)]
#[template(path = "acl_method.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    method: &'a AuthMethod,
    back_url: String,
    /// Maximum token TTL; empty if tokens do not expire.
    max_ttl: String,
    /// The name and text of each setting.
    config: Vec<(String, String)>,
    rules: Vec<(String, &'a BindingRule)>,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(
        context: &'a RenderContext<'a>,
        method: &'a AuthMethod,
        rules: &'a [std::sync::Arc<BindingRule>],
    ) -> Self {
        let name = &*method.name;
        let ttl = method.max_token_ttl;
        Self {
            context,
            icons: ICONS,
            method,
            back_url: list_url(context, AclKind::AuthMethods),
            max_ttl: if ttl.0 == 0 { String::new() } else { ttl.to_string() },
            config: method
                .config
                .0
                .iter()
                .map(|(name, value)| (name.clone(), lines(value)))
                .collect(),
            rules: rules.iter().map(|rule| (element_id("b", &[&rule.id]), &**rule)).collect(),
            commands: Commands::new(format!(
                "consul acl auth-method read -name {}{}",
                quoted(name),
                context.flags()
            ))
            .add_command(format!(
                "consul acl binding-rule list -method {}{}",
                quoted(name),
                context.flags()
            ))
            .add_curl_get(
                context,
                &context.api_path(&format!("/v1/acl/auth-method/{}", url::encode_segment(name))),
            ),
        }
    }
}

/// Formats a setting without JSON's escapes, with one line for each element of a list.
fn lines(value: &Value) -> String {
    match value {
        Value::String(text) => text.trim_end().to_owned(),
        Value::Array(items) => items.iter().map(lines).collect::<Vec<_>>().join("\n"),
        other => format!("{other:#}"),
    }
}
