//! A service's discovery chain, unfolded from a graph into routes, their splits and their targets.

use std::collections::BTreeMap;

use model::{
    MeshGatewayMode, Protocol, ServiceName, Str,
    config_entry::{Entries, HttpRouteMatch, RouteDestination, ServiceRoute},
    mesh::discovery_chain::{Chain, ChainNode, ChainTarget},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView};
use syntax::duration::GoDuration;
use troubleshoot::topology::{Directory, Party, Presence, ROUTING_KINDS, ServiceRef, compile};

use super::split_draft::SplitDraft;
use crate::{data::service::Service, location::PageLocation};

/// Maximum number of targets on a page. Routes can share a splitter, so the unfolded chain can be
/// much larger than its config entries.
const MAX_TARGETS: usize = 200;
const ALL_TRAFFIC: u32 = 10_000;

/// The discovery chain of a local service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Routing {
    pub party: Party,
    pub protocol: Protocol,
    /// Kinds of the service's own config entries that shape the chain.
    pub entries: Vec<Str>,
    /// Routes in evaluation order.
    pub routes: Vec<Route>,
    pub is_truncated: bool,
    /// The reason that the chain does not compile.
    pub error: Option<String>,
    #[serde(default)]
    pub split_draft: Option<SplitDraft>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    /// Conditions that a request must all meet; empty for a catch-all.
    pub conditions: Vec<String>,
    /// Rewrites, timeouts and retries, in words.
    pub settings: Vec<String>,
    pub splits: Vec<Split>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// Share of the route's traffic, in hundredths of a percent.
    pub weight: u32,
    /// The resolver's timeouts and policies, in words.
    pub settings: Vec<String>,
    /// The primary target, followed by the failover targets.
    pub targets: Vec<Target>,
    /// `true` if the order of the failover targets depends on the caller's region.
    #[serde(default)]
    pub is_ordered_by_locality: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    /// The service, with the health of the subset's mesh endpoints.
    pub party: Party,
    pub subset: Str,
    pub filter: Str,
    pub only_passing: bool,
    /// `true` if the filter cannot be evaluated, in which case proxies get no endpoints.
    pub has_invalid_filter: bool,
    pub gateway_mode: MeshGatewayMode,
}

impl Routing {
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
        name: &ServiceName,
    ) -> Option<Self> {
        let service = location.service(name);
        if !service.peer.is_local() || !service.is_readable(reader) {
            return None;
        }
        let has_entry =
            |kind: &&str| Entries::entry(reader, &location.tenancy, kind, name).is_some();
        let kinds = ["service-defaults"].into_iter().chain(ROUTING_KINDS);
        let mut routing = Self {
            party: Directory::new(reader, leader, &service.partition)
                .get(reader, &service)
                .party
                .clone(),
            protocol: Protocol::Unset,
            entries: kinds.filter(has_entry).map(Str::from).collect(),
            routes: Vec::new(),
            is_truncated: false,
            error: None,
            split_draft: None,
        };
        match compile(reader, &service, &location.datacenter) {
            Ok(chain) => {
                let mut walk = Walk { chain: &chain, targets: BTreeMap::new(), count: 0 };
                routing.routes = walk.routes(reader);
                routing.is_truncated = walk.count > MAX_TARGETS;
                routing.protocol = chain.protocol.clone();
                if chain.protocol.is_http_like() {
                    routing.split_draft = SplitDraft::read(reader, &location.tenancy, name);
                }
            }
            Err(error) => routing.error = Some(error.to_string()),
        }
        let exists = matches!(routing.party.presence, Presence::Known { .. })
            || !routing.entries.is_empty()
            || Service::read(reader, location, name).is_some();
        exists.then_some(routing)
    }
}

struct Walk<'c> {
    chain: &'c Chain,
    targets: BTreeMap<Str, Target>,
    /// Number of targets visited, including those over the limit.
    count: usize,
}

impl Walk<'_> {
    fn routes(&mut self, reader: &Reader<'_>) -> Vec<Route> {
        let chain = self.chain;
        let Some(ChainNode::Router { routes, .. }) = chain.nodes.get(&chain.start_node) else {
            let splits = self.splits(reader, &chain.start_node);
            return vec![Route { conditions: Vec::new(), settings: Vec::new(), splits }];
        };
        let mut found = Vec::new();
        for route in routes {
            let splits = self.splits(reader, &route.next_node);
            if self.count > MAX_TARGETS && splits.is_empty() {
                break;
            }
            let ServiceRoute { matching, destination } = &route.definition;
            let http = matching.as_ref().and_then(|matching| matching.http.as_ref());
            found.push(Route {
                conditions: http.map(conditions).unwrap_or_default(),
                settings: destination.as_ref().map(route_settings).unwrap_or_default(),
                splits,
            });
        }
        found
    }

    fn splits(&mut self, reader: &Reader<'_>, node: &Str) -> Vec<Split> {
        let chain = self.chain;
        match chain.nodes.get(node) {
            Some(ChainNode::Splitter { splits, .. }) => splits
                .iter()
                .filter_map(|split| self.split(reader, &split.next_node, split.weight.hundredths()))
                .collect(),
            _ => self.split(reader, node, ALL_TRAFFIC).into_iter().collect(),
        }
    }

    fn split(&mut self, reader: &Reader<'_>, node: &Str, weight: u32) -> Option<Split> {
        let chain = self.chain;
        let ChainNode::Resolver { resolver, load_balancer, .. } = chain.nodes.get(node)? else {
            return None;
        };
        let failover = resolver.failover.iter().flat_map(|failover| &failover.targets);
        let mut targets = Vec::new();
        for id in [&resolver.target].into_iter().chain(failover) {
            self.count += 1;
            if let Some(target) = chain.targets.get(id).filter(|_| self.count <= MAX_TARGETS) {
                let read = || read_target(reader, target, &chain.datacenter);
                targets.push(self.targets.entry(id.clone()).or_insert_with(read).clone());
            }
        }
        let order = resolver.failover.as_ref().and_then(|failover| failover.policy.as_ref());
        let is_ordered_by_locality =
            targets.len() > 2 && order.is_some_and(|it| it.orders_by_locality());
        let primary = chain.targets.get(&resolver.target);
        let preference = primary.and_then(|it| it.prioritize_by_locality.as_ref());
        let settings = [
            duration("Connect timeout", &resolver.connect_timeout),
            duration("Request timeout", &resolver.request_timeout),
            load_balancer.as_ref().and_then(|it| labeled("Load balancer", &it.policy)),
            order.and_then(|policy| labeled("Failover policy", &policy.mode)),
            order
                .filter(|it| it.orders_by_locality())
                .and_then(|it| labeled("Regions", &it.regions.join(", "))),
            preference
                .filter(|it| it.is_enabled())
                .map(|_| "Prefers the caller's zone, then its region".to_owned()),
        ];
        let settings = settings.into_iter().flatten().collect();
        (!targets.is_empty()).then_some(Split { weight, settings, targets, is_ordered_by_locality })
    }
}

fn read_target(reader: &Reader<'_>, target: &ChainTarget, datacenter: &str) -> Target {
    let service = ServiceRef::from_target(target, datacenter);
    let found = service.subset_presence(reader, &target.subset);
    Target {
        party: Party::new(service, found.unwrap_or(Presence::Absent)),
        subset: target.service_subset.clone(),
        filter: target.subset.filter.clone(),
        only_passing: target.subset.only_passing,
        has_invalid_filter: found.is_none(),
        gateway_mode: target.mesh_gateway.mode.clone(),
    }
}

fn conditions(http: &HttpRouteMatch) -> Vec<String> {
    let case = if http.case_insensitive { " (any case)" } else { "" };
    let path = labeled("Path is", &http.path_exact)
        .or_else(|| labeled("Path starts with", &http.path_prefix))
        .or_else(|| labeled("Path matches", &http.path_regex));
    let mut found: Vec<String> = path.map(|path| path + case).into_iter().collect();
    found.extend(labeled("Method is", &http.methods.join(" or ")));
    for header in &http.header {
        let test = labeled("is", &header.exact)
            .or_else(|| labeled("starts with", &header.prefix))
            .or_else(|| labeled("ends with", &header.suffix))
            .or_else(|| labeled("matches", &header.regex));
        let subject = if header.invert { "Unless header" } else { "Header" };
        let test = test.as_deref().unwrap_or("is present");
        found.push(format!("{subject} {} {test}", header.name));
    }
    for parameter in &http.query_param {
        let test = labeled("is", &parameter.exact).or_else(|| labeled("matches", &parameter.regex));
        let test = test.as_deref().unwrap_or("is present");
        found.push(format!("Query parameter {} {test}", parameter.name));
    }
    if found == ["Path starts with /"] { Vec::new() } else { found }
}

fn route_settings(destination: &RouteDestination) -> Vec<String> {
    let mut causes: Vec<String> = destination.retry_on.iter().map(ToString::to_string).collect();
    causes.extend(destination.retry_on_status_codes.iter().map(ToString::to_string));
    causes.extend(destination.retry_on_connect_failure.then(|| "connect-failure".to_owned()));
    let retries = destination.num_retries;
    let settings = [
        labeled("Prefix rewritten to", &destination.prefix_rewrite),
        duration("Request timeout", &destination.request_timeout),
        duration("Idle timeout", &destination.idle_timeout),
        (retries > 0).then(|| format!("Retries {retries}")),
        labeled("Retry on", &causes.join(", ")),
        destination.request_headers.is_some().then(|| "Modifies request headers".to_owned()),
        destination.response_headers.is_some().then(|| "Modifies response headers".to_owned()),
    ];
    settings.into_iter().flatten().collect()
}

fn labeled(label: &str, value: &str) -> Option<String> {
    (!value.is_empty()).then(|| format!("{label} {value}"))
}

fn duration(label: &str, value: &GoDuration) -> Option<String> {
    (*value != GoDuration::default()).then(|| format!("{label} {value}"))
}
