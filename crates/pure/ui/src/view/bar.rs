//! The search box and filters above a list. Each filter is a link, so reloads and bookmarks
//! preserve it.

use askama::{
    Template,
    filters::{HtmlSafe, Safe},
};

use crate::{
    context::{RenderContext, Tone},
    page::{LOCAL_CLUSTER, ListOptions, Sort},
};

#[derive(Clone, Debug, Template)]
#[template(path = "bar.html")]
pub(super) struct FilterBar {
    label: &'static str,
    text: String,
    /// The list's URL without the search text.
    search: String,
    facets: Vec<StatusFilter>,
    /// The property that the facets filter by.
    facet_name: &'static str,
    clusters: Vec<ClusterFilter>,
    pub(super) by_name: String,
    pub(super) by_severity: String,
    sort: Sort,
}

impl HtmlSafe for FilterBar {}

#[derive(Clone, Debug)]
struct StatusFilter {
    word: &'static str,
    tone: &'static str,
    count: usize,
    href: String,
    is_current: bool,
}

#[derive(Clone, Debug)]
struct ClusterFilter {
    word: String,
    href: String,
    is_current: bool,
}

impl FilterBar {
    /// Builds the bar. `statuses` holds the status label and tone of every row that matches the
    /// search.
    pub(super) fn new(
        context: &RenderContext<'_>,
        path: &str,
        label: &'static str,
        statuses: &[(&'static str, Tone)],
    ) -> Self {
        let list = &context.data.page.list;
        let href = |change: &dyn Fn(&mut ListOptions)| {
            let mut other = ListOptions { page: 0, ..list.clone() };
            change(&mut other);
            context.list_url(path, &other)
        };
        let all = StatusFilter {
            word: "All",
            tone: "",
            count: statuses.len(),
            href: href(&|list| list.status = "".into()),
            is_current: list.status.is_empty(),
        };
        // A count of zero would be false if ACLs hide every row.
        let is_hidden = statuses.is_empty() && context.lacks_read_access();
        let mut facets = if is_hidden { Vec::new() } else { vec![all] };
        let mut words = statuses.to_vec();
        words.sort_by_key(|(word, tone)| (tone.sort_key(), *word));
        words.dedup();
        for (word, tone) in words {
            let status = word.to_ascii_lowercase();
            facets.push(StatusFilter {
                word,
                tone: if tone.sort_key() < 2 { tone.as_str() } else { "" },
                count: statuses.iter().filter(|(other, _)| *other == word).count(),
                is_current: *list.status == status,
                href: href(&|list| list.status = status.as_str().into()),
            });
        }
        Self {
            label,
            text: list.text.to_string(),
            search: href(&|list| list.text = "".into()),
            facets,
            facet_name: "status",
            clusters: Vec::new(),
            by_name: href(&|list| list.sort = Sort::Name),
            by_severity: href(&|list| list.sort = Sort::Severity),
            sort: list.sort,
        }
    }

    /// Builds the bar of a list whose rows have no status.
    pub(super) fn search_only(
        context: &RenderContext<'_>,
        path: &str,
        label: &'static str,
    ) -> Self {
        Self { facets: Vec::new(), ..Self::new(context, path, label, &[]) }
    }

    pub(super) fn with_facet_name(self, facet_name: &'static str) -> Self {
        Self { facet_name, ..self }
    }

    /// Adds a selector that filters rows by cluster.
    pub(super) fn with_clusters(mut self, context: &RenderContext<'_>, path: &str) -> Self {
        let list = &context.data.page.list;
        let cluster = |word: String, peer: &str| {
            let other = ListOptions { peer: peer.into(), page: 0, ..list.clone() };
            let href = context.list_url(path, &other);
            ClusterFilter { word, href, is_current: *list.peer == *peer }
        };
        self.clusters = vec![cluster("All clusters".to_owned(), "")];
        if !context.data.peers.is_empty() {
            self.clusters.push(cluster(format!("{} (local)", context.local_name()), LOCAL_CLUSTER));
        }
        let peers = context.data.peers.iter();
        self.clusters.extend(peers.map(|peer| cluster(peer.name.to_string(), &peer.name)));
        self
    }

    pub(super) fn sorted_by_name(&self) -> Safe<&'static str> {
        Safe(if self.sort == Sort::Name { r#" aria-sort="ascending""# } else { "" })
    }

    pub(super) fn sorted_by_severity(&self) -> Safe<&'static str> {
        Safe(if self.sort == Sort::Severity { r#" aria-sort="descending""# } else { "" })
    }
}
