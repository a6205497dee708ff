//! The state of one resource type in a session: the names that Envoy wants, the versions that it
//! was sent, and the responses that it has yet to answer.
//!
//! A rejection does not say which resource was at fault, and Envoy may have applied the others or
//! not. Every resource of a rejected response is therefore sent again, in halves, until each is
//! accepted or has been rejected alone. One bad resource thus never blocks the others.
//!
//! A resource that is rejected alone is followed by its fallbacks, until Envoy accepts one. It
//! remains rejected, and so is offered again later.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    iter, mem,
    time::Duration,
};

use model::Str;

use super::{RejectedResource, Rejection, TooManySubscriptions};
use crate::{
    proto::DeltaDiscoveryRequest,
    resource::{Fallback, Resource, ResourceType, Resources, Version},
};

/// Maximum total size of the subscribed names of one type, in bytes.
pub(super) const MAX_SUBSCRIBED_BYTES: usize = 8 << 20;
/// Bytes that each name counts for in addition to its length.
const NAME_OVERHEAD: usize = 64;
/// Maximum time for which changes coalesce behind an unanswered response of the same type.
const COALESCE_TIMEOUT: Duration = Duration::from_secs(1);
/// Interval at which rejected resources are offered again. The cause may be outside the
/// configuration, such as a port that is in use.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of unanswered responses that are tracked separately.
pub(super) const MAX_IN_FLIGHT: usize = 8;
const MAX_MESSAGE_BYTES: usize = 1_024;
const WILDCARD: &str = "*";

#[derive(Debug)]
pub(super) struct Subscription {
    kind: ResourceType,
    is_wildcard: bool,
    names: BTreeSet<Str>,
    name_bytes: usize,
    /// The resources that Envoy has, or will have after the responses in flight. The version is
    /// `None` if it is not known.
    sent: BTreeMap<Str, Option<Version>>,
    /// Existing resources that must be sent.
    upserts: BTreeSet<Str>,
    /// Absent resources whose removal must be sent.
    removals: BTreeSet<Str>,
    /// Envoy does not finish starting without a first response to a wildcard, even an empty one.
    needs_first_response: bool,
    in_flight: VecDeque<InFlight>,
    answered_nonce: u64,
    /// Names whose last answered response was rejected.
    rejected: BTreeSet<Str>,
    /// Names of the resources that Envoy rejected in a response with no other resource. An entry is
    /// outdated unless its name is also in `rejected`.
    at_fault: BTreeSet<Str>,
    rejection: Option<Rejection>,
    /// Groups of rejected names, each to be sent as one response.
    retries: VecDeque<Vec<Str>>,
    retry_at: Option<Duration>,
    /// Rejected names for which a fallback must be sent, with its index.
    due_fallbacks: BTreeMap<Str, usize>,
    /// The fallback that Envoy has accepted for each resource. An entry is outdated unless its name
    /// is also in `rejected`.
    accepted_fallbacks: BTreeMap<Str, Fallback>,
}

/// One unanswered response, or several consecutive ones that were merged.
#[derive(Debug)]
struct InFlight {
    last_nonce: u64,
    sent_at: Duration,
    names: Vec<Str>,
    /// The kind of fallback, if the response carries a fallback instead of the resource itself.
    fallback: Option<Fallback>,
    /// Index of the fallback to send if the response has one resource and is rejected.
    next_fallback: Option<usize>,
}

/// The content of one response.
pub(super) struct Batch<'r> {
    pub(super) upserts: Vec<&'r Resource>,
    pub(super) removals: Vec<Str>,
}

impl Subscription {
    /// Creates the state from the first request of a type.
    pub(super) fn open(
        kind: ResourceType,
        request: &DeltaDiscoveryRequest,
        resources: &Resources,
    ) -> Result<Self, TooManySubscriptions> {
        let mut this = Self {
            kind,
            is_wildcard: false,
            names: BTreeSet::new(),
            name_bytes: 0,
            sent: BTreeMap::new(),
            upserts: BTreeSet::new(),
            removals: BTreeSet::new(),
            needs_first_response: false,
            in_flight: VecDeque::new(),
            answered_nonce: 0,
            rejected: BTreeSet::new(),
            at_fault: BTreeSet::new(),
            rejection: None,
            retries: VecDeque::new(),
            retry_at: None,
            due_fallbacks: BTreeMap::new(),
            accepted_fallbacks: BTreeMap::new(),
        };
        if request.resource_names_subscribe.is_empty() {
            this.subscribe_to_all(resources);
        }
        this.update(request, resources)?;
        // Ignore the reported versions of endpoints and routes, so that they are sent again. Their
        // cluster or listener may have been waiting for them when the last stream broke, or be
        // about to change.
        let is_child = matches!(kind, ResourceType::Endpoints | ResourceType::Route);
        for (name, version) in &request.initial_resource_versions {
            let name = this.intern(name, resources);
            if this.wants(&name) {
                this.sent.insert(name.clone(), Version::parse(version).filter(|_| !is_child));
                this.classify(&name, resources);
            }
        }
        Ok(this)
    }

    /// Applies a request's changes to the subscribed names.
    pub(super) fn update(
        &mut self,
        request: &DeltaDiscoveryRequest,
        resources: &Resources,
    ) -> Result<(), TooManySubscriptions> {
        for name in &request.resource_names_unsubscribe {
            if name == WILDCARD {
                self.is_wildcard = false;
                let known = self.sent.keys().chain(&self.upserts).chain(&self.rejected);
                let unwanted: Vec<Str> = known.filter(|name| !self.wants(name)).cloned().collect();
                unwanted.iter().for_each(|name| self.forget(name));
            } else if self.names.remove(name.as_str()) {
                self.name_bytes -= name.len() + NAME_OVERHEAD;
                if !self.is_wildcard {
                    self.forget(name);
                }
            }
        }
        for name in &request.resource_names_subscribe {
            if name == WILDCARD {
                self.subscribe_to_all(resources);
                continue;
            }
            let name = self.intern(name, resources);
            if self.names.insert(name.clone()) {
                self.name_bytes += name.len() + NAME_OVERHEAD;
            }
            if self.name_bytes > MAX_SUBSCRIBED_BYTES {
                return Err(TooManySubscriptions);
            }
            // The protocol requires an answer even if Envoy was sent the resource before.
            self.resend(&name, resources);
        }
        Ok(())
    }

    /// Starts a wildcard subscription. Other types have none, so that a client cannot list secrets.
    fn subscribe_to_all(&mut self, resources: &Resources) {
        if matches!(self.kind, ResourceType::Cluster | ResourceType::Listener) {
            self.is_wildcard = true;
            self.needs_first_response = true;
            resources.of(self.kind).keys().for_each(|name| self.classify(name, resources));
        }
    }

    /// Shares the name's allocation with the resource, if there is one.
    fn intern(&self, name: &str, resources: &Resources) -> Str {
        resources.get(self.kind, name).map_or_else(|| name.into(), |found| found.name.clone())
    }

    fn wants(&self, name: &str) -> bool {
        self.is_wildcard || self.names.contains(name)
    }

    fn forget(&mut self, name: &str) {
        self.sent.remove(name);
        self.upserts.remove(name);
        self.removals.remove(name);
        self.rejected.remove(name);
    }

    pub(super) fn invalidate(&mut self, name: &Str, resources: &Resources) {
        if self.wants(name) {
            self.classify(name, resources);
        }
    }

    /// Sends a resource, or its absence, regardless of what Envoy was sent before.
    pub(super) fn resend(&mut self, name: &Str, resources: &Resources) {
        if self.wants(name) {
            self.sent.insert(name.clone(), None);
            self.classify(name, resources);
        }
    }

    /// Compares a wanted resource with what Envoy was sent, and records the difference.
    fn classify(&mut self, name: &Str, resources: &Resources) {
        self.upserts.remove(name);
        self.removals.remove(name);
        match (resources.get(self.kind, name), self.sent.get(name)) {
            (Some(current), Some(Some(sent))) if current.version == *sent => {}
            (Some(_), _) => _ = self.upserts.insert(name.clone()),
            (None, None) => {}
            (None, Some(_)) if self.is_removable() => _ = self.removals.insert(name.clone()),
            (None, Some(_)) => self.forget(name),
        }
    }

    /// Envoy cannot remove secrets and routes, and older versions reject the attempt. It
    /// unsubscribes from them when their last user is gone.
    const fn is_removable(&self) -> bool {
        !matches!(self.kind, ResourceType::Secret | ResourceType::Route)
    }

    /// Returns the next response that is due, and records it as sent with `nonce`.
    pub(super) fn next_batch<'r>(
        &mut self,
        resources: &'r Resources,
        with_aggregates: bool,
        with_removals: bool,
        nonce: u64,
        now: Duration,
    ) -> Option<Batch<'r>> {
        // Let changes accumulate while Envoy is processing the previous response.
        if self.in_flight.back().is_some_and(|last| now < last.sent_at + COALESCE_TIMEOUT) {
            return None;
        }
        let (held, mut names): (Vec<Str>, Vec<Str>) = mem::take(&mut self.upserts)
            .into_iter()
            .partition(|name| !with_aggregates && self.is_replaced_by_aggregate(name, resources));
        self.upserts.extend(held);
        if with_removals {
            names.extend(mem::take(&mut self.removals));
        }

        // Rejected resources are retried only when there is nothing new to send.
        if !mem::take(&mut self.needs_first_response) && names.is_empty() {
            if let Some(fallback) = self.next_fallback(resources, nonce, now) {
                return Some(Batch { upserts: vec![fallback], removals: Vec::new() });
            }
            names = self.next_retry(now)?;
        }
        let mut batch = Batch { upserts: Vec::new(), removals: Vec::new() };
        for name in &names {
            if let Some(resource) = resources.get(self.kind, name) {
                self.sent.insert(name.clone(), Some(resource.version));
                batch.upserts.push(resource);
            } else {
                self.sent.remove(name);
                batch.removals.push(name.clone());
            }
        }
        let next_fallback = batch.upserts.iter().any(|it| it.fallback.is_some()).then_some(0);
        self.track(InFlight {
            last_nonce: nonce,
            sent_at: now,
            names,
            fallback: None,
            next_fallback,
        });
        Some(batch)
    }

    /// Returns a fallback that is due, and records it as sent with `nonce`.
    fn next_fallback<'r>(
        &mut self,
        resources: &'r Resources,
        nonce: u64,
        now: Duration,
    ) -> Option<&'r Resource> {
        // A response in flight may have a corrected version, which the fallback must not replace.
        while self.in_flight.is_empty() {
            let (name, index) = self.due_fallbacks.pop_first()?;
            let rejected =
                resources.get(self.kind, &name).filter(|_| self.rejected.contains(&name));
            let first = rejected.and_then(|resource| resource.fallback.as_deref());
            let mut fallbacks = iter::successors(first, |it| it.1.fallback.as_deref());
            if let Some((kind, resource)) = fallbacks.nth(index) {
                self.track(InFlight {
                    last_nonce: nonce,
                    sent_at: now,
                    names: vec![name],
                    fallback: Some(*kind),
                    next_fallback: resource.fallback.is_some().then_some(index + 1),
                });
                return Some(resource);
            }
        }
        None
    }

    fn is_replaced_by_aggregate(&self, name: &str, resources: &Resources) -> bool {
        self.sent.contains_key(name)
            && resources.get(self.kind, name).is_some_and(|resource| resource.is_aggregate)
    }

    /// Returns `true` if an unsent aggregate cluster would replace a cluster in use, while a new
    /// cluster is unsent or a response is unanswered.
    ///
    /// A changed member does not count, because its previous version serves until the new one is
    /// ready. Sent first, it would lose its ejections before the order of the members changes.
    pub(super) fn awaits_members(&self, resources: &Resources) -> bool {
        let is_new = |name: &Str| !self.sent.contains_key(name);
        self.upserts.iter().any(|name| self.is_replaced_by_aggregate(name, resources))
            && (self.upserts.iter().any(is_new) || !self.in_flight.is_empty())
    }

    fn next_retry(&mut self, now: Duration) -> Option<Vec<Str>> {
        if !self.in_flight.is_empty() {
            return None;
        }
        if self.retries.is_empty() && self.retry_at.take_if(|at| *at <= now).is_some() {
            self.retries = self.rejected.iter().map(|name| vec![name.clone()]).collect();
        }
        loop {
            let mut names = self.retries.pop_front()?;
            names.retain(|name| self.rejected.contains(name) && !self.removals.contains(name));
            if !names.is_empty() {
                return Some(names);
            }
        }
    }

    /// Records a response. Merges the oldest two if Envoy has stopped answering.
    fn track(&mut self, response: InFlight) {
        if self.in_flight.len() == MAX_IN_FLIGHT
            && let Some(oldest) = self.in_flight.pop_front()
            // Drop a fallback's response instead of merging it, because its resource stays rejected
            // whatever Envoy answers.
            && oldest.fallback.is_none()
            && let Some(next) = self.in_flight.front_mut()
        {
            let names = oldest.names.into_iter().chain(mem::take(&mut next.names));
            let (kept, removed): (BTreeSet<Str>, _) =
                names.partition(|name| self.sent.contains_key(name));
            self.rejected.retain(|name| !removed.contains(name));
            next.names = kept.into_iter().collect();
            next.sent_at = oldest.sent_at;
        }
        self.in_flight.push_back(response);
    }

    /// Returns `true` if `nonce` belongs to a response that has not been answered.
    fn awaits(&self, nonce: u64) -> bool {
        nonce > self.answered_nonce
            && self.in_flight.back().is_some_and(|last| nonce <= last.last_nonce)
    }

    /// Records an ACK. Envoy answers in order, so it also settles every earlier response. Returns
    /// `false` for an unknown nonce.
    pub(super) fn accept(&mut self, nonce: u64) -> bool {
        let is_awaited = self.awaits(nonce);
        if is_awaited {
            self.settle_up_to(nonce);
        }
        is_awaited
    }

    fn settle_up_to(&mut self, nonce: u64) {
        self.answered_nonce = nonce;
        while let Some(accepted) = self.in_flight.pop_front_if(|first| first.last_nonce <= nonce) {
            for name in accepted.names {
                match accepted.fallback {
                    Some(kind) => _ = self.accepted_fallbacks.insert(name, kind),
                    None => _ = self.rejected.remove(&name),
                }
            }
        }
    }

    /// Records a NACK. Returns `None` for an unknown nonce.
    pub(super) fn reject(&mut self, nonce: u64, message: &str, now: Duration) -> Option<Rejection> {
        if !self.awaits(nonce) {
            return None;
        }

        // Envoy responds in order, so the earlier responses count as accepted.
        self.settle_up_to(nonce - 1);
        let InFlight { last_nonce, mut names, next_fallback, .. } = self.in_flight.pop_front()?;
        self.answered_nonce = last_nonce;
        self.at_fault.retain(|name| self.rejected.contains(name));
        self.accepted_fallbacks.retain(|name, _| self.rejected.contains(name));
        // A removal that was rejected alone is given up, so that removed names cannot accumulate.
        let repeats_removals = names.len() > 1 && self.is_removable();
        names.retain(|name| {
            self.rejected.remove(name);
            self.sent.contains_key(name) || repeats_removals && self.wants(name)
        });

        // Take this response's names out of the queued retries, because they are regrouped below.
        for group in &mut self.retries {
            group.retain(|name| self.rejected.contains(name));
        }
        self.retries.retain(|group| !group.is_empty());

        // Envoy may have applied any part of the response, so its versions are now unknown.
        for name in &names {
            self.sent.insert(name.clone(), None);
            self.rejected.insert(name.clone());
            self.due_fallbacks.remove(name);
        }

        // Bisect the response until the invalid resource is rejected alone.
        if names.len() > 1 {
            self.retries.push_back(names.split_off(names.len() / 2));
            self.retries.push_back(names);
        } else if let Some(name) = names.pop() {
            match next_fallback {
                Some(index) => _ = self.due_fallbacks.insert(name.clone(), index),
                None => _ = self.accepted_fallbacks.remove(&name),
            }
            self.at_fault.insert(name);
        }
        self.retry_at.get_or_insert(now + RETRY_INTERVAL);
        // Envoy quotes a resource that fails validation, and a secret holds a private key.
        let message = message.split("-----BEGIN").next().unwrap_or_default();
        let message = message[..message.floor_char_boundary(MAX_MESSAGE_BYTES)].trim().to_owned();
        Some(self.rejection.insert(Rejection { kind: self.kind, message }).clone())
    }

    /// Returns the last rejection, unless every rejected resource has since been replaced.
    pub(super) fn rejection(&self) -> Option<&Rejection> {
        self.rejection.as_ref().filter(|_| !self.rejected.is_empty())
    }

    pub(super) fn rejected_resources(&self) -> impl Iterator<Item = RejectedResource<'_>> {
        self.rejected.iter().filter_map(|name| {
            let is_replacing = |it: &InFlight| it.fallback.is_some() && it.names.contains(name);
            let is_at_fault = self.at_fault.contains(name)
                && !self.due_fallbacks.contains_key(name)
                && !self.in_flight.iter().any(is_replacing);
            let fallback = self.accepted_fallbacks.get(name).copied();
            Some(RejectedResource {
                name,
                is_at_fault,
                fallback,
                rejection: self.rejection.as_ref()?,
            })
        })
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.needs_first_response || self.has_upserts() || self.has_removals()
    }

    pub(super) fn has_upserts(&self) -> bool {
        !self.upserts.is_empty()
    }

    pub(super) fn has_removals(&self) -> bool {
        !self.removals.is_empty()
    }

    /// Returns `true` if nothing but removals is unsent, and nothing is unanswered.
    pub(super) fn is_settled(&self) -> bool {
        !self.needs_first_response
            && self.upserts.is_empty()
            && self.in_flight.is_empty()
            && self.due_fallbacks.is_empty()
            && self.retries.iter().flatten().all(|name| !self.rejected.contains(name))
    }

    pub(super) fn unanswered_since(&self) -> Option<Duration> {
        self.in_flight.front().map(|first| first.sent_at)
    }

    /// Returns the times at which [`Self::next_batch`] may have a new response.
    pub(super) fn timers(&self) -> impl Iterator<Item = Duration> {
        let last = self.in_flight.back().filter(|_| self.has_unsent());
        last.map(|last| last.sent_at + COALESCE_TIMEOUT).into_iter().chain(self.retry_at)
    }

    /// Returns the number of names that are stored.
    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        let in_flight = self.in_flight.iter().map(|response| &response.names);
        let groups: usize = in_flight.chain(&self.retries).map(Vec::len).sum();
        let sets = [&self.names, &self.upserts, &self.removals, &self.rejected];
        groups + self.sent.len() + sets.into_iter().map(BTreeSet::len).sum::<usize>()
    }
}
