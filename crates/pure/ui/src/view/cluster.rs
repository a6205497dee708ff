//! The label for the cluster that a row belongs to.

use askama::{Template, filters::HtmlSafe};

use super::note::Note;
use crate::{
    facts::Health,
    look::{Look, Mark},
    page::Tab,
};

/// A cluster name: muted text for the local cluster, or a link for a peer.
#[derive(Clone, Debug, Template)]
#[template(
    source = r#"{% if to.is_empty() %}<span class="soft">{{ name }}</span>{% else %}<a href="{{ to }}">{{ name }}</a>{% endif %}"#,
    ext = "html"
)]
pub(super) struct Cluster {
    name: String,
    to: String,
}

impl HtmlSafe for Cluster {}

impl Cluster {
    pub(super) fn of(look: &Look<'_>, peer: &str) -> Self {
        match look.facts.peer(peer) {
            Some(peer) => {
                let to = look.to_peer(&peer.name, Tab::Overview);
                Self { name: peer.name.to_string(), to }
            }
            None if peer.is_empty() => Self { name: look.here().to_string(), to: String::new() },
            None => Self { name: peer.to_owned(), to: String::new() },
        }
    }
}

/// Returns the health badge and note of a row. Rows imported from a disconnected peer are shown as
/// unknown.
pub(super) fn health(look: &Look<'_>, peer: &str, status: Health, note: Note) -> (Mark, Note) {
    match look.facts.peer(peer).filter(|peer| peer.is_stale()) {
        Some(_) => (Mark::health(None), Note::new("Last known state")),
        None => (Mark::health(Some(status)), note),
    }
}
