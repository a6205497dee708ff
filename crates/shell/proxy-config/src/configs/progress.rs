//! The configuration that one stream has sent, and the part of it that its proxy has applied.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use checks::Outcome;
use mesh::plan::{
    Acknowledgement, Discovery, EndpointsQuery, Identity, Message, Plan, Update, UpstreamError,
};
use model::{
    Timestamp,
    mesh::proxy_status::{ConfigState, LeafValidity, ProxyStatus, ReportGap},
    tunnel::TunnelStatus,
};
use tokio::time::Instant;
use troubleshoot::proxies::upstreams::{self, Upstream};

/// Time for which a change may be under way before the proxy is no longer current.
const PENDING_GRACE: Duration = Duration::from_secs(3);
/// Time after which a built-in proxy that has not acknowledged an update is unresponsive.
const ACK_TIMEOUT: Duration = Duration::from_secs(20);
/// Time after which a built-in proxy that has not repeated its acknowledgement is unresponsive. It
/// repeats it after two heartbeat intervals.
const SILENCE_TIMEOUT: Duration = Message::HEARTBEAT_INTERVAL.saturating_mul(6);

#[derive(Debug)]
pub(super) struct Progress {
    software: String,
    /// The proxy's latest response.
    state: ConfigState,
    /// Time since which the proxy has been behind without making progress.
    pending_since: Option<Instant>,
    /// Time of a built-in proxy's last acknowledgement. The kernel keeps the stream of a frozen
    /// proxy open, so only this reveals one that gets no updates.
    acknowledged_at: Option<Instant>,
    /// Set while the agent has long been unable to read a part of the configuration.
    pub(super) is_stalled: bool,
    /// Set from the time at which a built-in proxy's silence fails its check until it acknowledges.
    pub(super) is_frozen: bool,
    /// The worst problem of the configuration that was sent.
    pub(super) reported_problem: Option<Outcome>,
    /// The number by which a built-in proxy names this stream in its acknowledgements.
    pub(super) ack_key: Option<u64>,
    /// Set once the proxy is known to be able to report its calls.
    pub(super) can_report: bool,
    pub(super) report_gap: Option<ReportGap>,
    /// End of the last drain after a denial, on both clocks.
    drain_end: Option<(Instant, Timestamp)>,
    /// See [`ProxyStatus::removals_index`].
    pub(super) removals_index: Option<u64>,
    /// See [`Acknowledgement::other_processes`].
    pub(super) other_processes: usize,
    /// A mesh gateway's last report of its tunnels, with the time at which it expires.
    pub(super) tunnels: Option<(Instant, Vec<TunnelStatus>)>,
    sent: u64,
    applied: u64,
    pub(super) plan: Option<Arc<Plan>>,
    errors: BTreeMap<EndpointsQuery, UpstreamError>,
    leaves: BTreeMap<Identity, LeafValidity>,
}

impl Progress {
    pub(super) fn new(software: String, ack_key: Option<u64>) -> Self {
        let is_built_in = software.starts_with(ProxyStatus::BUILT_IN);
        let is_mute = ack_key.is_none() && is_built_in;
        Self {
            software,
            state: if is_mute { ConfigState::Unconfirmed } else { ConfigState::Pending },
            pending_since: None,
            acknowledged_at: None,
            is_stalled: false,
            is_frozen: false,
            reported_problem: None,
            ack_key,
            can_report: false,
            report_gap: None,
            drain_end: None,
            // Every Envoy can enforce removals. A built-in proxy says so when it acknowledges.
            removals_index: (!is_built_in).then_some(0),
            other_processes: 0,
            tunnels: None,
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

    pub(super) fn is_reporting(&self) -> bool {
        self.can_report && self.plan.as_ref().is_some_and(|plan| plan.destinations.is_some())
    }

    pub(super) fn start_drain(&mut self, drain_time: Duration, now: Instant, wall: Timestamp) {
        let nanos = i64::try_from(drain_time.as_nanos()).unwrap_or(i64::MAX);
        self.drain_end = Some((now + drain_time, Timestamp(wall.0.saturating_add(nanos))));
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
        if std::mem::replace(&mut self.applied, ack.updates) < ack.updates {
            self.pending_since = (self.applied < self.sent).then_some(now);
        }
        self.state = if ack.error.is_some() { ConfigState::Rejected } else { ConfigState::Current };
        self.acknowledged_at = Some(now);
        self.is_frozen = false;
        self.removals_index = ack.removals_index;
        self.other_processes = ack.other_processes;
        true
    }

    /// Returns the next time at which the state may change without an event.
    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        let grace_ends_at = self.pending_since.map(|since| since + PENDING_GRACE);
        let times = [grace_ends_at, self.unresponsive_at(), self.drain_end.map(|(at, _)| at)];
        let tunnels_expire_at = self.tunnels.as_ref().map(|(at, _)| *at);
        times.into_iter().flatten().chain(tunnels_expire_at).filter(|at| *at > now).min()
    }

    /// Returns the time from which a built-in proxy counts as frozen. One that has never
    /// acknowledged may be unable to, and still work.
    pub(super) fn frozen_at(&self) -> Option<Instant> {
        self.acknowledged_at.and_then(|_| self.unresponsive_at())
    }

    /// Returns the outcome of the proxy's check.
    pub(super) fn problem(&self) -> Option<Outcome> {
        if !self.is_frozen {
            return self.reported_problem.clone();
        }
        Some(Outcome::critical(
            "the proxy has stopped responding to its agent, so it may be frozen and its \
             configuration outdated; check its log, or restart it"
                .to_owned(),
        ))
    }

    /// An xDS session has its own timeout.
    fn unresponsive_at(&self) -> Option<Instant> {
        let overdue_at = self.ack_key.and(self.pending_since).map(|since| since + ACK_TIMEOUT);
        overdue_at.into_iter().chain(self.acknowledged_at.map(|at| at + SILENCE_TIMEOUT)).min()
    }

    pub(super) fn describe(&self, status: &mut ProxyStatus, now: Instant) {
        let is_behind = self.pending_since.is_some_and(|since| now >= since + PENDING_GRACE);
        status.connected = true;
        status.software.clone_from(&self.software);
        status.state = match self.state {
            _ if self.unresponsive_at().is_some_and(|at| now >= at) => ConfigState::Unresponsive,
            ConfigState::Current if self.is_stalled || is_behind => ConfigState::Pending,
            state => state,
        };
        status.draining_until = self.drain_end.filter(|(at, _)| now < *at).map(|(_, wall)| wall);
        status.removals_index = self.removals_index;
        let should_report = self.plan.as_ref().is_some_and(|plan| plan.destinations.is_some());
        status.report_gap = self.report_gap.filter(|_| should_report);
        status.leaf = self.leaves.values().min_by_key(|leaf| leaf.valid_before).copied();
        status.hidden_upstreams = self.hidden_upstreams();
        let tunnels = self.tunnels.as_ref().filter(|(expires_at, _)| now < *expires_at);
        status.tunnels = tunnels.map(|(_, tunnels)| tunnels.clone()).unwrap_or_default();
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

    #[test]
    fn tunnels_of_a_frozen_gateway_expire() {
        let now = Instant::now();
        let mut progress = Progress::new(ProxyStatus::BUILT_IN.into(), None);
        progress.tunnels = Some((now + SECOND, vec![TunnelStatus::default()]));
        assert_eq!(progress.deadline(now), Some(now + SECOND));
        for (at, count) in [(now, 1), (now + SECOND, 0)] {
            let mut status = ProxyStatus::default();
            progress.describe(&mut status, at);
            assert_eq!(status.tunnels.len(), count);
        }
    }

    fn ack(stream: u64, updates: u64, error: Option<&str>) -> Acknowledgement {
        Acknowledgement {
            stream,
            updates,
            error: error.map(Into::into),
            ..Acknowledgement::default()
        }
    }

    #[test]
    fn built_in_proxy_is_current_only_while_it_acknowledges() {
        let mut progress = Progress::new("built-in 1".into(), Some(7));
        let start = Instant::now();
        progress.observe(&Update::default(), start);
        assert_eq!(state(&progress, start), ConfigState::Pending);
        assert!(!progress.acknowledge(&ack(8, 1, None), start), "another stream");
        assert!(!progress.acknowledge(&ack(7, 2, None), start), "an update that was not sent");
        assert!(progress.acknowledge(&ack(7, 1, None), start));
        assert_eq!(state(&progress, start + 29 * SECOND), ConfigState::Current);

        progress.observe(&Update::default(), start);
        assert_eq!(progress.deadline(start), Some(start + PENDING_GRACE));
        assert!(progress.acknowledge(&ack(7, 1, None), start + 2 * SECOND), "without progress");
        let states = [1, 4, 21].map(|seconds| state(&progress, start + SECOND * seconds));
        assert_eq!(states, [ConfigState::Current, ConfigState::Pending, ConfigState::Unresponsive]);
        assert!(progress.acknowledge(&ack(7, 2, Some("port in use")), start));
        assert_eq!(state(&progress, start), ConfigState::Rejected);
    }

    #[test]
    fn idle_built_in_proxy_is_unresponsive_unless_it_repeats_its_acknowledgement() {
        let mut progress = Progress::new("built-in 1".into(), Some(7));
        let start = Instant::now();
        progress.observe(&Update::default(), start);
        assert!(progress.acknowledge(&ack(7, 1, None), start));
        let silent_at = progress.deadline(start).unwrap();
        assert_eq!(state(&progress, silent_at), ConfigState::Unresponsive);
        assert_eq!(progress.deadline(silent_at), None);
        assert!(progress.acknowledge(&ack(7, 1, None), silent_at));
        assert_eq!(state(&progress, silent_at), ConfigState::Current);
    }

    #[test]
    fn built_in_proxy_without_acknowledgements_is_never_current() {
        let mut progress = Progress::new("built-in".into(), None);
        let start = Instant::now();
        progress.observe(&Update::default(), start);
        assert_eq!(state(&progress, start + 99 * SECOND), ConfigState::Unconfirmed);
    }

    #[test]
    fn built_in_proxy_enforces_only_the_removals_that_it_names() {
        use model::mesh::proxy_status::Enforcement::{Enforced, Pending, Unsupported};

        let mut progress = Progress::new("built-in 1".into(), Some(7));
        let now = Instant::now();
        progress.observe(&Update::default(), now);
        let enforcement = |progress: &Progress| {
            let mut status = ProxyStatus::default();
            progress.describe(&mut status, now);
            status.enforcement(5)
        };
        assert_eq!(enforcement(&progress), Pending);
        for (removals_index, expected) in
            [(None, Unsupported), (Some(4), Pending), (Some(5), Enforced)]
        {
            assert!(
                progress.acknowledge(&Acknowledgement { removals_index, ..ack(7, 1, None) }, now)
            );
            assert_eq!(enforcement(&progress), expected);
        }
    }

    #[test]
    fn drain_is_shown_until_its_time_has_passed() {
        let mut progress = Progress::new("envoy 1".into(), None);
        let start = Instant::now();
        progress.start_drain(30 * SECOND, start, Timestamp(0));
        assert_eq!(progress.deadline(start), Some(start + 30 * SECOND));
        let shown = [29, 30].map(|seconds| {
            let mut status = ProxyStatus::default();
            progress.describe(&mut status, start + SECOND * seconds);
            status.draining_until
        });
        assert_eq!(shown, [Some(Timestamp::from_millis(30_000)), None]);
    }

    #[test]
    fn envoy_is_pending_if_it_lags_or_its_plan_is_stalled() {
        let mut progress = Progress::new("envoy 1".into(), None);
        let start = Instant::now();
        progress.set_state(ConfigState::Current, start);
        progress.set_state(ConfigState::Pending, start);
        assert_eq!(state(&progress, start + 4 * SECOND), ConfigState::Pending);
        progress.note_activity(start + 3 * SECOND);
        assert_eq!(state(&progress, start + 4 * SECOND), ConfigState::Current);
        progress.is_stalled = true;
        assert_eq!(state(&progress, start + 4 * SECOND), ConfigState::Pending);
    }
}
