//! The label for the cluster that a row belongs to.

use askama::{Template, filters::HtmlSafe};

use super::note::Note;
use crate::{
    context::{Badge, RenderContext},
    page::Tab,
};

/// A cluster name: muted text for the local cluster, or a link for a peer.
#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if href.is_empty() %}<span class="soft">{{ name }}</span>{% else %}<a href="{{ href }}">{{ name }}</a>{% endif %}"#,
    ext = "html"
)]
pub(super) struct ClusterLabel {
    name: String,
    href: String,
}

impl HtmlSafe for ClusterLabel {}

impl ClusterLabel {
    pub(super) fn new(context: &RenderContext<'_>, peer: &str) -> Self {
        match context.data.peer(peer) {
            Some(peer) => {
                let href = context.peer_url(&peer.name, Tab::Overview);
                Self { name: peer.name.to_string(), href }
            }
            None if peer.is_empty() => {
                Self { name: context.local_name().to_string(), href: String::new() }
            }
            None => Self { name: peer.to_owned(), href: String::new() },
        }
    }
}

/// Returns the health badge and note of a row. Rows imported from a disconnected peer are shown as
/// unknown.
pub(super) fn health_with_note(
    context: &RenderContext<'_>,
    peer: &str,
    mark: Badge,
    note: Note,
) -> (Badge, Note) {
    match context.data.peer(peer) {
        Some(row) if row.is_stale() => (Badge::health(None), Note::new("Last known state")),
        None if !peer.is_empty() && note.text.is_empty() => {
            let note = Note::new("Last known state; its age needs peering:read");
            (mark, note)
        }
        _ => (mark, note),
    }
}
