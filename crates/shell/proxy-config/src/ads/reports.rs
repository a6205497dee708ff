//! Receives the reports of one Envoy, and decides how it reports.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use config::AgentConfig;
use mesh::{plan::Plan, traffic::Batch};
use model::mesh::{proxy_status::ReportGap, traffic::Traffic};
use pki::ListenerTls;
use tokio::{
    sync::{OwnedSemaphorePermit, watch::Receiver},
    time::{Instant, sleep_until},
};
use xds::{
    proto::DeltaDiscoveryRequest,
    traffic::{Decoder, OPEN_CALLS_CLUSTER, Reporting, Sampler, Target},
};

use super::{
    listener_pool::ListenerPool,
    report_keys::{IssuedKey, ReportKeys},
    turns::Phase,
};
use crate::configs::{ConfigWatch, ProxySource};

/// Time within which each busy worker of an Envoy sends a report.
const PERIOD: Duration = Duration::from_millis(1_500);
/// Time after which an Envoy that has not reached an address is given the next.
const ADDRESS_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which the open calls are evaluated.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which Envoy's open calls are not followed, once a limit on them is reached.
const OPEN_CALLS_PAUSE: Duration = Duration::from_secs(300);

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
    /// Set if the gRPC port has required a client certificate for the xDS stream.
    pub needs_certificate: bool,
}

pub(super) struct Reports {
    envoy: ReportingEnvoy,
    issued: IssuedKey,
    settings: Reporting,
    /// `None` while the plan turns reporting off.
    plan: Option<Arc<Plan>>,
    /// `true` if Envoy has rejected the reporting settings.
    is_withheld: bool,
    has_accepted: bool,
    /// The time of the last report or health check; `None` once that is too long ago.
    heard_at: Option<Instant>,
    next_address_at: Instant,
    /// Changes at each reload, which may replace the certificate.
    config: Receiver<Arc<AgentConfig>>,
    decoder: Decoder,
    started_at: Instant,
    /// The time of the next evaluation of open calls, while there are any.
    count_at: Option<Instant>,
    /// Held by a proxy without an agent while it has open calls.
    open_calls_permit: Option<OwnedSemaphorePermit>,
    open_calls_paused_until: Option<Instant>,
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
        let mut settings = Reporting::new(envoy.minor, envoy.target(), issued.key.clone());
        settings.check_interval = envoy.keys.check_interval();
        Box::new(Self {
            settings,
            envoy,
            issued,
            plan: None,
            is_withheld: false,
            has_accepted: false,
            heard_at: None,
            next_address_at: Instant::now() + ADDRESS_TIMEOUT,
            config: watch.agent_config(),
            decoder: Decoder::default(),
            started_at: Instant::now(),
            count_at: None,
            open_calls_permit: None,
            open_calls_paused_until: None,
            sampler: Sampler::default(),
            measured_since: None,
            phase: Phase::Idle,
            held: None,
        })
    }

    pub(super) fn settings(&self) -> Option<&Reporting> {
        (!self.is_withheld).then_some(&self.settings)
    }

    pub(super) fn listener_pool(&self) -> &Arc<ListenerPool> {
        &self.issued.keys.listeners
    }

    pub(super) fn is_reporting(&self) -> bool {
        self.plan.is_some() && !self.is_withheld && self.has_accepted && self.is_reachable()
    }

    pub(super) const fn gap(&self) -> Option<ReportGap> {
        if self.is_withheld {
            Some(ReportGap::Unsupported)
        } else if self.is_reachable() {
            None
        } else if self.envoy.needs_certificate {
            Some(ReportGap::ClientCertificate)
        } else {
            Some(ReportGap::NoRoute)
        }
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
        self.has_accepted = request.initial_resource_versions.contains_key(OPEN_CALLS_CLUSTER);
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
            self.count_at,
            self.open_calls_paused_until,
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

        batches.extend(self.follow_open_calls(now));

        if self.heard_until().is_some_and(|until| until <= now) {
            // The health check pauses together with the log of failures.
            self.heard_at = self.settings.pauses_failures.then_some(now);
        }
        if self.has_next_address() && self.next_address_at <= now {
            self.envoy.addresses.pop();
            self.next_address_at = now + ADDRESS_TIMEOUT;
        }
        self.settings.target = self.envoy.target();
        self.settings.pauses_calls = is_paused;
        if self.settings.pauses_failures && !self.phase.pauses_failures() {
            self.heard_at = Some(now);
        }
        self.settings.pauses_failures = self.phase.pauses_failures();
        self.issued.set_decoder_bytes(self.decoder.bytes());
        batches
    }

    /// Applies the limits on open calls, and returns their counts if those are due.
    fn follow_open_calls(&mut self, now: Instant) -> Vec<Batch> {
        self.open_calls_paused_until.take_if(|until| *until <= now);
        self.issued.set_decoder_bytes(self.decoder.bytes());
        if self.decoder.is_overloaded() || self.issued.exceeds_share() {
            self.decoder.release_memory();
            self.open_calls_paused_until = Some(now + OPEN_CALLS_PAUSE);
        }
        // Between its turns, a proxy's responses are not reported, so a long poll would seem to be
        // the first sign of a hang.
        let is_paused = self.open_calls_paused_until.is_some() || self.phase.takes_turns();
        self.settings.pauses_open_calls = is_paused;
        self.decoder.ignore_open_calls(is_paused);
        let is_due = self.count_at.take_if(|at| *at <= now).is_some();
        let batches =
            if is_due { self.decoder.count_open_calls(now - self.started_at) } else { Vec::new() };
        if self.decoder.has_open_calls() {
            self.count_at.get_or_insert(now + COUNT_INTERVAL);
        } else {
            self.open_calls_permit = None;
        }
        batches
    }

    fn decode(&mut self, report: &[u8], source: &ProxySource, now: Instant) -> Option<Vec<Batch>> {
        // Keep an address that works, even if it is unreachable later. The first contact does not
        // prove that, because it may have used the previous address.
        if self.heard_at.replace(now).is_some() {
            let unused = self.envoy.addresses.len().saturating_sub(1);
            self.envoy.addresses.drain(..unused);
        }
        let plan = self.plan.as_ref().filter(|_| !report.is_empty())?;
        let scale = self.phase.scale();
        let elapsed = now - self.started_at;
        let decoded = self.decoder.decode(report, plan, scale, &mut self.sampler, elapsed)?;
        let was_paused = self.phase.pauses_calls();
        let is_agentless = matches!(source, ProxySource::Catalog(_));
        if is_agentless && decoded.is_open_log {
            // Open calls have their own limit, so that idle pools take no turns.
            if self.open_calls_permit.is_none() {
                self.open_calls_permit = self.issued.keys.schedule.open_calls_permit();
            }
            if self.open_calls_permit.is_none() {
                self.open_calls_paused_until = Some(now + OPEN_CALLS_PAUSE);
            }
        } else if is_agentless {
            // A failure log that lists no failure does not extend the proxy's permit to report.
            // While the proxy waits for its turn, such a log does count as a failure, so that the
            // limit on failing proxies applies to it too.
            let has_failed = decoded.batches.iter().any(Batch::has_failures);
            let is_failure = decoded.is_failure_log && (was_paused || has_failed);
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
        self.heard_at.map(|at| at + self.settings.check_interval + ADDRESS_TIMEOUT)
    }

    const fn has_next_address(&self) -> bool {
        self.plan.is_some() && self.heard_at.is_none() && self.envoy.addresses.len() > 1
    }
}
