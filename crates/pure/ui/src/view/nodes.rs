//! The list of local and imported nodes.

use askama::Template;

use super::{
    ICONS,
    bar::Bar,
    cluster::{Cluster, health},
    foot::Foot,
    note::Note,
    sources::Sources,
};
use crate::{
    command::Commands,
    facts::NodeRow,
    look::{Look, Mark},
    page::Sort,
};

#[derive(Template)]
#[template(path = "nodes.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    bar: Bar,
    rows: Vec<Row<'a>>,
    foot: Foot,
    sources: Sources,
    commands: Commands,
}

struct Row<'a> {
    node: &'a NodeRow,
    cluster: Cluster,
    mark: Mark,
    note: Note,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, nodes: &'a [NodeRow]) -> Self {
        let list = &look.facts.page.list;
        let fits = |node: &&NodeRow| list.fits(&node.peer, [&*node.name, &*node.address]);
        let mut rows: Vec<Row<'a>> =
            nodes.iter().filter(fits).map(|node| row(look, node)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.has_status(row.mark.word));
        rows.sort_by_key(|row| {
            let urgency = if list.sort == Sort::Name { 0 } else { row.mark.tone.urgency() };
            (urgency, &row.node.name, &row.node.peer)
        });
        Self {
            look,
            icons: ICONS,
            bar: Bar::new(look, "nodes", "Search name or address", &statuses)
                .with_clusters(look, "nodes"),
            foot: Foot::cut(look, "nodes", &mut rows),
            rows,
            sources: Sources::of(look),
            commands: Commands::new(format!("consul catalog nodes{}", look.partition_flag()))
                .and_get(look, &look.call_partition("/v1/catalog/nodes")),
        }
    }
}

fn row<'a>(look: &Look<'_>, node: &'a NodeRow) -> Row<'a> {
    let note = match (&node.trouble, node.failing) {
        (Some(check), _) => Note::new(&**check),
        (None, 0) => Note::default(),
        (None, 1) => Note::new("1 failing instance"),
        (None, failing) => Note::new(format!("{failing} failing instances")),
    };
    let (mark, note) = health(look, &node.peer, node.status, note);
    Row { node, cluster: Cluster::of(look, &node.peer), mark, note }
}
