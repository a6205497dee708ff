//! The recent calls across the peerings of one peer, or of a peer group.
//!
//! The reports are read once for all members. The pairs are those that `consul peering doctor`
//! evaluates: the peer's calls, the calls that end at the peer under any name, and the calls of
//! unidentified sources to its exports.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    PeerName, QualifiedName, Str, Tenancy,
    acl::{Access, Permission, Resource},
    mesh::traffic::FlowEnd,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    exports::terminating_gateways,
    query::{ExportedServices, LeaderView, Query},
};
use troubleshoot::{
    observed::{catalog_permissions, folded},
    pairs::{PairFlows, TrafficQuery},
    ports,
    report::Status,
    topology::{Links, ServiceRef},
};

use super::{
    Calls, MAX_PAIRS, MAX_PAIRS_OF_SERVICE, PageTraffic, PairRow, add,
    limits::{LimitUse, Limits},
};
use crate::{
    data::Body,
    page::{Page, PageKind, Tab},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PeerTraffic {
    pub inbound: DirectionCalls,
    pub outbound: DirectionCalls,
    /// `true` if ACLs or the size of the result may hide calls.
    pub is_partial: bool,
    /// `None` if no peer has a limit.
    pub limits: Option<Limits>,
    /// Only a group has these: the calls of each member, and the members' calls to each service.
    pub members: Vec<MemberCalls>,
    pub services: Vec<(QualifiedName, Calls)>,
}

/// The calls from the peers, or those to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DirectionCalls {
    pub total: Option<Calls>,
    /// Number of the proxies at the local end that report none, or only some, of their calls.
    pub proxies_not_reporting: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberCalls {
    /// The case-folded name.
    pub name: PeerName,
    pub inbound: Option<Calls>,
    pub outbound: Option<Calls>,
    /// The status of the worst pair. `None` without recent calls.
    pub status: Option<Status>,
    /// The description of that pair, unless it is OK.
    pub problem: String,
    /// `true` if a proxy that the member's calls pass does not report.
    pub is_unreported: bool,
    /// The highest use of the member's rate limit.
    pub limit: Option<LimitUse>,
}

/// The case-folded local services at the near end of one peering.
#[derive(Default)]
struct Ends {
    exports: BTreeSet<FlowEnd>,
    /// The services, other than exports, whose proxies get the peer's calls.
    callees: BTreeSet<FlowEnd>,
    callers: BTreeSet<FlowEnd>,
}

impl PeerTraffic {
    /// Also returns the pairs that the page lists. Returns `None` if it shows no such calls.
    pub(in crate::data) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        page: &Page,
        body: &Body,
    ) -> Option<(Self, PageTraffic)> {
        let (peers, max_pairs) = match (&page.topic, body) {
            (PageKind::Peer { tab: Tab::Overview, .. }, Body::Peer(peer)) => {
                (std::slice::from_ref(&peer.name), MAX_PAIRS_OF_SERVICE)
            }
            (PageKind::Group { lists_members, .. }, Body::Group(group)) => {
                (group.members.as_slice(), if *lists_members { 0 } else { MAX_PAIRS })
            }
            _ => return None,
        };
        let partition = &page.location.tenancy.partition;
        let datacenter = &page.location.datacenter;
        let ends = Ends::read(reader, partition, datacenter, peers);
        let flows = PairFlows::read(reader, leader, partition, datacenter);
        let query = TrafficQuery {
            partition: partition.clone(),
            datacenter: datacenter.clone(),
            lists_changes: true,
            ..TrafficQuery::default()
        };
        let list = Query::run(&query, reader, leader);
        let mut members: BTreeMap<&PeerName, MemberCalls> = ends
            .keys()
            .map(|name| (name, MemberCalls { name: name.clone(), ..MemberCalls::default() }))
            .collect();
        let pairs = list.pairs.into_iter().map(PairRow::new);
        let [inbound, outbound] = assign(pairs, &flows, &ends, &mut members);

        let mesh = Tenancy::of_partition(partition);
        let mesh = Permission::unnamed(Resource::Mesh, Access::Read, &mesh);
        let is_hidden = [catalog_permissions(partition), mesh]
            .iter()
            .any(|required| reader.missing_permission(required).is_some());
        let mut this = Self { is_partial: is_hidden || list.omitted_pairs > 0, ..Self::default() };
        this.count_unreported(&flows, &ends, &mut members);

        let exports = ends.iter().map(|(peer, own)| (peer, &own.exports)).collect();
        this.limits = Limits::read(reader, leader, partition, &exports, &inbound);
        if let Some(limits) = &mut this.limits {
            for row in &limits.uses {
                if let Some(member) = members.get_mut(&row.peer) {
                    member.limit.get_or_insert_with(|| row.clone());
                }
            }
            limits.truncate(max_pairs);
        }
        if matches!(body, Body::Group(_)) {
            this.services = by_service(&inbound);
            this.members = members.into_values().collect();
        }

        // The calls of unidentified sources may be another peer's, so no total includes them.
        for pair in inbound.iter().filter(|pair| pair.source.is_some()) {
            add(&mut this.inbound.total, pair);
        }
        for pair in &outbound {
            add(&mut this.outbound.total, pair);
        }
        let mut shown = PageTraffic { omitted_pairs: list.omitted_pairs, ..PageTraffic::default() };
        shown.add_worst(inbound, max_pairs);
        shown.add_worst(outbound, max_pairs);
        shown.add_details(reader, leader, page);
        Some((this, shown))
    }

    fn count_unreported(
        &mut self,
        flows: &PairFlows,
        ends: &BTreeMap<PeerName, Ends>,
        members: &mut BTreeMap<&PeerName, MemberCalls>,
    ) {
        let silent: Vec<FlowEnd> = flows.unreported.iter().map(folded).collect();
        let distinct: BTreeSet<&FlowEnd> = silent.iter().collect();
        let mut callees = BTreeSet::new();
        let mut callers = BTreeSet::new();
        for (peer, own) in ends {
            let is_silent = |end: &&FlowEnd| distinct.contains(*end);
            let inbound = own.exports.iter().chain(&own.callees).filter(is_silent);
            let outbound = own.callers.iter().filter(is_silent);
            if let Some(member) = members.get_mut(peer) {
                member.is_unreported = inbound.clone().chain(outbound.clone()).next().is_some();
            }
            callees.extend(inbound);
            callers.extend(outbound);
        }
        let count = |ends: BTreeSet<&FlowEnd>| silent.iter().filter(|it| ends.contains(it)).count();
        self.inbound.proxies_not_reporting = count(callees);
        self.outbound.proxies_not_reporting = count(callers);
    }
}

/// Returns the pairs from the members and those to them, and adds each to its member.
fn assign(
    pairs: impl Iterator<Item = PairRow>,
    flows: &PairFlows,
    ends: &BTreeMap<PeerName, Ends>,
    members: &mut BTreeMap<&PeerName, MemberCalls>,
) -> [Vec<PairRow>; 2] {
    let mut inbound = Vec::new();
    let mut outbound = Vec::new();
    for pair in pairs {
        let Some(destination) = &pair.destination else {
            // A gateway may know the peer that called a name without a route.
            if let Some(member) = pair.source.as_ref().and_then(|it| members.get_mut(&it.peer)) {
                member.add_status(&pair);
                add(&mut member.inbound, &pair);
                inbound.push(pair);
            }
            continue;
        };
        let Some(source) = &pair.source else {
            if pair.recent.is_some_and(|(status, _)| status != Status::Ok) {
                let mut is_export = false;
                for (peer, _) in ends.iter().filter(|it| it.1.exports.contains(destination)) {
                    is_export = true;
                    members.get_mut(peer).into_iter().for_each(|it| it.add_status(&pair));
                }
                inbound.extend(is_export.then_some(pair));
            }
            continue;
        };
        let target = flows.peer_target(destination, pair.port.as_deref());
        if let Some(member) = members.get_mut(&source.peer) {
            member.add_status(&pair);
            add(&mut member.inbound, &pair);
            inbound.push(pair);
        } else if let Some(member) = target.and_then(|it| members.get_mut(&it.peer)) {
            member.add_status(&pair);
            add(&mut member.outbound, &pair);
            outbound.push(pair);
        }
    }
    [inbound, outbound]
}

impl MemberCalls {
    fn add_status(&mut self, pair: &PairRow) {
        let Some((status, _)) = pair.recent else { return };
        // Failures of an unidentified source may be another peer's.
        let status = if pair.source.is_some() { status } else { Status::Unknown };
        // A known fault outranks calls in an unknown state, as in the table of pairs.
        let order = [Status::Ok, Status::Unknown, Status::Warning, Status::Broken];
        let rank = |status: Status| order.iter().position(|it| *it == status);
        if self.status.is_some_and(|known| rank(known) >= rank(status)) {
            return;
        }
        self.status = Some(status);
        if status != Status::Ok {
            let name = |end: Option<&FlowEnd>, absent: &str| {
                end.map_or_else(|| absent.to_owned(), |it| it.service.to_string())
            };
            let source = name(pair.source.as_ref(), "Unidentified callers");
            let destination = name(pair.destination.as_ref(), "no route");
            let cause = pair.finding.as_ref().map_or(&pair.summary, |it| &it.summary);
            let destination = ports::label(destination, pair.port.as_deref());
            self.problem = format!("{source} → {destination}: {cause}");
        }
    }
}

impl Ends {
    /// Returns the ends of each of `peers`, by its case-folded name.
    fn read(
        reader: &Reader<'_>,
        partition: &Str,
        datacenter: &Str,
        peers: &[PeerName],
    ) -> BTreeMap<PeerName, Self> {
        let mut all: BTreeMap<PeerName, Self> =
            peers.iter().map(|peer| (peer.folded(), Self::default())).collect();
        let local = |namespace: &str, name: &str| {
            folded(&FlowEnd::new(&PeerName::local(), partition, namespace, name))
        };
        for export in reader.query(&ExportedServices { partition: partition.clone() }) {
            let end = local(&export.namespace, &export.service);
            let gateways = terminating_gateways(reader, partition, &end.service);
            let gateways = gateways.iter().map(|it| &it.service);
            let gateways: BTreeSet<FlowEnd> =
                gateways.map(|it| local(&it.namespace, &it.service)).collect();
            for peer in &export.consumers.peers {
                if let Some(own) = all.get_mut(&peer.folded()) {
                    own.exports.insert(end.clone());
                    own.callees.extend(gateways.iter().cloned());
                }
            }
        }
        let end = |service: &ServiceRef| local(&service.namespace, &service.name);
        for link in Links::read(reader, &Tenancy::of_partition(partition), datacenter, None).all {
            if let Some(own) = all.get_mut(&link.source.peer) {
                own.callees.insert(end(&link.destination));
            } else if let Some(own) = all.get_mut(&link.destination.peer) {
                own.callers.insert(end(&link.source));
            }
        }
        all
    }
}

/// Sums the calls of identified sources to each service.
fn by_service(inbound: &[PairRow]) -> Vec<(QualifiedName, Calls)> {
    let mut services: BTreeMap<&QualifiedName, Option<Calls>> = BTreeMap::new();
    for pair in inbound.iter().filter(|pair| pair.source.is_some()) {
        if let Some(destination) = &pair.destination {
            add(services.entry(&destination.service).or_default(), pair);
        }
    }
    services.into_iter().filter_map(|(name, calls)| Some((name.clone(), calls?))).collect()
}
