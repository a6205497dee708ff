//! Tombstones of locally deleted peerings.

use serde::{Deserialize, Serialize};

use super::StoredPeering;
use crate::Secret;

/// Record of a locally deleted peering, kept until the peer has been notified of the deletion. A
/// peer that was offline keeps serving its imported data until it receives the notification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeeringTombstone {
    /// The deleted peering, with its IDs and `deleted_at`. On the dialer, it also holds the
    /// connection details.
    pub row: StoredPeering,
    /// Stream secret for delivering the notification. Set only on the dialer.
    #[serde(default)]
    pub secret: Option<Secret<String>>,
}
