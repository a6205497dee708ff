//! Turns a report, which is an OpenTelemetry `ExportLogsServiceRequest`, into batches.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mesh::{
    plan::{Direction, DownstreamTls, FilterChain, Forwarding, Listener, Plan, ProxyKind},
    traffic::{Batch, caller},
};
use model::{Str, mesh::traffic::Coverage};
use wire_format::protobuf::Field;

use super::{
    dependency,
    entry::{CLOSED_CHAIN, Entry, Kind, LIMITED_CHAIN, Outcome},
    open_calls::OpenCalls,
    sampling::{HostId, Log, Sampler, Sampling},
};

/// Field numbers of `resource_logs.scope_logs.log_records.body.string_value`.
const ENTRY_PATH: [u32; 5] = [1, 2, 2, 5, 1];
/// Maximum number of flows in one report. Envoy sends a report when it reaches 16 KiB.
const MAX_FLOWS: usize = 512;
/// Time that is added to the caller's clock, so that a call may have begun before its origin.
const CLOCK_OFFSET: Duration = Duration::from_secs(86_400);

/// Decodes the reports of one Envoy. The `now` arguments are from one monotonic clock.
#[derive(Debug, Default)]
pub struct Decoder {
    /// The TCP filter chains on which a response was seen. On the others,
    /// [`Outcome::Unanswered`] is not counted, because their protocol may have no responses.
    answering: BTreeSet<Str>,
    open_calls: OpenCalls,
    ignores_open_calls: bool,
}

#[derive(Debug, Default)]
pub struct Decoded {
    pub batches: Vec<Batch>,
    /// Set if the report is from [`Log::Failures`], even if none of its calls has failed.
    pub is_failure_log: bool,
    /// Set if the report is about open calls, which only [`Decoder::count_open_calls`] returns.
    pub is_open_log: bool,
}

/// The entries of a report that have the same filter chain, route and caller.
struct Group<'p> {
    batch: Batch,
    listener: &'p Listener,
    chain: Option<&'p FilterChain>,
    host: Option<HostId>,
    connect_timeout: Option<Duration>,
}

impl Decoder {
    /// Decodes a report, and counts its requests in `sampler`. Each call counts `scale` times.
    /// Returns `None` for invalid protobuf. Entries that the plan does not explain are skipped.
    pub fn decode(
        &mut self,
        report: &[u8],
        plan: &Plan,
        scale: u64,
        sampler: &mut Sampler,
        now: Duration,
    ) -> Option<Decoded> {
        let now = now + CLOCK_OFFSET;
        let mut is_open_log = false;
        let mut groups = BTreeMap::new();
        let mut is_failure_log = false;
        visit(report, &ENTRY_PATH, &mut |bytes| {
            let Some(entry) = str::from_utf8(bytes).ok().and_then(Entry::parse) else { return };
            is_failure_log |= entry.kind.log() == Some(Log::Failures);
            is_open_log |= entry.kind.log().is_none();
            let id = [entry.chain, entry.host, entry.cluster, entry.caller, entry.forwarded_caller];
            if (groups.len() < MAX_FLOWS || groups.contains_key(&id))
                && let Some(group) = groups.entry(id).or_insert_with(|| Group::of(&entry, plan))
            {
                group.batch.coverage.open_calls = !self.ignores_open_calls;
                if entry.is_one_way()
                    && group.chain.is_some_and(|it| !self.answering.contains(&it.stat_prefix))
                {
                    group.batch.add_one_way(entry.duration);
                }
                if entry.kind.log().is_some() {
                    self.add(&entry, group, plan, scale, sampler, now);
                } else if !self.ignores_open_calls
                    && let Some(flow) = self.open_calls.flow(&group.batch, now)
                {
                    flow.observe(&entry, now);
                }
            }
        })?;
        self.open_calls.prune(self.ignores_open_calls, now);
        let batches = groups.into_values().flatten().map(|group| group.batch);
        let batches = batches.filter(|batch| !batch.is_empty()).collect();
        Some(Decoded { batches, is_failure_log, is_open_log })
    }

    /// Returns the calls that are stalled now, and the connections that were just answered.
    pub fn count_open_calls(&mut self, now: Duration) -> Vec<Batch> {
        self.open_calls.count(now + CLOCK_OFFSET)
    }

    /// Returns `true` while [`Self::count_open_calls`] has calls to evaluate.
    pub fn has_open_calls(&self) -> bool {
        !self.open_calls.is_idle()
    }

    /// Returns `true` if there are too many open calls. The caller must then ignore them, which
    /// bounds their memory.
    pub fn is_overloaded(&self) -> bool {
        self.open_calls.is_overloaded()
    }

    /// Returns the approximate memory of the flows and their open calls, in bytes.
    pub fn bytes(&self) -> usize {
        self.open_calls.bytes()
    }

    /// Sets whether open calls are ignored. The batches then say that they do not cover them.
    pub fn ignore_open_calls(&mut self, ignores: bool) {
        if std::mem::replace(&mut self.ignores_open_calls, ignores) != ignores {
            self.open_calls.clear();
        }
    }

    /// Frees the flows and their open calls, and ignores open calls from now on.
    pub fn release_memory(&mut self) {
        self.ignores_open_calls = true;
        self.open_calls.clear();
    }

    /// Forgets the filter chains that a new plan lacks.
    pub fn retain(&mut self, plan: &Plan) {
        let chains = plan.listeners.iter().flat_map(|listener| &listener.filter_chains);
        self.answering = chains.filter_map(|it| self.answering.take(&it.stat_prefix)).collect();
    }

    fn add(
        &mut self,
        entry: &Entry<'_>,
        group: &mut Group<'_>,
        plan: &Plan,
        scale: u64,
        sampler: &mut Sampler,
        now: Duration,
    ) {
        let mut weight = 1_u64;
        if let (Kind::Request(log), Some(host)) = (entry.kind, &group.host) {
            weight = Sampling::from_metadata(entry.sampling).weight(log);
            sampler.count(host.clone(), log, weight);
        }
        let name = group.chain.map(|chain| &chain.stat_prefix);
        if entry.kind == Kind::Connection(Log::Calls) && entry.response_bytes > 0 {
            self.answering.extend(name.cloned());
        }
        let reaches_application = plan.reaches_application(group.batch.key.direction);
        let weight = weight.saturating_mul(scale);
        // The log of all calls has one final entry for each, whatever its outcome.
        let is_final = entry.kind.log() == Some(Log::Calls) && !entry.is_open;
        if is_final && reaches_application && group.batch.is_from_peer() {
            let Batch { received_bytes, sent_bytes, .. } = &mut group.batch;
            for (sum, bytes) in
                [(received_bytes, entry.request_bytes), (sent_bytes, entry.response_bytes)]
            {
                *sum = sum.saturating_add(bytes.saturating_mul(weight));
            }
        }
        let mut flow = self.open_calls.flow(&group.batch, now);
        let given_up = flow.as_mut().and_then(|flow| flow.end(entry, now));
        let reason = match entry.outcome(reaches_application, group.connect_timeout) {
            Some(Outcome::Succeeded) | None if given_up.is_some() => given_up,
            Some(Outcome::Succeeded) => None,
            Some(Outcome::Failed(reason)) => Some(reason),
            Some(Outcome::Unanswered(reason))
                if name.is_some_and(|it| self.answering.contains(it)) =>
            {
                Some(reason)
            }
            Some(Outcome::Unanswered(_)) | None => return,
        };
        let reason = reason.map(|it| flow.as_mut().map_or(it, |flow| flow.correct(entry, it, now)));
        let error = reason.map(|reason| {
            let mut error = entry.error(reason);
            let describe = |it| dependency::describe(entry, reason, plan, group.listener, it);
            if let Some(dependency) = group.chain.and_then(describe) {
                error.detail = dependency.into();
            }
            error
        });
        // A sidecar's application has only one address, which the call's error already names.
        let has_one_address = reaches_application && plan.kind == ProxyKind::Sidecar;
        if let Some(flow) = flow.filter(|_| !has_one_address) {
            flow.note_dial(entry, reason, weight, &mut group.batch);
        }
        if error.is_none() && matches!(entry.status, Some(400..500)) {
            let sum = &mut group.batch.counts.client_errors;
            *sum = sum.saturating_add(weight);
        }
        group.batch.add(weight, entry.latency, error);
    }
}

impl<'p> Group<'p> {
    fn of(entry: &Entry<'_>, plan: &'p Plan) -> Option<Self> {
        let name = entry.chain.trim_start_matches(CLOSED_CHAIN).trim_start_matches(LIMITED_CHAIN);
        let (mut key, listener, chain) = plan.listeners.iter().find_map(|listener| {
            let chain = listener.filter_chains.iter().find(|it| &*it.stat_prefix == name);
            let has_log =
                plan.kind != ProxyKind::Sidecar || listener.direction == Direction::Inbound;
            let is_match = chain.is_some() || (name.is_empty() && has_log);
            Some((is_match.then(|| plan.flow(listener, chain))??, listener, chain))
        })?;
        if let Some(DownstreamTls::Mutual { peers, .. }) = chain.and_then(|it| it.tls.as_ref()) {
            let forwarded = Some(entry.forwarded_caller).filter(|id| !id.is_empty());
            let partition = &plan.tenancy.partition;
            key.source = caller(&plan.trust_for(peers), partition, entry.caller, forwarded);
        }
        let mut host = None;
        let mut connect_timeout = None;
        let mut coverage = Coverage::FULL;
        match chain.map(|chain| &chain.forwarding) {
            Some(Forwarding::Http(http)) => {
                let named = http.virtual_hosts.iter().find(|it| &*it.name == entry.host);
                host = Some((http.route_name.clone(), named.map(|it| it.name.clone())));
                // Envoy logs only the last attempt of a request.
                let hosts = http.virtual_hosts.iter();
                let mut routes = hosts
                    .filter(|it| named.is_none_or(|named| named.name == it.name))
                    .flat_map(|it| &it.routes);
                coverage.retried_dials = routes.all(|route| route.retry_on.is_empty());
                if key.destination.is_none() {
                    let destinations = plan.destinations.as_ref()?;
                    key.destination =
                        destinations.of_route(Some(entry.host), Some(entry.cluster)).cloned();
                }
            }
            Some(Forwarding::Tcp { cluster, .. }) => {
                connect_timeout = plan.clusters.get(cluster).map(|it| it.connect_timeout);
                coverage.data_timing = false;
            }
            Some(Forwarding::Closed { .. }) | None => {}
        }
        let batch = Batch { coverage, ..Batch::new(key, host.is_some()) };
        Some(Self { batch, listener, chain, host, connect_timeout })
    }
}

/// Passes each value of the nested field `path` to `found`. Unlike generated code it allocates
/// nothing, so a report of empty messages cannot multiply in memory.
fn visit<'a>(mut message: &'a [u8], path: &[u32], found: &mut impl FnMut(&'a [u8])) -> Option<()> {
    let Some((wanted, rest)) = path.split_first() else {
        found(message);
        return Some(());
    };
    while !message.is_empty() {
        match Field::read(&mut message).ok()? {
            (number, Field::Bytes(content)) if number == *wanted => visit(content, rest, found)?,
            _ => {}
        }
    }
    Some(())
}
