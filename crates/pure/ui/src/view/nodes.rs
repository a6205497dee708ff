//! The list of local and imported nodes.

use askama::Template;

use super::{
    ICONS,
    bar::FilterBar,
    cluster::{ClusterLabel, health_with_note},
    footer::ListFooter,
    note::Note,
    panel::ReportPanel,
    sources::ImportSources,
};
use crate::{
    command::Commands,
    context::{Badge, RenderContext},
    data::NodeRow,
    page::Sort,
    report::ReportKind,
};

#[derive(Template)]
#[template(path = "nodes.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
    sources: ImportSources,
    /// The leader is not in the store, so it is polled if the list has a local server.
    leader: Option<ReportPanel>,
    commands: Commands,
}

struct Row<'a> {
    node: &'a NodeRow,
    cluster: ClusterLabel,
    mark: Badge,
    note: Note,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, nodes: &'a [NodeRow]) -> Self {
        let list = &context.data.page.list;
        let matches_search =
            |node: &&NodeRow| list.matches(&node.peer, [&*node.name, &*node.address]);
        let mut rows: Vec<Row<'a>> =
            nodes.iter().filter(matches_search).map(|node| row(context, node)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.matches_status(row.mark.word));
        rows.sort_by_key(|row| {
            let urgency = if list.sort == Sort::Name { 0 } else { row.mark.tone.sort_key() };
            (urgency, &row.node.name, &row.node.peer)
        });
        let has_server = rows.iter().any(|row| row.node.is_server && row.node.peer.is_local());
        Self {
            context,
            icons: ICONS,
            bar: FilterBar::new(context, "nodes", "Search name or address", &statuses)
                .with_clusters(context, "nodes"),
            footer: ListFooter::paginate(context, &mut rows),
            rows,
            sources: ImportSources::new(context),
            leader: has_server.then(|| ReportPanel::new(context, ReportKind::Servers)),
            commands: Commands::new(format!("consul catalog nodes{}", context.partition_flag()))
                .add_curl_get(context, &context.partition_api_path("/v1/catalog/nodes")),
        }
    }
}

fn row<'a>(context: &RenderContext<'_>, node: &'a NodeRow) -> Row<'a> {
    let note = match (&node.trouble, node.failing_count) {
        _ if node.has_stale_health => Note::new("The agent cannot sync its checks"),
        (Some(check), _) => Note::new(&**check),
        (None, 0) => Note::default(),
        (None, 1) => Note::new("1 failing instance"),
        (None, failing) => Note::new(format!("{failing} failing instances")),
    };
    let (mark, note) = health_with_note(
        context,
        &node.peer,
        Badge::health(Some(node.status)).or_stale(node.has_stale_health),
        note,
    );
    Row { node, cluster: ClusterLabel::new(context, &node.peer), mark, note }
}
