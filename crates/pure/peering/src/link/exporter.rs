//! Exporting half of a link (docs/internals/peering-protocol.md, "What an exporter sends").
//!
//! The queue holds resource keys, not payloads. A payload is built from the latest data only when
//! it can be sent, so a service that changes a hundred times within a round trip costs one frame. A
//! digest of the last payload sent for each key suppresses duplicates and feeds the proofs.

use std::collections::{BTreeMap, BTreeSet};

use model::{CheckServiceNode, QualifiedName, ServiceName, Str, catalog::SIDECAR_SUFFIX};
use wire::Message;
use wire::peering::PeeringServerAddresses;
use wire::peerstream::ExportedService;
use wire::peerstream::replication_message::{Abilities, Oversized, Proof, Response, Unchanged};

use super::event::ExportsChanged;
use super::export_list::{ExportList, ListRefresh};
use super::oversized;
use super::payload::{ResourcePayload, match_listed_case, resource_id, trust_bundle_payload};
use super::queue::{Queue, ResourceKey};
use super::status::LinkStatus;
use super::window::Window;
use crate::export::{ProxyPlan, flatten_namespace, is_same_export, proxy_payload, service_payload};
use crate::import::imported_name;
use crate::proof::{self, Digest, DigestSet, digest};
use crate::{ExportSource, Resource, StoredServices};

/// Maximum size of a response, in bytes. This is the message size limit of Consul 1.14.2 and later,
/// minus framing. A larger response would end the stream on every attempt, so the resource is
/// reported as oversized and not sent.
pub(super) const MAX_FRAME_BYTES: usize = 8 * 1024 * 1024 - 16;

#[derive(Debug, Default)]
pub(super) struct Exporter {
    subscriptions: BTreeSet<Resource>,
    /// `true` if the peer supports namespaces.
    supports_namespaces: bool,
    /// `true` if the peer supports freshness proofs.
    supports_proofs: bool,
    /// `true` if a freshness proof should be sent, because a resource was sent since the last proof
    /// or the peer requested a proof.
    proof_due: bool,
    /// `true` if the peer requested a freshness proof and no heartbeat has been sent since.
    proof_requested: bool,
    /// Oversized resources reported in the last heartbeat.
    reported_oversized: Vec<Oversized>,
    /// Write health reported in the last heartbeat.
    reported_cannot_write: bool,
    /// Highest sequence number among the peer's requests for a freshness proof.
    last_proof_request: u64,
    /// Store index up to which every change has been queued or sent.
    index: u64,
    last_nonce: u64,
    queue: Queue,
    window: Window,
    /// Resources that changed while their previous payload was in flight. Each is requeued when the
    /// peer ACKs or NACKs that payload.
    deferred: BTreeSet<ResourceKey>,
    /// Size of the response at the front of the queue, in bytes, if that response did not fit in
    /// the send window.
    blocked_bytes: Option<usize>,
    list: ExportList,
    /// Services for which the peer rejected the removal of the synthetic proxy. The removal is
    /// retried when the export list is next refreshed.
    rejected_withdrawals: BTreeSet<Str>,
    /// Resources whose last payload exceeded the peer's import quota, by resource ID.
    over_quota: BTreeMap<String, ResourceKey>,
    gateways_are_stale: bool,
    proxies_are_stale: bool,
    gateways: Option<Vec<CheckServiceNode>>,
    /// Digest of the last payload sent for each resource. A value of `None` means that the peer's
    /// copy is unknown, for example after a NACK, so an identical payload may be sent again.
    sent: DigestSet<ResourceKey>,
    /// The services that the peer stored when it subscribed. Cleared when a service list or a
    /// withdrawal may have removed one of them.
    stored_at_peer: StoredServices,
}

impl Exporter {
    pub(super) const fn subscriptions(&self) -> &BTreeSet<Resource> {
        &self.subscriptions
    }

    /// Handles a subscription by scheduling all resources of the subscribed type. The service list
    /// and the synthetic proxies are sent for a subscription to services. A subscription to the
    /// list alone sends nothing.
    pub(super) fn subscribe(&mut self, resource: Resource, peer: &Abilities, stored: &[u8]) {
        self.subscriptions.insert(resource);
        self.supports_namespaces |= peer.namespaces;
        self.supports_proofs |= peer.proofs;
        match resource {
            Resource::ExportedService => {
                self.stored_at_peer = StoredServices::decode(stored);
                self.list.invalidate_all();
                self.gateways_are_stale = true;
                self.proxies_are_stale = true;
            }
            Resource::ExportedServiceList => {}
            Resource::TrustBundle => self.queue.push(ResourceKey::TrustBundle),
            Resource::ServerAddresses => self.queue.push(ResourceKey::ServerAddresses),
        }
    }

    pub(super) fn on_exports_changed(&mut self, change: ExportsChanged) {
        self.index = self.index.max(change.index);
        let subscribed = |resource| self.subscriptions.contains(&resource);
        if change.bundle && subscribed(Resource::TrustBundle) {
            self.queue.push(ResourceKey::TrustBundle);
        }
        if change.addresses && subscribed(Resource::ServerAddresses) {
            self.queue.push(ResourceKey::ServerAddresses);
        }
        if !subscribed(Resource::ExportedService) {
            return;
        }
        self.list.invalidate(change.list_names);
        if change.list {
            self.list.invalidate_all();
        }
        self.gateways_are_stale |= change.gateways;
        self.proxies_are_stale |= change.proxies;
        for name in &change.membership_changed {
            let key = self.list.listed_spelling(name).cloned().map(ResourceKey::Service);
            if let Some(key) = key.filter(|key| self.sent.contains(key)) {
                self.sent.put(key, None);
            }
        }
        for name in change.names {
            // Newly exported names are picked up when the list is refreshed.
            if let Some(name) = self.list.listed_spelling(&name) {
                self.queue.push(ResourceKey::Service(name.clone()));
                self.queue.push(ResourceKey::Proxy(name.clone()));
            }
        }
    }

    /// Handles the ACK of the response with this nonce.
    pub(super) fn on_ack(&mut self, nonce: &str) {
        if let Some(key) = self.take_in_flight(nonce)
            && self.deferred.remove(&key)
        {
            self.queue.push(key);
        }
    }

    /// Handles a NACK. The resource is not retried automatically, but its next change is sent even
    /// if the payload is identical.
    pub(super) fn on_nack(&mut self, nonce: &str, is_over_quota: bool) {
        let Some(key) = self.take_in_flight(nonce) else { return };
        if self.sent.contains(&key) {
            self.sent.put(key.clone(), None);
            if is_over_quota {
                self.over_quota.insert(resource_id(&key), key.clone());
            }
        } else if let ResourceKey::Proxy(name) = &key
            && !self.window.contains(&key)
        {
            // The peer rejected the removal of this proxy, so it may still have the proxy.
            self.sent.put(key.clone(), None);
            self.rejected_withdrawals.insert(name.clone());
        }
        if self.deferred.remove(&key) {
            self.queue.push(key);
        }
    }

    /// Queues a service for which the peer now has capacity. Any other ID is ignored, so a request
    /// reveals nothing that is not exported.
    pub(super) fn on_resend_request(&mut self, id: &str) {
        if let Some(key) = self.over_quota.get(id) {
            self.queue.push(key.clone());
        }
    }

    pub(super) fn over_quota(&self) -> impl Iterator<Item = QualifiedName> {
        self.over_quota.keys().map(|id| imported_name(id))
    }

    fn take_in_flight(&mut self, nonce: &str) -> Option<ResourceKey> {
        let nonce = u64::from_str_radix(nonce, 16).ok()?;
        let key = self.window.remove(nonce)?;
        if !self.over_quota.is_empty() {
            self.over_quota.remove(&resource_id(&key));
        }
        Some(key)
    }

    /// Returns the freshness proof to include in a heartbeat. Returns `None` if the peer does not
    /// support proofs or has not acknowledged the latest version of every resource.
    pub(super) fn build_proof(&mut self, status: &LinkStatus) -> Option<Proof> {
        if !self.supports_proofs {
            return None;
        }
        // A heartbeat without a freshness proof tells the peer that data is pending. A proof must
        // therefore follow later, even if no further resource is sent.
        self.proof_due = !self.is_settled(status) || status.cannot_write;
        if self.proof_due {
            return None;
        }
        Some(proof::build_proof(self.index, self.sent.sum()?, self.last_proof_request))
    }

    /// Records the peer's request to confirm that its imported data is current. `number` is the
    /// request's sequence number.
    pub(super) fn on_proof_request(&mut self, number: u64) {
        self.proof_due = true;
        self.proof_requested = true;
        self.last_proof_request = self.last_proof_request.max(number);
    }

    /// Schedules a freshness proof for the time when one can be built.
    pub(super) const fn schedule_proof(&mut self) {
        self.proof_due = true;
    }

    /// Returns `true` if a heartbeat without a freshness proof should be sent now. That is the case
    /// when the exporter is idle and the peer requested a proof, or the write health or the set of
    /// oversized resources changed.
    ///
    /// No proof can be built while a resource is oversized or rejected. Without this heartbeat, the
    /// peer would mistake the silence for a hung server.
    pub(super) fn is_report_due(&self, status: &LinkStatus) -> bool {
        let is_idle = self.window.len() == 0 && self.queue.len() == 0;
        self.supports_proofs
            && is_idle
            && (self.proof_requested
                || self.reported_cannot_write != status.cannot_write
                || self.reported_oversized != oversized::to_wire(&status.too_large))
    }

    /// Returns the oversized resources and the write health for a heartbeat, and marks them as
    /// reported.
    pub(super) fn take_report(&mut self, status: &LinkStatus) -> (Vec<Oversized>, bool) {
        self.proof_requested = false;
        if self.supports_proofs {
            self.reported_oversized = oversized::to_wire(&status.too_large);
            self.reported_cannot_write = status.cannot_write;
        }
        (self.reported_oversized.clone(), self.reported_cannot_write)
    }

    /// Returns a freshness proof to send ahead of the next regular heartbeat, if one is due and can
    /// be built. A proof is due after a resource was sent or the peer requested one.
    pub(super) fn take_due_proof(&mut self, status: &LinkStatus) -> Option<Proof> {
        if self.proof_due { self.build_proof(status) } else { None }
    }

    pub(super) fn update_status(&self, status: &mut LinkStatus) {
        status.sent_all = self.is_settled(status);
        status.notified_index = self.index;
        if status.sent_all {
            status.last_nack = None;
        }
        // A peer that accepts freshness proofs also sends them.
        status.supports_proofs = self.supports_proofs;
        status.unacknowledged = self.window.len();
        status.unsent = self.queue.len().saturating_add(self.deferred.len());
    }

    /// Returns the next response, if one is queued and fits in the send window.
    pub(super) fn next_response(
        &mut self,
        source: &dyn ExportSource,
        peer_name: &str,
        status: &mut LinkStatus,
    ) -> Option<Response> {
        self.refresh_stale(source, status);
        let response = self.dequeue_response(source, peer_name, status);
        self.update_status(status);
        response
    }

    fn dequeue_response(
        &mut self,
        source: &dyn ExportSource,
        peer_name: &str,
        status: &mut LinkStatus,
    ) -> Option<Response> {
        while self.queue.front().is_some() {
            if !self.window.fits(self.blocked_bytes.unwrap_or(0)) {
                return None;
            }
            self.blocked_bytes = None;
            let key = self.queue.front()?.clone();
            let withdrawn = self.is_withdrawn(&key, source);
            if !withdrawn && self.window.contains(&key) {
                self.queue.pop();
                self.deferred.insert(key);
                continue;
            }
            let payload = if withdrawn {
                Some(ResourcePayload::service(resource_id(&key), &ExportedService::default()))
            } else {
                self.build_payload(&key, source, peer_name)
            };
            let Some(payload) = payload else {
                self.queue.pop();
                continue;
            };
            let digest = digest(payload.resource, &payload.id, &payload.value);
            if !withdrawn && self.sent.get(&key) == Some(Some(digest)) {
                self.queue.pop();
                status.too_large.remove(payload.id.as_str());
                continue;
            }
            let unchanged = self.find_unchanged(&key, &payload, digest);
            let response = payload.into_response(self.last_nonce.wrapping_add(1), unchanged);
            let bytes = response.encoded_len();
            if bytes > MAX_FRAME_BYTES {
                self.queue.pop();
                status.too_large.insert(response.resource_id.as_str().into(), bytes);
                continue;
            }
            if !self.window.fits(bytes) {
                self.blocked_bytes = Some(bytes);
                return None;
            }
            self.queue.pop();
            self.record_sent(key, digest, withdrawn, bytes, status);
            return Some(response);
        }
        None
    }

    /// Returns a reference to the peer's copy, if it can replace a service's first payload.
    fn find_unchanged(
        &self,
        key: &ResourceKey,
        payload: &ResourcePayload,
        digest: Digest,
    ) -> Option<Unchanged> {
        if payload.resource != Resource::ExportedService || self.sent.contains(key) {
            return None;
        }
        let fingerprint = self.stored_at_peer.find(&payload.id, &payload.value)?;
        Some(Unchanged { fingerprint: fingerprint.into(), digest: digest.to_be_bytes().into() })
    }

    /// Records a response as sent.
    fn record_sent(
        &mut self,
        key: ResourceKey,
        digest: Digest,
        withdrawn: bool,
        bytes: usize,
        status: &mut LinkStatus,
    ) {
        self.last_nonce = self.last_nonce.wrapping_add(1);
        status.too_large.remove(resource_id(&key).as_str());
        if key == ResourceKey::List {
            status.exported = self.list.names().clone();
        }
        if key == ResourceKey::List || withdrawn {
            self.stored_at_peer = StoredServices::default();
        }
        if withdrawn {
            self.sent.remove(&key);
            // The peer treats proxy names case-insensitively, so withdrawing the old spelling also
            // removes the proxy under the new spelling, which must then be resent. The withdrawal
            // is still needed, because Consul loses an instance whose ID changes only in case.
            if let ResourceKey::Proxy(name) = &key
                && let Some(listed) = self.list.listed_spelling(&ServiceName::of(name).key())
                && listed != name
            {
                let proxy = ResourceKey::Proxy(listed.clone());
                self.force_resend(proxy.clone());
                // Resend the proxy ahead of other resources, because calls to the service fail
                // until the proxy arrives. It is delayed only if an earlier version is still
                // unacknowledged.
                self.queue.push_front(proxy);
            }
        } else {
            self.sent.put(key.clone(), Some(digest));
        }
        self.window.insert(self.last_nonce, key, bytes);
        self.proof_due = true;
    }

    /// Returns `true` if the peer has acknowledged the latest version of every resource.
    fn is_settled(&self, status: &LinkStatus) -> bool {
        self.subscriptions.contains(&Resource::ExportedService)
            && !self.list.is_stale()
            && !self.gateways_are_stale
            && !self.proxies_are_stale
            && self.queue.len() == 0
            && self.deferred.is_empty()
            && self.window.len() == 0
            && self.sent.sum().is_some()
            && status.too_large.is_empty()
    }

    /// Re-reads the exported names and the gateways if they are stale, and queues the affected
    /// resources.
    fn refresh_stale(&mut self, source: &dyn ExportSource, status: &mut LinkStatus) {
        let refresh = self.list.is_stale().then(|| self.list.refresh(source));
        if std::mem::take(&mut self.gateways_are_stale) {
            let old = std::mem::replace(&mut self.gateways, source.gateways());
            let both = old.as_deref().zip(self.gateways.as_deref());
            self.proxies_are_stale |= !both.is_some_and(|(old, new)| is_same_export(old, new));
        }
        if std::mem::take(&mut self.proxies_are_stale) {
            for name in self.list.names().iter().filter(|name| source.is_proxied(name)) {
                self.queue.push(ResourceKey::Proxy(name.clone()));
            }
        }
        let Some(refresh) = refresh else { return };
        for name in &refresh.removed {
            self.unlist(name);
            status.too_large.remove(name);
        }
        for name in std::mem::take(&mut self.rejected_withdrawals) {
            self.queue.push(ResourceKey::Proxy(name));
        }
        // Stop reporting proxies that no longer exist as oversized.
        status.too_large.retain(|id, _| {
            id.strip_suffix(SIDECAR_SUFFIX).is_none_or(|name| self.has_proxy(name, source))
        });
        self.enqueue_list_changes(refresh, source);
    }

    /// Stops tracking a service that is no longer exported. No update is sent for the service
    /// itself, because the next service list removes it from the peer.
    fn unlist(&mut self, name: &Str) {
        self.over_quota.remove(&**name);
        if self.sent.remove(&ResourceKey::Service(name.clone())) {
            self.stored_at_peer = StoredServices::default();
            // The service may have been sent after the last service list. The next list could then
            // be identical to the last one, but it must still be sent so that the peer removes the
            // service.
            self.sent.put(ResourceKey::List, None);
        }
        self.queue.remove(&ResourceKey::Service(name.clone()));
        self.blocked_bytes = None;
        let proxy = ResourceKey::Proxy(name.clone());
        if self.sent.contains(&proxy) {
            // The next service list may remove the proxy at the peer before the proxy's withdrawal
            // is sent. If the service is exported again by then, the proxy must be resent even
            // though it is unchanged.
            self.force_resend(proxy);
        } else {
            self.queue.remove(&proxy);
        }
    }

    /// Queues a resource to be sent even if its payload is unchanged.
    fn force_resend(&mut self, key: ResourceKey) {
        if self.sent.contains(&key) {
            self.sent.put(key.clone(), None);
        }
        self.queue.push(key);
    }

    /// Queues newly exported resources, then proxy withdrawals, then the service list. A service
    /// must never be sent after a list that omits it, because the peer would keep its instances
    /// indefinitely (`peering/T-13` in `tests/inventory/peering.md`).
    fn enqueue_list_changes(&mut self, refresh: ListRefresh, source: &dyn ExportSource) {
        let ListRefresh { listed, has_changed, .. } = refresh;
        let (proxied, unproxied): (Vec<Str>, Vec<Str>) =
            listed.iter().cloned().partition(|name| source.is_proxied(name));
        let services = listed.into_iter().map(ResourceKey::Service);
        let proxies = proxied.into_iter().map(ResourceKey::Proxy);
        for key in services.chain(proxies).filter(|key| !self.sent.contains(key)) {
            self.queue.push(key);
        }
        for key in unproxied.into_iter().map(ResourceKey::Proxy) {
            if self.sent.contains(&key) {
                self.queue.push(key);
            }
        }
        let peer_has_list = self.sent.get(&ResourceKey::List).flatten().is_some();
        if has_changed || !peer_has_list {
            self.queue.push(ResourceKey::List);
        }
    }

    /// Returns `true` if `key` is a synthetic proxy that was sent to the peer but no longer exists
    /// locally.
    fn is_withdrawn(&self, key: &ResourceKey, source: &dyn ExportSource) -> bool {
        let ResourceKey::Proxy(name) = key else { return false };
        self.sent.contains(key) && !self.has_proxy(name, source)
    }

    /// Returns `true` if the service is exported and has a synthetic proxy.
    fn has_proxy(&self, name: &str, source: &dyn ExportSource) -> bool {
        self.list.names().contains(name) && source.is_proxied(name)
    }

    /// Builds the current payload for `key`, or returns `None` if there is nothing to send.
    fn build_payload(
        &self,
        key: &ResourceKey,
        source: &dyn ExportSource,
        peer_name: &str,
    ) -> Option<ResourcePayload> {
        let id = resource_id(key);
        match key {
            ResourceKey::TrustBundle => trust_bundle_payload(id, source),
            ResourceKey::ServerAddresses => {
                let addresses = source.server_addresses();
                let message = PeeringServerAddresses { addresses };
                (!message.addresses.is_empty())
                    .then(|| ResourcePayload::new(Resource::ServerAddresses, id, &message))
            }
            ResourceKey::Service(name) => {
                let exported = self.list.names().contains(name);
                exported.then(|| {
                    self.build_service_payload(id, name, service_payload(&source.instances(name)))
                })
            }
            ResourceKey::Proxy(name) => {
                if !self.has_proxy(name, source) {
                    return None;
                }
                let gateways = self.gateways.as_deref()?;
                let route = source.mesh_route(name, !gateways.is_empty());
                let plan = ProxyPlan {
                    service: name,
                    identity: &source.identity(),
                    peer_name,
                    protocol: route.protocol.as_str(),
                    other_targets: &route.other_targets,
                    target_health: route.target_health,
                };
                let endpoints = match gateways {
                    [] => &route.direct_endpoints,
                    gateways => gateways,
                };
                Some(self.build_service_payload(id, name, proxy_payload(&plan, endpoints)))
            }
            ResourceKey::List => {
                let resource = Resource::ExportedServiceList;
                Some(ResourcePayload { resource, id, value: self.list.encode() })
            }
        }
    }

    fn build_service_payload(
        &self,
        id: String,
        name: &str,
        mut message: ExportedService,
    ) -> ResourcePayload {
        match_listed_case(&mut message, name);
        if !self.supports_namespaces {
            flatten_namespace(&mut message, name);
        }
        ResourcePayload::service(id, &message)
    }
}
