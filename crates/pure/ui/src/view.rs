//! Renders page data as HTML. Each page and each shared component has one module and one template.

mod acl;
mod allowed_callers;
mod bar;
mod button;
mod call;
mod callers;
mod changes;
mod chart;
mod checks;
mod cluster;
mod code_field;
mod config;
mod confirm;
mod delete;
mod error;
mod exports;
mod figures;
mod findings;
mod footer;
mod form_error;
mod freshness;
mod group;
mod hosts;
mod intentions;
mod key;
mod keys;
mod l7;
mod last_hour;
mod login;
mod menu;
mod node;
mod nodes;
mod not_found;
mod note;
mod overview;
mod panel;
mod peer;
mod peer_dialogs;
mod peer_terms;
mod peer_traffic;
mod peers;
mod preview;
mod prose;
mod remedy;
mod retry;
mod rollback;
mod rule;
mod search;
mod servers;
mod service;
mod service_header;
mod service_labels;
mod service_mesh;
mod services;
mod sessions;
mod settings;
mod sources;
mod steps;
mod traffic;
mod trouble;

use askama::Template;
use model::Str;

use crate::{
    context::RenderContext,
    data::{Body, PageData},
    page::PageKind,
    part::{Parts, strip_markers},
    report::Report,
    shell::Shell,
};

/// The SVG sprite that is inlined in every page.
const ICONS: &str = include_str!("../assets/icons.svg");

impl PageData {
    /// Renders the complete page.
    pub fn html(&self, shell: &Shell) -> String {
        self.html_with_report(shell, None)
    }

    /// Renders the complete page, with `report` in its panel.
    pub fn html_with_report(&self, shell: &Shell, report: Option<&Report>) -> String {
        let fingerprint = self.parts(shell).fingerprint();
        strip_markers(&self.render(&RenderContext {
            shell,
            data: self,
            now: Some(self.now),
            fingerprint: &fingerprint,
            report,
        }))
    }

    /// Renders only the panel of `report`, for the script that polls it.
    pub fn report_html(&self, shell: &Shell, report: &Report) -> String {
        let (now, kind, report) = (Some(self.now), report.kind, Some(report));
        let context = RenderContext { shell, data: self, now, fingerprint: "", report };
        strip_markers(&render_template(&panel::ReportPanel::new(&context, kind)))
    }

    /// Renders the parts of the page that update live.
    pub fn parts(&self, shell: &Shell) -> Parts {
        Parts::extract(&self.render(&RenderContext {
            shell,
            data: self,
            now: None,
            fingerprint: "",
            report: None,
        }))
    }

    fn render(&self, context: &RenderContext<'_>) -> String {
        if context.asks_for_login() {
            return render_template(&login::View::new(context, &self.providers));
        }
        match &self.body {
            Body::Overview(data) => render_template(&overview::View::new(context, data)),
            Body::Error { message } if self.page.topic == PageKind::Overview => {
                render_template(&overview::View::without_store(context, message))
            }
            Body::Call(choices) => match &self.page.topic {
                PageKind::Call(draft) => render_template(&call::View::new(context, choices, draft)),
                _ => String::new(),
            },
            Body::Search(results) => render_template(&search::View::new(context, results)),
            Body::Changes(record) => render_template(&changes::View::new(context, record)),
            Body::Settings => render_template(&settings::View::new(context)),
            Body::Peers => render_template(&peers::View::new(context)),
            Body::Peer(peer) => match self.peer(&peer.name) {
                Some(row) => render_template(&peer::View::new(context, row, peer)),
                None => String::new(),
            },
            Body::Group(group) => render_template(&group::View::new(context, group)),
            Body::Services(rows) => render_template(&services::View::new(context, rows)),
            Body::Service(service) => render_template(&service::View::new(context, service)),
            Body::Mesh(data) => service_mesh::render(context, data),
            Body::Nodes(rows) => render_template(&nodes::View::new(context, rows)),
            Body::Node(node) => render_template(&node::View::new(context, node)),
            Body::Intentions(data) => match &self.page.topic {
                PageKind::Intentions(draft) => {
                    render_template(&intentions::View::new(context, data, draft))
                }
                _ => String::new(),
            },
            Body::Exports(data) => render_template(&exports::View::new(context, data)),
            Body::Keys(data) => render_template(&keys::View::new(context, data)),
            Body::Config(data) => config::render(context, data),
            Body::Sessions(rows) => render_template(&sessions::View::new(context, rows)),
            Body::Acls(data) => acl::render(context, data),
            Body::Login(providers) => render_template(&login::View::new(context, providers)),
            Body::Error { message } => render_template(&error::View::new(context, message)),
            Body::NotFound { kind, name } => {
                render_template(&not_found::View::new(context, kind, name))
            }
        }
    }
}

/// Joins strings with `, ` as the separator.
fn joined<'s>(values: impl IntoIterator<Item = &'s Str>) -> String {
    values.into_iter().map(|value| &**value).collect::<Vec<_>>().join(", ")
}

/// Renders a template. Rendering fails only if a `Display` implementation returns an error, which
/// none of those in the templates do.
fn render_template(template: &impl Template) -> String {
    template.render().unwrap_or_default()
}
