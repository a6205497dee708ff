//! The results of the global search.

use askama::Template;
use model::Tenancy;

use super::{
    ICONS,
    bar::FilterBar,
    cluster::{ClusterLabel, health_with_note},
    footer::ListFooter,
    note::Note,
};
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{Hit, HitKind, MAX_HITS_PER_KIND, SearchResults},
    page::{PageKind, Tab},
    url,
};

#[derive(Template)]
#[template(path = "search.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    bar: FilterBar,
    has_text: bool,
    omits_keys: bool,
    /// The limit on results of one kind, if it was reached.
    reached_limit: Option<usize>,
    rows: Vec<Row<'a>>,
    footer: ListFooter,
}

struct Row<'a> {
    id: String,
    hit: &'a Hit,
    /// Empty for a key that a browser cannot address.
    href: String,
    cluster: ClusterLabel,
    mark: Option<Badge>,
}

impl<'a> View<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, results: &'a SearchResults) -> Self {
        let page = &context.data.page;
        let kinds: Vec<_> = results.hits.iter().map(|hit| (hit.kind.label(), Tone::None)).collect();
        let mut hits: Vec<&Hit> =
            results.hits.iter().filter(|hit| page.list.matches_status(hit.kind.label())).collect();
        hits.sort_by_key(|hit| {
            (!hit.name.eq_ignore_ascii_case(&page.list.text), !hit.matched.is_empty())
        });
        let footer = ListFooter::paginate(context, &mut hits);
        Self {
            context,
            icons: ICONS,
            bar: FilterBar::new(context, "search", "Search name, tag or address", &kinds),
            has_text: !page.list.text.is_empty(),
            omits_keys: page.topic == PageKind::Search { includes_keys: false },
            reached_limit: results.is_truncated.then_some(MAX_HITS_PER_KIND),
            rows: hits.into_iter().map(|hit| row(context, hit)).collect(),
            footer,
        }
    }
}

fn row<'a>(context: &RenderContext<'_>, hit: &'a Hit) -> Row<'a> {
    let name = &hit.name;
    Row {
        id: url::element_id("hit", &[hit.kind.label(), &hit.peer, name]),
        hit,
        href: href(context, hit),
        cluster: ClusterLabel::new(context, &hit.peer),
        mark: match (hit.kind, hit.status) {
            (HitKind::Peer, _) => context.data.peer(name).map(Badge::peer),
            (_, Some(status)) => {
                let mark = Badge::service(status, hit.has_healthy_instance);
                Some(health_with_note(context, &hit.peer, mark, Note::default()).0)
            }
            (_, None) => None,
        },
    }
}

fn href(context: &RenderContext<'_>, hit: &Hit) -> String {
    let name = &hit.name;
    match hit.kind {
        HitKind::Service => context.service_url(&hit.peer, name),
        HitKind::Node => context.node_url(&hit.peer, name),
        HitKind::Peer => context.peer_url(name, Tab::Overview),
        HitKind::Partition => context.href_in(Tenancy::of_partition(name), "services"),
        HitKind::Namespace => {
            let partition = context.data.page.location.tenancy.partition.clone();
            context.href_in(Tenancy { partition, namespace: name.clone() }, "services")
        }
        HitKind::Key if url::is_normalized(name) => {
            context.href(&format!("kv/{}/edit", url::encode_path(name)))
        }
        HitKind::Key => String::new(),
    }
}
