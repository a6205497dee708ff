//! The configuration that one stream has sent, and the part of it that its proxy has applied.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mesh::plan::{
    Acknowledgement, Discovery, EndpointsQuery, Identity, Plan, Update, UpstreamError,
};
use model::mesh::proxy_status::{ConfigState, LeafValidity, ProxyStatus};
use tokio::time::Instant;
use troubleshoot::proxies::upstreams::{self, Upstream};

/// Time for which a change may be under way before the proxy is no longer current.
const PENDING_GRACE: Duration = Duration::from_secs(3);
/// Time after which a built-in proxy that has not acknowledged an update is unresponsive.
const ACK_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Progress {
    software: String,
    /// The proxy's latest response.
    state: ConfigState,
    /// Time since which the proxy has been behind without making progress.
    pending_since: Option<Instant>,
    /// Set while a new plan has long been waiting for its endpoints or certificates.
    pub(super) is_stalled: bool,
    /// The number by which a built-in proxy names this stream in its acknowledgements.
    ack_key: Option<u64>,
    sent: u64,
    applied: u64,
    plan: Option<Arc<Plan>>,
    errors: BTreeMap<EndpointsQuery, UpstreamError>,
    leaves: BTreeMap<Identity, LeafValidity>,
}

impl Progress {
    pub(super) fn new(software: String, ack_key: Option<u64>) -> Self {
        let is_mute = ack_key.is_none() && software.starts_with(ProxyStatus::BUILT_IN);
        Self {
            software,
            state: if is_mute { ConfigState::Unconfirmed } else { ConfigState::Pending },
            pending_since: None,
            is_stalled: false,
            ack_key,
            sent: 0,
            applied: 0,
            plan: None,
            errors: BTreeMap::new(),
            leaves: BTreeMap::new(),
        }
    }

    pub(super) fn observe(&mut self, update: &Update, now: Instant) {
        self.sent += 1;
        if self.ack_key.is_some() {
            self.pending_since.get_or_insert(now);
        }
        if let Some(plan) = &update.plan {
            if !self.errors.is_empty() {
                let queries = plan.endpoints_queries();
                self.errors.retain(|query, _| queries.contains(query));
            }
            let identities = plan.identities();
            self.leaves.retain(|identity, _| identities.contains(identity));
            self.plan = Some(Arc::clone(plan));
        }
        for (query, endpoints) in &update.endpoints {
            match endpoints.error {
                Some(error) => self.errors.insert(query.clone(), error),
                None => self.errors.remove(query),
            };
        }
        for (identity, leaf) in &update.leaves {
            let info =
                leaf.as_ref().and_then(|leaf| pki::describe_certificate(&leaf.chain_pem).ok());
            let validity = info.map(|info| LeafValidity {
                valid_after: info.not_before,
                valid_before: info.not_after,
            });
            match validity {
                Some(validity) => self.leaves.insert(identity.clone(), validity),
                None => self.leaves.remove(identity),
            };
        }
    }

    /// Records the state of an xDS session. `Pending` leaves the previous response in place.
    pub(super) fn set_state(&mut self, state: ConfigState, now: Instant) {
        if state == ConfigState::Pending {
            self.pending_since.get_or_insert(now);
        } else {
            (self.state, self.pending_since) = (state, None);
        }
    }

    /// Restarts the grace period, so that a proxy that keeps up with constant changes is current.
    pub(super) fn note_activity(&mut self, now: Instant) {
        self.pending_since = self.pending_since.map(|_| now);
    }

    /// Records a built-in proxy's acknowledgement. Returns `false` if it is not for this stream.
    pub(super) fn acknowledge(&mut self, ack: &Acknowledgement, now: Instant) -> bool {
        if self.ack_key != Some(ack.stream) || !(self.applied..=self.sent).contains(&ack.updates) {
            return false;
        }
        self.applied = ack.updates;
        self.state = if ack.error.is_some() { ConfigState::Rejected } else { ConfigState::Current };
        self.pending_since = (self.applied < self.sent).then_some(now);
        true
    }

    /// Returns `true` if the state may change with time alone.
    pub(super) const fn is_pending(&self) -> bool {
        self.pending_since.is_some()
    }

    pub(super) fn describe(&self, status: &mut ProxyStatus, now: Instant) {
        let waited = self.pending_since.map_or(Duration::ZERO, |since| now - since);
        status.connected = true;
        status.software.clone_from(&self.software);
        status.state = match self.state {
            _ if self.ack_key.is_some() && waited > ACK_TIMEOUT => ConfigState::Unresponsive,
            ConfigState::Current if self.is_stalled || waited > PENDING_GRACE => {
                ConfigState::Pending
            }
            state => state,
        };
        status.leaf = self.leaves.values().min_by_key(|leaf| leaf.valid_before).copied();
        status.hidden_upstreams = self.hidden_upstreams();
    }

    pub(super) fn upstreams(&self) -> Option<Vec<Upstream>> {
        let is_built_in = self.software.starts_with(ProxyStatus::BUILT_IN);
        self.plan.as_ref().map(|plan| upstreams::from_plan(is_built_in, plan, &self.errors))
    }

    fn hidden_upstreams(&self) -> Vec<String> {
        let clusters = self.plan.iter().flat_map(|plan| plan.clusters.values());
        let hidden = clusters.filter(|cluster| {
            let error = match &cluster.discovery {
                Discovery::Query(query) => self.errors.get(query).copied(),
                Discovery::Static(endpoints) => endpoints.error,
                _ => None,
            };
            error == Some(UpstreamError::FilteredByAcls)
        });
        hidden.map(|cluster| cluster.description.to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn state(progress: &Progress, now: Instant) -> ConfigState {
        let mut status = ProxyStatus::default();
        progress.describe(&mut status, now);
        status.state
    }

    fn ack(stream: u64, updates: u64, error: Option<&str>) -> Acknowledgement {
        Acknowledgement { stream, updates, error: error.map(Into::into) }
    }

    #[test]
    fn built_in_proxy_is_current_only_while_it_acknowledges() {
        let (mut progress, start) = (Progress::new("built-in 1".into(), Some(7)), Instant::now());
        progress.observe(&Update::default(), start);
        assert_eq!(state(&progress, start), ConfigState::Pending);
        assert!(!progress.acknowledge(&ack(8, 1, None), start), "another stream");
        assert!(!progress.acknowledge(&ack(7, 2, None), start), "an update that was not sent");
        assert!(progress.acknowledge(&ack(7, 1, None), start));
        assert_eq!(state(&progress, start + 99 * SECOND), ConfigState::Current);

        progress.observe(&Update::default(), start);
        let states = [1, 4, 21].map(|seconds| state(&progress, start + SECOND * seconds));
        assert_eq!(states, [ConfigState::Current, ConfigState::Pending, ConfigState::Unresponsive]);
        assert!(progress.acknowledge(&ack(7, 2, Some("port in use")), start));
        assert_eq!(state(&progress, start), ConfigState::Rejected);
    }

    #[test]
    fn built_in_proxy_without_acknowledgements_is_never_current() {
        let (mut progress, start) = (Progress::new("built-in".into(), None), Instant::now());
        progress.observe(&Update::default(), start);
        assert_eq!(state(&progress, start + 99 * SECOND), ConfigState::Unconfirmed);
    }

    #[test]
    fn envoy_is_pending_if_it_lags_or_its_plan_is_stalled() {
        let (mut progress, start) = (Progress::new("envoy 1".into(), None), Instant::now());
        progress.set_state(ConfigState::Current, start);
        progress.set_state(ConfigState::Pending, start);
        assert_eq!(state(&progress, start + 4 * SECOND), ConfigState::Pending);
        progress.note_activity(start + 3 * SECOND);
        assert_eq!(state(&progress, start + 4 * SECOND), ConfigState::Current);
        progress.is_stalled = true;
        assert_eq!(state(&progress, start + 4 * SECOND), ConfigState::Pending);
    }
}
