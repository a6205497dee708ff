//! The record of a former peer that has the key of a CA that is still trusted.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{PeerName, Str, Timestamp, acl::fingerprint};

/// A peer that shared the CA of this cluster or of another peer when its peering ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerPeer {
    pub name: PeerName,
    pub partition: Str,
    /// The shared trust domain, in lowercase.
    pub trust_domain: Str,
    /// The peer's datacenter in lowercase; empty if unknown.
    pub datacenter: Str,
    /// [`Self::root_id`] of each root that was trusted for the trust domain at that time.
    pub roots: BTreeSet<Str>,
    pub ended_at: Timestamp,
}

impl FormerPeer {
    pub fn root_id(pem: &str) -> Str {
        fingerprint(pem.trim())
    }
}
