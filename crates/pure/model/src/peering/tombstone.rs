//! Tombstones of locally deleted peerings.

use serde::{Deserialize, Serialize};

use super::StoredPeering;
use crate::Secret;

/// Record of a local deletion, kept until the peer has been notified. A peer that was offline keeps
/// serving its imported data until then.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeeringTombstone {
    /// The deleted row with its IDs, `deleted_at` and, on a dialer, its connection details.
    pub row: StoredPeering,
    /// Stream secret for delivering the notification. Set only on the dialer.
    #[serde(default)]
    pub secret: Option<Secret<String>>,
}
