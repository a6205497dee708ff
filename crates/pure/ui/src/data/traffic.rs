//! The recent calls that a page shows, with their last hour.

pub(super) mod limits;
pub(super) mod peers;

use std::collections::BTreeMap;

use model::{
    Str, Tenancy,
    acl::{Access, Names, Permission, Required, Resource},
    mesh::{
        history::{PairHistory, Sample},
        traffic::{FlowEnd, FlowState},
    },
    tenancy::ALL_NAMESPACES,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{LeaderView, Query},
};
use troubleshoot::{
    observed::may_read,
    pairs::{PairTraffic, TrafficQuery},
    report::{Code, Finding, Status},
    topology::{self, Call, Links, Origin, ServiceRef},
};

use crate::page::{Dialog, MeshPage, Page, PageKind};

/// Maximum number of pairs on a service's page, and on any other page.
const MAX_PAIRS_OF_SERVICE: usize = 20;
const MAX_PAIRS: usize = 10;

/// The calls of the last minute that concern a page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PageTraffic {
    /// The worst pairs, and among equals the busiest.
    pub pairs: Vec<PairRow>,
    pub omitted_pairs: usize,
    /// The sum of all pairs, including the omitted ones.
    pub total: Option<Calls>,
    /// The calls of each service, by its case-folded name. Only the list of services has them.
    pub services: Vec<(FlowEnd, ServiceCalls)>,
    /// Number of the partition's proxies that report none, or only some, of their calls.
    pub proxies_not_reporting: usize,
}

/// The figures of one or more pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Calls {
    pub sample: Sample,
    pub has_requests: bool,
    pub has_connections: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceCalls {
    pub inbound: Option<Calls>,
    pub outbound: Option<Calls>,
    /// The status and the description of the service's worst pair, if that needs attention.
    pub problem: Option<(Status, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PairRow {
    /// `None` if the proxy did not identify the caller.
    pub source: Option<FlowEnd>,
    /// `None` for the calls that matched no service.
    pub destination: Option<FlowEnd>,
    /// The port that the calls name. A pair has one row for each port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    pub is_http: bool,
    /// `None` for a pair that has only earlier calls.
    pub recent: Option<(Status, Sample)>,
    /// `true` if the failures are no fault, such as deliberate denials. No total includes them.
    pub is_harmless: bool,
    pub summary: String,
    /// The cause and the remedy, unless the pair is OK.
    pub finding: Option<Finding>,
    /// The samples of [`PairHistory`]. Empty if the server has none, or if ACLs hide them.
    pub history: Vec<Option<Sample>>,
    /// The topology's call to each target of the pair, if it has recent calls. They show a fault
    /// that began after the latest call, or that keeps calls from being counted.
    #[serde(default)]
    pub edges: Vec<Call>,
}

impl PageTraffic {
    /// Returns `None` for a page that shows no traffic.
    pub(super) fn read(reader: &Reader<'_>, leader: &dyn LeaderView, page: &Page) -> Option<Self> {
        let Tenancy { partition, namespace } = &page.location.tenancy;
        let mut query = TrafficQuery {
            partition: partition.clone(),
            datacenter: page.location.datacenter.clone(),
            namespace: if &**namespace == ALL_NAMESPACES { "".into() } else { namespace.clone() },
            lists_changes: true,
            ..TrafficQuery::default()
        };
        let end = |name: &Str| FlowEnd::new(&page.location.peer, partition, namespace, name);
        let mut service = None;
        match &page.topic {
            PageKind::Overview | PageKind::Services | PageKind::Mesh(MeshPage::Topology) => {}
            PageKind::Service { name } | PageKind::Mesh(MeshPage::ServiceTopology { name }) => {
                query.service = name.clone();
                service = Some(end(name));
            }
            // An agent of 0.6.0 has no preview, and lists these calls before it deletes a peering.
            PageKind::Peer { .. } | PageKind::Peers => {
                let Some(Dialog::Delete(listed)) = &page.dialog else { return None };
                let name =
                    if let PageKind::Peer { name, .. } = &page.topic { name } else { listed };
                query.namespace = "".into();
                query.peer = name.clone();
            }
            _ => return None,
        }
        let list = Query::run(&query, reader, leader);
        let mut pairs: Vec<PairRow> = list.pairs.into_iter().map(PairRow::new).collect();
        if let Some(service) = &service {
            pairs.retain(|pair| pair.ends().any(|end| end.matches(service)));
        }
        let mut traffic = Self {
            omitted_pairs: list.omitted_pairs,
            proxies_not_reporting: list.proxies_not_reporting,
            ..Self::default()
        };
        let mut max_pairs = MAX_PAIRS;
        match (&page.topic, &service) {
            (PageKind::Services, _) => {
                traffic.services = by_service(&pairs);
                return Some(traffic);
            }
            // The graph draws every other call.
            (PageKind::Mesh(_), _) => pairs.retain(|pair| pair.destination.is_none()),
            (_, Some(service)) => {
                max_pairs = MAX_PAIRS_OF_SERVICE;
                add_earlier(&mut pairs, histories(reader, leader, service));
            }
            (_, None) => {}
        }
        for pair in &pairs {
            add(&mut traffic.total, pair);
        }
        traffic.add_worst(pairs, max_pairs);
        traffic.add_details(reader, leader, page);
        Some(traffic)
    }

    /// Lists the worst of `pairs`, and among equals the busiest.
    fn add_worst(&mut self, mut pairs: Vec<PairRow>, max_pairs: usize) {
        pairs.sort_by_key(|pair| {
            let rank =
                |(status, sample): (Status, Sample)| (status.severity(), sample.calls_per_hour);
            std::cmp::Reverse(pair.recent.map(rank))
        });
        self.omitted_pairs += pairs.len().saturating_sub(max_pairs);
        pairs.truncate(max_pairs);
        // Rows that are sorted by rate would change places with every update.
        pairs.sort_by_key(|pair| {
            let severity = std::cmp::Reverse(pair.recent.map(|(status, _)| status.severity()));
            (severity, pair.source.clone(), pair.destination.clone(), pair.port.clone())
        });
        self.pairs.extend(pairs);
    }

    /// Gives each listed pair its history and its edges.
    fn add_details(&mut self, reader: &Reader<'_>, leader: &dyn LeaderView, page: &Page) {
        let partition = &page.location.tenancy.partition;
        let pairs = &mut self.pairs;
        for pair in pairs.iter_mut().filter(|pair| pair.history.is_empty()) {
            let own = pair.ends().find(|end| end.partition == *partition);
            let known = own.map(|end| histories(reader, leader, end)).unwrap_or_default();
            let found = known.into_iter().find(|history| pair.has_history(history));
            pair.history = found.map(|history| history.samples).unwrap_or_default();
        }
        add_edges(reader, leader, &page.location.tenancy, &page.location.datacenter, pairs);
    }
}

impl PairRow {
    /// Reads one pair as `own`, its end in this partition, sees it: the calls to `port`, or without
    /// one those to its worst port. Returns `None` if it has no history that the caller may read.
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        datacenter: &Str,
        own: &FlowEnd,
        [source, destination]: [&FlowEnd; 2],
        port: &str,
    ) -> Option<Self> {
        let mut known = histories(reader, leader, own);
        known.retain(|it| {
            it.source.matches(source)
                && it.destination.iter().any(|to| to.matches(destination))
                && (port.is_empty() || it.port.iter().any(|name| name.eq_ignore_ascii_case(port)))
        });
        let query = TrafficQuery {
            partition: own.partition.clone(),
            datacenter: datacenter.clone(),
            source: known.first()?.source.service.name.clone().into(),
            destination: destination.service.name.folded().into(),
            ..TrafficQuery::default()
        };
        let recent = Query::run(&query, reader, leader).pairs.into_iter().map(Self::new);
        let mut pairs: Vec<Self> =
            recent.filter(|pair| known.iter().any(|it| pair.has_history(it))).collect();
        add_earlier(&mut pairs, known);
        let tenancy =
            Tenancy { partition: own.partition.clone(), namespace: own.service.namespace.clone() };
        add_edges(reader, leader, &tenancy, datacenter, &mut pairs);
        pairs.into_iter().min_by_key(|it| std::cmp::Reverse(it.recent.map(|it| it.0.severity())))
    }

    fn new(pair: PairTraffic) -> Self {
        let failed = pair.failures.values().copied().fold(0, u64::saturating_add);
        let p95 = pair.latency_microseconds.map(|latency| latency.p95);
        let sample = Sample::new(pair.calls_per_second, pair.calls, failed, p95);
        Self {
            source: pair.ends.0,
            destination: pair.ends.1,
            port: pair.port,
            is_http: pair.is_http,
            recent: Some((pair.status, sample)),
            is_harmless: pair.status == Status::Ok && pair.state > FlowState::Succeeding,
            summary: pair.summary,
            finding: pair.finding,
            history: Vec::new(),
            edges: Vec::new(),
        }
    }

    fn ends(&self) -> impl Iterator<Item = &FlowEnd> {
        self.source.iter().chain(&self.destination)
    }

    pub(crate) fn is_between(&self, source: &ServiceRef, destination: &ServiceRef) -> bool {
        let is_same = |end: Option<&FlowEnd>, to: &ServiceRef| {
            let other = FlowEnd::new(&to.peer, &to.partition, &to.namespace, &to.name);
            !to.is_query && to.datacenter.is_empty() && end.is_some_and(|it| it.matches(&other))
        };
        is_same(self.source.as_ref(), source) && is_same(self.destination.as_ref(), destination)
    }

    fn has_history(&self, history: &PairHistory) -> bool {
        self.source.as_ref() == Some(&history.source)
            && self.destination == history.destination
            && self.port == history.port
    }
}

/// Gives each pair with recent calls its edges.
fn add_edges(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    tenancy: &Tenancy,
    datacenter: &Str,
    pairs: &mut [PairRow],
) {
    if !pairs.iter().any(|it| it.recent.is_some() && it.destination.is_some()) {
        return;
    }
    let Links { all, mut meshed, .. } = Links::read(reader, tenancy, datacenter, None);
    meshed.retain(|it| {
        pairs.iter().flat_map(PairRow::ends).any(|end| end.service.name.matches(&it.name))
    });
    let mut calls = topology::Calls::new(reader, leader, &tenancy.partition, datacenter);
    let links = calls.with_observed(reader, tenancy, all, &meshed);
    let mut links: Vec<_> = links.into_iter().flat_map(topology::Link::into_ports).collect();
    links.retain(|link| !matches!(link.origin, Origin::Failover(_)));
    for pair in pairs.iter_mut().filter(|it| it.recent.is_some()) {
        for link in &links {
            let mut names = link.upstreams.iter().chain([&link.destination]);
            if link.port == pair.port && names.any(|to| pair.is_between(&link.source, to)) {
                pair.edges.push(calls.resolve(reader, link.clone()));
            }
        }
    }
}

/// Returns the histories of a service's pairs that the caller may read. A history sums the proxies
/// of all nodes, so it needs read access to every node, as well as to both services.
fn histories(reader: &Reader<'_>, leader: &dyn LeaderView, service: &FlowEnd) -> Vec<PairHistory> {
    let nodes = Required::Permission(Permission {
        resource: Resource::Node,
        access: Access::Read,
        names: Names::Every,
        tenancy: Tenancy::of_partition(&service.partition),
    });
    if reader.missing_permission(&nodes).is_some() {
        return Vec::new();
    }
    let mut all = leader.histories(service);
    all.retain(|pair| pair.destination.iter().chain([&pair.source]).all(|it| may_read(reader, it)));
    all
}

/// Gives each pair its history, and adds the pairs that had calls only earlier in the hour.
fn add_earlier(pairs: &mut Vec<PairRow>, histories: Vec<PairHistory>) {
    let mut by_ends: BTreeMap<_, PairHistory> = histories
        .into_iter()
        .map(|it| ((Some(it.source.clone()), it.destination.clone(), it.port.clone()), it))
        .collect();
    for pair in pairs.iter_mut() {
        let found =
            by_ends.remove(&(pair.source.clone(), pair.destination.clone(), pair.port.clone()));
        pair.history = found.map(|history| history.samples).unwrap_or_default();
    }
    pairs.extend(by_ends.into_values().map(|history| PairRow {
        source: Some(history.source),
        destination: history.destination,
        port: history.port,
        is_http: history.is_http,
        recent: None,
        is_harmless: false,
        summary: String::new(),
        finding: None,
        history: history.samples,
        edges: Vec::new(),
    }));
}

fn add(total: &mut Option<Calls>, pair: &PairRow) {
    let Some((_, sample)) = pair.recent else { return };
    let empty = Calls { sample: Sample::default(), has_requests: false, has_connections: false };
    let total = total.get_or_insert(empty);
    total.sample.add(if pair.is_harmless {
        Sample { failed_per_hour: 0, ..sample }
    } else {
        sample
    });
    total.has_requests |= pair.is_http;
    total.has_connections |= !pair.is_http;
}

/// Sums the pairs of each service. `pairs` has the worst first.
fn by_service(pairs: &[PairRow]) -> Vec<(FlowEnd, ServiceCalls)> {
    let mut services: BTreeMap<FlowEnd, ServiceCalls> = BTreeMap::new();
    for pair in pairs {
        let problem = |preposition: &str, other: Option<&FlowEnd>| {
            let calls = other.map_or_else(
                || "Unmatched calls".to_owned(),
                |other| format!("Calls {preposition} {other}"),
            );
            let has_ended = pair.finding.as_ref().is_some_and(|it| it.code == Code::TrafficEnded);
            match pair.recent?.0 {
                Status::Warning if has_ended => Some((Status::Warning, calls + " have ended")),
                Status::Broken => Some((Status::Broken, calls + " fail")),
                Status::Warning => Some((Status::Warning, calls + " are degraded")),
                Status::Unknown if other.is_some() => {
                    Some((Status::Unknown, calls + " are in an unknown state"))
                }
                Status::Ok | Status::Unknown => None,
            }
        };
        if let Some(destination) = &pair.destination {
            let calls = services.entry(destination.clone()).or_default();
            add(&mut calls.inbound, pair);
            calls.problem = calls.problem.take().or_else(|| problem("from", pair.source.as_ref()));
        }
        if let Some(source) = &pair.source {
            let calls = services.entry(source.clone()).or_default();
            add(&mut calls.outbound, pair);
            calls.problem =
                calls.problem.take().or_else(|| problem("to", pair.destination.as_ref()));
        }
    }
    services.into_iter().collect()
}
