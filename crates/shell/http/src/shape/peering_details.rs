//! A peering with what is known of its stream beyond the official fields: `?details` asks for it.

use model::{
    Timestamp,
    peering::{Peering, StoredPeering},
};
use serde::Serialize;

/// The official row, and more.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct KnownPeering<'a> {
    #[serde(flatten)]
    peering: &'a Peering,
    /// Why the last stream broke, or what was refused; `null` if all is well.
    trouble: Option<&'a str>,
    /// Whether all that either side exports has arrived at the other.
    synced: bool,
    /// `null` before anything was heard.
    freshness: Option<Freshness>,
}

/// How current the imported rows are.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Freshness {
    /// `verified` or `heard`.
    kind: &'static str,
    age_ms: i64,
    /// The peer's index of a proof.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
}

impl<'a> KnownPeering<'a> {
    pub(crate) fn new(stored: &'a StoredPeering, now: Timestamp) -> Self {
        let live = stored.live.as_ref();
        let freshness = live.and_then(|live| live.freshness);
        Self {
            peering: &stored.peering,
            trouble: live.and_then(|live| live.trouble.as_deref()),
            synced: live.is_some_and(|live| live.synced),
            freshness: freshness.map(|known| Freshness {
                kind: known.as_str(),
                age_ms: known.age_millis(now),
                index: known.index(),
            }),
        }
    }
}
