//! Receives the reports of one Envoy, and decides how it reports.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use config::AgentConfig;
use mesh::{plan::Plan, traffic::Batch};
use model::mesh::traffic::Traffic;
use pki::ListenerTls;
use tokio::{
    sync::watch::Receiver,
    time::{Instant, sleep_until},
};
use xds::{
    Version,
    proto::DeltaDiscoveryRequest,
    traffic::{CHECK_INTERVAL, Decoder, Log, Reporting, Sampler, Target},
};

use super::{
    report_keys::{IssuedKey, ReportKeys},
    turns::Phase,
};
use crate::configs::{ConfigWatch, ProxySource};

/// Time within which each busy worker of an Envoy sends a report.
const PERIOD: Duration = Duration::from_millis(1_500);
/// Time after which an Envoy that has not reached an address is given the next.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);

/// The facts about an Envoy that has the extensions for reporting.
#[derive(Debug)]
pub struct ReportingEnvoy {
    pub keys: Arc<ReportKeys>,
    /// The minor number of its version.
    pub minor: u32,
    /// This agent's addresses for Envoy to try, in reverse order. Empty if Envoy's bootstrap
    /// already has a cluster for the reports.
    pub addresses: Vec<SocketAddr>,
    /// Set if the xDS stream arrived with TLS, which reports then need too.
    pub tls: Option<Arc<ListenerTls>>,
}

pub(super) struct Reports {
    envoy: ReportingEnvoy,
    issued: IssuedKey,
    settings: Reporting,
    /// `None` while the plan turns reporting off.
    plan: Option<Arc<Plan>>,
    /// `true` if Envoy is not configured to report: it has rejected the reporting settings, or
    /// adding them would drain the listeners that it has from an earlier stream.
    is_withheld: bool,
    has_accepted: bool,
    /// The time of the last report or health check; `None` once that is too long ago.
    heard_at: Option<Instant>,
    next_address_at: Instant,
    /// Changes at each reload, which may replace the certificate.
    config: Receiver<Arc<AgentConfig>>,
    decoder: Decoder,
    sampler: Sampler,
    measured_since: Option<Instant>,
    phase: Phase,
    /// Failures that arrived while the proxy waited for its turn to report, and the time until
    /// which they are held back.
    ///
    /// If they were recorded before the successes that follow, they would look like an outage.
    held: Option<(Instant, Vec<Batch>)>,
}

impl ReportingEnvoy {
    fn target(&self) -> Target {
        let Some(&address) = self.addresses.last() else { return Target::Bootstrap };
        // If a reload has removed the certificate, pin a fingerprint that matches no certificate.
        let certificate = self.tls.as_ref().map(|it| it.grpc_fingerprint().unwrap_or_default());
        Target::Address { address, certificate }
    }
}

impl Reports {
    pub(super) fn new(envoy: ReportingEnvoy, watch: &ConfigWatch) -> Box<Self> {
        let issued = envoy.keys.issue();
        Box::new(Self {
            settings: Reporting::new(envoy.minor, envoy.target(), issued.key.clone()),
            envoy,
            issued,
            plan: None,
            is_withheld: false,
            has_accepted: false,
            heard_at: None,
            next_address_at: Instant::now() + ADDRESS_TIMEOUT,
            config: watch.agent_config(),
            decoder: Decoder::default(),
            sampler: Sampler::default(),
            measured_since: None,
            phase: Phase::Idle,
            held: None,
        })
    }

    pub(super) fn settings(&self) -> Option<&Reporting> {
        (!self.is_withheld).then_some(&self.settings)
    }

    pub(super) fn is_reporting(&self) -> bool {
        self.plan.is_some() && !self.is_withheld && self.has_accepted && self.is_reachable()
    }

    pub(super) fn set_plan(&mut self, plan: &Arc<Plan>) {
        if self.plan.is_none() && plan.destinations.is_some() {
            self.next_address_at = Instant::now() + ADDRESS_TIMEOUT;
        }
        self.plan = plan.destinations.is_some().then(|| Arc::clone(plan));
        self.decoder.retain(plan);
    }

    /// Learns from the first request for clusters whether Envoy's listeners already report.
    pub(super) fn resume(&mut self, request: &DeltaDiscoveryRequest) {
        let clusters = &request.initial_resource_versions;
        self.has_accepted = clusters.contains_key(Log::Failures.cluster());
        // Withhold reporting only if Proconsul configured Envoy's listeners, which adding it would
        // drain. Listeners that Consul configured are replaced in any case.
        let is_ours = clusters.values().any(|version| Version::parse(version).is_some());
        self.is_withheld = is_ours && !self.has_accepted;
    }

    /// Notes that Envoy has accepted listeners.
    pub(super) const fn accept(&mut self) {
        self.has_accepted |= self.plan.is_some() && !self.is_withheld;
    }

    /// Stops asking Envoy to report if its rejection `message` blames the reporting settings.
    /// Returns `true` in that case.
    pub(super) fn reject(&mut self, message: &str) -> bool {
        let is_cause = !self.has_accepted && !self.is_withheld && Reporting::is_cause_of(message);
        self.is_withheld |= is_cause;
        is_cause
    }

    /// Waits for a report, or returns `None` when [`Self::handle`] has other work.
    pub(super) async fn next(&mut self) -> Option<Vec<u8>> {
        let deadlines = [
            self.phase.deadline(),
            self.measured_since.map(|since| since + PERIOD),
            self.held.as_ref().map(|(until, _)| *until),
            self.heard_until(),
            self.has_next_address().then_some(self.next_address_at),
        ];
        let deadline = deadlines.into_iter().flatten().min();
        tokio::select! {
            report = self.issued.reports.recv() => report,
            Ok(()) = self.config.changed() => None,
            () = sleep_until(deadline.unwrap_or(self.next_address_at)), if deadline.is_some() => None,
        }
    }

    /// Processes a report and the expired deadlines. Returns the calls to record.
    pub(super) fn handle(&mut self, report: Option<&[u8]>, source: &ProxySource) -> Vec<Batch> {
        let now = Instant::now();
        let mut batches = report.and_then(|it| self.decode(it, source, now)).unwrap_or_default();
        batches
            .extend(self.held.take_if(|(until, _)| *until <= now).into_iter().flat_map(|it| it.1));

        self.phase.advance(&self.issued.keys.schedule, now);
        let is_paused = self.phase.pauses_calls();
        if let Some(since) = self.measured_since.take_if(|at| is_paused || *at + PERIOD <= now) {
            self.sampler.adjust(&mut self.settings.sampling, (now - since).max(PERIOD / 2));
        }
        if !is_paused && !self.sampler.is_idle() {
            self.measured_since.get_or_insert(now);
        }

        if self.heard_until().is_some_and(|until| until <= now) {
            self.heard_at = None;
        }
        if self.has_next_address() && self.next_address_at <= now {
            self.envoy.addresses.pop();
            self.next_address_at = now + ADDRESS_TIMEOUT;
        }
        self.settings.target = self.envoy.target();
        self.settings.pauses_calls = is_paused;
        self.settings.pauses_failures = self.phase.pauses_failures();
        batches
    }

    fn decode(&mut self, report: &[u8], source: &ProxySource, now: Instant) -> Option<Vec<Batch>> {
        self.heard_at = Some(now);
        let plan = self.plan.as_ref().filter(|_| !report.is_empty())?;
        let decoded = self.decoder.decode(report, plan, self.phase.scale(), &mut self.sampler)?;
        let was_paused = self.phase.pauses_calls();
        if matches!(source, ProxySource::Catalog(_)) {
            // A failure log that lists no failure does not extend the proxy's permit to report.
            // While the proxy waits for its turn, such a log does count as a failure, so that the
            // limit on failing proxies applies to it too.
            let is_failure = decoded.is_failure_log && (was_paused || !decoded.batches.is_empty());
            self.phase.on_report(&self.issued.keys.schedule, is_failure, now);
        }
        if !decoded.is_failure_log || (!was_paused && self.held.is_none()) {
            return Some(decoded.batches);
        }
        let (_, held) = self.held.get_or_insert_with(|| (now + PERIOD, Vec::new()));
        held.extend(decoded.batches);
        held.truncate(Traffic::MAX_FLOWS);
        None
    }

    /// Returns `true` if Envoy's reports are known to reach this agent. If Envoy reports through a
    /// cluster of its bootstrap, the xDS stream itself proves that.
    const fn is_reachable(&self) -> bool {
        self.envoy.addresses.is_empty() || self.heard_at.is_some()
    }

    fn heard_until(&self) -> Option<Instant> {
        self.heard_at.map(|at| at + CHECK_INTERVAL + CHECK_INTERVAL / 10)
    }

    const fn has_next_address(&self) -> bool {
        self.plan.is_some() && self.heard_at.is_none() && self.envoy.addresses.len() > 1
    }
}
