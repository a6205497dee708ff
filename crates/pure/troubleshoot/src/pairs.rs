//! The recent calls of a partition, for each pair of services.
//!
//! Up to four proxies see one call. Their flows are grouped by pair, and [`assess`] takes the
//! figures from the first hop that saw it, so no call is counted twice.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, Scope, ServiceKind, Str, Tenancy,
    acl::Required,
    mesh::traffic::{Direction, Flow, FlowEnd, FlowState, Latency, Reason},
};
use peering::used_resolvers;
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    exports::export_chain,
    query::{InstancesOfKind, KeyListPolicy, LeaderView, Query},
};

use crate::{
    destination::{Subject, cached_peer_facts},
    observed::proxy_traffic,
    proxies::ProxyStatusQuery,
    report::Status,
    traffic::{Assessment, Hop, assess},
};

/// Maximum number of pairs in a result.
const MAX_PAIRS: usize = 10_000;

/// A source and a destination, with their names case-folded. An end is `None` if it is not known.
pub(crate) type Pair = (Option<FlowEnd>, Option<FlowEnd>);

/// The flows that the caller may read, by pair.
#[derive(Debug, Default)]
pub(crate) struct PairFlows {
    flows: BTreeMap<Pair, Vec<(Hop, Flow)>>,
    /// The services to which the discovery chain of a local destination sends calls.
    targets: BTreeMap<FlowEnd, Targets>,
    proxies: usize,
    /// The service of each proxy that reports none, or only some, of its calls.
    pub(crate) unreported: Vec<FlowEnd>,
}

#[derive(Debug, Default)]
struct Targets {
    primary: BTreeSet<FlowEnd>,
    with_failover: BTreeSet<FlowEnd>,
}

impl PairFlows {
    pub(crate) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        partition: &str,
        datacenter: &Str,
    ) -> Self {
        let mut this = Self::default();
        let of_kind =
            |kind| reader.query(&InstancesOfKind { scope: Scope::local(partition), kind });
        for proxy in
            [ServiceKind::ConnectProxy].into_iter().chain(ServiceKind::GATEWAYS).flat_map(of_kind)
        {
            let row = &proxy.service;
            let traffic = proxy_traffic(reader, leader, &proxy);
            this.proxies += 1;
            // Count a disconnected proxy as not reporting, because calls through a stopped proxy
            // fail without being counted.
            let is_gone = leader.proxy_status(&proxy).is_some_and(|it| !it.status.connected);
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
                this.flows.entry(pair).or_default().push((hop, flow));
            }
        }
        let all = ProxyStatusQuery {
            tenancy: Tenancy::all_namespaces(&Str::from(partition)),
            service: None,
        };
        for proxy in all.withdrawn(reader, leader) {
            this.proxies += 1;
            this.unreported.push(FlowEnd::new(
                &PeerName::local(),
                partition,
                &proxy.namespace,
                &proxy.service,
            ));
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

    pub(crate) fn pairs(&self) -> impl Iterator<Item = &Pair> {
        self.flows.keys()
    }

    /// Returns a pair's flows, and those of unknown sources that may explain its failures.
    pub(crate) fn of(&self, pair: &Pair) -> impl Iterator<Item = (Hop, &Flow)> {
        let unknown = pair.1.as_ref().and_then(|end| self.flows.get(&(None, Some(end.clone()))));
        self.flows.get(pair).into_iter().chain(unknown).flatten().map(|(hop, flow)| (*hop, flow))
    }

    /// Returns the services at which calls to `destination` end, unless they fail over.
    pub(crate) fn targets<'a>(
        &'a self,
        destination: &'a FlowEnd,
    ) -> impl Iterator<Item = &'a FlowEnd> {
        let chain = self.targets.get(destination).into_iter().flat_map(|it| &it.primary);
        chain.chain((!destination.peer.is_local()).then_some(destination))
    }

    /// Assesses the connections that a destination closed before it knew their source.
    pub(crate) fn assess_unknown_source(&self, pair: &Pair) -> Assessment {
        let flows = self.flows.get(pair).into_iter().flatten();
        let flows =
            flows.filter(|(hop, flow)| *hop == Hop::Destination || flow.latest.failed() > 0);
        let identified: Vec<(Hop, Flow)> = flows
            .map(|(hop, flow)| {
                let mut flow = flow.clone();
                flow.key.source.clone_from(&pair.1);
                (*hop, flow)
            })
            .collect();
        assess(identified.iter().map(|(hop, flow)| (*hop, flow)))
    }
}

impl Targets {
    fn read(reader: &Reader<'_>, of: &FlowEnd, datacenter: &Str) -> Option<Self> {
        let of = of.peer.is_local().then_some(of)?;
        let chain = export_chain(reader, &of.partition, &of.service, datacenter)?;
        let end = |it: &model::mesh::discovery_chain::ChainTarget| {
            let partition = if it.peer.is_local() { &it.partition } else { &of.partition };
            let name = peering::target_name(it);
            folded(&FlowEnd::new(&it.peer, partition, &name.namespace, &name.name))
        };
        let primary =
            used_resolvers(&chain).into_iter().filter_map(|it| chain.targets.get(&it.target));
        Some(Self {
            primary: primary.map(end).collect(),
            with_failover: chain.targets.values().map(end).collect(),
        })
    }
}

pub(crate) fn folded(end: &FlowEnd) -> FlowEnd {
    FlowEnd {
        partition: end.partition.clone(),
        service: end.service.case_folded(),
        peer: end.peer.folded(),
    }
}

/// Query for the pairs of services with recent calls, those with the worst state first.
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
}

impl PairTraffic {
    /// Returns `None` for a pair without calls.
    fn new((source, destination): &Pair, found: Assessment) -> Option<Self> {
        // TLS failures and unrouted connections from an unknown source may be a port scan and not
        // real calls, so they get the status unknown instead of broken.
        let may_be_no_call = source.is_none()
            && found.status() == Status::Broken
            && found
                .cause
                .is_some_and(|it| matches!(it.reason, Reason::CallerTls | Reason::NoRoute));
        Some(Self {
            source: source.as_ref().map(ToString::to_string),
            destination: destination.as_ref().map(ToString::to_string),
            status: if may_be_no_call { Status::Unknown } else { found.status() },
            state: found.state,
            summary: found.summary(),
            measured_at: found.measured_at?,
            is_http: found.is_http,
            calls: found.recent.calls,
            calls_per_second: found.rate,
            success: found.success(),
            latency_microseconds: found.latency,
            last_call_seconds: found.last_call_age?.as_secs(),
            reason: found.cause.map(|cause| cause.reason),
            failed_at: found.cause.map(|cause| cause.hop),
            failures: found.recent.failures,
        })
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
            && ends().any(|end| is_named(Some(end), &self.service))
            && ends().any(|end| self.peer.is_empty() || end.peer.matches(&self.peer))
            && ends()
                .any(|end| self.namespace.is_empty() || end.service.namespace == self.namespace)
    }
}

impl Query for TrafficQuery {
    type Output = TrafficList;

    const READS_STREAMS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> TrafficList {
        let all = PairFlows::read(reader, leader, &self.partition, &self.datacenter);
        let (known, unknown): (Vec<_>, Vec<_>) =
            all.pairs().filter(|it| self.selects(it)).partition(|it| it.0.is_some());
        let mut pairs_without_peer_reply = 0;
        let mut found: Vec<_> = known
            .into_iter()
            .map(|pair| {
                (pair, assess_pair(reader, leader, &all, pair, &mut pairs_without_peer_reply))
            })
            .collect();
        // Omit a destination's failures from unknown sources if a known source reports failed calls
        // to it, because they are probably the same calls.
        let explained: BTreeSet<_> = found
            .iter()
            .filter(|(_, it)| it.recent.failed() > 0)
            .map(|(pair, _)| &pair.1)
            .collect();
        let unknown = unknown.into_iter().filter(|pair| !explained.contains(&pair.1));
        found.extend(unknown.map(|pair| (pair, all.assess_unknown_source(pair))));
        let mut pairs: Vec<_> =
            found.into_iter().filter_map(|(pair, it)| PairTraffic::new(pair, it)).collect();
        pairs.retain(|it| !self.only_failing || it.status != Status::Ok);
        pairs.sort_by_key(|it| std::cmp::Reverse(it.status.severity()));
        let omitted_pairs = pairs.len().saturating_sub(MAX_PAIRS);
        pairs.truncate(MAX_PAIRS);
        TrafficList {
            pairs,
            omitted_pairs,
            pairs_without_peer_reply,
            proxies: all.proxies,
            proxies_not_reporting: all.unreported.len(),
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

/// Assesses a pair's calls, including a peer's cached report if the destination is in a peer.
fn assess_pair(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    all: &PairFlows,
    pair: &Pair,
    without_reply: &mut u32,
) -> Assessment {
    let own = assess(all.of(pair));
    // A TCP proxy does not see every failure at later hops, so its calls may fail even if it
    // reports none.
    let may_fail = own.cause.is_some() || !own.is_http;
    let (Some(source), Some(destination), true) = (&pair.0, &pair.1, may_fail) else {
        return own;
    };
    let at_peer = all.targets(destination).find(|it| !it.peer.is_local());
    match at_peer.and_then(|it| cached_peer_facts(reader, leader, &Subject::between(source, it))) {
        Some(facts) => assess(all.of(pair).chain(facts.flows())),
        None => {
            *without_reply += u32::from(at_peer.is_some());
            own
        }
    }
}
