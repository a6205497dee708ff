//! The list of sidecars and gateways, and the table that also shows an instance's proxies.

use askama::{Template, filters::HtmlSafe};
use model::Timestamp;
use troubleshoot::{
    report::Status,
    topology::{Health, ProxyRow},
};

use super::party::UNKNOWN;
use crate::{
    command::Commands,
    context::{Badge, RenderContext, Tone},
    page::MeshPage,
    url::element_id,
    view::{ICONS, bar::FilterBar, findings::FindingRow, footer::ListFooter},
};

#[derive(Template)]
#[template(path = "proxies.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    has_proxies: bool,
    has_matches: bool,
    table: ProxyTable<'a>,
    footer: ListFooter,
    commands: Commands,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, proxies: &'a [ProxyRow]) -> Self {
        let list = &context.data.page.list;
        let mut rows: Vec<&ProxyRow> = proxies.iter().collect();
        rows.retain(|proxy| {
            let report = &proxy.report;
            let software = report.current().map_or("", |status| status.software.as_str());
            let texts = [&*report.id, &report.service, &report.node, report.kind.as_str()];
            list.matches("", texts.into_iter().chain([software]))
        });
        let statuses: Vec<_> =
            rows.iter().map(|proxy| state(proxy)).map(|mark| (mark.word, mark.tone)).collect();
        rows.retain(|proxy| list.matches_status(state(proxy).word));
        rows.sort_by_key(|proxy| state(proxy).tone.sort_key());
        Self {
            context,
            icons: ICONS,
            bar: FilterBar::new(context, "proxies", "Search proxy, node or version", &statuses),
            has_proxies: !proxies.is_empty(),
            has_matches: !rows.is_empty(),
            footer: ListFooter::paginate(context, &mut rows),
            table: ProxyTable::new(context, rows),
            commands: Commands::new(format!("consul troubleshoot proxies{}", context.flags())),
        }
    }
}

/// Combines the reported status with the health checks, either of which can fail alone.
pub(super) fn state(proxy: &ProxyRow) -> Badge {
    match (Status::of(&proxy.findings), proxy.health) {
        (Status::Broken, _) => Badge::small(Tone::Bad, "critical", "Broken"),
        (_, Health::Critical) => Badge::health(Some(Health::Critical)),
        (Status::Unknown, _) => UNKNOWN,
        (Status::Warning, _) | (_, Health::Warning) => {
            Badge::small(Tone::Warn, "warning", "Warning")
        }
        (Status::Ok, _) => Badge::small(Tone::Ok, "passing", "OK"),
    }
}

#[derive(Clone, Debug, Template)]
#[template(path = "proxy_table.html")]
pub(super) struct ProxyTable<'a> {
    rows: Vec<Row<'a>>,
}

impl HtmlSafe for ProxyTable<'_> {}

#[derive(Clone, Debug)]
struct Row<'a> {
    id: String,
    name: &'a str,
    /// URL of the instance; `None` if the proxy is not in the catalog.
    href: Option<String>,
    role: String,
    node: &'a str,
    node_url: String,
    state: Badge,
    /// The program, the state of its configuration and its leaf certificate's expiry. Each is empty
    /// unless the agent's report is current.
    software: &'a str,
    config: String,
    leaf: String,
    failing_check: Option<&'a str>,
    problems: Vec<FindingRow>,
    /// The last rejection, which remains after the proxy has recovered.
    rejection: String,
}

impl<'a> ProxyTable<'a> {
    pub(super) fn new(
        context: &RenderContext<'_>,
        proxies: impl IntoIterator<Item = &'a ProxyRow>,
    ) -> Self {
        Self { rows: proxies.into_iter().map(|proxy| row(context, proxy)).collect() }
    }
}

fn row<'a>(context: &RenderContext<'_>, proxy: &'a ProxyRow) -> Row<'a> {
    let (report, status) = (&proxy.report, proxy.report.current());
    let (name, node, id) = (report.name.clone(), report.node.clone(), report.id.clone());
    let rejection = status.and_then(|status| status.last_rejection.as_ref());
    Row {
        id: element_id("x", &[&report.node, &report.namespace, &report.id]),
        name: &report.id,
        href: status.is_none_or(|status| status.withdrawn.is_none()).then(|| {
            context.href(&MeshPage::Instance { name: name.into(), node: node.into(), id }.path())
        }),
        role: if report.is_sidecar() {
            format!("sidecar of {}", report.service)
        } else {
            report.kind.as_str().replace('-', " ")
        },
        node: &report.node,
        node_url: context.node_url("", &report.node),
        state: state(proxy),
        software: status.map_or("", |status| status.software.as_str()),
        config: status.map(|status| status.state.to_string()).unwrap_or_default(),
        leaf: status
            .and_then(|status| status.leaf)
            .map(|leaf| minute(leaf.valid_before))
            .unwrap_or_default(),
        failing_check: proxy.failing_check.as_deref(),
        problems: proxy
            .findings
            .iter()
            .filter(|finding| finding.status != Status::Ok)
            .map(|finding| FindingRow::new(context, finding))
            .collect(),
        rejection: rejection
            .map(|it| format!("{}, {}: {}", minute(it.at), it.resource_type, it.message))
            .unwrap_or_default(),
    }
}

/// Formats a time as `2026-12-18 10:41 UTC`.
fn minute(time: Timestamp) -> String {
    let text = time.to_string();
    format!("{} UTC", text.get(..16).unwrap_or(&text).replace('T', " "))
}
