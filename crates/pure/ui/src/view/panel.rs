//! The section of a page that shows a diagnostic report. `assets/script/reports.js` fills it.

use std::collections::BTreeSet;

use askama::{Template, filters::HtmlSafe};
use sha2::{Digest, Sha256};

use super::{
    findings::FindingList,
    hosts::HostTables,
    servers::{LeaderLine, ServerTable},
};
use crate::{
    context::{Age, RenderContext},
    data::Body,
    page::PageKind,
    report::{Report, ReportContent, ReportKind},
};

#[derive(Clone, Debug, Template)]
#[template(path = "panel.html")]
pub(super) struct ReportPanel {
    name: &'static str,
    title: &'static str,
    /// URL of this page with the report in it.
    href: String,
    /// Seconds between two runs of the checks.
    interval: u32,
    /// The login state and a digest of the data that the report depends on. A change reruns it.
    version: String,
    /// The report as escaped HTML, and its age.
    result: Option<(String, Age)>,
}

impl HtmlSafe for ReportPanel {}

impl ReportPanel {
    pub(super) fn new(context: &RenderContext<'_>, kind: ReportKind) -> Self {
        // Reading the leader's view of the servers is cheap. The other checks contact agents.
        let (title, interval) = match kind {
            ReportKind::Servers if is_node_list(context) => ("Leader", 3),
            ReportKind::Servers => ("Servers", 3),
            ReportKind::Doctor if is_start_page(context) => ("Needs attention", 30),
            ReportKind::Doctor => ("Cluster diagnosis", 30),
            ReportKind::Peerings => ("Peering diagnosis", 30),
            ReportKind::Call => ("Result", 30),
            ReportKind::Hosts => ("Hosts", 30),
        };
        let path = context.data.page.path();
        let separator = if path.contains('?') { '&' } else { '?' };
        let report = context.report.filter(|report| report.kind == kind);
        Self {
            name: kind.as_str(),
            title,
            href: format!("{}{path}{separator}report={}", context.shell.base, kind.as_str()),
            interval,
            version: match kind {
                ReportKind::Peerings => {
                    format!("{} {}", context.visitor(), peerings_digest(context))
                }
                _ => context.visitor().to_owned(),
            },
            result: report.map(|report| (render(context, report), context.ago(&report.checked_at))),
        }
    }

    /// Returns the panel of the peering doctor, unless the page has no peering to diagnose.
    pub(super) fn peerings(context: &RenderContext<'_>) -> Option<Self> {
        (!context.data.peers.is_empty()).then(|| Self::new(context, ReportKind::Peerings))
    }
}

const fn is_node_list(context: &RenderContext<'_>) -> bool {
    matches!(context.data.page.topic, PageKind::Nodes)
}

const fn is_start_page(context: &RenderContext<'_>) -> bool {
    matches!(context.data.page.topic, PageKind::Services)
}

fn render(context: &RenderContext<'_>, report: &Report) -> String {
    match &report.content {
        ReportContent::Servers { servers, .. } if is_node_list(context) => {
            LeaderLine::new(servers).to_string()
        }
        ReportContent::Servers { servers, failure_tolerance } => {
            ServerTable::new(context, servers, *failure_tolerance).to_string()
        }
        ReportContent::Findings(hops) => FindingList::call(context, hops).to_string(),
        ReportContent::Cluster(cluster) if is_start_page(context) => {
            FindingList::cluster(context, cluster).brief(context.href("overview")).to_string()
        }
        ReportContent::Cluster(cluster) => FindingList::cluster(context, cluster).to_string(),
        ReportContent::Hosts(hosts) => {
            HostTables::new(context, hosts, report.checked_at).to_string()
        }
        ReportContent::Diagnoses(all) => match &context.data.body {
            Body::Group(group) => {
                let members: BTreeSet<_> = group.members.iter().map(|it| it.as_str()).collect();
                let own = all.iter().filter(|it| members.contains(&*it.name));
                FindingList::peerings(context, &own.cloned().collect::<Vec<_>>()).to_string()
            }
            _ => FindingList::peerings(context, all).to_string(),
        },
        ReportContent::Denied(_) if is_start_page(context) => {
            let text = "Not checked: access is denied. The Overview gives the reason.";
            format!(r#"<p class="verdict"><span class="soft">{text}</span></p>"#)
        }
        ReportContent::Failed(reason) | ReportContent::Denied(reason) => {
            FindingList::failed(reason).to_string()
        }
    }
}

fn peerings_digest(context: &RenderContext<'_>) -> String {
    let mut hash = Sha256::new();
    for peer in &context.data.peers {
        let is_shown = match &context.data.page.topic {
            PageKind::Peer { name, .. } => peer.name.matches(name),
            _ => true,
        };
        if is_shown {
            let facts = (&peer.id, peer.state, peer.is_degraded(), peer.imported, peer.exported);
            hash.update(format!("{facts:?}{:?}", peer.condition.as_ref().map(|it| &it.code)));
        }
    }
    // Otherwise the report could contradict the calls beside it until its next run.
    let pairs = context.data.peer_traffic.as_ref().and(context.data.traffic.as_ref());
    let statuses = pairs.into_iter().flat_map(|it| &it.pairs).filter_map(|pair| pair.recent);
    if let Some(worst) = statuses.map(|(status, _)| status.severity()).max().filter(|it| *it > 0) {
        hash.update([worst]);
    }
    hex::encode(&hash.finalize()[..6])
}
