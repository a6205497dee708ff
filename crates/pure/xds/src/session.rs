//! The server's side of one delta xDS stream, as a state machine.
//!
//! The caller passes in Envoy's requests ([`Session::receive`]) and the names of changed resources
//! ([`Session::invalidate`]), and asks for a response whenever it can send one
//! ([`Session::poll`]). Responses are built from the current resources at that moment, so changes
//! coalesce while Envoy is slow, and nothing is queued.
//!
//! Responses are ordered so that no call is routed to a cluster that Envoy does not have:
//!
//! 1. Secrets, extensions, endpoints and most new or changed clusters are never held back.
//! 2. An aggregate cluster replaces a cluster once Envoy has acknowledged the other clusters, which
//!    it does when they have their endpoints.
//! 3. Listeners and routes wait until Envoy has acknowledged the clusters. After a reconnection
//!    they also wait for its request for extensions, whose versions are an input of the listeners.
//! 4. Clusters and extensions are removed once Envoy has acknowledged everything that could replace
//!    the resources that refer to them.
//!
//! A listener also never overtakes a change of an extension. Its new filter chain would accept
//! connections with the old intentions, and nothing would drain those.
//!
//! Each wait is limited, so an Envoy that never acknowledges still receives every change.
//! All times are durations since the start of the stream.

mod certificate;
mod extension;
mod removal;
mod subscription;

use std::time::Duration;

pub use self::removal::remove_listeners;
use self::subscription::{Batch, Subscription};
use crate::{
    proto::{DeltaDiscoveryRequest, DeltaDiscoveryResponse},
    resource::{Changes, Fallback, ResourceType, Resources},
};

/// Maximum time for which routes and aggregate clusters are held back until Envoy acknowledges the
/// clusters.
///
/// Calls fail if a route arrives before its cluster is ready, so the timeout is twice Envoy's own
/// limit for warming a cluster.
const DEPENDENTS_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for which a removal is held back. It exceeds [`DEPENDENTS_TIMEOUT`], so that
/// removals still come last if both expire.
const REMOVALS_TIMEOUT: Duration = Duration::from_secs(35);
/// Shorter timeout that replaces [`DEPENDENTS_TIMEOUT`] while a listener is held back, because the
/// new listener may revoke access.
const LISTENER_TIMEOUT: Duration = Duration::from_secs(5);
/// Shorter timeout that replaces [`REMOVALS_TIMEOUT`] while the removal of an extension is held
/// back, because that removal revokes the access of its callers.
const EXTENSION_REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_ACK_TIMEOUT: Duration = Duration::from_secs(20);

/// The order in which types are offered. Extensions come first, because they carry denials.
const SEND_ORDER: [ResourceType; 6] = [
    ResourceType::Extension,
    ResourceType::Secret,
    ResourceType::Cluster,
    ResourceType::Endpoints,
    ResourceType::Listener,
    ResourceType::Route,
];

/// The protocol state of one stream.
#[derive(Debug)]
pub struct Session {
    ack_timeout: Duration,
    /// Indexed by type; `None` until Envoy has sent a request for it.
    subscriptions: [Option<Box<Subscription>>; ResourceType::ALL.len()],
    last_nonce: u64,
    /// `true` if Envoy has listeners from an earlier stream.
    has_earlier_listeners: bool,
    /// Deadline until which aggregate clusters are held back.
    aggregates_held_until: Option<Duration>,
    /// Deadline until which listeners and routes are held back.
    dependents_held_until: Option<Duration>,
    /// Deadline until which removals of clusters and extensions are held back.
    removals_held_until: Option<Duration>,
}

/// Envoy's ACK or NACK of an earlier response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Receipt {
    Accepted(ResourceType),
    Rejected(Rejection),
}

/// A response that Envoy did not apply, or applied only in part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub kind: ResourceType,
    /// Envoy's message, truncated.
    pub message: String,
}

/// A resource that was in a rejected response, and has not been accepted since.
#[derive(Clone, Copy, Debug)]
pub struct RejectedResource<'s> {
    pub name: &'s str,
    /// `true` if Envoy rejected a response that had only this resource. Otherwise the session is
    /// still resending smaller groups to find the invalid resource, or is sending its fallbacks.
    pub is_at_fault: bool,
    /// The replacement that Envoy has accepted. Without one, Envoy keeps the previous version.
    pub fallback: Option<Fallback>,
    /// Envoy's last rejection of a response with this type of resource.
    pub rejection: &'s Rejection,
}

/// The state of Envoy's configuration, as far as its requests reveal it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress<'s> {
    /// Envoy has accepted every resource that it subscribes to, including its listeners.
    Synced,
    Pending,
    /// A resource is still rejected. Listeners and extensions are reported before other types.
    Rejected(&'s Rejection),
    /// A response of this type has been unanswered for [`Session::ack_timeout`].
    Unresponsive(ResourceType),
}

/// The error that ends a stream whose subscriptions exceed the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the names of the subscribed resources of one type exceed {} MiB; reduce the proxy's \
     upstreams or exported services",
    subscription::MAX_SUBSCRIBED_BYTES >> 20
)]
pub struct TooManySubscriptions;

impl Default for Session {
    fn default() -> Self {
        Self::new(DEFAULT_ACK_TIMEOUT)
    }
}

impl Session {
    /// Maximum time for which a listener waits for unacknowledged clusters.
    pub const MAX_LISTENER_DELAY: Duration = LISTENER_TIMEOUT;

    pub fn new(ack_timeout: Duration) -> Self {
        Self {
            ack_timeout,
            subscriptions: Default::default(),
            last_nonce: 0,
            has_earlier_listeners: false,
            aggregates_held_until: None,
            dependents_held_until: None,
            removals_held_until: None,
        }
    }

    /// Returns the time after which an unanswered response makes the session
    /// [unresponsive](Progress).
    pub const fn ack_timeout(&self) -> Duration {
        self.ack_timeout
    }

    /// Processes a request. One for an unknown type is ignored, as the protocol requires.
    ///
    /// # Errors
    /// Fails if the subscriptions exceed their limit. The stream must then end.
    pub fn receive(
        &mut self,
        request: &DeltaDiscoveryRequest,
        resources: &Resources,
        now: Duration,
    ) -> Result<Option<Receipt>, TooManySubscriptions> {
        let Some(kind) = ResourceType::from_type_url(&request.type_url) else { return Ok(None) };
        let Some(subscription) = self.get_mut(kind) else {
            self.has_earlier_listeners |=
                kind == ResourceType::Listener && !request.initial_resource_versions.is_empty();
            let opened = Subscription::open(kind, request, resources)?;
            self.subscriptions[kind as usize] = Some(Box::new(opened));
            return Ok(None);
        };

        // One request can both acknowledge a response and change the subscribed names.
        let nonce = u64::from_str_radix(&request.response_nonce, 16).ok();
        let receipt = nonce.and_then(|nonce| match &request.error_detail {
            None => subscription.accept(nonce).then_some(Receipt::Accepted(kind)),
            Some(status) => subscription.reject(nonce, &status.message, now).map(Receipt::Rejected),
        });
        subscription.update(request, resources)?;
        Ok(receipt)
    }

    /// Records that resources have been added, changed or removed.
    pub fn invalidate(&mut self, changes: &Changes, resources: &Resources) {
        for (kind, name) in changes {
            if let Some(subscription) = self.get_mut(*kind) {
                subscription.invalidate(name, resources);
            }
        }
    }

    /// Returns the next response that is due. The caller must send it.
    pub fn poll(&mut self, resources: &Resources, now: Duration) -> Option<DeltaDiscoveryResponse> {
        let (may_send_dependents, may_remove) = self.update_holds(resources, now);
        let is_held =
            self.get(ResourceType::Cluster).is_some_and(|it| it.awaits_members(resources));
        let with_aggregates =
            update_hold(&mut self.aggregates_held_until, is_held, DEPENDENTS_TIMEOUT, now);
        let awaits_extension =
            self.get(ResourceType::Extension).is_some_and(Subscription::has_upserts);

        // Respond for the first type that has changes and is not held back.
        let nonce = self.last_nonce + 1;
        let (kind, batch) = SEND_ORDER.into_iter().find_map(|kind| {
            let may_send = match kind {
                ResourceType::Listener => may_send_dependents && !awaits_extension,
                ResourceType::Route => may_send_dependents,
                _ => true,
            };
            let subscription = self.get_mut(kind).filter(|_| may_send)?;
            let with_removals = may_remove || !defers_removals(kind);
            Some((
                kind,
                subscription.next_batch(resources, with_aggregates, with_removals, nonce, now)?,
            ))
        })?;
        self.last_nonce = nonce;
        let Batch { upserts, removals } = batch;

        // Envoy activates a changed cluster or listener only after it has received the endpoints or
        // routes again, and it does not request them.
        if let Some(children) = kind.child().and_then(|child| self.get_mut(child)) {
            for name in upserts.iter().flat_map(|parent| &parent.children) {
                children.resend(name, resources);
            }
        }
        let mut offered: Vec<_> =
            upserts.iter().map(|it| certificate::to_unique_proto(it, kind, nonce, now)).collect();
        if kind == ResourceType::Extension {
            for resource in &mut offered {
                extension::make_unique(resource, nonce, now);
            }
        }
        Some(DeltaDiscoveryResponse {
            system_version_info: String::new(),
            resources: offered,
            type_url: kind.type_url().to_owned(),
            nonce: format!("{nonce:08x}"),
            removed_resources: removals.iter().map(ToString::to_string).collect(),
        })
    }

    /// Returns the next time after `now` at which [`Self::poll`] or [`Self::progress`] can return
    /// something new without another event.
    pub fn deadline(&self, now: Duration) -> Option<Duration> {
        let holds =
            [self.aggregates_held_until, self.dependents_held_until, self.removals_held_until]
                .into_iter()
                .flatten();
        let timers = self.subscribed().flat_map(|(_, subscription)| {
            let unresponsive_at =
                subscription.unanswered_since().map(|since| since + self.ack_timeout);
            subscription.timers().chain(unresponsive_at)
        });
        holds.chain(timers).filter(|at| *at > now).min()
    }

    pub fn progress(&self, now: Duration) -> Progress<'_> {
        let is_overdue = |subscription: &Subscription| {
            subscription.unanswered_since().is_some_and(|since| now >= since + self.ack_timeout)
        };
        if let Some((kind, _)) = self.subscribed().find(|(_, one)| is_overdue(one)) {
            return Progress::Unresponsive(kind);
        }
        let mut kinds = [ResourceType::Listener].into_iter().chain(SEND_ORDER);
        if let Some(rejection) = kinds.find_map(|kind| self.get(kind)?.rejection()) {
            return Progress::Rejected(rejection);
        }
        let is_synced = self.get(ResourceType::Listener).is_some()
            && self.subscribed().all(|(_, one)| one.is_settled() && !one.has_removals());
        if is_synced { Progress::Synced } else { Progress::Pending }
    }

    pub fn rejected_resources(&self) -> impl Iterator<Item = RejectedResource<'_>> {
        self.subscribed().flat_map(|(_, subscription)| subscription.rejected_resources())
    }

    /// Returns `true` once Envoy has sent a request for this type.
    pub fn is_subscribed(&self, kind: ResourceType) -> bool {
        self.get(kind).is_some()
    }

    /// Returns `true` if Envoy has answered every addition and change of this type.
    pub fn is_settled(&self, kind: ResourceType) -> bool {
        self.get(kind).is_none_or(Subscription::is_settled)
    }

    /// Returns `true` if Envoy has accepted every addition and change of this type.
    pub fn is_accepted(&self, kind: ResourceType) -> bool {
        self.get(kind).is_none_or(|it| it.is_settled() && it.rejection().is_none())
    }

    /// Returns whether listeners and routes may be sent, and whether deferred removals may.
    fn update_holds(&mut self, resources: &Resources, now: Duration) -> (bool, bool) {
        let has_unsent = |kind| self.get(kind).is_some_and(Subscription::has_unsent);
        let has_unsent_listener = has_unsent(ResourceType::Listener);
        let has_unsent_dependents = has_unsent_listener || has_unsent(ResourceType::Route);
        let awaits_extensions = self.has_earlier_listeners
            && !self.is_subscribed(ResourceType::Extension)
            && !resources.of(ResourceType::Extension).is_empty();
        let is_held =
            has_unsent_dependents && (awaits_extensions || !self.is_settled(ResourceType::Cluster));
        let timeout = if has_unsent_listener { LISTENER_TIMEOUT } else { DEPENDENTS_TIMEOUT };
        let may_send_dependents =
            update_hold(&mut self.dependents_held_until, is_held, timeout, now);

        let has_removals =
            self.subscribed().any(|(kind, one)| defers_removals(kind) && one.has_removals());
        // After a reconnection, the request for listeners follows the one for clusters.
        let are_dependents_current = self.get(ResourceType::Listener).is_some_and(|listeners| {
            let others = [
                ResourceType::Cluster,
                ResourceType::Route,
                ResourceType::Extension,
                ResourceType::Secret,
            ];
            listeners.is_settled()
                && !listeners.has_removals()
                && others.into_iter().all(|kind| self.is_settled(kind))
        });
        let is_held = has_removals && !are_dependents_current;
        let removes_extension =
            self.get(ResourceType::Extension).is_some_and(Subscription::has_removals);
        let timeout = if removes_extension { EXTENSION_REMOVAL_TIMEOUT } else { REMOVALS_TIMEOUT };
        (may_send_dependents, update_hold(&mut self.removals_held_until, is_held, timeout, now))
    }

    fn get(&self, kind: ResourceType) -> Option<&Subscription> {
        self.subscriptions[kind as usize].as_deref()
    }

    fn get_mut(&mut self, kind: ResourceType) -> Option<&mut Subscription> {
        self.subscriptions[kind as usize].as_deref_mut()
    }

    fn subscribed(&self) -> impl Iterator<Item = (ResourceType, &Subscription)> {
        SEND_ORDER.into_iter().filter_map(|kind| Some((kind, self.get(kind)?)))
    }
}

/// Returns `true` if a listener that Envoy still runs may need a removed resource of this type.
const fn defers_removals(kind: ResourceType) -> bool {
    matches!(kind, ResourceType::Cluster | ResourceType::Extension)
}

/// Starts, shortens or clears the deadline `until`. Returns `true` if the response may be sent,
/// because it is not held back or the deadline has passed.
fn update_hold(
    until: &mut Option<Duration>,
    is_held: bool,
    timeout: Duration,
    now: Duration,
) -> bool {
    *until = is_held.then(|| until.unwrap_or(Duration::MAX).min(now + timeout));
    until.is_none_or(|until| now >= until)
}

#[cfg(test)]
mod tests;
