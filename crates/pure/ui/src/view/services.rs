//! The list of local and imported services.

use std::collections::BTreeMap;

use askama::Template;
use model::{PeerName, mesh::traffic::FlowEnd};

use super::{
    ICONS,
    bar::FilterBar,
    cluster::{ClusterLabel, health_with_note},
    figures::Figures,
    findings::status_badge,
    footer::ListFooter,
    joined,
    note::Note,
    panel::ReportPanel,
    service_labels::{external_sources, gateway_kind},
    sources::ImportSources,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::{ServiceCalls, ServiceRow},
    page::Sort,
    report::ReportKind,
};

#[derive(Template)]
#[template(path = "services.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    doctor: ReportPanel,
    bar: FilterBar,
    rows: Vec<Row<'a>>,
    has_traffic: bool,
    footer: ListFooter,
    sources: ImportSources,
    commands: Commands,
}

struct Row<'a> {
    service: &'a ServiceRow,
    cluster: ClusterLabel,
    mark: Badge,
    note: Note,
    /// The calls to the service, or from an ingress or API gateway.
    figures: Option<Figures>,
    /// The sort key of `mark`, or of the service's worst calls if those are worse.
    urgency: (u8, &'static str),
    mesh_role: &'static str,
    exported_to: String,
    registered_by: String,
    tags: String,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, services: &'a [ServiceRow]) -> Self {
        let list = &context.data.page.list;
        let matches_search = |service: &&ServiceRow| {
            let others = service
                .tags
                .iter()
                .chain(&service.external_sources)
                .chain(&service.matched_instance);
            let texts = others.map(|text| &**text).chain([&*service.name, service.kind.as_str()]);
            list.matches(&service.peer, texts)
        };
        let traffic = context.data.traffic.iter().flat_map(|traffic| &traffic.services);
        let traffic: BTreeMap<_, _> = traffic.map(|(service, calls)| (service, calls)).collect();
        let partition = &context.data.page.location.tenancy.partition;
        let to_row = |service: &'a ServiceRow| {
            let mut end =
                FlowEnd::new(&service.peer.folded(), partition, &service.namespace, &service.name);
            end.service = end.service.case_folded();
            row(context, service, traffic.get(&end).copied())
        };
        let mut rows: Vec<Row<'a>> = services.iter().filter(matches_search).map(to_row).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.matches_status(row.mark.word));
        rows.sort_by_key(|row| {
            let urgency = (list.sort != Sort::Name).then_some(row.urgency);
            (urgency, &row.service.name, &row.service.peer)
        });
        Self {
            context,
            icons: ICONS,
            doctor: ReportPanel::new(context, ReportKind::Doctor),
            bar: FilterBar::new(
                context,
                "services",
                "Search name, tag, node or address",
                &statuses,
            )
            .with_clusters(context, "services"),
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            has_traffic: !traffic.is_empty(),
            sources: ImportSources::new(context),
            commands: Commands::new(format!("consul catalog services{}", context.flags()))
                .add_curl_get(context, &context.api_path("/v1/catalog/services")),
        }
    }
}

fn row<'a>(
    context: &RenderContext<'_>,
    service: &'a ServiceRow,
    calls: Option<&ServiceCalls>,
) -> Row<'a> {
    let note = match &service.trouble {
        Some((check, node)) => Note::new(format!("{check} on {node}")),
        None => service
            .stale_node
            .as_ref()
            .map(|node| Note::new(format!("Stale health on {node}")))
            .unwrap_or_default(),
    };
    let mark = Badge::service(service.status, service.healthy > 0);
    let (mark, mut note) = health_with_note(context, &service.peer, mark, note);
    let mut urgency = mark.sort_key();
    if let Some((status, text)) = calls.and_then(|calls| calls.problem.as_ref()) {
        urgency = urgency.min(status_badge(*status).sort_key());
        // A failing check is the more specific cause.
        if note.text.is_empty() {
            note = Note::new(text.as_str());
        }
    }
    let is_gateway = service.kind.is_gateway();
    let calls = calls.and_then(|calls| if is_gateway { calls.outbound } else { calls.inbound });
    let figures = calls.map(Figures::of_calls);
    let exported_to = match service.exported_to.len() {
        0..=3 => joined(service.exported_to.iter().map(PeerName::as_shared)),
        count => format!("{count} peers"),
    };
    let (cluster, tags) = (ClusterLabel::new(context, &service.peer), joined(&service.tags));
    let mesh_role = match gateway_kind(&service.kind) {
        "" if service.is_in_mesh => "Yes",
        "" if service.is_behind_gateway => "Through a gateway",
        kind => kind,
    };
    let registered_by = external_sources(&service.external_sources);
    Row {
        service,
        cluster,
        mark,
        note,
        figures,
        urgency,
        mesh_role,
        exported_to,
        registered_by,
        tags,
    }
}
