//! The footer that shows the age of each peer's imported data, oldest first.

use askama::{Template, filters::HtmlSafe};

use super::{cluster::ClusterLabel, freshness::FreshnessLabel};
use crate::context::RenderContext;

/// Maximum number of peers that are listed by name. Further peers, whose data is more recent, are
/// only counted.
const MAX_LISTED_PEERS: usize = 8;

/// A list of peers with the age of the data imported from each. Renders nothing if there are no
/// peers.
#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if !peers.is_empty() %}<p class="foot soft">Imported from: {% for (peer, fresh) in peers %}{% if !loop.first %}; {% endif %}{{ peer }} {{ fresh }}{% endfor %}{% if others > 0 %}; {{ others }} more with newer data{% endif %}.</p>{% endif %}"#,
    ext = "html"
)]
pub(super) struct ImportSources {
    peers: Vec<(ClusterLabel, FreshnessLabel)>,
    others: usize,
}

impl HtmlSafe for ImportSources {}

impl ImportSources {
    /// Collects the peers that match the list's peer filter and have sent at least one message.
    pub(super) fn new(context: &RenderContext<'_>) -> Self {
        let list = &context.data.page.list;
        let mut peers: Vec<_> = context
            .data
            .peers
            .iter()
            .filter(|peer| peer.last_contact.is_some() && list.includes_peer(&peer.name))
            .collect();
        peers.sort_by_key(|peer| (!peer.is_stale(), peer.last_contact));
        let others = peers.len().saturating_sub(MAX_LISTED_PEERS);
        let listed = peers.into_iter().take(MAX_LISTED_PEERS);
        let peers = listed.map(|peer| {
            (ClusterLabel::new(context, &peer.name), FreshnessLabel::new(context, peer))
        });
        Self { peers: peers.collect(), others }
    }
}
