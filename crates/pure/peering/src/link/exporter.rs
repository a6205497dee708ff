//! Exporting half of a link (docs/internals/peering-protocol.md, "What an exporter sends").
//!
//! The queue holds resource keys, not payloads. A payload is built from the latest data only when
//! it can be sent, so a service that changes a hundred times within a round trip costs one frame. A
//! digest of the last payload sent for each key suppresses duplicates and feeds the proofs.
//!
//! This file decides what is due. `read` gets a resource from the source, and `send` turns it into
//! responses.

mod read;
mod send;

use std::collections::{BTreeMap, BTreeSet};

use model::{CheckServiceNode, QualifiedName, Str, catalog::SIDECAR_SUFFIX};
use wire::peerstream::replication_message::{Abilities, Oversized, Proof, Response};

use super::event::ExportsChanged;
use super::export_list::{ExportList, ListRefresh};
use super::oversized;
use super::payload::resource_id;
use super::queue::{Queue, ResourceKey};
use super::removal_feed::RemovalFeed;
use super::status::LinkStatus;
use super::transfers::Transfers;
use super::window::Window;
use crate::export::is_same_export;
use crate::import::imported_name;
use crate::proof::{self, DigestSet};
use crate::{CacheLease, ExportSource, Resource, StoredServices};

#[derive(Debug, Default)]
pub(super) struct Exporter {
    subscriptions: BTreeSet<Resource>,
    /// `true` if the peer supports namespaces.
    supports_namespaces: bool,
    /// `true` if the peer supports freshness proofs.
    supports_proofs: bool,
    supports_deltas: bool,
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
    /// Resources that wait for the source to prepare its data.
    preparing: BTreeSet<ResourceKey>,
    lagging: BTreeMap<ResourceKey, Lag>,
    transfers: Transfers,
    leases: BTreeMap<Str, Option<CacheLease>>,
    list: ExportList,
    has_sent_list: bool,
    /// The value of [`ExportSource::is_hidden`] when the list was last refreshed.
    is_hidden: bool,
    /// Services for which the peer rejected the removal of the synthetic proxy. The removal is
    /// retried when the export list is next refreshed.
    rejected_withdrawals: BTreeSet<Str>,
    /// Resources whose last payload exceeded the peer's import quota, by resource ID.
    over_quota: BTreeSet<String>,
    gateways_are_stale: bool,
    proxies_are_stale: bool,
    gateways: Option<Vec<CheckServiceNode>>,
    has_older_gateway: bool,
    /// Digest of the last payload sent for each resource. A value of `None` means that the peer's
    /// copy is unknown, for example after a NACK, so an identical payload may be sent again.
    sent: DigestSet<ResourceKey>,
    /// The services that the peer stored when it subscribed. Cleared when a service list or a
    /// withdrawal may have removed one of them.
    stored_at_peer: StoredServices,
    /// The server addresses that were last read. They are not read while a version is in flight.
    offered_addresses: Vec<Str>,
    confirmed_addresses: Vec<Str>,
    pub(super) removals: RemovalFeed,
}

/// The state of a resource whose prepared data is behind the store.
#[derive(Debug)]
struct Lag {
    /// Store index of the oldest version that may be sent.
    min_index: u64,
    /// Exported services that have changed since `min_index`.
    changed: BTreeSet<Str>,
}

impl Exporter {
    pub(super) const fn subscriptions(&self) -> &BTreeSet<Resource> {
        &self.subscriptions
    }

    /// Handles a subscription by scheduling all resources of the subscribed type. The service list
    /// and the synthetic proxies are sent for a subscription to services. A subscription to the
    /// list alone sends nothing.
    pub(super) fn subscribe(
        &mut self,
        resource: Resource,
        peer: &Abilities,
        stored: StoredServices,
    ) {
        self.subscriptions.insert(resource);
        self.supports_namespaces |= peer.namespaces;
        self.supports_proofs |= peer.proofs;
        match resource {
            Resource::ExportedService => {
                // Deltas also need a peer with namespaces, because their digests are not defined
                // for the flattened names that other peers receive.
                self.supports_deltas = peer.deltas && peer.namespaces;
                self.window.has_deltas = self.supports_deltas;
                self.stored_at_peer = stored;
                self.list.invalidate_all();
                self.gateways_are_stale = true;
                self.proxies_are_stale = true;
            }
            Resource::ExportedServiceList => {}
            Resource::TrustBundle => self.queue.push(ResourceKey::TrustBundle),
            Resource::ServerAddresses => self.queue.push(ResourceKey::ServerAddresses),
        }
    }

    /// Includes the removed hosts in the trust bundle from now on.
    pub(super) fn enable_removals(&mut self) {
        if self.subscriptions.contains(&Resource::TrustBundle) && self.removals.enable() {
            self.queue.push(ResourceKey::TrustBundle);
        }
    }

    /// Queues the trust bundle if a new version of the removed hosts is due.
    pub(super) fn refresh_removals(&mut self, source: &dyn ExportSource, now: u64) {
        if self.removals.refresh(source, now) {
            // Send it first, because a large export could delay it for minutes.
            self.queue.push_front(ResourceKey::TrustBundle);
            self.blocked_bytes = None;
        }
    }

    pub(super) fn on_exports_changed(&mut self, change: ExportsChanged) {
        self.index = self.index.max(change.index);
        let subscribed = |resource| self.subscriptions.contains(&resource);
        if change.bundle && subscribed(Resource::TrustBundle) {
            self.removals.invalidate();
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
                for lag in self.lagging.values_mut() {
                    lag.changed.insert(name.clone());
                }
                self.queue.push(ResourceKey::Service(name.clone()));
                self.queue.push(ResourceKey::Proxy(name.clone()));
            }
        }
    }

    /// Handles the ACK of the response with this nonce.
    pub(super) fn on_ack(&mut self, nonce: &str) {
        if let Some(key) = self.take_in_flight(nonce)
            && !self.is_in_flight(&key)
        {
            self.clear_over_quota(&key);
            self.transfers.on_ack(&key);
            if key == ResourceKey::ServerAddresses {
                self.confirmed_addresses.clone_from(&self.offered_addresses);
            }
            if key == ResourceKey::TrustBundle {
                self.removals.on_ack();
            }
        }
    }

    /// Handles a NACK. The resource is not retried automatically, but its next change is sent even
    /// if the payload is identical.
    pub(super) fn on_nack(&mut self, nonce: &str, is_over_quota: bool) {
        let Some(key) = self.take_in_flight(nonce) else { return };
        self.clear_over_quota(&key);
        self.window.abandon_parts(&key);
        self.transfers.on_nack(&key, is_over_quota);
        if key == ResourceKey::TrustBundle {
            self.removals.on_nack();
        }
        if self.sent.contains(&key) {
            self.sent.put(key.clone(), None);
            if is_over_quota {
                self.over_quota.insert(resource_id(&key));
            }
        } else if let ResourceKey::Proxy(name) = &key
            && !self.window.contains(&key)
        {
            // The peer rejected the removal of this proxy, so it may still have the proxy.
            self.sent.put(key.clone(), None);
            self.rejected_withdrawals.insert(name.clone());
        }
    }

    /// Handles the peer's report that its copy of a service differs. Returns `true` if the exporter
    /// gives up repairing the service.
    ///
    /// The service is identified by the nonce of a response, so a peer can compare only services
    /// that it was sent.
    pub(super) fn on_mismatch(&mut self, nonce: &str, ranges: &[u8]) -> bool {
        let key = self.take_in_flight(nonce);
        let Some(key) = key.filter(|key| self.sent.contains(key)) else { return false };
        self.window.abandon_parts(&key);
        self.sent.put(key.clone(), None);
        let is_retried = self.transfers.on_mismatch(&key, ranges, self.queue.contains(&key));
        if is_retried {
            self.queue.push(key);
        }
        !is_retried
    }

    /// Queues a service for which the peer now has capacity, or whose copy has diverged. An ID
    /// that was not sent is ignored, so a request reveals nothing that is not exported.
    pub(super) fn on_resend_request(&mut self, id: &str) {
        let key = match id.strip_suffix(SIDECAR_SUFFIX) {
            Some(name) => ResourceKey::Proxy(name.into()),
            None => ResourceKey::Service(id.into()),
        };
        if (self.supports_deltas && self.sent.contains(&key)) || self.over_quota.contains(id) {
            self.transfers.discard_base(&key);
            self.force_resend(key);
        }
    }

    pub(super) fn over_quota(&self) -> impl Iterator<Item = QualifiedName> {
        self.over_quota.iter().map(|id| imported_name(id))
    }

    /// Removes a response from the window, and returns its key unless its update was abandoned.
    fn take_in_flight(&mut self, nonce: &str) -> Option<ResourceKey> {
        let sent = self.window.remove(nonce)?;
        if self.deferred.remove(&sent.key) {
            self.queue.push(sent.key.clone());
        }
        (!sent.is_abandoned).then_some(sent.key)
    }

    fn is_in_flight(&self, key: &ResourceKey) -> bool {
        self.window.contains(key) || self.transfers.is_open(key)
    }

    fn clear_over_quota(&mut self, key: &ResourceKey) {
        if !self.over_quota.is_empty() {
            self.over_quota.remove(&resource_id(key));
        }
    }

    fn unsent(&self) -> usize {
        self.queue.len() + self.deferred.len() + self.preparing.len() + self.transfers.unsent()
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
        let is_idle = self.window.len() == 0 && self.unsent() == 0;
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
        status.unsent = self.unsent();
        status.confirmed_addresses.clone_from(&self.confirmed_addresses);
        if self.subscriptions.contains(&Resource::TrustBundle) {
            status.removals = Some(self.removals.status.clone());
        }
    }

    /// Returns the next response, if one is queued and fits in the send window.
    pub(super) fn next_response(
        &mut self,
        source: &dyn ExportSource,
        peer_name: &str,
        status: &mut LinkStatus,
    ) -> Option<Response> {
        // Refresh first, so that no part of an update is sent after the service's export has ended.
        self.refresh_stale(source, status);
        let response =
            self.next_part().or_else(|| self.dequeue_response(source, peer_name, status));
        // Try the open updates again. They pause while a queued response waits for the window, and
        // that response may just have turned out to be unnecessary.
        let response = response.or_else(|| self.next_part());
        self.update_status(status);
        response
    }

    /// Returns `true` if the peer has acknowledged the latest version of every resource.
    fn is_settled(&self, status: &LinkStatus) -> bool {
        self.subscriptions.contains(&Resource::ExportedService)
            && !self.list.is_stale()
            && !self.gateways_are_stale
            && !self.proxies_are_stale
            && self.unsent() == 0
            && self.window.len() == 0
            && self.sent.sum().is_some()
            && status.too_large.is_empty()
    }

    /// Re-reads the exported names and the gateways if they are stale, and queues the affected
    /// resources.
    fn refresh_stale(&mut self, source: &dyn ExportSource, status: &mut LinkStatus) {
        if self.list.is_stale() {
            self.follow_hiding(source.is_hidden());
        }
        let refresh = self.list.is_stale().then(|| self.list.refresh(source, self.supports_proofs));
        if std::mem::take(&mut self.gateways_are_stale) {
            let old = std::mem::replace(&mut self.gateways, source.gateways());
            let both = old.as_deref().zip(self.gateways.as_deref());
            self.proxies_are_stale |= !both.is_some_and(|(old, new)| is_same_export(old, new));
            let had_older =
                std::mem::replace(&mut self.has_older_gateway, source.has_older_gateway());
            self.proxies_are_stale |= had_older != self.has_older_gateway;
        }
        if std::mem::take(&mut self.proxies_are_stale) {
            for name in self.list.names().iter().filter(|name| source.is_proxied(name)) {
                self.queue.push(ResourceKey::Proxy(name.clone()));
            }
        }
        let Some(refresh) = refresh else { return };
        status.omitted_exports = self.list.problem();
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

    /// Abandons the open updates when instances become hidden, because their unsent parts have the
    /// real ones.
    fn follow_hiding(&mut self, is_hidden: bool) {
        let was_hidden = std::mem::replace(&mut self.is_hidden, is_hidden);
        if is_hidden && !was_hidden {
            for key in self.transfers.open_keys() {
                self.transfers.forget(&key);
                self.window.abandon_parts(&key);
                self.force_resend(key);
            }
        }
    }

    /// Stops tracking a service that is no longer exported. No update is sent for the service
    /// itself, because the next service list removes it from the peer.
    fn unlist(&mut self, name: &Str) {
        self.over_quota.remove(&**name);
        self.leases.remove(name);
        for key in [ResourceKey::Service(name.clone()), ResourceKey::Proxy(name.clone())] {
            self.transfers.forget(&key);
            self.lagging.remove(&key);
            self.window.abandon_parts(&key);
            self.deferred.remove(&key);
        }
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
}
