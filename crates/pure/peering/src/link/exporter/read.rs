//! Reads the current content of a resource from the export source.

use std::collections::BTreeSet;
use std::task::{Poll, ready};

use model::Str;
use wire::peering::PeeringServerAddresses;

use super::{Exporter, Lag};
use crate::export::{ProxyPlan, adapt_names, proxy_payload};
use crate::link::payload::{ResourcePayload, resource_id, trust_bundle_payload};
use crate::link::queue::ResourceKey;
use crate::link::transfers::MAX_WHOLE_BYTES;
use crate::proof::{Digest, digest};
use crate::{EncodedService, ExportSource, Resource};

pub(super) enum Content {
    /// A resource that is sent whole.
    Payload(ResourcePayload),
    /// A service or a synthetic proxy that may be sent as a delta.
    Service(EncodedService),
}

impl Content {
    /// Returns the contribution of the whole payload to proofs.
    pub(super) fn digest(&self, id: &str) -> Digest {
        match self {
            Self::Payload(payload) => digest(payload.resource, id, &payload.value),
            Self::Service(service) => service.payload_digest(id),
        }
    }
}

impl Exporter {
    /// Returns the content of `key`, or `None` if there is nothing to send yet.
    pub(super) fn read(
        &mut self,
        key: &ResourceKey,
        source: &dyn ExportSource,
        peer_name: &str,
    ) -> Option<Content> {
        if let Poll::Ready(content) = self.poll_read(key, source, peer_name, None) {
            self.lagging.remove(key);
            return content;
        }
        // The latest version is not ready. A service may change faster than the source prepares it,
        // so accept any version that is at least as new as the start of the wait. The resource
        // stays in `preparing`, so no proof is sent until its latest version has followed.
        let lag = Lag { min_index: self.index, changed: BTreeSet::new() };
        let since = self.lagging.entry(key.clone()).or_insert(lag).min_index;
        let outdated = self.poll_read(key, source, peer_name, Some(since));
        self.preparing.insert(key.clone());
        if let Poll::Ready(content) = outdated { content } else { None }
    }

    fn poll_read(
        &mut self,
        key: &ResourceKey,
        source: &dyn ExportSource,
        peer_name: &str,
        min_index: Option<u64>,
    ) -> Poll<Option<Content>> {
        if let ResourceKey::Service(name) | ResourceKey::Proxy(name) = key {
            if !self.list.names().contains(name) {
                return Poll::Ready(None);
            }
            self.leases.entry(name.clone()).or_insert_with(|| source.lease(name));
        }
        let id = resource_id(key);
        let payload = match key {
            ResourceKey::Service(name) => {
                let service = ready!(source.instances(name, !self.supports_namespaces, min_index));
                return Poll::Ready(Some(Content::Service(service)));
            }
            ResourceKey::Proxy(name) => {
                return self.read_proxy(id, name, source, peer_name, min_index);
            }
            ResourceKey::TrustBundle => trust_bundle_payload(id, source, self.removals.current()),
            ResourceKey::ServerAddresses => {
                let message = PeeringServerAddresses { addresses: source.server_addresses() };
                self.offered_addresses =
                    message.addresses.iter().map(|it| it.as_str().into()).collect();
                (!message.addresses.is_empty())
                    .then(|| ResourcePayload::new(Resource::ServerAddresses, id, &message))
            }
            // Hold back the stream's first service list until the resources that are being prepared
            // have been sent. On that list, the importer removes every stored proxy that it has not
            // yet received on this stream.
            ResourceKey::List
                if !self.has_sent_list
                    && self.preparing.iter().any(|key| !self.sent.contains(key)) =>
            {
                return Poll::Pending;
            }
            ResourceKey::List => {
                let resource = Resource::ExportedServiceList;
                Some(ResourcePayload { resource, id, value: self.list.encode() })
            }
        };
        Poll::Ready(payload.map(Content::Payload))
    }

    fn read_proxy(
        &self,
        id: String,
        name: &Str,
        source: &dyn ExportSource,
        peer_name: &str,
        min_index: Option<u64>,
    ) -> Poll<Option<Content>> {
        let Some(gateways) = self.gateways.as_deref().filter(|_| source.is_proxied(name)) else {
            return Poll::Ready(None);
        };
        if self.supports_deltas
            && gateways.is_empty()
            && let Some(proxy) = ready!(source.direct_proxy(name, min_index))
        {
            return Poll::Ready(Some(Content::Service(proxy)));
        }
        let route = ready!(source.mesh_route(name, !gateways.is_empty(), min_index));
        let plan = ProxyPlan {
            service: name,
            identity: &source.identity(),
            peer_name,
            protocol: route.protocol.as_str(),
            other_targets: &route.other_targets,
            target_health: route.target_health,
            gateway_ports: &route.gateway_ports,
        };
        let endpoints = if gateways.is_empty() { &route.direct_endpoints[..] } else { gateways };
        let mut message = proxy_payload(&plan, endpoints);
        adapt_names(&mut message, name, !self.supports_namespaces);
        let payload = ResourcePayload::service(id, &message);
        // Keep the proxy's encoding as a base for deltas only if it is large. No other stream
        // shares it, so it costs memory for each peer.
        Poll::Ready(Some(if self.supports_deltas && payload.value.len() > MAX_WHOLE_BYTES {
            Content::Service(EncodedService::new(&payload.id, message))
        } else {
            Content::Payload(payload)
        }))
    }
}
