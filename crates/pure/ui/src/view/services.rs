//! The list of local and imported services.

use askama::Template;

use super::{
    ICONS,
    bar::Bar,
    cluster::{Cluster, health},
    foot::Foot,
    joined,
    note::Note,
    sources::Sources,
};
use crate::{
    command::Commands,
    facts::ServiceRow,
    look::{Look, Mark},
    page::Sort,
};

#[derive(Template)]
#[template(path = "services.html")]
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
    service: &'a ServiceRow,
    cluster: Cluster,
    mark: Mark,
    note: Note,
    exported_to: String,
    tags: String,
}

impl<'a> View<'a> {
    pub(super) fn new(look: &'a Look<'a>, services: &'a [ServiceRow]) -> Self {
        let list = &look.facts.page.list;
        let fits = |service: &&ServiceRow| {
            let texts = service.tags.iter().map(|tag| &**tag).chain([&*service.name]);
            list.fits(&service.peer, texts)
        };
        let mut rows: Vec<Row<'a>> =
            services.iter().filter(fits).map(|service| row(look, service)).collect();
        let statuses: Vec<_> = rows.iter().map(|row| (row.mark.word, row.mark.tone)).collect();
        rows.retain(|row| list.has_status(row.mark.word));
        rows.sort_by_key(|row| {
            let urgency = if list.sort == Sort::Name { 0 } else { row.mark.tone.urgency() };
            (urgency, &row.service.name, &row.service.peer)
        });
        Self {
            look,
            icons: ICONS,
            bar: Bar::new(look, "services", "Search name or tag", &statuses)
                .with_clusters(look, "services"),
            foot: Foot::cut(look, "services", &mut rows),
            rows,
            sources: Sources::of(look),
            commands: Commands::new(format!("consul catalog services{}", look.flags()))
                .and_get(look, &look.call("/v1/catalog/services")),
        }
    }
}

fn row<'a>(look: &Look<'_>, service: &'a ServiceRow) -> Row<'a> {
    let note = match &service.trouble {
        Some((check, node)) => Note::new(format!("{check} on {node}")),
        None => Note::default(),
    };
    let (mark, note) = health(look, &service.peer, service.status, note);
    let exported_to = match service.exported_to.len() {
        0..=3 => joined(&service.exported_to),
        count => format!("{count} peers"),
    };
    let (cluster, tags) = (Cluster::of(look, &service.peer), joined(&service.tags));
    Row { service, cluster, mark, note, exported_to, tags }
}
