//! The list of local and imported services.

use askama::Template;
use model::PeerName;

use super::{
    ICONS,
    bar::FilterBar,
    cluster::{ClusterLabel, health_with_note},
    footer::ListFooter,
    joined,
    note::Note,
    service_labels::{external_sources, gateway_kind},
    sources::ImportSources,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::ServiceRow,
    page::Sort,
};

#[derive(Template)]
#[template(path = "services.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    sources: ImportSources,
    commands: Commands,
}

struct Row<'a> {
    service: &'a ServiceRow,
    cluster: ClusterLabel,
    mark: Badge,
    note: Note,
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
        let mut rows: Vec<Row<'a>> =
            services.iter().filter(matches_search).map(|service| row(context, service)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.matches_status(row.mark.word));
        rows.sort_by_key(|row| {
            let urgency = (list.sort != Sort::Name).then(|| row.mark.sort_key());
            (urgency, &row.service.name, &row.service.peer)
        });
        Self {
            context,
            icons: ICONS,
            bar: FilterBar::new(
                context,
                "services",
                "Search name, tag, node or address",
                &statuses,
            )
            .with_clusters(context, "services"),
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            sources: ImportSources::new(context),
            commands: Commands::new(format!("consul catalog services{}", context.flags()))
                .add_curl_get(context, &context.api_path("/v1/catalog/services")),
        }
    }
}

fn row<'a>(context: &RenderContext<'_>, service: &'a ServiceRow) -> Row<'a> {
    let note = match &service.trouble {
        Some((check, node)) => Note::new(format!("{check} on {node}")),
        None => service
            .stale_node
            .as_ref()
            .map(|node| Note::new(format!("Stale health on {node}")))
            .unwrap_or_default(),
    };
    let mark = Badge::service(service.status, service.healthy > 0);
    let (mark, note) = health_with_note(context, &service.peer, mark, note);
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
    Row { service, cluster, mark, note, mesh_role, exported_to, registered_by, tags }
}
