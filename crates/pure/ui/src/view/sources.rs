//! The footer that shows the age of each peer's imported data, oldest first.

use askama::{Template, filters::HtmlSafe};

use super::{cluster::Cluster, fresh::Fresh};
use crate::look::Look;

/// Maximum number of peers listed by name. The rest have more recent data.
const MOST: usize = 8;

/// A list of peers with the age of their data. Renders nothing if there are none.
#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if !peers.is_empty() %}<p class="foot soft">Imported from: {% for (peer, fresh) in peers %}{% if !loop.first %}; {% endif %}{{ peer }} {{ fresh }}{% endfor %}{% if others > 0 %}; {{ others }} more with newer data{% endif %}.</p>{% endif %}"#,
    ext = "html"
)]
pub(super) struct Sources {
    peers: Vec<(Cluster, Fresh)>,
    others: usize,
}

impl HtmlSafe for Sources {}

impl Sources {
    /// Collects the peers that pass the list's peer filter and have made contact.
    pub(super) fn of(look: &Look<'_>) -> Self {
        let list = &look.facts.page.list;
        let mut peers: Vec<_> = look
            .facts
            .peers
            .iter()
            .filter(|peer| peer.heard.is_some() && list.is_about(&peer.name))
            .collect();
        peers.sort_by_key(|peer| (!peer.is_stale(), peer.heard));
        let others = peers.len().saturating_sub(MOST);
        let named = peers.into_iter().take(MOST);
        let peers = named.map(|peer| (Cluster::of(look, &peer.name), Fresh::of(look, peer)));
        Self { peers: peers.collect(), others }
    }
}
