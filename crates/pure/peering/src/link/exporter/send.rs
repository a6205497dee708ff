//! Turns the exporter's queue and open updates into responses, within the send window.

use model::ServiceName;
use wire::Message;
use wire::peerstream::ExportedService;
use wire::peerstream::replication_message::{Response, Unchanged};

use super::Exporter;
use super::read::Content;
use crate::delta::proof_digest;
use crate::link::payload::{ResourcePayload, resource_id};
use crate::link::queue::ResourceKey;
use crate::link::status::LinkStatus;
use crate::link::transfer::Part;
use crate::link::transfers::Plan;
use crate::proof::Digest;
use crate::{ExportSource, Resource, StoredServices};

/// Maximum size of a response, in bytes. This is the message size limit of Consul 1.14.2 and later,
/// minus framing. A larger response would end the stream on every attempt, so the resource is
/// reported as oversized and not sent.
const MAX_FRAME_BYTES: usize = 8 * 1024 * 1024 - 16;

impl Exporter {
    /// Continues an open update, unless a queued response waits for the window to drain.
    pub(super) fn next_part(&mut self) -> Option<Response> {
        if self.blocked_bytes.is_some() || !self.window.fits_part() {
            return None;
        }
        let (key, part, overtaken_by) = self.transfers.next_part()?;
        // If this update is already outdated, resend the services that were sent since it began.
        // When the peer applies the outdated update, it can revert a node that those services
        // share, or take back an instance that has moved to one of them.
        if self.deferred.contains(&key) || self.queue.contains(&key) {
            for other in overtaken_by {
                self.force_resend(other);
            }
        }
        Some(self.send_part(key, part))
    }

    pub(super) fn dequeue_response(
        &mut self,
        source: &dyn ExportSource,
        peer_name: &str,
        status: &mut LinkStatus,
    ) -> Option<Response> {
        while let Some(key) = self.preparing.pop_last() {
            self.queue.push_front(key);
        }
        while self.window.fits(self.blocked_bytes.unwrap_or(0)) {
            self.blocked_bytes = None;
            if let Some(key) = self.transfers.take_admitted() {
                self.queue.push_front(key);
            }
            let key = self.queue.front()?.clone();
            self.queue.pop();
            if let Some(response) = self.send(key, source, peer_name, status) {
                return Some(response);
            }
        }
        None
    }

    /// Returns the response for a dequeued resource, unless it is current or has to wait.
    fn send(
        &mut self,
        key: ResourceKey,
        source: &dyn ExportSource,
        peer_name: &str,
        status: &mut LinkStatus,
    ) -> Option<Response> {
        if self.is_withdrawn(&key, source) {
            self.deferred.remove(&key);
            self.lagging.remove(&key);
            self.window.abandon_parts(&key);
            let empty = ResourcePayload::service(resource_id(&key), &ExportedService::default());
            return self.send_whole(key, Content::Payload(empty), true, status);
        }
        if self.transfers.is_waiting(&key) {
            return None;
        }
        if self.is_in_flight(&key) {
            self.deferred.insert(key);
            return None;
        }
        let content = self.read(&key, source, peer_name)?;
        if self.supports_deltas
            && let Content::Service(service) = &content
        {
            let is_confirmed = self.sent.get(&key).flatten().is_some();
            match self.transfers.plan(&key, service, is_confirmed) {
                Plan::Nothing => return None,
                Plan::Whole => {}
                Plan::Delta(part) => {
                    let digest = proof_digest(&resource_id(&key), service.digest());
                    self.record_sent(key.clone(), digest, false, status);
                    return Some(self.send_part(key, part));
                }
            }
        }
        self.send_whole(key, content, false, status)
    }

    fn send_whole(
        &mut self,
        key: ResourceKey,
        content: Content,
        withdrawn: bool,
        status: &mut LinkStatus,
    ) -> Option<Response> {
        let id = resource_id(&key);
        // Fast path: an oversized service is neither assembled nor hashed.
        if let Content::Service(service) = &content
            && service.bytes() > MAX_FRAME_BYTES
        {
            status.too_large.insert(id.into(), service.bytes());
            return None;
        }
        let digest = content.digest(&id);
        if !withdrawn && self.sent.get(&key) == Some(Some(digest)) {
            status.too_large.remove(id.as_str());
            return None;
        }
        let (payload, base) = match content {
            Content::Payload(payload) => (payload, None),
            Content::Service(service) => {
                let resource = Resource::ExportedService;
                let payload = ResourcePayload { resource, id, value: service.payload() };
                (payload, self.supports_deltas.then_some(service))
            }
        };
        let unchanged = self.find_unchanged(&key, &payload, digest);
        let is_service = payload.resource == Resource::ExportedService;
        let response = payload.into_response(self.last_nonce.wrapping_add(1), unchanged);
        let bytes = response.encoded_len();
        if bytes > MAX_FRAME_BYTES {
            status.too_large.insert(response.resource_id.into(), bytes);
            return None;
        }
        if !self.window.fits(bytes) {
            self.blocked_bytes = Some(bytes);
            self.queue.push_front(key);
            return None;
        }
        self.transfers.record_base(&key, base);
        if is_service && !withdrawn {
            self.transfers.record_published(&key);
        }
        self.record_in_flight(key.clone(), bytes, false);
        self.record_sent(key, digest, withdrawn, status);
        Some(response)
    }

    fn send_part(&mut self, key: ResourceKey, Part { upserts, delta }: Part) -> Response {
        if !delta.more {
            self.transfers.record_published(&key);
        }
        let is_one_of_several = delta.more || delta.part > 0;
        let resource = Resource::ExportedService;
        let payload = ResourcePayload { resource, id: resource_id(&key), value: upserts };
        let mut response = payload.into_response(self.last_nonce.wrapping_add(1), None);
        response.delta = Some(Box::new(delta));
        self.record_in_flight(key, response.encoded_len(), is_one_of_several);
        response
    }

    fn record_in_flight(&mut self, key: ResourceKey, bytes: usize, is_part: bool) {
        self.last_nonce = self.last_nonce.wrapping_add(1);
        self.window.insert(self.last_nonce, key, bytes, is_part);
        self.proof_due = true;
    }

    /// Returns a reference to the copy that the peer stored before this stream, if that copy equals
    /// `payload`. The reference is sent instead of the service's first payload on the stream.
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

    /// Resends the services that have changed since the version of `key` that is being sent, if
    /// that version is outdated.
    ///
    /// When the peer applies the outdated version, it may revert the nodes of those services, or
    /// take back an instance that has moved to one of them.
    fn resend_newer_than(&mut self, key: &ResourceKey) {
        let Some(lag) = self.lagging.get_mut(key) else { return };
        lag.min_index = self.index;
        for name in std::mem::take(&mut lag.changed) {
            for other in [ResourceKey::Service(name.clone()), ResourceKey::Proxy(name)] {
                if other != *key && self.sent.contains(&other) {
                    self.force_resend(other);
                }
            }
        }
    }

    /// Records the version of a resource that the peer will have.
    fn record_sent(
        &mut self,
        key: ResourceKey,
        digest: Digest,
        withdrawn: bool,
        status: &mut LinkStatus,
    ) {
        status.too_large.remove(resource_id(&key).as_str());
        self.resend_newer_than(&key);
        if key == ResourceKey::ServerAddresses {
            // Until its ACK arrives, the peer may have either version.
            self.confirmed_addresses.retain(|it| self.offered_addresses.contains(it));
        }
        if key == ResourceKey::TrustBundle {
            self.removals.on_sent();
        }
        if key == ResourceKey::List {
            self.has_sent_list = true;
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
            self.sent.put(key, Some(digest));
        }
    }
}
