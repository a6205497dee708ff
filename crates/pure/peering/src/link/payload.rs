//! Encoded resources, and their IDs on the wire.

use model::join::DeniedHost;
use wire::peering::PeeringTrustBundle;
use wire::peerstream::replication_message::{Response, Unchanged};
use wire::peerstream::{ExportedService, Operation};
use wire::{Any, Message};

use super::queue::ResourceKey;
use crate::identity::{proxy_name, wire_tenancy_name};
use crate::{ExportSource, Resource, removals};

/// An encoded resource, ready to be wrapped in a response.
pub(super) struct ResourcePayload {
    pub(super) resource: Resource,
    pub(super) id: String,
    pub(super) value: Vec<u8>,
}

impl ResourcePayload {
    pub(super) fn new(resource: Resource, id: String, message: &impl Message) -> Self {
        Self { resource, id, value: message.encode_to_vec() }
    }

    pub(super) fn service(id: String, message: &ExportedService) -> Self {
        Self::new(Resource::ExportedService, id, message)
    }

    pub(super) fn into_response(self, nonce: u64, unchanged: Option<Unchanged>) -> Response {
        let url = self.resource.url().to_owned();
        Response {
            nonce: format!("{nonce:08x}"),
            resource_url: url.clone(),
            resource_id: self.id,
            // The type URL is set even if the payload is empty (`peering/T-32` in
            // `tests/inventory/peering.md`).
            resource: unchanged.is_none().then_some(Any { type_url: url, value: self.value }),
            operation: Operation::Upsert as i32,
            unchanged,
            delta: None,
        }
    }
}

/// Builds the trust bundle payload. Returns `None` if there are no CA roots, as when Connect is
/// disabled.
pub(super) fn trust_bundle_payload(
    id: String,
    source: &dyn ExportSource,
    removed: Option<&[DeniedHost]>,
) -> Option<ResourcePayload> {
    let roots = source.roots();
    if roots.is_empty() {
        return None;
    }
    let identity = source.identity();
    let message = PeeringTrustBundle {
        trust_domain: identity.trust_domain.to_string(),
        root_pe_ms: roots,
        exported_partition: wire_tenancy_name(&identity.partition),
        removals: removed.map(removals::to_wire),
        ..PeeringTrustBundle::default()
    };
    Some(ResourcePayload::new(Resource::TrustBundle, id, &message))
}

/// Returns the resource's ID on the wire.
pub(super) fn resource_id(key: &ResourceKey) -> String {
    match key {
        ResourceKey::TrustBundle => "roots".to_owned(),
        ResourceKey::ServerAddresses => "server-addrs".to_owned(),
        ResourceKey::List => "exported-service-list".to_owned(),
        ResourceKey::Service(name) => name.to_string(),
        ResourceKey::Proxy(name) => proxy_name(name),
    }
}
