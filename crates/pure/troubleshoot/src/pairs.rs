//! The recent calls of a partition, for each pair of services.
//!
//! Up to four proxies see one call. Their flows are grouped by pair, and [`assess`] takes the
//! figures from the first hop that saw it, so no call is counted twice.

mod called;
mod ended;
mod verdict;

use std::collections::{BTreeMap, BTreeSet};

use model::{
    NodeName, PeerName, Scope, ServiceKind, Str, Tenancy,
    acl::Required,
    mesh::{
        discovery_chain::ChainTarget,
        traffic::{Direction, Flow, FlowEnd, FlowState, LATEST_PERIOD, Latency, Reason, WINDOW},
    },
};
use peering::used_resolvers;
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    exports::export_chain,
    query::{KeyListPolicy, LeaderView, Query},
};

use self::ended::Ended;
pub use self::{called::CalledNames, verdict::Verdict};
use crate::{
    call::StoredPaths,
    changes::with_changes,
    health::{gets_calls, mesh_endpoints_query},
    observed::{all_proxies, is_stale, last_traffic, sees_namespace},
    proxies::ProxyStatusQuery,
    report::{Code, Finding, Status},
    traffic::{Assessment, Hop, assess},
};
pub use crate::{
    call::{settings::Settings, symptom::explain},
    observed::{Pair, folded},
};

/// Maximum number of pairs in a result.
const MAX_PAIRS: usize = 10_000;
/// Maximum number of pairs in a result whose cause is sought in the store.
const MAX_EXPLAINED: usize = 50;

/// The flows that the caller may read, by pair.
#[derive(Debug, Default)]
pub struct PairFlows {
    flows: BTreeMap<Pair, Vec<(Hop, Flow)>>,
    /// The last flow of a proxy that has stopped reporting, with its node.
    stale: BTreeMap<Pair, (NodeName, Hop, Flow)>,
    /// The ID and the node of a proxy at each hop whose calls do not all succeed.
    witnesses: BTreeMap<(Pair, Hop), (Str, NodeName)>,
    pub(crate) datacenter: Str,
    /// The services to which the discovery chain of a local destination sends calls.
    targets: BTreeMap<FlowEnd, Targets>,
    proxies: usize,
    /// The service of each proxy that reports none, or only some, of its calls.
    pub unreported: Vec<FlowEnd>,
}

#[derive(Debug, Default)]
struct Targets {
    in_use: BTreeSet<FlowEnd>,
    with_failover: BTreeSet<FlowEnd>,
    has_failed_over: bool,
}

impl PairFlows {
    pub fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        partition: &str,
        datacenter: &Str,
    ) -> Self {
        let mut this = Self { datacenter: datacenter.clone(), ..Self::default() };
        for proxy in all_proxies(reader, partition) {
            let row = &proxy.service;
            let traffic = last_traffic(reader, leader, &proxy);
            this.proxies += 1;
            // Count a disconnected proxy as not reporting, because calls through a stopped proxy
            // fail without being counted.
            let is_gone = is_stale(&proxy)
                || leader.proxy_status(&proxy).is_some_and(|it| !it.status.connected);
            if is_gone || traffic.as_ref().is_none_or(|it| it.is_truncated) {
                let name = if row.kind.is_gateway() {
                    &row.service
                } else {
                    &row.proxy.destination_service_name
                };
                this.unreported.push(FlowEnd::new(&row.peer_name, partition, &row.namespace, name));
            }
            for flow in traffic.into_iter().flat_map(|it| it.flows) {
                let hop = match flow.key.direction {
                    Direction::Outbound => Hop::Source,
                    Direction::Inbound if row.kind == ServiceKind::MeshGateway => Hop::Gateway,
                    Direction::Inbound => Hop::Destination,
                };
                let pair = (
                    flow.key.source.as_ref().map(folded),
                    flow.key.destination.as_ref().map(folded),
                );
                if flow.state() > FlowState::Succeeding
                    || flow.history.as_ref().is_some_and(|it| it.recurs())
                {
                    let name = (row.id.clone(), proxy.node.node.clone());
                    this.witnesses.insert((pair.clone(), hop), name);
                }
                let current = this.flows.entry(pair.clone()).or_default();
                if !is_gone {
                    current.push((hop, flow));
                } else if pair.0.is_some()
                    && flow.state() != FlowState::Idle
                    && flow.last_call_age < WINDOW
                    && this.stale.get(&pair).is_none_or(|it| hop < it.1)
                {
                    this.stale.insert(pair, (proxy.node.node.clone(), hop, flow));
                }
            }
        }
        let tenancy = Tenancy::all_namespaces(&Str::from(partition));
        let all = ProxyStatusQuery { tenancy, service: None };
        for proxy in all.withdrawn(reader, leader) {
            this.proxies += 1;
            let end = FlowEnd::new(&PeerName::local(), partition, &proxy.namespace, &proxy.service);
            this.unreported.push(end);
        }
        this.follow_chains(reader, datacenter);
        this
    }

    /// Moves the flows of each chain's targets to the pair that the source reports. A source
    /// reports a call under the service at the start of the discovery chain, whereas the
    /// destination's sidecar reports it under its own service.
    fn follow_chains(&mut self, reader: &Reader<'_>, datacenter: &Str) {
        let starts = self
            .flows
            .iter()
            .filter(|(_, flows)| flows.iter().any(|(hop, _)| *hop < Hop::Destination));
        let starts: BTreeSet<Pair> = starts.map(|(pair, _)| pair.clone()).collect();
        let mut moved = Vec::new();
        for start in &starts {
            let (Some(_), Some(destination)) = start else { continue };
            let targets = self.targets.entry(destination.clone());
            let targets = targets.or_insert_with(|| {
                Targets::read(reader, destination, datacenter).unwrap_or_default()
            });
            let ends = targets.with_failover.iter().map(|it| (start.0.clone(), Some(it.clone())));
            for end in ends.filter(|end| !starts.contains(end)) {
                let flows = self.flows.get(&end).cloned().unwrap_or_default();
                self.flows.entry(start.clone()).or_default().extend(flows);
                moved.push(end);
            }
        }
        for pair in moved {
            self.flows.remove(&pair);
        }
    }

    pub fn pairs(&self) -> impl Iterator<Item = &Pair> {
        self.flows.keys()
    }

    /// Returns a pair's flows, and those of unknown sources that may explain its failures.
    pub(crate) fn of(&self, pair: &Pair) -> impl Iterator<Item = (Hop, &Flow)> {
        let unknown = pair.1.as_ref().and_then(|end| self.flows.get(&(None, Some(end.clone()))));
        self.flows.get(pair).into_iter().chain(unknown).flatten().map(|(hop, flow)| (*hop, flow))
    }

    /// Returns the services at which calls to `destination` end now.
    pub(crate) fn targets<'a>(
        &'a self,
        destination: &'a FlowEnd,
    ) -> impl Iterator<Item = &'a FlowEnd> {
        let chain = self.targets.get(destination).into_iter().flat_map(|it| &it.in_use);
        chain.chain((!destination.peer.is_local()).then_some(destination))
    }

    /// Returns the service of a peer at which calls to `destination` end now.
    pub fn peer_target<'a>(&'a self, destination: &'a FlowEnd) -> Option<&'a FlowEnd> {
        self.targets(destination).find(|it| !it.peer.is_local())
    }

    /// Assesses the connections that a proxy handled without knowing their source.
    pub(crate) fn assess_unknown_source(&self, pair: &Pair) -> Assessment {
        let flows = self.flows.get(pair).into_iter().flatten();
        let flows = flows
            .filter(|(hop, flow)| *hop == Hop::Destination || flow.state() > FlowState::Succeeding);
        let anyone = FlowEnd::new(&PeerName::local(), "", "", "");
        let identified: Vec<(Hop, Flow)> = flows
            .map(|(hop, flow)| {
                let mut flow = flow.clone();
                flow.key.source = Some(anyone.clone());
                (*hop, flow)
            })
            .collect();
        let others = self.flows.iter().filter(|(it, _)| it.0.is_some() && it.1 == pair.1);
        let others = others.flat_map(|(_, flows)| flows).map(|(_, flow)| flow);
        let mut found = assess(identified.iter().map(|(hop, flow)| (*hop, flow)));
        // A mesh gateway sees a refused TCP connection only as a reset, and not who waits on one.
        // The pair that the destination reports has the verdict.
        let explanations: &[Reason] = match found.cause.map(|cause| cause.reason) {
            Some(Reason::Reset) => &[Reason::Denied, Reason::HostRemoved],
            Some(Reason::Canceled) => &[Reason::Denied, Reason::HostRemoved, Reason::Canceled],
            Some(Reason::Unanswered) => &[Reason::Unanswered],
            _ => &[],
        };
        found.is_harmless |= others.clone().any(|flow| {
            flow.last_call_age < WINDOW
                && explanations.iter().any(|reason| flow.latest.failed_for(*reason) > 0)
        });
        found.among(others)
    }
}

impl Targets {
    fn read(reader: &Reader<'_>, of: &FlowEnd, datacenter: &Str) -> Option<Self> {
        let of = of.peer.is_local().then_some(of)?;
        let chain = export_chain(reader, &of.partition, &of.service, datacenter)?;
        let end = |it: &ChainTarget| {
            let partition = if it.peer.is_local() { &it.partition } else { &of.partition };
            let name = peering::target_name(it);
            folded(&FlowEnd::new(&it.peer, partition, &name.namespace, &name.name))
        };
        let is_usable = |FlowEnd { partition, service, peer }: &FlowEnd| {
            let scope = Scope::peer(partition, peer);
            let query = mesh_endpoints_query(scope, &service.namespace, &service.name);
            reader.query_unfiltered(&query).iter().any(|row| gets_calls(row, false))
        };
        let with_failover = chain.targets.values().map(end).collect();
        let mut this = Self { with_failover, ..Self::default() };
        for resolver in used_resolvers(&chain) {
            let Some(primary) = chain.targets.get(&resolver.target).map(end) else { continue };
            let standby = resolver.failover.iter().filter(|_| !is_usable(&primary));
            let standby = standby.flat_map(|it| &it.targets).filter_map(|id| chain.targets.get(id));
            let failover = standby.map(end).find(is_usable);
            this.has_failed_over |= failover.is_some();
            this.in_use.insert(failover.unwrap_or(primary));
        }
        Some(this)
    }
}

/// Query for the pairs of services with recent calls, or with calls that a change has ended. Those
/// with the worst state are first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TrafficQuery {
    pub partition: Str,
    /// The agent's datacenter, which the store does not record.
    pub datacenter: Str,
    /// Filters: `namespace`, `service`, `source`, `destination` and `peer` each select the pairs
    /// that have a matching end.
    ///
    /// An empty filter selects all pairs. A service is given by its name alone, or as the result
    /// formats it.
    pub namespace: Str,
    pub service: Str,
    pub source: Str,
    pub destination: Str,
    pub peer: Str,
    /// Selects the pairs whose status is not OK.
    pub only_failing: bool,
    /// Adds the preceding changes to the findings. Not for a read on behalf of another token.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lists_changes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TrafficList {
    pub pairs: Vec<PairTraffic>,
    pub omitted_pairs: usize,
    /// Number of pairs whose assessment lacks a peer's report that could change it.
    pub pairs_without_peer_reply: u32,
    /// Number of proxies in the partition that the caller may read.
    pub proxies: usize,
    /// Number of the `proxies` that report none, or only some, of their calls.
    pub proxies_not_reporting: usize,
    /// `true` if ACLs filtered the result, but hid no proxy or call of the selected namespace.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub namespace_complete: bool,
}

impl TrafficList {
    /// Returns `true` if a pair is broken whatever the peers report. A connection that a peer
    /// closes is not, because the source sees a deliberate denial of TCP calls in the same way.
    pub fn has_certain_fault(&self) -> bool {
        let may_be_denied = |pair: &PairTraffic| {
            pair.reason == Some(Reason::Reset)
                && pair.failed_at != Some(Hop::Destination)
                && pair.ends.1.as_ref().is_some_and(|end| !end.peer.is_local())
        };
        self.pairs.iter().any(|pair| pair.status == Status::Broken && !may_be_denied(pair))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PairTraffic {
    /// The caller, in the form that `consul troubleshoot call` accepts. `None` if the proxy did not
    /// identify it.
    pub source: Option<String>,
    /// `None` for calls that matched no service.
    pub destination: Option<String>,
    pub status: Status,
    pub state: FlowState,
    pub summary: String,
    pub measured_at: Hop,
    /// `false` if the calls are connections.
    #[serde(rename = "HTTP")]
    pub is_http: bool,
    pub calls: u64,
    pub failures: BTreeMap<Reason, u64>,
    pub calls_per_second: f64,
    /// Share of the calls that succeeded, from 0 to 1.
    pub success: Option<f64>,
    pub latency_microseconds: Option<Latency>,
    pub last_call_seconds: u64,
    /// The reason for most of the latest failures, and the hop that reported it.
    pub reason: Option<Reason>,
    pub failed_at: Option<Hop>,
    /// The cause and the remedy, if the status is not OK. Release 0.4.0 sends none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finding: Option<Finding>,
    /// A sentence about the faults that the pair's proxies would not report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind_spots: Option<String>,
    /// The case-folded ends. Only the server that ran the query has them.
    #[serde(skip)]
    pub ends: Pair,
}

impl PairTraffic {
    /// Returns `None` for a pair without calls.
    fn new(verdict: Verdict<'_>, finding: Option<Finding>) -> Option<Self> {
        let status = verdict.status();
        let Verdict { pair, assessment: found, .. } = verdict;
        let (source, destination) = &pair;
        let cause = found.cause.or(found.denial);
        Some(Self {
            source: source.as_ref().map(ToString::to_string),
            destination: destination.as_ref().map(ToString::to_string),
            status,
            state: found.state,
            summary: found.summary(),
            measured_at: found.measured_at?,
            is_http: found.is_http,
            calls: found.recent.calls,
            calls_per_second: found.rate,
            success: found.success(),
            latency_microseconds: found.latency,
            last_call_seconds: found.last_call_age?.as_secs(),
            reason: cause.map(|cause| cause.reason),
            failed_at: cause.map(|cause| cause.hop),
            finding,
            blind_spots: found.blind_spots(),
            ends: pair,
            failures: found.recent.failures,
        })
    }

    /// Describes a pair without figures, because those of its last calls would look like success.
    fn ended(pair: Pair, Ended { finding, is_http, last_call_age }: Ended) -> Self {
        let (source, destination) = &pair;
        let is_inbound = source.as_ref().is_some_and(|it| !it.peer.is_local());
        Self {
            source: source.as_ref().map(ToString::to_string),
            destination: destination.as_ref().map(ToString::to_string),
            status: finding.status,
            state: FlowState::Idle,
            summary: finding.summary.clone(),
            measured_at: if is_inbound { Hop::Destination } else { Hop::Source },
            is_http,
            calls: 0,
            failures: BTreeMap::new(),
            calls_per_second: 0.0,
            success: None,
            latency_microseconds: None,
            last_call_seconds: last_call_age.as_secs(),
            reason: None,
            failed_at: None,
            finding: Some(finding),
            blind_spots: None,
            ends: pair,
        }
    }

    /// Returns `true` if the pair is listed because this cluster no longer allows its calls.
    pub fn has_ended(&self) -> bool {
        self.finding.as_ref().is_some_and(|it| it.code == Code::TrafficEnded)
    }

    /// Returns the finding with the names of the pair in front of its summary.
    pub fn to_finding(&self) -> Finding {
        let bare = || Finding::new(Code::Traffic, &*self.summary).with_status(self.status);
        let finding = self.finding.clone().unwrap_or_else(bare);
        let names =
            [&self.source, &self.destination].map(|it| it.as_deref().unwrap_or("(unknown)"));
        Finding { summary: format!("{}: {}", names.join(" to "), finding.summary), ..finding }
    }
}

impl TrafficQuery {
    fn selects(&self, (source, destination): &Pair) -> bool {
        let is_named = |end: Option<&FlowEnd>, name: &str| {
            name.is_empty()
                || end.is_some_and(|it| {
                    it.service.name.matches(name) || it.to_string().eq_ignore_ascii_case(name)
                })
        };
        let ends = || source.iter().chain(destination);
        is_named(source.as_ref(), &self.source)
            && is_named(destination.as_ref(), &self.destination)
            && (self.service.is_empty() || ends().any(|end| is_named(Some(end), &self.service)))
            && (self.peer.is_empty() || ends().any(|end| end.peer.matches(&self.peer)))
            && (self.namespace.is_empty()
                || ends().any(|it| it.service.namespace == self.namespace))
    }
}

impl Query for TrafficQuery {
    type Output = TrafficList;

    const READS_STREAMS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> TrafficList {
        let all = PairFlows::read(reader, leader, &self.partition, &self.datacenter);
        let selected = all.pairs().filter(|it| self.selects(it));
        let mut verdicts: Vec<_> = selected.map(|pair| all.verdict(reader, leader, pair)).collect();
        let ended = ended::read(reader, leader, self, (&all, &verdicts));
        verdicts.retain(|it| !ended.contains_key(&it.pair));
        let without_reply = verdicts.iter().filter(|it| it.lacks_peer_reply).count();
        let known =
            verdicts.iter().filter(|it| it.pair.0.is_some() && it.assessment.cause.is_some());
        let explained =
            known.filter_map(|it| Some((it.pair.1.clone()?, it.status() != Status::Ok)));
        let explained: BTreeSet<(FlowEnd, bool)> = explained.collect();
        let endpoints = |verdict: &Verdict<'_>| -> BTreeSet<_> {
            let dials = verdict.assessment.failed_dials.iter();
            dials.map(|it| (verdict.pair.1.clone(), it.endpoint.clone())).collect()
        };
        let listed = verdicts.iter().filter(|it| it.pair.0.is_some() && it.status() != Status::Ok);
        let named: BTreeSet<_> = listed.flat_map(endpoints).collect();
        verdicts.retain(|verdict| {
            let is_listed = match &verdict.pair {
                (Some(_), _) => true,
                (None, Some(_)) if verdict.assessment.is_about_endpoints() => {
                    !endpoints(verdict).is_subset(&named)
                }
                // The failures of unknown sources are probably those that a known source reports.
                // A deliberate denial explains only the connections that a gateway saw reset.
                (None, Some(destination)) => {
                    let is_reset = verdict.assessment.latest.main_reason() == Some(Reason::Reset);
                    let has = |is_fault| explained.contains(&(destination.clone(), is_fault));
                    !(has(true) || (is_reset && has(false)))
                }
                // No call succeeds in this flow, but a proxy retries its accept until one does.
                (None, None) => {
                    verdict.assessment.latest.failed_for(Reason::FileLimit) > 0
                        && verdict.assessment.last_call_age <= Some(2 * LATEST_PERIOD)
                }
            };
            is_listed
                && verdict.assessment.state != FlowState::Idle
                && (!self.only_failing || verdict.status() != Status::Ok)
        });
        verdicts.sort_by_key(|it| std::cmp::Reverse(it.status().severity()));
        let mut paths = StoredPaths::default();
        let omitted_pairs = (verdicts.len() + ended.len()).saturating_sub(MAX_PAIRS);
        let rows = verdicts.into_iter().take(MAX_PAIRS).enumerate().filter_map(|(index, it)| {
            let finding = match it.status() {
                Status::Ok => None,
                _ if index < MAX_EXPLAINED && self.lists_changes => {
                    let finding = it.finding(reader, leader, &mut paths);
                    Some(with_changes(finding, reader, &self.datacenter, &it.pair))
                }
                _ if index < MAX_EXPLAINED => Some(it.finding(reader, leader, &mut paths)),
                status => {
                    Some(explain(&it.assessment, &[], &Settings::default()).with_status(status))
                }
            };
            PairTraffic::new(it, finding)
        });
        let mut pairs: Vec<PairTraffic> = rows.collect();
        pairs.extend(ended.into_iter().enumerate().map(|(index, (pair, mut it))| {
            if index < MAX_EXPLAINED && self.lists_changes {
                it.finding = with_changes(it.finding, reader, &self.datacenter, &pair);
            }
            PairTraffic::ended(pair, it)
        }));
        pairs.sort_by_key(|it| std::cmp::Reverse(it.status.severity()));
        pairs.truncate(MAX_PAIRS);
        TrafficList {
            pairs,
            omitted_pairs,
            pairs_without_peer_reply: u32::try_from(without_reply).unwrap_or(u32::MAX),
            proxies: all.proxies,
            proxies_not_reporting: all.unreported.len(),
            namespace_complete: reader.filtered_by_acls()
                && !self.namespace.is_empty()
                && sees_namespace(reader, leader, &self.partition, &self.namespace),
        }
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Returns `false`, because the proxies' traffic figures change without a write to the store,
    /// so a cached result would not be invalidated.
    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(list: &TrafficList) -> usize {
        list.pairs.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connection_that_a_peer_closes_is_no_certain_fault() {
        let is_certain = |peer: &PeerName, reason, hop| {
            let pair = PairTraffic {
                source: None,
                destination: None,
                status: Status::Broken,
                state: FlowState::Failing,
                summary: String::new(),
                measured_at: Hop::Source,
                is_http: false,
                calls: 1,
                failures: BTreeMap::new(),
                calls_per_second: 1.0,
                success: None,
                latency_microseconds: None,
                last_call_seconds: 0,
                reason: Some(reason),
                failed_at: Some(hop),
                finding: None,
                blind_spots: None,
                ends: (None, Some(FlowEnd::new(peer, "default", "default", "db"))),
            };
            TrafficList { pairs: vec![pair], ..TrafficList::default() }.has_certain_fault()
        };
        let east: PeerName = "east".into();
        assert!(!is_certain(&east, Reason::Reset, Hop::Source));
        assert!(!is_certain(&east, Reason::Reset, Hop::Gateway));
        assert!(is_certain(&east, Reason::Reset, Hop::Destination));
        assert!(is_certain(&east, Reason::ConnectFailed, Hop::Source));
        assert!(is_certain(&PeerName::local(), Reason::Reset, Hop::Source));
    }
}
