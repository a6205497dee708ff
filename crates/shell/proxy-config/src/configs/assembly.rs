//! Turns the values of one proxy's feeds into complete updates.
//!
//! A new plan is held back until its endpoints, its leaf certificates and the removed hosts have a
//! value. Until then, the proxy keeps receiving the changes for its current plan.
//!
//! A proxy that reconnects already has certificates. It keeps them until the CA signs new ones, so
//! that an outage of the CA does not hold back its intentions.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use mesh::{
    plan::{Plan, StreamError, Update},
    planner::PlanQuery,
};
use model::acl::Authorizer;
use tokio::time::Instant;

use super::feed::{Feed, FeedId, Subscriber, Topic, Value};

/// Maximum time for which an additional leaf certificate delays a plan, which may hold a denial.
const LEAF_TIMEOUT: Duration = Duration::from_millis(500);
/// Time for which a mesh gateway keeps calling an export that has lost its last healthy instance.
/// Peers learn of the loss after the gateway, and their calls would fail until they fail over.
const OUTAGE_DELAY: Duration = Duration::from_secs(3);
/// Time for which a change of the removed hosts waits for the endpoints that the same removal has
/// deleted. Envoy's drain would otherwise miss the connections that it opens to them in between.
const REMOVAL_DELAY: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub(super) struct Assembly {
    subscriber: Subscriber,
    plan_feed: Option<FeedId>,
    /// The last plan that was delivered, and the feeds that it names.
    current: Option<(Arc<Plan>, BTreeSet<FeedId>)>,
    pending: Option<Pending>,
    /// The feeds whose change waits for [`OUTAGE_DELAY`] or [`REMOVAL_DELAY`], with its end.
    delayed: BTreeMap<FeedId, Instant>,
    /// `true` if the proxy runs the configuration of an earlier stream.
    pub(super) is_resumed: bool,
    /// `true` if the removed hosts are a part of each plan.
    pub(super) follows_removals: bool,
    /// The leaf certificates of the current plan that the proxy has only from an earlier stream.
    kept_leaves: BTreeSet<FeedId>,
}

#[derive(Debug)]
struct Pending {
    plan: Arc<Plan>,
    parts: BTreeSet<FeedId>,
    /// The parts that are new and have no value yet.
    missing: BTreeSet<FeedId>,
    /// Time at which the first of the plans that are held back arrived.
    since: Instant,
}

impl Assembly {
    pub(super) const fn new(subscriber: Subscriber) -> Self {
        Self {
            subscriber,
            plan_feed: None,
            current: None,
            pending: None,
            delayed: BTreeMap::new(),
            is_resumed: false,
            follows_removals: false,
            kept_leaves: BTreeSet::new(),
        }
    }

    pub(super) const fn subscriber(&self) -> &Subscriber {
        &self.subscriber
    }

    /// Follows `query` instead of the previous one.
    pub(super) fn set_query(&mut self, query: PlanQuery) {
        self.plan_feed = Some(self.subscriber.subscribe(Topic::Plan(Box::new(query))));
        self.release_unused();
    }

    /// Switches to the endpoint feeds that tokens with the permissions of `authorizer` share or,
    /// with `None`, to the token's own feeds. The proxy keeps its endpoints until a new feed has a
    /// value.
    pub(super) fn set_authorizer(&mut self, authorizer: Option<Arc<Authorizer>>) {
        for (old, new) in self.subscriber.set_authorizer(authorizer) {
            if let Some((_, parts)) = &mut self.current
                && parts.remove(&old)
            {
                parts.insert(new);
            }
            let is_missing = !self.is_current(new) && self.value(new).is_none();
            if let Some(pending) = &mut self.pending
                && pending.parts.remove(&old)
            {
                pending.parts.insert(new);
                pending.missing.remove(&old);
                pending.missing.extend(is_missing.then_some(new));
            }
        }
        self.release_unused();
    }

    /// Returns everything that has changed since the last update, if anything has.
    pub(super) fn collect(&mut self, now: Instant) -> Result<Option<Update>, StreamError> {
        let mut changed = self.subscriber.take_changed();
        self.delay_outages(&mut changed, now);
        if let Some(id) = self.plan_feed.filter(|id| changed.contains(id))
            && let Some(Value::Plan(result)) = self.value(id)
        {
            self.hold(result?, now);
        }
        let mut update = Update::default();
        if let Some(pending) = &mut self.pending {
            let has_value = |id: &&FeedId| {
                self.subscriber.feed(**id).is_some_and(|feed| feed.value().is_some())
            };
            for id in changed.iter().filter(has_value) {
                pending.missing.remove(id);
            }
        }
        if self.is_due(now)
            && let Some(Pending { plan, parts, missing, .. }) = self.pending.take()
        {
            if self.current.is_none() {
                self.kept_leaves = missing;
            }
            self.kept_leaves.retain(|id| parts.contains(id));
            changed.extend(parts.iter().filter(|id| !self.is_current(**id)));
            update.plan = Some(Arc::clone(&plan));
            self.current = Some((plan, parts));
            self.release_unused();
        }
        changed.retain(|id| self.is_current(*id));
        for id in changed {
            let Some(feed) = self.subscriber.feed(id) else { continue };
            match (feed.topic(), feed.value()) {
                (Topic::Endpoints(query), Some(Value::Endpoints(endpoints))) => {
                    update.endpoints.push((query.clone(), endpoints));
                }
                (Topic::Leaf(subject), Some(Value::Leaf(leaf))) => {
                    self.kept_leaves.remove(&id);
                    update.leaves.push((subject.clone(), leaf));
                }
                (_, Some(Value::RemovedHosts(hosts))) => update.removed_hosts = Some(hosts),
                (Topic::Leaf(subject), None) if !self.kept_leaves.contains(&id) => {
                    update.leaves.push((subject.clone(), None));
                }
                _ => {}
            }
        }
        Ok((update != Update::default()).then_some(update))
    }

    /// Returns the time at which [`Self::collect`] may deliver an update without a further change.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let pending = self.pending.as_ref().filter(|_| self.is_resumed || self.current.is_some());
        let plan = pending.map(|pending| pending.since + LEAF_TIMEOUT);
        self.delayed.values().copied().chain(plan).filter(|at| *at > now).min()
    }

    /// Takes the changes that must wait out of `changed`, and adds those whose wait has ended.
    fn delay_outages(&mut self, changed: &mut BTreeSet<FeedId>, now: Instant) {
        changed.retain(|id| {
            let delay = if self.is_removal(*id) {
                Some(REMOVAL_DELAY)
            } else {
                self.is_export_outage(*id).then_some(OUTAGE_DELAY)
            };
            match delay {
                Some(delay) => _ = self.delayed.entry(*id).or_insert(now + delay),
                None => _ = self.delayed.remove(id),
            }
            delay.is_none()
        });
        // The outage may be that of a removed host, which must get no further call.
        if self.delayed.iter().any(|(id, end)| *end <= now && self.is_removal(*id)) {
            changed.extend(std::mem::take(&mut self.delayed).into_keys());
        }
        changed.extend(self.delayed.extract_if(.., |_, end| *end <= now).map(|(id, _)| id));
    }

    fn is_removal(&self, id: FeedId) -> bool {
        let topic = self.subscriber.feed(id).map(Feed::topic);
        matches!(topic, Some(Topic::RemovedHosts(_))) && self.is_current(id)
    }

    fn is_export_outage(&self, id: FeedId) -> bool {
        let Some(((plan, parts), feed)) = self.current.as_ref().zip(self.subscriber.feed(id))
        else {
            return false;
        };
        match (feed.topic(), feed.value()) {
            (Topic::Endpoints(query), Some(Value::Endpoints(endpoints))) => {
                parts.contains(&id) && plan.is_export_outage(query, &endpoints)
            }
            _ => false,
        }
    }

    /// Returns `true` while the proxy waits for a plan or for one of its parts.
    pub(super) fn is_incomplete(&self) -> bool {
        self.pending.is_some()
            || !self.kept_leaves.is_empty()
            || !matches!(self.plan_feed.and_then(|id| self.value(id)), Some(Value::Plan(Ok(_))))
    }

    /// Returns `true` if a part of the delivered configuration may be outdated or missing.
    pub(super) fn is_stalled(&self) -> bool {
        !self.kept_leaves.is_empty() || self.subscriber.has_failing_feed()
    }

    /// Returns the error because of which the configuration lacks a leaf certificate.
    pub(super) fn leaf_error(&self) -> Option<String> {
        let missing = self.pending.iter().flat_map(|pending| &pending.missing);
        missing.chain(&self.kept_leaves).find_map(|id| self.subscriber.feed(*id)?.error())
    }

    /// Describes what an incomplete configuration waits for.
    pub(super) fn awaited(&self) -> String {
        let missing = self.pending.as_ref().and_then(|pending| pending.missing.first());
        let missing = missing.or_else(|| self.kept_leaves.first());
        match missing.and_then(|id| self.subscriber.feed(*id)).map(Feed::topic) {
            Some(Topic::Leaf(subject)) => format!("the certificate of {subject}"),
            Some(Topic::Endpoints(_)) => "the endpoints of a cluster".into(),
            Some(Topic::RemovedHosts(_)) => "the list of removed hosts".into(),
            _ => "its plan, which needs a server and a certificate authority".into(),
        }
    }

    /// Makes `plan` the next plan, and subscribes to its parts.
    fn hold(&mut self, plan: Arc<Plan>, now: Instant) {
        let since = self.pending.take().map_or(now, |earlier| earlier.since);
        if self.current.as_ref().is_none_or(|(current, _)| *current != plan) {
            let queries = plan.endpoints_queries().into_iter().cloned().map(Topic::Endpoints);
            let leaves = plan.identities().into_iter().cloned().map(Topic::Leaf);
            let partition = plan.tenancy.partition.clone();
            let removals = self.follows_removals.then_some(Topic::RemovedHosts(partition));
            let parts: BTreeSet<FeedId> = queries
                .chain(leaves)
                .chain(removals)
                .map(|topic| self.subscriber.subscribe(topic))
                .collect();
            let is_missing = |id: &FeedId| !self.is_current(*id) && self.value(*id).is_none();
            let missing = parts.iter().copied().filter(is_missing).collect();
            self.pending = Some(Pending { plan, parts, missing, since });
        }
        self.release_unused();
    }

    /// Returns `true` if the pending plan is complete, or has waited long enough for certificates
    /// that no running listener or cluster needs.
    fn is_due(&self, now: Instant) -> bool {
        let Some(pending) = &self.pending else { return false };
        let is_leaf = |id: &FeedId| {
            self.subscriber.feed(*id).is_some_and(|feed| matches!(feed.topic(), Topic::Leaf(_)))
        };
        let only_adds_leaves = |(_, parts): &(Arc<Plan>, BTreeSet<FeedId>)| {
            !parts.difference(&pending.parts).any(is_leaf)
        };
        pending.missing.is_empty()
            || now >= pending.since + LEAF_TIMEOUT
                && pending.missing.iter().all(is_leaf)
                && self.current.as_ref().map_or(self.is_resumed, only_adds_leaves)
    }

    fn is_current(&self, id: FeedId) -> bool {
        self.current.as_ref().is_some_and(|(_, parts)| parts.contains(&id))
    }

    fn value(&self, id: FeedId) -> Option<Value> {
        self.subscriber.feed(id)?.value()
    }

    fn release_unused(&mut self) {
        let Self { subscriber, plan_feed, current, pending, .. } = self;
        subscriber.retain(|id| {
            *plan_feed == Some(id)
                || current.as_ref().is_some_and(|(_, parts)| parts.contains(&id))
                || pending.as_ref().is_some_and(|pending| pending.parts.contains(&id))
        });
    }
}

#[cfg(test)]
pub(super) mod tests;
