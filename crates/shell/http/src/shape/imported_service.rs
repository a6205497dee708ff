//! JSON representation of a service in `/v1/imported-services`.

use model::{PeerName, ServiceName, Str};
use serde::Serialize;

/// An imported service and its source peer. The field order defines the sort order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ImportedService {
    pub(crate) service: ServiceName,
    /// The local partition into which the service is imported.
    #[serde(skip_serializing_if = "super::is_default")]
    pub(crate) partition: Str,
    #[serde(skip_serializing_if = "super::is_default")]
    pub(crate) namespace: Str,
    pub(crate) source_peer: PeerName,
    /// The peer's partition; omitted if it is `default`.
    #[serde(skip_serializing_if = "super::is_default")]
    pub(crate) source_partition: Str,
}
