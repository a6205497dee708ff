//! The health of a cluster's endpoints, and the rules that compare them with each other.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use model::mesh::traffic::{FailedDial, Reason, WINDOW};

use super::{
    endpoint::{DialEvent, EndpointHealth},
    outcome::RequestOutcome,
    policy::Policy,
    round_trip::RoundTrip,
};
use crate::{
    plan::{EndpointList, Health},
    sidecar::HostPort,
};

/// Pause after a failed probe.
pub const PROBE_INTERVAL: Duration = Duration::from_secs(2);

/// Work for the caller, from [`ClusterHealth::take_effects`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Probe the endpoint for as long as [`ClusterHealth::next_probe`] returns a timeout.
    StartProbes,
    Ejected(Reason),
    Restored,
}

#[derive(Debug)]
pub struct ClusterHealth {
    pub(super) policy: Policy,
    /// The endpoints that have had a call.
    pub(super) endpoints: BTreeMap<HostPort, Box<EndpointHealth>>,
    /// The suspect and the ejected ones among them.
    pub(super) avoided: BTreeSet<HostPort>,
    effects: Vec<(HostPort, Effect)>,
    /// The digest of the last list of endpoints, and the number of its healthy ones.
    list_digest: u64,
    healthy_count: usize,
    used_at: Duration,
    succeeded_at: Option<Duration>,
    /// `true` if probes have stopped because the cluster has no calls.
    has_paused_probes: bool,
}

impl ClusterHealth {
    pub const fn new(policy: Policy) -> Self {
        Self {
            policy,
            endpoints: BTreeMap::new(),
            avoided: BTreeSet::new(),
            effects: Vec::new(),
            list_digest: 0,
            healthy_count: 0,
            used_at: Duration::ZERO,
            succeeded_at: None,
            has_paused_probes: false,
        }
    }

    #[inline]
    pub fn take_effects(&mut self) -> Option<Vec<(HostPort, Effect)>> {
        (!self.effects.is_empty()).then(|| std::mem::take(&mut self.effects))
    }

    /// Applies a change to one endpoint, and derives its effects.
    fn update(&mut self, address: &HostPort, change: impl FnOnce(&mut EndpointHealth)) {
        let endpoint = self.endpoints.entry(address.clone()).or_default();
        let was_ejected = endpoint.ejection().is_some();
        change(endpoint);
        let mut emit = |effect| self.effects.push((address.clone(), effect));
        match (was_ejected, endpoint.ejection()) {
            (false, Some(reason)) => emit(Effect::Ejected(reason)),
            (true, None) => emit(Effect::Restored),
            _ => {}
        }
        if endpoint.needs_probe() && !std::mem::replace(&mut endpoint.is_probed, true) {
            emit(Effect::StartProbes);
        }
        if !endpoint.is_avoided() {
            self.avoided.remove(address);
        } else if self.avoided.insert(address.clone()) {
            // The endpoint may have left the list during its call.
            self.list_digest = 0;
        }
    }

    /// Forgets the endpoints that are not healthy in `list`, so that they return without a fault.
    fn follow(&mut self, list: &EndpointList) {
        self.healthy_count = list.healthy_count();
        let digest = list.digest() | 1;
        if std::mem::replace(&mut self.list_digest, digest) == digest {
            return;
        }
        for address in self.avoided.extract_if(.., |it| !is_listed(list, it)) {
            if let Some(endpoint) = self.endpoints.get_mut(&address) {
                endpoint.reset();
            }
        }
        // The others are dropped in batches, so that a change to a long list costs no full pass.
        if self.endpoints.len() > 2 * self.healthy_count {
            self.endpoints.retain(|address, it| it.is_probed || is_listed(list, address));
        }
    }

    /// Notes a call, which keeps the probes running.
    pub(super) fn record_use(&mut self, list: &EndpointList, now: Duration) {
        self.follow(list);
        self.used_at = now;
        if std::mem::take(&mut self.has_paused_probes) {
            self.avoided.clone().iter().for_each(|address| self.update(address, |_| {}));
        }
    }

    pub(super) fn dials(&self, address: &HostPort) -> RoundTrip {
        self.endpoints.get(address).map(|it| it.dials).unwrap_or_default()
    }

    /// Returns the time after which a dial or a probe is [`DialEvent::Late`].
    pub fn dial_delay(&self, address: &HostPort) -> Duration {
        self.dials(address).bound
    }

    pub fn record_dial(
        &mut self,
        address: &HostPort,
        event: DialEvent,
        started_at: Duration,
        now: Duration,
    ) {
        self.update(address, |it| it.record_dial(event, started_at, now));
    }

    pub fn record_probe(
        &mut self,
        address: &HostPort,
        event: DialEvent,
        started_at: Duration,
        now: Duration,
    ) {
        self.update(address, |it| it.record_probe(event, started_at, now));
    }

    /// Returns the timeout of the next probe, or `None` if the caller must stop probing.
    pub fn next_probe(
        &mut self,
        address: &HostPort,
        list: &EndpointList,
        now: Duration,
    ) -> Option<Duration> {
        self.follow(list);
        let endpoint = self.endpoints.get_mut(address)?;
        // The first call after a pause must not fail over because of an outdated ejection.
        let is_idle = !self.policy.is_failover_member && now >= self.used_at + WINDOW;
        self.has_paused_probes |= is_idle;
        endpoint.is_probed = endpoint.needs_probe() && !is_idle && is_listed(list, address);
        endpoint.is_probed.then(|| self.policy.probe_timeout(&endpoint.dials))
    }

    /// Returns `true` if a gateway should tell another proxy's probe that it forwards this cluster.
    pub fn accepts_probe(&mut self, list: &EndpointList, now: Duration) -> bool {
        self.record_use(list, now);
        self.ejected_count(now) < list.healthy_count()
    }

    /// Counts a request until [`Self::end_request`]. Returns the time after which it is late.
    pub fn begin_request(&mut self, address: &HostPort) -> Duration {
        let endpoint = match self.endpoints.get_mut(address) {
            Some(endpoint) => endpoint,
            None => self.endpoints.entry(address.clone()).or_default(),
        };
        endpoint.requests += 1;
        endpoint.response_delay()
    }

    pub fn end_request(&mut self, address: &HostPort) {
        if let Some(endpoint) = self.endpoints.get_mut(address) {
            endpoint.requests = endpoint.requests.saturating_sub(1);
        }
    }

    /// Handles an HTTP/1 request that is late or cancelled. It may be a long poll, so it only
    /// starts a probe.
    pub fn record_missing_response(
        &mut self,
        address: &HostPort,
        sent_at: Duration,
        now: Duration,
    ) {
        self.update(address, |it| it.record_missing_response(sent_at, now));
    }

    /// Records an error that follows the head of a response.
    pub fn record_late_error(&mut self, address: &HostPort, now: Duration) {
        self.update(address, |it| it.record_error(now));
    }

    /// Records the head of a response, or a reset in its place.
    pub fn record_outcome(
        &mut self,
        address: &HostPort,
        outcome: RequestOutcome,
        sent_at: Duration,
        now: Duration,
        random: fn() -> u64,
    ) {
        if outcome == RequestOutcome::Success {
            self.succeeded_at = Some(now);
        }
        let rule = self.policy.errors.as_ref().filter(|rule| rule.counts(outcome));
        let is_failure = rule.is_some();
        let Some(endpoint) = self.endpoints.get_mut(address) else { return };
        if endpoint.ejection().is_some() {
            return self.update(address, |it| it.record_outcome(outcome, is_failure, sent_at, now));
        }
        endpoint.record_outcome(outcome, is_failure, sent_at, now);

        // A success since the first of the failures must have been another endpoint's.
        let Some(rule) = rule.filter(|rule| {
            endpoint.consecutive_failures >= rule.max_failures
                && (rule.is_configured || self.succeeded_at > Some(endpoint.first_failure_at))
        }) else {
            return;
        };
        endpoint.consecutive_failures = 0;
        let is_within_limit = (self.ejected_count(now) as u64 + 1) * 100
            <= u64::from(rule.max_percent) * self.healthy_count as u64;
        if is_within_limit && random() % 100 < rule.enforcing_percent.into() {
            let delay = rule.ejection_time(0);
            self.update(address, |it| it.eject_until_trial(Reason::ErrorResponse, delay, now));
        }
    }

    #[inline]
    pub fn avoids_any(&self) -> bool {
        !self.avoided.is_empty()
    }

    /// Returns `false` if the last dial or probe was late or has failed.
    pub fn is_reachable(&self, address: &HostPort) -> bool {
        self.endpoints.get(address).is_none_or(|it| it.is_reachable())
    }

    /// Lists the endpoints of `list` that are ejected although their health checks pass.
    /// Each count is 1 plus the number of failed trial calls.
    pub fn ejected(&mut self, list: &EndpointList, now: Duration) -> Vec<FailedDial> {
        self.follow(list);
        let describe = |address: &HostPort| {
            let health = self.endpoints.get(address)?;
            let count = 1 + health.failed_trials();
            Some(FailedDial {
                reason: health.current_ejection(now)?,
                count,
                endpoint: address.to_string().into(),
            })
        };
        self.avoided.iter().filter_map(describe).collect()
    }

    fn ejected_count(&self, now: Duration) -> usize {
        self.avoided.iter().filter_map(|it| self.endpoints.get(it)?.current_ejection(now)).count()
    }
}

fn is_listed(list: &EndpointList, address: &HostPort) -> bool {
    list.get((&address.address, address.port)).is_some_and(|it| it.health == Health::Healthy)
}
