//! The dialog that writes an earlier version of a config entry.

use askama::{Template, filters::HtmlSafe};
use model::change::Change;
use syntax::shell::quoted;

use super::{form_error::FormError, preview::PreviewPanel};
use crate::{
    command::Commands,
    context::RenderContext,
    data::{Rollback, RollbackTarget},
    location::{PageLocation, TenancyLevel},
};

#[derive(Template)]
#[template(path = "dialog_rollback.html")]
pub(super) struct RollbackDialog<'a> {
    object: String,
    back_url: String,
    /// The error is the reason why the change cannot be undone.
    form: Result<Form<'a>, &'a str>,
}

impl HtmlSafe for RollbackDialog<'_> {}

struct Form<'a> {
    target: &'a RollbackTarget,
    api_path: String,
    commands: Commands,
}

impl<'a> RollbackDialog<'a> {
    pub(super) fn new(context: &RenderContext<'_>, rollback: &'a Rollback) -> Self {
        let Rollback { change, target } = rollback;
        Self {
            object: change.object(),
            back_url: format!("{}{}", context.shell.base, context.data.page.path()),
            form: target.as_ref().map(|it| Form::new(context, change, it)).map_err(String::as_str),
        }
    }
}

impl<'a> Form<'a> {
    fn new(context: &RenderContext<'_>, change: &Change, target: &'a RollbackTarget) -> Self {
        // The page also lists entries of the whole partition, and of the wildcard namespace.
        let location =
            PageLocation { tenancy: change.tenancy(), ..context.data.page.location.clone() };
        let parameters = location.query_parameters(TenancyLevel::Namespace).join("&");
        let command = format!(
            "consul config rollback{} -kind {} -name {} -version {}",
            location.flags(TenancyLevel::Namespace),
            quoted(&change.subkind),
            quoted(&change.name),
            target.version
        );
        Self {
            target,
            api_path: format!("/v1/config?cas={}&{parameters}", target.modify_index),
            commands: Commands::new(command).with_note("Add -dry-run for the preview."),
        }
    }
}
