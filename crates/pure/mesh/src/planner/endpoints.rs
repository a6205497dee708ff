//! Runs an [`EndpointsQuery`] against the catalog.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    CheckServiceNode, CheckStatus, Scope, ServiceKind, ServiceName, Str, Tenancy,
    acl::Required,
    catalog::{CONSUL_SERVICE_NAME, PeerMeta, selectors::InstanceFilter},
    config_entry::Entries,
    member::tag::{GRPC_TLS_PORT, READ_REPLICA},
    tenancy::{DEFAULT, default_name},
};
use state::{
    Reader, ServiceQuery,
    query::{InstancesOfKind, KeyListPolicy, LeaderView, Query},
};

use crate::plan::{Endpoint, Endpoints, EndpointsQuery, Health, UpstreamError};

/// Maximum length of a TLS server name, in bytes.
const MAX_SNI_LEN: usize = 255;

impl Query for EndpointsQuery {
    type Output = Endpoints;

    const SHARES_FILTERED_RESULTS: bool = true;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Endpoints {
        self.read(reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(output: &Endpoints) -> usize {
        output.endpoints.len()
    }
}

impl EndpointsQuery {
    /// Returns the endpoints of the instances that the reader may see.
    pub fn read(&self, reader: &Reader<'_>) -> Endpoints {
        let mut found = self.read_visible(reader);

        // Report ACLs as the cause only if an unfiltered read has a different result.
        if found.error.is_some()
            && reader.filtered_by_acls()
            && self.read_visible(&Reader::new(reader.store())) != found
        {
            found.error = Some(UpstreamError::FilteredByAcls);
        }
        found
    }

    fn read_visible(&self, reader: &Reader<'_>) -> Endpoints {
        let found = match self {
            Self::Connect { scope, namespace, name, filter, only_passing } => {
                let mut instances = mesh_instances(reader, scope, namespace, name);
                let linked = lookup(scope, namespace, name, false);
                apply_linked_health(reader, &mut instances, &linked, filter, *only_passing);
                subset(instances, scope, filter, *only_passing)
            }
            Self::Service { tenancy, name, filter, only_passing } => {
                let scope = Scope::local(&tenancy.partition);
                let mut instances = reader.query(&lookup(&scope, &tenancy.namespace, name, false));
                state::spelling::prefer_exact_spelling(&mut instances, name);
                subset(instances, &scope, filter, *only_passing)
            }
            Self::Prepared { partition, query, scope, namespace, name } => {
                let mut instances = mesh_instances(reader, scope, namespace, name);
                let linked = lookup(scope, namespace, name, false);
                apply_linked_health(reader, &mut instances, &linked, "", false);
                prepared(reader, (partition, query), scope, instances)
            }
            Self::LocalGateways { scope, namespace, name } => {
                return local_gateways(reader, scope, namespace, name);
            }
            Self::Servers => Ok(servers(reader)),
        };
        found.map_or_else(Endpoints::unavailable, collect)
    }
}

/// Returns the SNI, SPIFFE IDs and protocol of an imported service, without reading its health. The
/// IDs are those of all its instances. Returns `None` if no instance can be verified.
pub(super) fn imported_meta(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &str,
    name: &str,
) -> Option<PeerMeta> {
    let instances = reader.mesh_registrations(scope, namespace, name);
    let all = || instances.iter().filter_map(peer_meta);
    let ids: BTreeSet<&Str> = all().flat_map(|meta| &meta.spiffe_id).collect();
    Some(PeerMeta { spiffe_id: ids.into_iter().cloned().collect(), ..all().next()?.clone() })
}

/// Returns an imported instance's metadata, if it suffices to verify the instance.
fn peer_meta(instance: &CheckServiceNode) -> Option<&PeerMeta> {
    let meta = instance.service.connect.peer_meta.as_ref();
    // The peer chooses these names, and one invalid name would make Envoy reject the whole update.
    let is_sni = |sni: &Str| {
        (1..=MAX_SNI_LEN).contains(&sni.len()) && !sni.contains(|letter: char| letter.is_control())
    };
    let has_ids = |ids: &[Str]| !ids.is_empty() && ids.iter().all(|id| !id.is_empty());
    meta.filter(|meta| meta.sni.first().is_some_and(is_sni) && has_ids(&meta.spiffe_id))
}

fn lookup(scope: &Scope, namespace: &Str, name: &ServiceName, connect: bool) -> ServiceQuery {
    let scope = scope.clone();
    let namespace = namespace.clone();
    let name = name.clone();
    ServiceQuery { scope, namespace, name, connect, tags: Vec::new() }
}

fn mesh_instances(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &Str,
    name: &ServiceName,
) -> Vec<CheckServiceNode> {
    let mut instances = reader.query(&lookup(scope, namespace, name, true));
    instances.retain(|instance| scope.is_local() || peer_meta(instance).is_some());
    state::spelling::prefer_exact_spelling(&mut instances, name);
    instances
}

fn subset(
    instances: Vec<CheckServiceNode>,
    scope: &Scope,
    filter: &str,
    only_passing: bool,
) -> Result<Vec<Endpoint>, UpstreamError> {
    let filter = (!filter.is_empty()).then(|| InstanceFilter::new(filter));
    let filter = filter.transpose().map_err(|_| UpstreamError::InvalidFilter)?;
    let mut endpoints = Vec::new();
    for instance in instances {
        // A terminating gateway applies the filter to the instances behind it.
        if let Some(filter) = &filter
            && instance.service.kind != ServiceKind::TerminatingGateway
            && !filter.matches(&instance).ok_or(UpstreamError::InvalidFilter)?
        {
            continue;
        }
        endpoints.extend(endpoint(&instance, scope, weight(&instance, only_passing)));
    }
    Ok(endpoints)
}

/// Takes the terminating gateways among `instances` out of service while the `linked` service has
/// no healthy instance in the subset, so that failover needs no failed call.
fn apply_linked_health(
    reader: &Reader<'_>,
    instances: &mut [CheckServiceNode],
    linked: &ServiceQuery,
    filter: &str,
    only_passing: bool,
) {
    let ServiceQuery { scope, namespace, name, .. } = linked;
    let is_gateway = |it: &CheckServiceNode| it.service.kind == ServiceKind::TerminatingGateway;
    if !scope.is_local() || !instances.iter().any(is_gateway) {
        return;
    }
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    let defaults = reader.service_defaults(&tenancy, name);
    let visible = reader.query(linked);
    // Assume that the service works if it is a `Destination`, which has no instances, or if some
    // instances are filtered by ACLs, because evaluating the filter would reveal their data.
    let may_work = defaults.is_some_and(|it| it.destination.is_some())
        || visible.len() < reader.query_unfiltered(linked).len()
        || subset(visible, scope, filter, only_passing)
            .is_ok_and(|endpoints| endpoints.iter().any(|it| it.health == Health::Healthy));
    for gateway in instances.iter_mut().filter(|it| !may_work && is_gateway(it)) {
        let weights = &mut Arc::make_mut(&mut gateway.service).weights;
        weights.passing = 0;
        weights.warning = 0;
    }
}

fn prepared(
    reader: &Reader<'_>,
    (partition, query): (&str, &str),
    scope: &Scope,
    mut instances: Vec<CheckServiceNode>,
) -> Result<Vec<Endpoint>, UpstreamError> {
    reader
        .retain_prepared_query_matches(partition, query, &mut instances)
        .map_err(|_| UpstreamError::UnknownQuery)?;
    // The prepared query has already filtered by health, and may ignore a failing check.
    let weight = |instance: &CheckServiceNode| match instance.status() {
        CheckStatus::Warning => instance.service.weights.warning,
        _ => instance.service.weights.passing,
    };
    let endpoints: Vec<Endpoint> =
        instances.iter().filter_map(|it| endpoint(it, scope, weight(it))).collect();
    if endpoints.is_empty() { Err(UpstreamError::EmptyQueryResult) } else { Ok(endpoints) }
}

fn local_gateways(
    reader: &Reader<'_>,
    scope: &Scope,
    namespace: &Str,
    name: &ServiceName,
) -> Endpoints {
    let endpoints = |instances: Vec<CheckServiceNode>, scope: &Scope| {
        collect(instances.iter().filter_map(|it| endpoint(it, scope, weight(it, false))).collect())
    };
    let imported = endpoints(mesh_instances(reader, scope, namespace, name), scope);
    let local = Scope::local(&scope.partition);
    let query = InstancesOfKind { scope: local.clone(), kind: ServiceKind::MeshGateway };
    let mut gateways = reader.query(&query);
    state::exports::retain_verified_gateways(reader, &mut gateways);
    let mut gateways = endpoints(gateways, &local);
    if imported.error.is_some() {
        let unhealthy = |it: &Endpoint| Endpoint { health: Health::Unhealthy, ..it.clone() };
        gateways.endpoints = gateways.endpoints.iter().map(unhealthy).collect();
    }
    gateways.error = gateways.error.map(|_| UpstreamError::NoLocalGateway).or(imported.error);
    gateways
}

fn servers(reader: &Reader<'_>) -> Vec<Endpoint> {
    let scope = Scope::local(DEFAULT);
    let query = lookup(&scope, &default_name(), &CONSUL_SERVICE_NAME.into(), false);
    let server = |instance: &CheckServiceNode| {
        let meta = &instance.service.meta;
        let port = meta.get(GRPC_TLS_PORT)?.parse().ok().filter(|port| *port != 0)?;
        let is_replica = meta.get(READ_REPLICA).is_some_and(|flag| &**flag == "true");
        let endpoint = endpoint(instance, &scope, weight(instance, false))?;
        (!is_replica).then_some(Endpoint { port, ..endpoint })
    };
    reader.query(&query).iter().filter_map(server).collect()
}

/// Returns 0 for an instance that must get no traffic.
fn weight(instance: &CheckServiceNode, only_passing: bool) -> u16 {
    match instance.status() {
        CheckStatus::Passing => instance.service.weights.passing,
        CheckStatus::Warning if !only_passing => instance.service.weights.warning,
        CheckStatus::Warning | CheckStatus::Critical | CheckStatus::Maintenance => 0,
    }
}

/// Returns the address and port of an instance. For an imported one, WAN addresses are preferred.
pub(super) fn address<'i>(instance: &'i CheckServiceNode, scope: &Scope) -> (&'i Str, u16) {
    instance.dial_address(!scope.is_local())
}

/// Returns `None` for an instance without an address or a port.
fn endpoint(instance: &CheckServiceNode, scope: &Scope, weight: u16) -> Option<Endpoint> {
    let (address, port) = address(instance, scope);
    let health = if weight == 0 { Health::Unhealthy } else { Health::Healthy };
    (port != 0 && !address.is_empty()).then(|| Endpoint {
        address: address.clone(),
        port,
        weight: weight.max(1),
        health,
    })
}

/// Sorts endpoints, so that the order of rows does not matter. Of several with one address and
/// port, a healthy one is kept.
fn collect(mut endpoints: Vec<Endpoint>) -> Endpoints {
    endpoints.sort_by(|a, b| {
        (&a.address, a.port, a.health, a.weight).cmp(&(&b.address, b.port, b.health, b.weight))
    });
    endpoints.dedup_by(|a, b| a.address == b.address && a.port == b.port);
    let error = match endpoints.iter().map(|endpoint| endpoint.health).min() {
        Some(Health::Healthy) => None,
        Some(Health::Unhealthy) => Some(UpstreamError::Unhealthy),
        None => Some(UpstreamError::NoInstance),
    };
    Endpoints { endpoints: endpoints.into(), error }
}
