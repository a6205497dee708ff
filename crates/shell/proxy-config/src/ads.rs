//! Runs one admitted xDS stream.
//!
//! Envoy keeps its configuration when a stream ends. A stream whose token is rejected therefore
//! first replaces every authorization filter with one that denies all callers. If the filters are
//! part of listeners that the stream cannot render, it removes the listeners instead.

mod listener_pool;
mod rejections;
pub(crate) mod report_keys;
pub(crate) mod reports;
mod turns;

use std::{fmt, sync::Arc, time::Duration};

use checks::Outcome;
use failures::Failure;
use futures_util::future::{BoxFuture, OptionFuture};
use mesh::plan::{StreamError, Update};
use metrics::Metrics;
use model::{
    CheckStatus,
    agent::ScopedId,
    mesh::proxy_status::{ConfigState, ReportGap},
};
use tokio::{
    sync::mpsc::Sender,
    time::{Instant, sleep_until, timeout_at},
};
use tonic::{Code, Status, Streaming};
use xds::{
    Changes, Feature, Progress, Receipt, Rejection, Release, Renderer, ResourceType, Session,
    Version,
    proto::{DeltaDiscoveryRequest, DeltaDiscoveryResponse},
};

use self::{
    rejections::InboundResources,
    reports::{ReportingEnvoy, Reports},
};
use crate::configs::{ConfigWatch, Delivery};

/// Maximum time for which a denied stream waits for Envoy to acknowledge the denial.
const DENIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum time between two reports of rejections with the same status. Envoy rejects many
/// responses while the session isolates the resource at fault.
const REJECTION_INTERVAL: Duration = Duration::from_secs(1);

/// The end of a stream: its status, or `None` if the client closed it.
type End = Option<Status>;

/// The Envoy at the other end of a stream.
#[derive(Debug)]
pub struct EnvoyProxy {
    pub id: ScopedId,
    pub release: Release,
    /// Envoy's `--drain-time-s`.
    pub drain_time: Duration,
    /// `None` if it cannot report its calls.
    pub reporting: Option<ReportingEnvoy>,
}

/// Connects a [`ConfigWatch`], a renderer and the protocol's state machine.
pub struct AdsStream {
    proxy: ScopedId,
    release: Release,
    watch: ConfigWatch,
    requests: Streaming<DeltaDiscoveryRequest>,
    responses: Sender<Box<DeltaDiscoveryResponse>>,
    metrics: Arc<Metrics>,
    opened_at: Instant,
    renderer: Renderer,
    session: Session,
    plan_warnings: Vec<String>,
    inbound: InboundResources,
    /// `true` once Envoy has accepted the resources that inbound calls need, on this stream or an
    /// earlier one.
    has_synced: bool,
    drain_time: Duration,
    /// The value of the renderer's `last_revocation` at the last reported drain. A different value
    /// means that another caller has lost access since then.
    drained_revocation: u64,
    /// The renderer's `removals_index` when Envoy was last known to enforce it.
    enforced_removals: u64,
    /// The last report, or `None` if an update has made it outdated.
    reported: Option<Report>,
    calls: Option<Box<Reports>>,
    /// `true` if Envoy reports its calls, and the reason if it cannot.
    reporting: (bool, Option<ReportGap>),
    /// `true` if Envoy has been in sync, and only its reporting settings have changed since then.
    is_current: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Report {
    Synced,
    Rejected(CheckStatus, Instant),
    Unresponsive,
}

impl fmt::Debug for AdsStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdsStream").field("proxy", &self.proxy).finish_non_exhaustive()
    }
}

impl AdsStream {
    pub fn new(
        proxy: EnvoyProxy,
        watch: ConfigWatch,
        requests: Streaming<DeltaDiscoveryRequest>,
        responses: Sender<Box<DeltaDiscoveryResponse>>,
        metrics: Arc<Metrics>,
        opened_at: Instant,
        ack_timeout: Duration,
    ) -> Box<Self> {
        let renderer = Renderer::new(rand::random()).for_release(proxy.release);
        Box::new(Self {
            proxy: proxy.id,
            release: proxy.release,
            calls: proxy.reporting.map(|envoy| Reports::new(envoy, &watch)),
            reporting: (false, None),
            is_current: false,
            watch,
            requests,
            responses,
            metrics,
            opened_at,
            drain_time: proxy.drain_time,
            drained_revocation: renderer.last_revocation(),
            enforced_removals: 0,
            renderer,
            inbound: InboundResources::All,
            session: Session::new(ack_timeout),
            plan_warnings: Vec::new(),
            has_synced: false,
            reported: None,
        })
    }

    /// Serves the stream to its end. Calls `on_authorized` once the servers accept its token.
    pub fn run(
        mut self: Box<Self>,
        first: DeltaDiscoveryRequest,
        on_authorized: &(dyn Fn() + Sync),
    ) -> BoxFuture<'_, End> {
        Box::pin(async move {
            if !first.initial_resource_versions.is_empty() {
                self.watch.resume();
            }
            // No request is answered before the configuration is complete, because an empty
            // response would remove Envoy's listeners.
            let verdict = tokio::select! {
                verdict = self.watch.next() => verdict,
                () = self.responses.closed() => return None,
            };
            let error = match verdict {
                Ok(_) if self.release < Release::OLDEST => {
                    return Some(Box::pin(self.reject_release(first)).await);
                }
                Ok(update) => {
                    self.renderer.keep_omitted_leaves(&update);
                    self.apply(&update);
                    drop(update);
                    on_authorized();
                    self.metrics.measure("xds.server.streamStart", Instant::now() - self.opened_at);
                    tracing::debug!(proxy = %self.proxy, "xDS stream started");
                    match self.serve(first).await {
                        Ok(error) => {
                            Box::pin(self.deny_callers(&error, None)).await;
                            error
                        }
                        Err(end) => return end,
                    }
                }
                Err(error) => {
                    Box::pin(self.deny_callers(&error, Some(first))).await;
                    error
                }
            };
            Some(match error {
                StreamError::Denied(text) => Status::permission_denied(text),
                StreamError::UnknownToken(text) => Status::unauthenticated(text),
                StreamError::NotRegistered(text) => Status::not_found(text),
            })
        })
    }

    /// Ends the stream of an Envoy that is too old. Its check fails, which is why this waits until
    /// the token is accepted.
    async fn reject_release(&mut self, first: DeltaDiscoveryRequest) -> Status {
        let text = format!(
            "proxy \"{}\" runs Envoy {}, which is too old; upgrade to {} or later",
            self.proxy,
            self.release,
            Release::OLDEST
        );
        self.watch.report(Delivery::Failed(Outcome::critical(text.clone())));
        self.close_listeners(first).await;
        Status::invalid_argument(text)
    }

    async fn close_listeners(&mut self, first: DeltaDiscoveryRequest) {
        if let Some(removal) = close_listeners(first, &mut self.requests).await {
            // The stream has sent nothing yet, so this fails only if Envoy has disconnected.
            _ = self.responses.try_send(Box::new(removal));
        }
    }

    /// Serves the stream until the watch fails, and returns its error.
    async fn serve(&mut self, first: DeltaDiscoveryRequest) -> Result<StreamError, End> {
        // A restart of the agent must not turn a warning into an outage.
        self.has_synced = !first.initial_resource_versions.is_empty() && !self.watch.is_critical();
        self.receive(first)?;
        loop {
            let now = Instant::now();
            let is_blocked = self.flush(now);
            self.report(now);
            self.report_drain();
            self.report_removals();
            let deadline = self.deadline(now);
            tokio::select! {
                update = self.watch.next() => match update {
                    Ok(update) => self.apply(&update),
                    Err(error) => return Ok(error),
                },
                request = self.requests.message() => match request {
                    Ok(Some(request)) => self.receive(request)?,
                    // A request that is too large is the one failure that the client can hear of.
                    Err(status) if status.code() == Code::OutOfRange => return Err(Some(status)),
                    Ok(None) | Err(_) => return Err(None),
                },
                Some(report) = OptionFuture::from(self.calls.as_mut().map(|it| it.next())) => {
                    self.record_calls(report.as_deref());
                }
                () = writable(&self.responses, is_blocked) => {}
                () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => {}
            }
            if self.responses.is_closed() {
                return Err(None);
            }
        }
    }

    /// Makes Envoy deny every caller after its token was rejected, and waits briefly for the
    /// acknowledgement. `first` is the first request of a stream that was never authorized. Such an
    /// Envoy may run a configuration from an earlier stream, and then asks for its filters.
    ///
    /// A deregistered proxy is left as it is, so that it can finish its calls.
    async fn deny_callers(&mut self, error: &StreamError, first: Option<DeltaDiscoveryRequest>) {
        if matches!(error, StreamError::NotRegistered(_)) {
            return;
        }
        let is_unauthorized = first.is_some();
        if first.as_ref().is_some_and(|first| first.initial_resource_versions.is_empty()) {
            return;
        }
        // Consul, whose versions do not parse, also puts the intentions into the listeners.
        let has_discovered_filters = |first: &DeltaDiscoveryRequest| {
            let mut versions = first.initial_resource_versions.values();
            self.release.has(Feature::DiscoveredFilters)
                && versions.any(|version| Version::parse(version).is_some())
        };
        let first = match first {
            Some(first) if !has_discovered_filters(&first) => {
                return self.close_listeners(first).await;
            }
            first => first,
        };
        let changes = self.renderer.deny_all();
        self.invalidate(&changes);
        let mut next = first;
        let mut has_filters = !is_unauthorized;
        let deliver = async {
            loop {
                let is_filter = |request: &DeltaDiscoveryRequest| {
                    request.type_url == ResourceType::Extension.type_url()
                };
                // An answer for any other type would remove what the renderer does not have.
                if let Some(request) = next.take().filter(|one| !is_unauthorized || is_filter(one))
                {
                    if is_unauthorized && !std::mem::replace(&mut has_filters, true) {
                        self.renderer.deny_all_named(&request.resource_names_subscribe);
                    }
                    self.receive(request).ok()?;
                }
                let now = Instant::now();
                let is_blocked = self.flush(now);
                // The listeners change too, so that the open connections are drained.
                let kinds = [ResourceType::Extension, ResourceType::Listener];
                if has_filters && kinds.into_iter().all(|kind| self.session.is_settled(kind)) {
                    return Some(());
                }
                let deadline = self.deadline(now);
                tokio::select! {
                    request = self.requests.message() => next = Some(request.ok()??),
                    () = writable(&self.responses, is_blocked) => {}
                    () = sleep_until(deadline.unwrap_or(now)), if deadline.is_some() => {}
                }
                if self.responses.is_closed() {
                    return None;
                }
            }
        };
        // A stream that was never authorized gets no listeners.
        let delay = if is_unauthorized { Duration::ZERO } else { Session::MAX_LISTENER_DELAY };
        _ = timeout_at(Instant::now() + delay + DENIAL_TIMEOUT, deliver).await;
        if is_unauthorized {
            return;
        }
        let is_discovered = self.release.has(Feature::DiscoveredFilters);
        let denial = if is_discovered { ResourceType::Extension } else { ResourceType::Listener };
        if !self.session.is_accepted(denial) {
            failures::raise!(error, Failure::Proxy, "", proxy = %self.proxy, "Envoy did not confirm that it denies all callers; stop it");
        } else if !self.session.is_accepted(ResourceType::Listener) {
            failures::raise!(warn, Failure::Proxy, "", proxy = %self.proxy, "Envoy denies new callers, but may keep its open connections; restart it");
        }
    }

    /// Passes the renderer's changes on to the session.
    fn invalidate(&mut self, changes: &Changes) {
        if let Some(pool) = self.calls.as_deref().map(Reports::listener_pool) {
            self.renderer.share_listeners(changes, &|listener| pool.share(listener));
        }
        self.session.invalidate(changes, self.renderer.resources());
    }

    fn record_calls(&mut self, report: Option<&[u8]>) {
        let Some(calls) = &mut self.calls else { return };
        let batches = calls.handle(report, self.watch.source());
        if !batches.is_empty() {
            self.watch.record_traffic(batches);
        }
        self.update_reporting();
    }

    /// Sends Envoy its current settings for reporting calls, and records in the proxy's status
    /// whether it reports.
    fn update_reporting(&mut self) {
        let mut reporting = (false, Some(ReportGap::Unsupported));
        if let Some(calls) = &self.calls {
            let changes = self.renderer.set_reporting(calls.settings());
            reporting = (calls.is_reporting(), calls.gap());
            self.invalidate(&changes);
        }
        if std::mem::replace(&mut self.reporting, reporting) != reporting {
            self.watch.set_reporting(reporting.0, reporting.1);
        }
    }

    fn apply(&mut self, update: &Update) {
        self.is_current = false;
        if let Some((calls, plan)) = self.calls.as_mut().zip(update.plan.as_ref()) {
            calls.set_plan(plan);
            self.update_reporting();
        }
        let changes = self.renderer.apply(update);
        self.invalidate(&changes);
        if let Some(plan) = &update.plan {
            self.plan_warnings.clone_from(&plan.warnings);
            self.inbound = InboundResources::of(plan);
        }
        if update.plan.is_some() || !update.leaves.is_empty() {
            self.reported = None;
            let warnings = self.plan_warnings.iter().cloned().chain(self.renderer.warnings());
            self.watch.set_warnings(warnings.collect());
        }
    }

    /// Takes the request by value, because the first one of each type can be large.
    fn receive(&mut self, request: DeltaDiscoveryRequest) -> Result<(), Status> {
        let now = Instant::now() - self.opened_at;
        let kinds = [ResourceType::Extension, ResourceType::Listener];
        if !kinds.into_iter().all(|kind| self.session.is_subscribed(kind)) {
            let changes = self.renderer.resume(&request);
            self.invalidate(&changes);
        }
        if let Some(calls) = &mut self.calls
            && request.type_url == ResourceType::Cluster.type_url()
            && !self.session.is_subscribed(ResourceType::Cluster)
        {
            calls.resume(&request);
            self.update_reporting();
        }
        match self.session.receive(&request, self.renderer.resources(), now) {
            Ok(None) => {}
            Ok(Some(Receipt::Accepted(kind))) => {
                if let Some(calls) = self.calls.as_mut().filter(|_| kind == ResourceType::Listener)
                {
                    calls.accept();
                }
                if !self.is_current {
                    self.watch.record_acknowledgement();
                }
            }
            Ok(Some(Receipt::Rejected(Rejection { kind, message }))) => {
                if self.calls.as_mut().is_some_and(|calls| calls.reject(&message)) {
                    failures::raise!(warn, Failure::Proxy, "", proxy = %self.proxy, "this Envoy cannot report its calls, and runs without reporting; upgrade it");
                }
                self.watch.record_rejection(format!("{kind:?}"), message);
            }
            Err(error) => return Err(Status::resource_exhausted(error.to_string())),
        }
        self.update_reporting();
        Ok(())
    }

    /// Sends the responses that are due. Returns `true` if the client must read one first.
    fn flush(&mut self, now: Instant) -> bool {
        while let Ok(permit) = self.responses.try_reserve() {
            match self.session.poll(self.renderer.resources(), now - self.opened_at) {
                Some(response) => permit.send(Box::new(response)),
                None => return false,
            }
        }
        true
    }

    fn deadline(&self, now: Instant) -> Option<Instant> {
        self.session.deadline(now - self.opened_at).map(|at| self.opened_at + at)
    }

    /// Records a drain once Envoy has applied the listener that carries a new revocation, because
    /// that is when it starts to drain.
    fn report_drain(&mut self) {
        let revocation = self.renderer.last_revocation();
        if revocation != self.drained_revocation && self.session.is_settled(ResourceType::Listener)
        {
            self.drained_revocation = revocation;
            self.watch.record_drain(self.drain_time);
        }
    }

    /// Records the removals once Envoy has accepted the filters and listeners that enforce them.
    /// It must follow [`Self::report_drain`], so that no status shows them without their drain.
    fn report_removals(&mut self) {
        let index = self.renderer.removals_index();
        // An Envoy that reconnects runs its previous resources until it asks for them again.
        let is_applied = |kind: ResourceType| {
            self.session.is_accepted(kind)
                && (self.session.is_subscribed(kind)
                    || self.renderer.resources().of(kind).is_empty())
        };
        if index != self.enforced_removals
            && [ResourceType::Extension, ResourceType::Listener].into_iter().all(is_applied)
        {
            self.enforced_removals = index;
            self.watch.record_removals(index);
        }
    }

    /// Passes a change of Envoy's progress on to the proxy's health.
    fn report(&mut self, now: Instant) {
        let progress = self.session.progress(now - self.opened_at);
        if self.is_current && progress == Progress::Pending {
            return;
        }
        self.is_current = progress == Progress::Synced;
        self.watch.set_state(match progress {
            Progress::Pending => ConfigState::Pending,
            Progress::Synced => ConfigState::Current,
            Progress::Rejected(_) => ConfigState::Rejected,
            Progress::Unresponsive(_) => ConfigState::Unresponsive,
        });
        let (report, delivery) = match (progress, self.reported) {
            (Progress::Pending, _)
            | (Progress::Synced, Some(Report::Synced))
            | (Progress::Unresponsive(_), Some(Report::Unresponsive)) => return,
            (Progress::Synced, _) => {
                self.has_synced = true;
                (Report::Synced, Delivery::Applied)
            }
            (Progress::Rejected(_), reported) => {
                let rejected = self.session.rejected_resources();
                let Some(outcome) = self.inbound.evaluate(rejected, self.has_synced) else {
                    return;
                };
                if outcome.status != CheckStatus::Critical {
                    let is_answered = self.session.is_subscribed(ResourceType::Listener)
                        && ResourceType::ALL.into_iter().all(|kind| self.session.is_settled(kind));
                    // Keep a critical status until Envoy has sent an ACK or NACK for every
                    // resource, because the resource that caused that status may be among the
                    // remaining ones.
                    if !is_answered && self.watch.is_critical() {
                        return;
                    }
                    self.has_synced |= is_answered;
                }
                if matches!(reported, Some(Report::Rejected(status, at))
                    if status == outcome.status && now < at + REJECTION_INTERVAL)
                {
                    return;
                }
                (Report::Rejected(outcome.status, now), Delivery::Failed(outcome))
            }
            (Progress::Unresponsive(kind), _) => {
                let outcome = Outcome::critical(format!(
                    "Envoy has not acknowledged resources of type {kind:?} for {:?}, so its \
                     configuration may be outdated; check its log, or restart it",
                    self.session.ack_timeout()
                ));
                (Report::Unresponsive, Delivery::Failed(outcome))
            }
        };
        self.reported = Some(report);
        self.watch.report(delivery);
    }
}

/// Returns the response that removes the listeners of an Envoy whose stream is rejected, once it
/// has listed them. Returns `None` at once for an Envoy that has no configuration.
pub async fn close_listeners(
    first: DeltaDiscoveryRequest,
    requests: &mut Streaming<DeltaDiscoveryRequest>,
) -> Option<DeltaDiscoveryResponse> {
    if first.initial_resource_versions.is_empty() {
        return None;
    }
    let deadline = Instant::now() + DENIAL_TIMEOUT;
    let mut request = first;
    loop {
        if let Some(removal) = xds::remove_listeners(&request) {
            return Some(removal);
        }
        request = timeout_at(deadline, requests.message()).await.ok()?.ok()??;
    }
}

/// Waits until the client disconnects or, if `is_blocked`, has read the waiting response.
async fn writable(responses: &Sender<Box<DeltaDiscoveryResponse>>, is_blocked: bool) {
    if is_blocked { drop(responses.reserve().await) } else { responses.closed().await }
}
