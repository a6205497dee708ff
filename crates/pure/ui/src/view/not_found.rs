//! The page for an object that does not exist.

use askama::Template;
use model::Tenancy;

use super::ICONS;
use crate::context::RenderContext;

#[derive(Template)]
#[template(path = "absent.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    kind: &'a str,
    name: &'a str,
    /// The link that leaves the page.
    exit_label: &'static str,
    exit_url: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, kind: &'a str, name: &'a str) -> Self {
        let partition = &context.data.page.location.tenancy.partition;
        let (exit_label, tenancy) = match kind {
            "partition" => ("Go to the default partition", Tenancy::default()),
            "namespace" => ("Go to the default namespace", Tenancy::of_partition(partition)),
            "page" if context.section() == "services" => {
                ("Go to the services", context.data.page.location.tenancy.clone())
            }
            _ => ("Back to the list", context.data.page.location.tenancy.clone()),
        };
        let exit_url = context.href_in(tenancy, context.section());
        Self { context, icons: ICONS, kind, name, exit_label, exit_url }
    }
}
