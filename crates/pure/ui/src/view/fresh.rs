//! How fresh what came from a peer is. It stands wherever such data stand.

use askama::{Template, filters::HtmlSafe};
use model::peering::Freshness;

use crate::{
    facts::PeerRow,
    look::{Age, Look},
};

/// `verified 2 s ago`: the peer proved that we hold all that it exports. `heard 2 s ago`: it was
/// there. `last known state, heard 3 min ago`: the link is down.
#[derive(Clone, Copy, Debug, Template)]
#[template(source = "{{ words }}{% if let Some(age) = age %} {{ age }}{% endif %}", ext = "html")]
pub(super) struct Fresh {
    words: &'static str,
    age: Option<Age>,
}

impl HtmlSafe for Fresh {}

impl Fresh {
    pub(super) fn of(look: &Look<'_>, peer: &PeerRow) -> Self {
        let verified = |at| (matches!(peer.freshness, Some(Freshness::Verified { .. })), at);
        let at = match peer.freshness {
            Some(Freshness::Verified { at, .. } | Freshness::Heard { at }) => Some(at),
            None => peer.heard,
        };
        let words = match at.map(verified) {
            None => "nothing heard yet",
            Some((_, _)) if peer.is_stale() => "last known state, heard",
            Some((true, _)) => "verified",
            Some((false, _)) => "last contact",
        };
        Self { words, age: at.map(|at| look.ago(&at)) }
    }
}
