//! Finds the pairs of services whose calls can succeed before the writes, and not after them.

use std::collections::{BTreeMap, BTreeSet};

use mesh::traffic::{PairUse, RecentPairs};
use model::mesh::{discovery_chain::ServiceId, traffic::FlowEnd};
use state::{Reader, query::LeaderView};

use super::{
    result::{EndedCall, Unknown, UnknownKind},
    version::{Health, Pair, Route, Version},
};
use crate::{
    destination::service_in,
    observed::{folded, may_read, may_read_history},
    pairs::PairFlows,
    ports,
    report::{Code, Group},
    traffic::assess,
};

/// The pairs that make calls, or may make them at any time.
#[derive(Debug)]
pub(super) struct Pairs {
    /// `None` for a declared upstream without calls.
    all: BTreeMap<Pair, Option<PairUse>>,
    /// The services with a proxy that reports none, or only some, of its calls.
    pub(super) unreported: BTreeSet<FlowEnd>,
    /// `false` if calls of the last hour may be missing.
    pub(super) is_complete: bool,
}

#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The busiest first.
    pub(super) ended: Vec<EndedCall>,
    pub(super) unknowns: BTreeSet<Unknown>,
    /// The sources, upstreams and targets of the pairs whose calls can succeed before the writes.
    /// `true` marks those of a pair that names no port, and so follows a discovery chain.
    pub(super) used: BTreeSet<(FlowEnd, bool)>,
}

impl Pairs {
    pub(super) fn read(
        before: &Version<'_>,
        leader: &dyn LeaderView,
        history: &RecentPairs,
    ) -> Self {
        let mut observed = history.pairs.clone();
        let mut unreported = BTreeSet::new();
        // The history lags behind the reports by up to one sample.
        for partition in &before.partitions {
            let flows = PairFlows::read(&before.reader, leader, partition, before.datacenter);
            let ports = |pair| flows.ports(pair).into_iter().map(move |port| (pair, port));
            for (pair, port) in flows.pairs().flat_map(ports) {
                let (Some(source), Some(destination)) = pair.clone() else { continue };
                let seen = assess(flows.at_port(pair, port.as_deref()));
                let Some(age) = seen.last_call_age else { continue };
                if seen.recent.failed() < seen.recent.calls
                    || seen.latest.failed() < seen.latest.calls
                {
                    let current =
                        PairUse { calls_per_second: seen.rate, is_http: seen.is_http, age };
                    observed.insert((source, destination, port), current);
                }
            }
            unreported.extend(flows.unreported.iter().map(folded));
        }
        let mut all: BTreeMap<_, _> = before.declared.keys().map(|it| (it.clone(), None)).collect();
        let mut exports = BTreeMap::new();
        let mut second_legs = Vec::new();
        for ((source, destination, port), usage) in observed {
            if source.peer.is_local() || port.is_some() || before.is_exported(&source, &destination)
            {
                all.insert((source, destination, port), Some(usage));
                continue;
            }
            // A sidecar reports a peer's calls under its own service, also if a mesh gateway has
            // routed them there from an exported name.
            let reaching = exports.entry(destination.clone()).or_insert_with(|| {
                let service = service_in(&destination.partition, &destination.service);
                let id = ServiceId { tenancy: service.tenancy, name: service.name };
                before.reader.exports_reaching(&id)
            });
            for export in reaching.iter().filter(|it| it.peers.contains(&source.peer)) {
                let name = FlowEnd { service: export.service.clone(), ..destination.clone() };
                second_legs.push(((source.clone(), name, None), usage));
            }
        }
        for (pair, usage) in second_legs {
            all.entry(pair).or_insert(Some(usage));
        }
        Self { all, unreported, is_complete: history.is_complete }
    }

    /// `viewer` has the caller's permissions.
    pub(super) fn compare(
        &self,
        before: &mut Version<'_>,
        after: &mut Version<'_>,
        viewer: &Reader<'_>,
    ) -> Comparison {
        let mut found = Comparison::default();
        for (pair, usage) in &self.all {
            let (source, destination, port) = pair;
            let Some((health, old)) = working_routes(before, pair, usage.is_some()) else {
                continue;
            };
            let ends = [source, destination].into_iter().chain(old.iter().map(|it| &it.target));
            found.used.extend(ends.map(|end| (end.clone(), port.is_none())));
            // The entries of a gateway declare its upstreams.
            let new = if before.declared.contains_key(pair) && !after.declared.contains_key(pair) {
                vec![Route::failing(destination, Code::UpstreamMissing)]
            } else {
                new_routes(after, pair, health, &old)
            };
            let Some(change) = Change::between(&old, &new, after.has_router(pair)) else {
                continue;
            };
            let usage = usage.filter(|_| may_read_history(viewer, &destination.partition));
            let is_known = usage.is_some() || before.declared.contains_key(pair);
            if !(is_known && may_read(viewer, source) && may_read(viewer, destination)) {
                found.unknowns.insert(Unknown::hidden());
                continue;
            }
            match change {
                Change::Ends(code, reason) => found.ended.push(EndedCall {
                    source: source.to_string(),
                    destination: destination.to_string(),
                    port: port.clone(),
                    calls_per_second: usage.map(|it| it.calls_per_second),
                    is_http: usage.is_some_and(|it| it.is_http),
                    last_call_seconds: usage.map(|it| it.age.as_secs()),
                    code,
                    reason,
                }),
                Change::DependsOnRequest(cause) => {
                    let summary = format!(
                        "some requests to {} may fail: {cause}",
                        ports::label(destination, port.as_deref())
                    );
                    found.unknowns.insert(Unknown::about(
                        UnknownKind::Requests,
                        destination,
                        summary,
                    ));
                }
            }
        }
        let rate = |call: &EndedCall| call.calls_per_second.unwrap_or(-1.0);
        found.ended.sort_by(|a, b| rate(b).total_cmp(&rate(a)));
        found
    }
}

/// Returns the pair's routes if a call can succeed, now or once an outage has ended.
fn working_routes(
    before: &mut Version<'_>,
    pair: &Pair,
    has_calls: bool,
) -> Option<(Health, Vec<Route>)> {
    let works = |routes: &[Route]| routes.iter().any(|it| it.fault.is_none());
    let current = before.routes(pair, Health::Current);
    if works(&current) {
        return Some((Health::Current, current));
    }
    // An upstream without calls, to a service that does not exist, is not an outage.
    let is_absent = |route: &Route| {
        matches!(
            route.fault,
            Some(Code::EndpointsMissing | Code::ImportMissing | Code::PeeringDown)
        )
    };
    if !has_calls && current.iter().all(is_absent) {
        return None;
    }
    let assumed = before.routes(pair, Health::Assumed);
    works(&assumed).then_some((Health::Assumed, assumed))
}

/// Returns the routes after the writes. Only the targets in `old` are assumed to recover.
fn new_routes(after: &mut Version<'_>, pair: &Pair, health: Health, old: &[Route]) -> Vec<Route> {
    let current = after.routes(pair, Health::Current);
    if health == Health::Current {
        return current;
    }
    let choose = |(assumed, current): (Route, Route)| {
        let is_old =
            old.iter().any(|it| it.target == assumed.target && it.subset == assumed.subset);
        if is_old { assumed } else { current }
    };
    after.routes(pair, health).into_iter().zip(current).map(choose).collect()
}

enum Change {
    Ends(Code, String),
    DependsOnRequest(String),
}

impl Change {
    /// Returns `None` if no call can fail that succeeded before.
    fn between(old: &[Route], new: &[Route], has_router: bool) -> Option<Self> {
        let mut faults = new.iter().filter_map(|route| Some((route, route.fault.as_ref()?)));
        if new.iter().all(|route| route.fault.is_some()) {
            let code = faults.next().map_or(Code::RouteInvalid, |(_, code)| code.clone());
            let reason = reason(&code);
            return Some(Self::Ends(code, reason));
        }
        let failed_before = |route: &Route| {
            old.iter().any(|it| {
                it.target == route.target && it.subset == route.subset && it.fault.is_some()
            })
        };
        if let Some((_, code)) = faults.find(|(route, _)| !failed_before(route)) {
            return Some(if has_router {
                Self::DependsOnRequest(format!("on one route, {}", reason(code)))
            } else {
                Self::Ends(code.clone(), format!("one split: {}", reason(code)))
            });
        }
        let is_new_target = |route: &Route| old.iter().all(|it| it.target != route.target);
        new.iter().any(|route| route.is_per_request && is_new_target(route)).then(|| {
            Self::DependsOnRequest("their new target has HTTP permissions or needs a JWT".into())
        })
    }
}

/// Describes a cause without its finding's summary, which may name what the caller may not read.
fn reason(code: &Code) -> String {
    let text = match code {
        Code::ExportMissing => "no longer exported",
        Code::IntentionMissing => "no intention allows it",
        Code::TermsSuspended => "the peering is suspended",
        Code::TermsEnded => "the peering's end date has passed",
        Code::TermsNotAllowed => "not on the list of imports",
        Code::TermsNoGateway => "the terms need a mesh gateway",
        Code::PeeringEnded | Code::PeeringMissing => "no peering",
        Code::ImportMissing => "the target is not imported",
        Code::UpstreamMissing => "the gateway no longer routes it",
        Code::RouteInvalid | Code::DestinationChain => "no valid route",
        Code::RouteOtherDatacenter => "routed to another datacenter",
        Code::LocalGatewayUnhealthy => "no healthy mesh gateway",
        Code::EndpointsMissing | Code::EndpointsUnhealthy => "the target has no healthy instance",
        Code::EndpointsUnknownPort => "the port is no longer offered",
        Code::ListenerClosed => "the destination's listener closes",
        _ if code.group() == Group::Intention => "an intention denies it",
        _ => code.as_str(),
    };
    text.to_owned()
}
