//! Finds the calls that would fail although no proxy reports a failure: those to an upstream that
//! leads nowhere, and those of a caller that has lost its proxy. They are warnings, unless
//! the caller runs a proxy that would not report their failure.

use std::{collections::BTreeSet, sync::Arc};

use mesh::{HostPort, plan::UpstreamError};
use model::{
    CheckServiceNode, NodeService, PeerName, ProxyMode, Scope, ServiceKind, Str, Tenancy,
    acl::Required,
    catalog::SIDECAR_SUFFIX,
    mesh::central_config::merge_central_config,
    mesh::proxy_status::ConfigState,
    mesh::traffic::{Direction, FlowEnd},
    tenancy::ALL_NAMESPACES,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    query::{InstanceList, KeyListPolicy, LeaderView, Query},
};

use super::{
    caller_header::CallerHeaders,
    causes::{Call, folded_end},
    harm::ProxyUsage,
};
use crate::{
    basis::RECONNECT_TIME,
    call::{StoredPaths, root_cause},
    health::{is_critical, is_maintenance},
    observed::catalog_permissions,
    proxies::ProxyReport,
    report::{Code, Finding, Status},
    topology::{Link, Links, Origin, ServiceRef},
};

/// Query for the [`Unobserved`] faults of a partition. Only a server runs it, on its own store.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct UnobservedQuery {
    pub partition: Str,
    pub datacenter: Str,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
pub struct Unobserved {
    pub calls: Vec<Call>,
    /// The calls of every upstream, as source and destination.
    pub declared: BTreeSet<(FlowEnd, FlowEnd)>,
    pub usage: ProxyUsage,
    pub caller_headers: CallerHeaders,
    /// `true` if ACLs may hide services or nodes.
    pub is_partial: bool,
}

impl Query for UnobservedQuery {
    type Output = Unobserved;

    const READS_STREAMS: bool = true;

    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Unobserved {
        let tenancy = Tenancy::of_partition(&self.partition);
        let mut links = Links::read(reader, &tenancy, &self.datacenter, None).into_ports();
        // The failover is unknown for prepared queries, and for callers without upstreams.
        let undeclared =
            links.iter().filter(|it| it.origin == Origin::Intention || it.destination.is_query);
        let undeclared: Vec<ServiceRef> = undeclared.map(|it| it.destination.clone()).collect();
        links.retain(|link| {
            let is_named = |it: &ServiceRef| !(it.is_hidden() || it.is_wildcard() || it.is_query);
            !matches!(link.origin, Origin::Intention | Origin::Export | Origin::Linked)
                && is_named(&link.source)
                && is_named(&link.destination)
        });
        let scope = Scope::local(&self.partition);
        let instances = reader.query(&InstanceList { scope, namespace: ALL_NAMESPACES.into() });
        let proxies: BTreeSet<FlowEnd> = instances.iter().filter_map(represented).collect();
        let (links, orphans): (Vec<_>, Vec<_>) =
            links.into_iter().partition(|link| proxies.contains(&end(&link.source)));
        let (mut calls, mut standbys) = dead_ends(reader, leader, &links);
        // A running proxy that does not report may make calls that the servers do not know of.
        let mut usage = usage(reader, leader, &instances);
        let mut silent = BTreeSet::new();
        for instance in &instances {
            let Some(service) = represented(instance) else { continue };
            if leader.proxy_traffic(instance).is_some() {
                continue;
            }
            let proxy = ProxyReport::of(instance, leader);
            if proxy.current().map_or(proxy.passes_checks, |it| it.connected) {
                silent.insert(service);
            } else if !proxy.passes_checks {
                let called = former_destinations(leader, &service);
                let ages = called.iter().filter_map(|it| leader.last_success_age(&service, it));
                let Some(age) = ages.min() else { continue };
                usage.reconnecting.extend((age < RECONNECT_TIME).then(|| service.clone()));
                usage.interrupted.insert(service);
            }
        }
        for call in &mut calls {
            call.is_unused = call.source.as_ref().is_none_or(|source| !silent.contains(source));
        }
        let is_partial = reader.missing_permission(&catalog_permissions(&self.partition)).is_some();
        if !is_partial {
            standbys.retain(|(from, to)| {
                !silent.contains(from) && !undeclared.iter().any(|it| may_lead_to(it, to))
            });
            usage.with_failover = with_failover(&links, &standbys);
            calls.extend(lost_gateways(leader, &orphans));
            calls.extend(lost_sidecars(leader, &instances));
        }
        let declared = links.iter().map(|it| (end(&it.source), end(upstream(it)))).collect();
        let caller_headers = CallerHeaders::read(reader, leader, &instances);
        Unobserved { calls, declared, usage, caller_headers, is_partial }
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(found: &Unobserved) -> usize {
        found.declared.len()
    }
}

/// Returns `true` if a proxy has reported calls from `source` to `port` of `destination`, or if an
/// upstream leads there. Both ends are case-folded.
pub fn is_known_call(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    datacenter: &Str,
    source: &FlowEnd,
    destination: &FlowEnd,
    port: Option<&str>,
) -> bool {
    let pairs = leader.histories(source).into_iter();
    let pairs = pairs.filter(|it| it.source.matches(source) && it.port.as_deref() == port);
    if pairs.filter_map(|it| it.destination).any(|it| it.matches(destination)) {
        return true;
    }
    let tenancy = Tenancy::of_partition(&source.partition);
    let links = Links::read(reader, &tenancy, datacenter, None).into_ports();
    let mut links = links.iter().filter(|it| it.port.as_deref() == port);
    links.any(|it| end(&it.source) == *source && end(&it.destination) == *destination)
}

/// Returns whether the upstreams of a stopped sidecar had calls in its last minute. Its agent marks
/// the report as truncated if so, because those flows expire.
fn was_calling(leader: &dyn LeaderView, proxy: &CheckServiceNode) -> Option<bool> {
    let is_sidecar = proxy.service.kind == ServiceKind::ConnectProxy;
    leader.proxy_status(proxy).filter(|it| is_sidecar && it.status.stopped)?;
    let traffic = leader.proxy_traffic(proxy)?;
    let mut flows = traffic.flows.iter();
    Some(traffic.is_truncated || flows.any(|it| it.key.direction == Direction::Outbound))
}

fn usage(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    instances: &[CheckServiceNode],
) -> ProxyUsage {
    let key = |it: &CheckServiceNode, id: &Str| {
        (it.node.node.clone(), it.service.namespace.clone(), id.clone())
    };
    let closed = instances.iter().filter(|it| it.checks.iter().any(|check| is_maintenance(check)));
    let closed: BTreeSet<_> = closed.map(|it| key(it, it.service.effective_id())).collect();
    let running = instances.iter().filter(|it| it.service.kind.is_typical() && !is_critical(it));
    let running: BTreeSet<_> = running.map(|it| key(it, it.service.effective_id())).collect();
    let mut usage = ProxyUsage::default();
    for instance in instances.iter().filter(|it| !it.service.kind.is_typical()) {
        let merged = merge_central_config(reader, &instance.service);
        let proxy = &merged.as_ref().unwrap_or(&*instance.service).proxy;
        let own = key(instance, instance.service.effective_id());
        if closed.contains(&own) || closed.contains(&key(instance, &proxy.destination_service_id)) {
            usage.in_maintenance.insert(own.clone());
        }
        usage.was_calling.extend(was_calling(leader, instance).map(|it| (own.clone(), it)));
        if leader
            .proxy_status(instance)
            .is_some_and(|it| it.status.state == ConfigState::Unresponsive)
        {
            let (address, port) = instance.dial_address(false);
            usage
                .unresponsive
                .insert(own.clone(), HostPort { address: address.clone(), port }.to_string());
        }
        let application = &proxy.destination_service_id;
        if !application.is_empty() && !running.contains(&key(instance, application)) {
            usage.without_application.insert(own.clone());
        }
        if proxy.upstreams.is_empty() && proxy.mode != ProxyMode::Transparent {
            usage.inbound_only.insert(own);
        }
    }
    usage
}

fn end(service: &ServiceRef) -> FlowEnd {
    folded_end(&service.peer, &service.partition, &service.namespace, &service.name)
}

/// Returns the service that the source names in the link's calls.
fn upstream(link: &Link) -> &ServiceRef {
    let own = link.upstreams.get(&link.destination.key());
    own.or_else(|| link.upstreams.first()).unwrap_or(&link.destination)
}

/// Returns the service whose calls a sidecar or a gateway makes.
fn represented(instance: &CheckServiceNode) -> Option<FlowEnd> {
    let row = &instance.service;
    let is_sidecar = row.kind == ServiceKind::ConnectProxy;
    let name = if is_sidecar { &row.proxy.destination_service_name } else { &row.service };
    (!row.kind.is_typical())
        .then(|| folded_end(&PeerName::local(), &row.partition, &row.namespace, name))
}

/// The sources and upstreams that have a healthy failover target.
type Standbys = BTreeSet<(FlowEnd, FlowEnd)>;

/// A wildcard counts for all namespaces, which can only keep a finding broken.
fn may_lead_to(destination: &ServiceRef, service: &FlowEnd) -> bool {
    destination.is_query || destination.is_wildcard() || end(destination) == *service
}

/// Returns the services that only upstreams with one of the `standbys` lead to.
fn with_failover(links: &[Link], standbys: &Standbys) -> BTreeSet<FlowEnd> {
    let mut services: BTreeSet<FlowEnd> = standbys.iter().map(|it| it.1.clone()).collect();
    for link in links {
        let pair = (end(&link.source), end(&link.destination));
        if link.origin != Origin::Upstream
            || link.upstreams.len() > 1
            || link.port.is_some()
            || !standbys.contains(&pair)
        {
            services.remove(&pair.1);
        }
        // The upstream's standby may belong to this route alone.
        for upstream in link.upstreams.iter().filter(|_| matches!(link.origin, Origin::Routed(_))) {
            services.remove(&end(upstream));
        }
    }
    services
}

/// Returns the calls for which the source's proxy gets no healthy endpoint, and the standbys.
fn dead_ends(
    reader: &Reader<'_>,
    leader: &dyn LeaderView,
    links: &[Link],
) -> (Vec<Call>, Standbys) {
    let mut paths = StoredPaths::default();
    let mut standbys = BTreeSet::new();
    let mut failing = Vec::new();
    for link in links {
        match (&link.origin, paths.upstream_error(reader, leader, link)) {
            (Origin::Failover(_), None) => {
                standbys.extend(link.upstreams.iter().map(|it| (end(&link.source), end(it))));
            }
            (Origin::Failover(_), Some(_)) | (_, None) => {}
            (_, Some(error)) => failing.push((link, error)),
        }
    }
    let call = |(link, error): (&Link, UpstreamError)| {
        let pair = (end(&link.source), end(upstream(link)));
        let to = end(&link.destination);
        let has_standby = link.port.is_none() && standbys.contains(&pair);
        let finding = if has_standby {
            Finding::new(Code::RouteFailedOver, format!("calls fail over from {to}: {error}"))
        } else {
            let facts = paths.endpoints(reader, leader, link);
            root_cause(&paths.causes(reader, leader, &link.subject(), facts))?.clone()
        };
        let routed_to = Some(to.peer).filter(|it| !it.is_local() && !has_standby);
        Some(Call {
            routed_to,
            port: link.port.clone(),
            ..Call::predicted(pair.0, pair.1, finding)
        })
    };
    let calls = failing.into_iter().filter_map(call).collect();
    (calls, standbys)
}

/// Returns the destinations that `source` has reached in the last hour.
fn former_destinations(leader: &dyn LeaderView, source: &FlowEnd) -> BTreeSet<FlowEnd> {
    let pairs = leader.histories(source).into_iter().filter(|it| it.source.matches(source));
    let destinations = pairs.filter_map(|it| it.destination);
    destinations.filter(|it| leader.last_success_age(source, it).is_some()).collect()
}

/// Returns the calls of the gateways that have routes and had calls, but have no instance.
fn lost_gateways(leader: &dyn LeaderView, links: &[Link]) -> Vec<Call> {
    let mut calls = Vec::new();
    for gateway in links.iter().map(|link| end(&link.source)).collect::<BTreeSet<_>>() {
        let summary = format!("gateway {gateway} had calls, but no instance is registered");
        let finding = Finding::new(Code::ProxyMissing, summary)
            .with_status(Status::Warning)
            .fix("Register and start it again, or delete its config entry.");
        let destinations = former_destinations(leader, &gateway).into_iter();
        calls.extend(destinations.map(|to| Call::predicted(gateway.clone(), to, finding.clone())));
    }
    calls
}

/// Returns the calls of the instances that made calls through a sidecar which is now deregistered.
/// The servers keep the last report of that sidecar for an hour.
fn lost_sidecars(leader: &dyn LeaderView, instances: &[CheckServiceNode]) -> Vec<Call> {
    let sidecars: BTreeSet<_> =
        instances.iter().filter_map(|it| Some((&it.node.node, represented(it)?))).collect();
    let mut calls = Vec::new();
    for instance in instances.iter().filter(|it| it.service.kind.is_typical()) {
        let row = &instance.service;
        let node = &instance.node.node;
        let source = folded_end(&PeerName::local(), &row.partition, &row.namespace, &row.service);
        if row.connect.native || sidecars.contains(&(node, source.clone())) {
            continue;
        }
        let id = format!("{}{SIDECAR_SUFFIX}", row.effective_id()).into();
        let service = Arc::new(NodeService { id, ..NodeService::clone(row) });
        let former =
            CheckServiceNode { node: Arc::clone(&instance.node), service, checks: Vec::new() };
        if leader.proxy_status(&former).is_none_or(|it| it.status.withdrawn.is_some()) {
            continue;
        }
        let flows = leader.proxy_traffic(&former).into_iter().flat_map(|it| it.flows);
        let outbound = flows.filter(|flow| flow.key.direction == Direction::Outbound);
        let mut destinations = former_destinations(leader, &source);
        destinations.extend(outbound.filter_map(|flow| flow.key.destination));
        let summary = format!("the sidecar of {source} on node {node} was deregistered");
        let finding = Finding::new(Code::SourceNoSidecar, summary)
            .with_status(Status::Warning)
            .effect("Its calls fail once that sidecar has stopped, and no proxy reports them.")
            .on_host(&**node)
            .fix(
                "Register the service again with `connect { sidecar_service {} }`, and start the \
                 sidecar. If the removal is intended, this finding ends within an hour.",
            );
        let call = |to| Call::predicted(source.clone(), to, finding.clone());
        calls.extend(destinations.into_iter().map(call));
    }
    calls
}

#[test]
fn service_has_a_failover_only_if_every_caller_does() {
    let service =
        |name: &str| ServiceRef::new("", &"default".into(), &"default".into(), &name.into());
    let links = ["web", "job"].map(|it| Link::new(service(it), service("api"), Origin::Upstream));
    let api = end(&service("api"));
    let standbys = Standbys::from([(end(&service("web")), api.clone())]);
    assert_eq!(with_failover(&links[..1], &standbys), BTreeSet::from([api.clone()]));
    assert!(with_failover(&links, &standbys).is_empty());

    let mut routed = Link::new(service("web"), service("admin"), Origin::Routed("api".into()));
    routed.upstreams.extend([service("api")]);
    assert!(with_failover(&[links[0].clone(), routed], &standbys).is_empty());
    let query = ServiceRef { is_query: true, ..service("nearest") };
    let destinations = [service("api"), service("*"), query, service("db")];
    assert_eq!(destinations.map(|it| may_lead_to(&it, &api)), [true, true, true, false]);
}
