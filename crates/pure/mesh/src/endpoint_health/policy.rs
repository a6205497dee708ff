//! The settings of a cluster that govern balancing and ejection, with their defaults.

use std::time::Duration;

use model::{catalog::Locality, config_entry::PassiveHealthCheck};

use super::{outcome::RequestOutcome, round_trip::RoundTrip};
use crate::plan::{Cluster, Transport, UpstreamTls};

const MIN_FAILOVER_DELAY: Duration = Duration::from_secs(2);
const MIN_PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Time until the first trial call. Each failed trial adds as much, up to the maximum.
const EJECTION_TIME: Duration = Duration::from_secs(10);
const MAX_EJECTION_TIME: Duration = Duration::from_secs(25);
/// Envoy's maximum for the multiples of a `BaseEjectionTime`.
const MAX_CONFIGURED_EJECTION_TIME: Duration = Duration::from_secs(300);
/// Maximum `ChoiceCount`, which bounds the work for a request.
const MAX_CHOICES: u32 = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    pub(super) balancing: Balancing,
    pub(super) locality: Option<Locality>,
    pub(super) errors: Option<ErrorRule>,
    /// `true` if an endpoint may be a mesh gateway, whose connections can take different paths.
    pub is_imported: bool,
    /// `true` if calls leave for another cluster while all endpoints are ejected.
    pub is_failover_member: bool,
    configured_timeout: Option<Duration>,
    min_probe_timeout: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Balancing {
    Random,
    Hash,
    /// The default: the less busy of two endpoints of equal weight.
    LessBusy,
    LeastRequest {
        choices: u32,
    },
}

/// The rule that ejects an endpoint for HTTP errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ErrorRule {
    /// `true` for a `PassiveHealthCheck`, which counts any 5xx, even if all endpoints fail.
    pub(super) is_configured: bool,
    pub(super) max_failures: u32,
    pub(super) enforcing_percent: u32,
    pub(super) max_percent: u32,
    base_time: Option<Duration>,
    interval: Option<Duration>,
}

impl Policy {
    pub fn new(cluster: &Cluster, is_failover_member: bool) -> Self {
        let balancer = cluster.load_balancer.clone().unwrap_or_default();
        let balancing = match &*balancer.policy {
            "" => Balancing::LessBusy,
            "ring_hash" | "maglev" => Balancing::Hash,
            "least_request" => {
                let choices = balancer.least_request_config.unwrap_or_default().choice_count;
                Balancing::LeastRequest { choices: choices.clamp(2, MAX_CHOICES) }
            }
            _ => Balancing::Random,
        };
        let is_imported =
            matches!(&cluster.tls, Some(UpstreamTls::Mutual { peer, .. }) if !peer.is_local());
        let rule = ErrorRule::new(&cluster.passive_health_check.clone().unwrap_or_default());
        // All gateways lead to the same instances, and a hash's errors would follow it elsewhere.
        let is_spared =
            is_imported || cluster.has_terminating_gateway || balancing == Balancing::Hash;
        Self {
            balancing,
            locality: cluster.preferred_locality.clone(),
            errors: (rule.is_configured || !is_spared).then_some(rule),
            is_imported,
            is_failover_member,
            configured_timeout: cluster.is_timeout_configured.then_some(cluster.connect_timeout),
            // A forward proxy can take seconds for one `CONNECT` after many quick ones.
            min_probe_timeout: match cluster.transport {
                Transport::ForwardProxy => cluster.connect_timeout,
                _ => MIN_PROBE_TIMEOUT,
            },
        }
    }

    /// Returns `true` if a request counts as load until the end of its response. By default it
    /// counts until the head, so that an idle stream does not keep calls from its instance.
    pub const fn counts_streams(&self) -> bool {
        matches!(self.balancing, Balancing::LeastRequest { .. })
    }

    /// Returns the silence after which calls leave an endpoint's cluster, or hashes the endpoint.
    pub(super) fn failover_delay(&self, dials: &RoundTrip) -> Duration {
        let default = || MIN_FAILOVER_DELAY.max(dials.usual.unwrap_or_default() * 4);
        self.configured_timeout.unwrap_or_else(default)
    }

    pub(super) fn probe_timeout(&self, dials: &RoundTrip) -> Duration {
        self.configured_timeout.unwrap_or_else(|| self.min_probe_timeout.max(dials.bound * 8))
    }
}

impl ErrorRule {
    fn new(check: &PassiveHealthCheck) -> Self {
        let positive = |time: Option<Duration>| time.filter(|it| !it.is_zero());
        Self {
            is_configured: *check != PassiveHealthCheck::default(),
            max_failures: if check.max_failures == 0 { 5 } else { check.max_failures },
            enforcing_percent: check.enforcing_consecutive_5xx.unwrap_or(100),
            max_percent: check.max_ejection_percent.unwrap_or(50),
            base_time: positive(check.base_ejection_time.and_then(|it| it.to_std())),
            interval: positive(check.interval.to_std()),
        }
    }

    pub(super) fn counts(&self, outcome: RequestOutcome) -> bool {
        outcome == RequestOutcome::Unavailable
            || self.is_configured && outcome == RequestOutcome::ServerError
    }

    /// Returns the time until the next trial call, after `trials` earlier ones.
    pub(super) fn ejection_time(&self, trials: u32) -> Duration {
        let (base, max) = match self.base_time {
            Some(base) => (base, base.max(MAX_CONFIGURED_EJECTION_TIME)),
            None => (EJECTION_TIME, MAX_EJECTION_TIME),
        };
        let time = base.saturating_mul(trials.saturating_add(1)).min(max);
        time.max(self.interval.unwrap_or_default())
    }
}
