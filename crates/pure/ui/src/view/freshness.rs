//! Label that shows the age of imported data.

use askama::{Template, filters::HtmlSafe};
use model::peering::Freshness;

use crate::{
    context::{Age, RenderContext},
    data::PeerRow,
};

/// A label for the age of the data imported from a peer:
///
/// - `verified 2 s ago`: a freshness proof confirmed that all exported data had been imported.
/// - `last contact 2 s ago`: the peer sent a message, but no freshness proof.
/// - `last known state, last contact 3 min ago`: the stream is down.
/// - `no contact yet`: the peer has never sent a message.
#[derive(Clone, Copy, Debug, Template)]
#[template(source = "{{ label }}{% if let Some(age) = age %} {{ age }}{% endif %}", ext = "html")]
pub(super) struct FreshnessLabel {
    label: &'static str,
    age: Option<Age>,
}

impl HtmlSafe for FreshnessLabel {}

impl FreshnessLabel {
    pub(super) fn new(context: &RenderContext<'_>, peer: &PeerRow) -> Self {
        let with_verified_flag =
            |at| (matches!(peer.freshness, Some(Freshness::Verified { .. })), at);
        let at = match peer.freshness {
            Some(Freshness::Verified { at, .. } | Freshness::Unverified { at }) => Some(at),
            None => peer.last_contact,
        };
        let label = match at.map(with_verified_flag) {
            None => "no contact yet",
            Some((_, _)) if peer.is_stale() => "last known state, last contact",
            Some((true, _)) => "verified",
            Some((false, _)) => "last contact",
        };
        Self { label, age: at.map(|at| context.ago(&at)) }
    }
}
