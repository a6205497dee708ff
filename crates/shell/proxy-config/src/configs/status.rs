//! The status of each proxy, and the check that fails while its configuration is broken.
//!
//! A TCP check passes as long as the proxy listens, whatever it does with the connections. A
//! problem is therefore published as a check of its own. It outlasts the stream that found it, and
//! is cleared when a proxy has applied a sound configuration. Only a token that has received the
//! proxy's configuration can affect either its state or the check. Another token's denied stream is
//! only noted, as the likely reason that the proxy is not connected.
//!
//! A proxy of another node gets no check, because a controller owns its rows in the catalog. Its
//! problem is only a part of its status.

mod callers;
mod changes;
mod closed_chains;
mod liveness;
mod lost_listeners;
mod reload;
mod retention;
mod traffic;
mod tunnels;
pub(super) mod usage;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use checks::Outcome;
use mesh::plan::{Acknowledgement, Identity, StreamError, Update};
use model::{
    CheckStatus, ServiceName, Str, Tenancy,
    agent::ScopedId,
    intention::Service,
    mesh::proxy_status::{ConfigState, LastRejection, ProxyStatus, StreamDenial},
};
use parking_lot::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use troubleshoot::proxies::upstreams::Upstream;

use self::closed_chains::closed_chains;
use super::{
    progress::Progress,
    proxy_key::{CatalogProxy, ProxyKey},
};
use crate::{registry::ProxyRegistry, wall_clock::now};

/// Time for which a built-in proxy may reconnect with a rotated token before its check fails. It
/// keeps serving meanwhile, unlike Envoy, which is told to deny every caller.
const ROTATION_GRACE: Duration = Duration::from_secs(5);
/// Time for which a denied stream is reported. Envoy retries at least every 30 s.
const DENIAL_LIFETIME: Duration = Duration::from_secs(40);

/// The proxy's response to the updates so far. Until there is one, an earlier problem remains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The proxy runs the latest configuration.
    Applied,
    Failed(Outcome),
}

#[derive(Debug)]
pub(super) struct StatusBoard {
    local: Arc<dyn ProxyRegistry>,
    records: Mutex<Records>,
    tasks: TaskTracker,
    stopping: CancellationToken,
    /// Has a single waiter, which reports to the servers.
    pub(super) changed: Notify,
    /// Notified when the state of a local proxy's flow changes. It also has a single waiter.
    pub(super) traffic_changed: Notify,
    /// The time from which the status of a proxy of another node must be read again. This lock is
    /// taken after that of `records`.
    outdated_at: Mutex<BTreeMap<CatalogProxy, Instant>>,
    /// The origin of the times in the windows of calls.
    started_at: Instant,
}

#[derive(Debug, Default)]
struct Records {
    by_proxy: BTreeMap<ProxyKey, Record>,
    /// Size at which the records of deregistered proxies are next removed.
    prune_at: usize,
    /// Growth of the windows of calls since their total was last checked, in bytes.
    added_flow_bytes: usize,
    still_running: BTreeMap<ProxyKey, StillRunning>,
}

/// A local proxy that was deregistered while it was connected. It keeps its configuration.
#[derive(Debug)]
struct StillRunning {
    service: (Tenancy, ServiceName),
    /// Fingerprint of its token.
    token: Str,
    /// Time until which it counts as running. Each of its attempts to reconnect extends it.
    until: Instant,
}

#[derive(Debug, Default)]
struct Record {
    /// Time of the latest report of calls, since the board's start.
    reported_at: Duration,
    status: ProxyStatus,
    /// The stream that may write the record while connected. In a hot restart, the newer Envoy's.
    stream: u64,
    /// Fingerprint of the token with which `stream` was authorized.
    token: Str,
    /// The connected streams. The newest one describes the proxy.
    streams: BTreeMap<u64, Box<Progress>>,
    /// The streams of processes that a reload has replaced. They report calls and removals.
    retired: BTreeMap<u64, Box<Progress>>,
    /// Set from the rejection of the proxy's token until a stream is authorized.
    is_denied: bool,
    rotation: Option<Rotation>,
    /// The last denial while no stream was connected, with the time until which it is reported.
    denial: Option<(StreamDenial, Instant)>,
    /// The streams that wait for a leaf certificate, with the error of its last request.
    awaited_leaves: BTreeMap<u64, String>,
    calls: mesh::traffic::Window,
    listeners: lost_listeners::Listeners,
    usage: usage::Counters,
    upstream_use: callers::UpstreamUse,
    /// Time at which the record is dropped, once its local proxy is deregistered and disconnected.
    expires_at: Option<Instant>,
}

/// A rejection of the proxy's token that is not published yet, because the proxy may reconnect with
/// a new token.
#[derive(Debug)]
struct Rotation {
    /// The stream that the rejection ended.
    stream: u64,
    /// Set after the second rejection, which is expected: the proxy tries its old token once more
    /// before it reads its token file again.
    has_retried: bool,
}

/// The handle through which one stream writes its proxy's status.
#[derive(Debug)]
pub(super) struct Reporter {
    board: Arc<StatusBoard>,
    proxy: ProxyKey,
    stream: u64,
    /// Fingerprint of the stream's token.
    token: Str,
    software: String,
    /// The service of the last plan.
    service: Option<(Tenancy, ServiceName)>,
    pub(super) ack_key: Option<u64>,
    pub(super) is_retired: bool,
    is_authorized: bool,
    /// The last values passed to [`Self::set_state`] and [`Self::set_stalled`].
    state: Option<ConfigState>,
    is_stalled: bool,
    awaited_leaf: Option<String>,
    closed: Option<Outcome>,
    unsigned: BTreeSet<Identity>,
    warnings: Vec<String>,
    /// Set from a new plan or leaf certificate until the proxy has applied it.
    may_start_listening: bool,
}

impl Record {
    fn describe(&self) -> ProxyStatus {
        let mut status = self.status.clone();
        match self.streams.last_key_value() {
            Some((_, progress)) => progress.describe(&mut status, Instant::now()),
            None if self.is_denied => status.state = ConfigState::Denied,
            None if status.connected_at.is_none() => status.state = ConfigState::NeverConnected,
            None => status.state = ConfigState::Disconnected,
        }
        status.removals_index = status.removals_index.map(|own| self.enforced_by_all(own));
        let denial = self.denial.filter(|(_, until)| Instant::now() < *until);
        status.denied_stream = denial.map(|(reason, _)| reason);
        status.awaited_leaf = self.awaited_leaves.values().next_back().cloned();
        status
    }
}

impl StatusBoard {
    pub(super) fn new(
        local: Arc<dyn ProxyRegistry>,
        tasks: TaskTracker,
        stopping: CancellationToken,
    ) -> Self {
        Self {
            local,
            records: Mutex::default(),
            tasks,
            stopping,
            changed: Notify::new(),
            traffic_changed: Notify::new(),
            outdated_at: Mutex::default(),
            started_at: Instant::now(),
        }
    }

    pub(super) fn get(&self, proxy: &ScopedId) -> ProxyStatus {
        let key = ProxyKey::Local(proxy.clone());
        let status = self.records.lock().by_proxy.get(&key).map(Record::describe);
        ProxyStatus {
            problem: self.local.proxy_problem(proxy),
            problem_is_critical: self.local.is_proxy_broken(proxy),
            withdrawn: self.local.withdrawn_proxy(proxy).map(Box::new),
            ..status.unwrap_or_default()
        }
    }

    pub(super) fn upstreams(&self, proxy: &ScopedId) -> Option<Vec<Upstream>> {
        let key = ProxyKey::Local(proxy.clone());
        self.records.lock().by_proxy.get(&key)?.streams.last_key_value()?.1.upstreams()
    }

    /// Returns `false` if the acknowledgement belongs to no connected stream of the proxy.
    pub(super) fn acknowledge(&self, proxy: &ScopedId, ack: Acknowledgement) -> bool {
        let mut records = self.records.lock();
        let Some(record) = records.by_proxy.get_mut(&ProxyKey::Local(proxy.clone())) else {
            return false;
        };
        if record.acknowledge_retired(&ack) {
            self.changed.notify_one();
            return true;
        }
        let was_frozen = record.is_frozen();
        if !record.streams.values_mut().any(|stream| stream.acknowledge(&ack, Instant::now())) {
            return false;
        }
        if was_frozen {
            self.publish_problem(&ProxyKey::Local(proxy.clone()), record);
        }
        record.status.last_acknowledged_at = Some(now());
        // With a second stream, another process has taken over.
        record.status.stopped |= ack.stopping && record.streams.len() == 1;
        if let Some(message) = ack.error {
            let message = message.chars().take(ProxyStatus::MAX_TEXT_BYTES).collect();
            record.status.last_rejection =
                Some(rejection(&record.status, "Listener".into(), message));
        }
        self.changed.notify_one();
        true
    }

    /// Returns the record of `proxy`, creating it if necessary.
    fn record<'r>(&self, records: &'r mut Records, proxy: &ProxyKey) -> &'r mut Record {
        if records.by_proxy.len() >= records.prune_at {
            records
                .by_proxy
                .retain(|id, it| it.upstream_use.is_called() || !self.is_deregistered(id));
            records.prune_at = 2 * records.by_proxy.len() + 16;
        }
        records.by_proxy.entry(proxy.clone()).or_default()
    }

    fn is_deregistered(&self, proxy: &ProxyKey) -> bool {
        matches!(proxy, ProxyKey::Local(id) if !self.local.has_proxy(id))
    }

    /// Returns `true` if `token` was the last to receive the proxy's configuration. For a local
    /// proxy, that is also known after a restart.
    fn is_proxy_token(&self, proxy: &ProxyKey, record: Option<&Record>, token: &Str) -> bool {
        match proxy {
            ProxyKey::Local(id) => self.local.is_proxy_token(id, token),
            ProxyKey::Catalog(_) => record.is_some_and(|record| record.token == *token),
        }
    }

    fn set_problem(&self, proxy: &ProxyKey, status: &mut ProxyStatus, problem: Option<Outcome>) {
        let output = problem.as_ref().map(|problem| problem.output.clone());
        let has_changed = match proxy {
            ProxyKey::Local(id) => self.local.set_proxy_problem(id, problem),
            ProxyKey::Catalog(_) => {
                status.problem_is_critical =
                    problem.is_some_and(|it| it.status == CheckStatus::Critical);
                std::mem::replace(&mut status.problem, output.clone()) != output
            }
        };
        match (has_changed, output) {
            (true, Some(output)) => failures::notice!(error, %proxy, "{output}"),
            (true, None) => {
                tracing::info!(%proxy, "the proxy's configuration works again")
            }
            (false, _) => {}
        }
    }

    pub(super) fn has_deregistered_proxy(&self, service: &Service) -> bool {
        self.records.lock().still_running.values().any(|proxy| {
            let (tenancy, name) = &proxy.service;
            Instant::now() < proxy.until
                && *tenancy == service.tenancy
                && name.matches_ascii(&service.name)
        })
    }

    pub(super) fn has_connected_proxy(&self) -> bool {
        self.records.lock().by_proxy.values().any(|record| record.status.connected)
    }

    pub(super) fn reporter(
        self: &Arc<Self>,
        proxy: ProxyKey,
        stream: u64,
        token: Str,
        software: String,
    ) -> Reporter {
        Reporter {
            board: Arc::clone(self),
            proxy,
            stream,
            token,
            software,
            service: None,
            ack_key: None,
            is_retired: false,
            is_authorized: false,
            state: None,
            is_stalled: false,
            awaited_leaf: None,
            closed: None,
            unsigned: BTreeSet::new(),
            warnings: Vec::new(),
            may_start_listening: false,
        }
    }
}

impl Reporter {
    /// Notes what an update means for the proxy's health.
    pub(super) fn observe(&mut self, update: &Update) {
        if self.is_retired {
            return self.observe_retired(update);
        }
        if !std::mem::replace(&mut self.is_authorized, true) {
            let mut records = self.board.records.lock();
            records.still_running.remove(&self.proxy);
            let record = self.board.record(&mut records, &self.proxy);
            let progress = Progress::new(self.software.clone(), self.ack_key);
            record.streams.insert(self.stream, Box::new(progress));
            record.status.stopped = false;
            self.take_over(record);
            self.watch_liveness();
        }
        self.edit_progress(|progress| progress.observe(update, Instant::now()));
        if let Some(plan) = &update.plan {
            self.service = Some((plan.tenancy.clone(), plan.service.clone()));
            self.closed = closed_chains(plan);
            self.compare_listeners(plan);
            self.prune_usage(plan);
            if !self.unsigned.is_empty() {
                let needed = plan.identities();
                self.unsigned.retain(|subject| needed.contains(subject));
            }
        }
        for (subject, leaf) in &update.leaves {
            match leaf {
                Some(_) => self.unsigned.remove(subject),
                None => self.unsigned.insert(subject.clone()),
            };
        }
        self.may_start_listening |= update.plan.is_some() || !update.leaves.is_empty();
    }

    /// Replaces the settings without effect, and logs the new ones.
    pub(super) fn set_warnings(&mut self, warnings: Vec<String>) {
        for warning in warnings.iter().filter(|warning| !self.warnings.contains(warning)) {
            failures::notice!(warn, proxy = %self.proxy, "{warning}");
        }
        self.edit(|status| status.warnings.clone_from(&warnings));
        self.warnings = warnings;
    }

    pub(super) fn report(&mut self, delivery: Delivery) {
        let failure = match delivery {
            Delivery::Failed(outcome) => Some(outcome),
            Delivery::Applied => None,
        };
        let unsigned = self.unsigned.first().map(|subject| {
            Outcome::warning(format!(
                "the proxy has no leaf certificate for {subject}, so it carries no traffic for \
                 it; the agent's log gives the cause"
            ))
        });
        let problems = [unsigned, self.closed.clone(), failure].into_iter().flatten();
        let mut worst = problems.max_by_key(|problem| problem.status);
        self.edit_progress(|progress| {
            progress.reported_problem = worst.take();
            worst = progress.problem();
        });
        self.edit(|status| self.board.set_problem(&self.proxy, status, worst));
        if std::mem::take(&mut self.may_start_listening)
            && let ProxyKey::Local(id) = &self.proxy
        {
            self.board.local.check_proxy_now(id);
        }
    }

    pub(super) fn is_critical(&self) -> bool {
        if let ProxyKey::Local(id) = &self.proxy {
            return self.board.local.is_proxy_broken(id);
        }
        let records = self.board.records.lock();
        records.by_proxy.get(&self.proxy).is_some_and(|record| record.status.problem_is_critical)
    }

    /// Records the error that ends the stream.
    pub(super) fn end(&mut self, error: &StreamError) {
        if self.is_retired {
            return;
        }
        let mut records = self.board.records.lock();
        if let StreamError::NotRegistered(_) = error {
            if self.board.is_deregistered(&self.proxy) {
                self.board.forget(&mut records, &self.proxy);
                let now = Instant::now();
                let until = now + DENIAL_LIFETIME;
                records.still_running.retain(|_, proxy| now < proxy.until);
                if let Some(service) = self.service.take() {
                    let proxy = StillRunning { service, token: self.token.clone(), until };
                    records.still_running.insert(self.proxy.clone(), proxy);
                } else if let Some(proxy) = records.still_running.get_mut(&self.proxy)
                    && proxy.token == self.token
                {
                    proxy.until = until;
                }
            }
        } else if self.board.is_proxy_token(
            &self.proxy,
            records.by_proxy.get(&self.proxy),
            &self.token,
        ) {
            let record = records.by_proxy.entry(self.proxy.clone()).or_default();
            record.streams.remove(&self.stream);
            record.is_denied = true;
            // This also covers a token that was revoked while the proxy or the agent was away.
            let problem = Outcome::critical(format!(
                "the proxy's token was rejected, so the proxy gets no updates, and denies every \
                 caller that it authorizes: {error}; restart it with a token that has \
                 service:write on its service"
            ));
            match &mut record.rotation {
                None if self.is_authorized && record.status.is_built_in() => {
                    record.rotation = Some(Rotation { stream: self.stream, has_retried: false });
                    self.publish_after_grace(problem);
                }
                Some(rotation) if !rotation.has_retried => rotation.has_retried = true,
                _ => self.board.set_problem(&self.proxy, &mut record.status, Some(problem)),
            }
            self.board.notify(&self.proxy);
        }
        self.note_denial(&mut records, error);
        self.is_authorized = false;
    }

    fn note_denial(&self, records: &mut Records, error: &StreamError) {
        let reason = match error {
            StreamError::Denied(_) => StreamDenial::MissingPermission,
            StreamError::UnknownToken(_) => StreamDenial::UnknownToken,
            StreamError::NotRegistered(_) => return,
        };
        // Create a record only for a registered proxy. The caller chooses the name, and could
        // otherwise create any number of records.
        if matches!(&self.proxy, ProxyKey::Local(id) if self.board.local.has_proxy(id)) {
            self.board.record(records, &self.proxy);
        }
        if let Some(record) = records.by_proxy.get_mut(&self.proxy)
            && record.streams.is_empty()
        {
            record.denial = Some((reason, Instant::now() + DENIAL_LIFETIME));
            self.board.notify(&self.proxy);
        }
    }

    pub(super) fn record_acknowledgement(&self) {
        self.edit(|status| status.last_acknowledged_at = Some(now()));
        self.edit_progress(|progress| progress.note_activity(Instant::now()));
    }

    pub(super) fn record_drain(&self, drain_time: Duration) {
        self.edit_progress(|progress| progress.start_drain(drain_time, Instant::now(), now()));
    }

    pub(super) fn record_removals(&self, index: u64) {
        self.edit_progress(|progress| progress.removals_index = Some(index));
    }

    pub(super) fn set_state(&mut self, state: ConfigState) {
        if self.state.replace(state) != Some(state) {
            self.edit_progress(|progress| progress.set_state(state, Instant::now()));
        }
    }

    pub(super) fn set_stalled(&mut self, is_stalled: bool) {
        if std::mem::replace(&mut self.is_stalled, is_stalled) != is_stalled {
            self.edit_progress(|progress| progress.is_stalled = is_stalled);
        }
    }

    /// Only a stream that has its plan requests a certificate, so its token is the proxy's.
    pub(super) fn set_awaited_leaf(&mut self, error: Option<String>) {
        if self.awaited_leaf != error && !self.is_retired {
            self.awaited_leaf.clone_from(&error);
            let mut records = self.board.records.lock();
            let awaited = &mut self.board.record(&mut records, &self.proxy).awaited_leaves;
            awaited.remove(&self.stream);
            awaited.extend(error.map(|error| (self.stream, error)));
            self.board.notify(&self.proxy);
        }
    }

    fn edit_progress(&self, change: impl FnOnce(&mut Progress)) {
        let mut records = self.board.records.lock();
        let record = records.by_proxy.get_mut(&self.proxy);
        if let Some(progress) = record.and_then(|record| record.streams.get_mut(&self.stream)) {
            change(progress);
            self.board.notify(&self.proxy);
        }
    }

    pub(super) fn record_rejection(&self, resource_type: String, message: String) {
        self.edit(|status| status.last_rejection = Some(rejection(status, resource_type, message)));
    }

    /// Publishes `problem` unless a stream is authorized within [`ROTATION_GRACE`].
    fn publish_after_grace(&self, problem: Outcome) {
        let board = Arc::clone(&self.board);
        let proxy = self.proxy.clone();
        let token = self.token.clone();
        let stream = self.stream;
        self.board.tasks.spawn(async move {
            if board.stopping.run_until_cancelled(sleep(ROTATION_GRACE)).await.is_none() {
                return;
            }
            let mut records = board.records.lock();
            if let Some(record) = records.by_proxy.get_mut(&proxy)
                && record.rotation.take_if(|rotation| rotation.stream == stream).is_some()
                && board.is_proxy_token(&proxy, Some(&*record), &token)
            {
                board.set_problem(&proxy, &mut record.status, Some(problem));
                board.notify(&proxy);
            }
        });
    }

    /// Changes the status, unless another connected stream owns it.
    fn edit(&self, change: impl FnOnce(&mut ProxyStatus)) {
        let mut records = self.board.records.lock();
        let Some(record) = records.by_proxy.get_mut(&self.proxy).filter(|_| self.is_authorized)
        else {
            return;
        };
        if !record.status.connected {
            self.take_over(record);
        }
        if record.stream == self.stream {
            change(&mut record.status);
            self.board.notify(&self.proxy);
        }
    }

    fn take_over(&self, record: &mut Record) {
        if let ProxyKey::Local(id) = &self.proxy {
            self.board.local.set_proxy_token(id, &self.token);
        }
        record.token.clone_from(&self.token);
        record.stream = self.stream;
        record.is_denied = false;
        record.rotation = None;
        record.denial = None;
        record.status.software.clone_from(&self.software);
        record.status.warnings.clone_from(&self.warnings);
        (record.status.connected, record.status.connected_at) = (true, Some(now()));
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        let mut records = self.board.records.lock();
        let Some(record) = records.by_proxy.get_mut(&self.proxy) else { return };
        record.streams.remove(&self.stream);
        record.awaited_leaves.remove(&self.stream);
        record.retired.remove(&self.stream);
        if record.stream == self.stream {
            self.board.release(&self.proxy, record);
        }
        self.board.notify(&self.proxy);
    }
}

/// Dates a rejection. A repetition keeps its first time, so that retries cause no reports.
fn rejection(status: &ProxyStatus, resource_type: String, message: String) -> LastRejection {
    let repeated = status.last_rejection.as_ref().filter(|last| last.message == message);
    LastRejection { at: repeated.map_or_else(now, |last| last.at), resource_type, message }
}

#[cfg(test)]
mod tests;
