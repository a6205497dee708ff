//! The use that peers make of the limits in their terms.
//!
//! A limit applies to each export at each mesh gateway. A gateway knows the caller of an HTTP
//! request, but not that of a connection. The rate of a TCP service therefore comes from its own
//! proxies, and a refused connection cannot be attributed to a peer.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, QualifiedName, Scope, ServiceKind, Str,
    mesh::{
        history::Sample,
        traffic::{Counts, Flow, FlowEnd, FlowState, Reason},
    },
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{InstancesOfKind, LeaderView},
};
use troubleshoot::{
    observed::{folded, proxy_traffic},
    traffic::{Hop, assess},
};

use super::PairRow;

/// The limits of a page's peers, and the calls of the last minute that count against them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Limits {
    /// The highest uses of a rate limit.
    pub uses: Vec<LimitUse>,
    pub omitted_uses: usize,
    /// The number of connections to each export that a gateway refused, from any peer.
    pub refused_connections: Vec<(QualifiedName, u64)>,
    /// Number of mesh gateways that report none, or only some, of their calls.
    pub gateways_not_reporting: usize,
    pub limits_rate: bool,
    pub limits_connections: bool,
}

/// One peer's calls to one export, and to one of its ports if the callers name it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LimitUse {
    pub peer: PeerName,
    pub service: QualifiedName,
    pub port: Option<Str>,
    pub is_http: bool,
    /// Calls per second.
    pub max_rate: u32,
    /// The calls that the busiest gateway admits, or else the average.
    pub admitted_per_hour: u32,
    /// Number of gateways over which `admitted_per_hour` is averaged; 1 if it is one gateway's.
    pub gateways: u32,
    /// The calls that all gateways refuse. `None` if they may refuse some of an unknown caller.
    pub refused_per_hour: Option<u32>,
}

impl LimitUse {
    /// Returns the used share of the limit. A burst can exceed the limit, but the result cannot.
    pub(crate) fn percent(&self) -> u64 {
        let limit = u64::from(self.max_rate.max(1)) * 3_600;
        ((u64::from(self.admitted_per_hour) * 100 + limit / 2) / limit).min(100)
    }

    pub(crate) fn is_refusing(&self) -> bool {
        self.refused_per_hour.is_some_and(|refused| refused > 0)
    }
}

/// A peer, an export and a port, all case-folded.
type Key = (PeerName, QualifiedName, Option<Str>);

impl Limits {
    /// Reads all uses, the highest first. `exports` has the case-folded exports of each peer, and
    /// `inbound` the pairs of their calls.
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        partition: &Str,
        exports: &BTreeMap<&PeerName, &BTreeSet<FlowEnd>>,
        inbound: &[PairRow],
    ) -> Option<Self> {
        let mut this = Self::default();
        let mut rates: BTreeMap<&PeerName, u32> = BTreeMap::new();
        let mut limited: BTreeSet<&FlowEnd> = BTreeSet::new();
        for (peer, services) in exports {
            let terms = reader.peering_terms(partition, peer).filter(|it| it.has_limits());
            let Some(terms) = terms else { continue };
            this.limits_rate |= terms.max_rate.is_some();
            this.limits_connections |= terms.max_connections.is_some();
            rates.extend(terms.max_rate.map(|rate| (*peer, rate)));
            limited.extend(services.iter());
        }
        if !this.limits_rate && !this.limits_connections {
            return None;
        }
        let scope = Scope::local(partition);
        let gateways = reader.query(&InstancesOfKind { scope, kind: ServiceKind::MeshGateway });
        let mut uses: BTreeMap<Key, LimitUse> = BTreeMap::new();
        let mut refused: BTreeMap<QualifiedName, u64> = BTreeMap::new();
        for gateway in &gateways {
            let is_connected = leader.proxy_status(gateway).is_none_or(|it| it.status.connected);
            let traffic = proxy_traffic(reader, leader, gateway).filter(|_| is_connected);
            let is_complete = traffic.as_ref().is_some_and(|it| !it.is_truncated);
            this.gateways_not_reporting += usize::from(!is_complete);
            let mut requests: BTreeMap<Key, Vec<&Flow>> = BTreeMap::new();
            let flows = traffic.iter().flat_map(|it| &it.flows);
            for flow in flows.filter(|it| it.state() != FlowState::Idle) {
                let Some(export) = flow.key.destination.as_ref().map(folded) else { continue };
                if let Some(source) = &flow.key.source {
                    let key = (source.peer.folded(), export.service, flow.key.port.clone());
                    requests.entry(key).or_default().push(flow);
                } else if limited.contains(&export) && rejections(&flow.recent) > 0 {
                    let count = refused.entry(export.service).or_default();
                    *count = count.saturating_add(rejections(&flow.recent));
                }
            }
            for (key, flows) in requests {
                let Some(max_rate) = rates.get(&key.0) else { continue };
                let seen = assess(flows.into_iter().map(|flow| (Hop::Gateway, flow)));
                let sample =
                    Sample::new(seen.rate, seen.recent.calls, rejections(&seen.recent), None);
                let row = entry(&mut uses, key, *max_rate, seen.is_http);
                let admitted = sample.calls_per_hour.saturating_sub(sample.failed_per_hour);
                row.admitted_per_hour = row.admitted_per_hour.max(admitted);
                let others = row.refused_per_hour.unwrap_or(0);
                row.refused_per_hour = Some(others.saturating_add(sample.failed_per_hour));
            }
        }
        let count = u32::try_from(gateways.len()).unwrap_or(u32::MAX).max(1);
        add_averages(&mut uses, &rates, inbound, count);
        this.uses = uses.into_values().collect();
        if !gateways.is_empty() && this.gateways_not_reporting == 0 {
            for row in this.uses.iter_mut().filter(|it| !refused.contains_key(&it.service)) {
                row.refused_per_hour.get_or_insert(0);
            }
        }
        this.uses.sort_by_key(|it| std::cmp::Reverse((it.is_refusing(), it.percent())));
        this.refused_connections = refused.into_iter().collect();
        this.refused_connections.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
        Some(this)
    }

    /// Keeps the first `max` rows of each list.
    pub(super) fn truncate(&mut self, max: usize) {
        self.omitted_uses = self.uses.len().saturating_sub(max);
        self.uses.truncate(max);
        self.refused_connections.truncate(max);
        // Rows that are sorted by their figures would change places with every update.
        self.uses.sort_by_key(|it| {
            (!it.is_refusing(), it.peer.clone(), it.service.clone(), it.port.clone())
        });
        self.refused_connections.sort();
    }
}

/// Adds the calls that no gateway attributes to their peer. A gateway that passes connections
/// through does not tell the ports apart, so these share one limit.
fn add_averages(
    uses: &mut BTreeMap<Key, LimitUse>,
    rates: &BTreeMap<&PeerName, u32>,
    inbound: &[PairRow],
    gateways: u32,
) {
    let measured: BTreeSet<(PeerName, QualifiedName)> =
        uses.keys().map(|(peer, service, _)| (peer.clone(), service.clone())).collect();
    for pair in inbound {
        let (Some(source), Some(destination)) = (&pair.source, &pair.destination) else { continue };
        let Some((_, sample)) = pair.recent.filter(|it| it.1.calls_per_hour > 0) else { continue };
        let names = (source.peer.clone(), destination.service.clone());
        let max_rate = rates.get(&source.peer).filter(|_| !measured.contains(&names));
        let Some(max_rate) = max_rate else { continue };
        let row = entry(uses, (names.0, names.1, None), *max_rate, pair.is_http);
        let share = sample.calls_per_hour.div_ceil(gateways);
        row.admitted_per_hour = row.admitted_per_hour.saturating_add(share);
        row.gateways = gateways;
    }
}

fn entry(
    uses: &mut BTreeMap<Key, LimitUse>,
    key: Key,
    max_rate: u32,
    is_http: bool,
) -> &mut LimitUse {
    uses.entry(key).or_insert_with_key(|(peer, service, port)| LimitUse {
        peer: peer.clone(),
        service: service.clone(),
        port: port.clone(),
        is_http,
        max_rate,
        admitted_per_hour: 0,
        gateways: 1,
        refused_per_hour: None,
    })
}

fn rejections(counts: &Counts) -> u64 {
    let at_rate = counts.failed_for(Reason::RateLimited);
    at_rate.saturating_add(counts.failed_for(Reason::ConnectionLimit))
}
