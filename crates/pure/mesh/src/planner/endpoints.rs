//! Runs an [`EndpointsQuery`] against the catalog.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    Caller, CheckServiceNode, Scope, ServiceKind, ServiceName, Str, Tenancy,
    acl::{Authorizer, Required},
    catalog::{CONSUL_SERVICE_NAME, PeerMeta},
    config_entry::Entries,
    member::tag::{GRPC_TLS_PORT, READ_REPLICA},
    peering::{StoredPeering, tunnel_port},
    tenancy::{DEFAULT, default_name},
};
use state::{
    Reader, ServiceQuery,
    query::{
        AclVisible, InstancesOfKind, KeyListPolicy, LeaderView, PeeringGet, Query, is_allowed,
    },
};

use crate::plan::{
    Endpoint, EndpointList, Endpoints, EndpointsQuery, Health, UpstreamError,
    projection::{Basis, Lookups, Projection, Selection, UniqueEndpoints, peer_meta},
};

/// Minimum number of instances for which a result keeps its [`Basis`]. A smaller service is read
/// again in full, which saves memory on a gateway with thousands of small services.
const MIN_INCREMENTAL_INSTANCES: usize = 8;

impl Query for EndpointsQuery {
    type Output = Endpoints;

    const SHARES_FILTERED_RESULTS: bool = true;
    const IS_INCREMENTAL: bool = true;

    fn run(&self, reader: &Reader<'_>, _: &dyn LeaderView) -> Endpoints {
        self.read(reader)
    }

    fn refresh(&self, previous: &Endpoints, reader: &Reader<'_>, _: &dyn LeaderView) -> Endpoints {
        self.read_since(previous, reader)
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Returns `true` if ACL filtering would remove nothing from `output`, so that callers can
    /// share the unfiltered result.
    ///
    /// Each calling service has its own ACL rules, so each would otherwise hold its own copy of a
    /// large upstream.
    fn is_fully_visible(&self, output: &Endpoints, authorizer: &Authorizer) -> bool {
        let required = match self {
            Self::Connect { scope, namespace, name, .. }
            | Self::Prepared { scope, namespace, name, .. }
            | Self::NamedPort { scope, namespace, name, through_gateways: false, .. } => {
                let lookup = lookup(scope, namespace, name, true);
                state::query::StoreQuery::permissions(&lookup, KeyListPolicy::Disabled)
            }
            Self::Service { .. } => Required::Nothing,
            // The basis does not hold the instances behind these results, so their visibility
            // cannot be checked.
            Self::LocalGateways { .. } | Self::NamedPort { .. } | Self::Servers => return false,
        };
        required.check(&Caller::ANONYMOUS, &|permission| authorizer.allows(permission)).is_ok()
            && output.adds_only_visible_rows(&Endpoints::default(), authorizer)
    }

    fn is_cacheable(&self) -> bool {
        true
    }

    fn row_count(output: &Endpoints) -> usize {
        output.endpoints.len().max(output.basis.as_deref().map_or(0, Basis::instance_count))
    }
}

impl EndpointsQuery {
    /// Returns the endpoints of the instances that the reader may see.
    pub fn read(&self, reader: &Reader<'_>) -> Endpoints {
        self.read_from(Basis::default(), reader)
    }

    /// Like [`Self::read`], but evaluates only the instances that changed since `previous`, which
    /// must be a result of this query with the same permissions.
    pub fn read_since(&self, previous: &Endpoints, reader: &Reader<'_>) -> Endpoints {
        self.read_from(previous.basis.as_deref().cloned().unwrap_or_default(), reader)
    }

    fn read_from(&self, mut basis: Basis, reader: &Reader<'_>) -> Endpoints {
        let mut found = self.read_visible(&mut basis.visible, reader);

        // Report ACLs as the cause only if an unfiltered read has a different result.
        if found.error.is_some() && reader.filtered_by_acls() {
            let all = self.read_visible(&mut basis.unfiltered, &Reader::new(reader.store()));
            if all.digest() != found.digest() {
                found.error = Some(UpstreamError::FilteredByAcls);
            }
        }
        found.basis =
            (basis.instance_count() >= MIN_INCREMENTAL_INSTANCES).then(|| Arc::new(basis));
        found
    }

    fn read_visible(&self, lookups: &mut Lookups, reader: &Reader<'_>) -> Endpoints {
        let subset = |filter: &Str, only_passing: &bool| Selection {
            filter: filter.clone(),
            only_passing: *only_passing,
            ..Selection::default()
        };
        match self {
            Self::Connect { scope, namespace, name, filter, only_passing } => {
                let lookup = lookup(scope, namespace, name, true);
                select(lookups, reader, &lookup, subset(filter, only_passing))
            }
            Self::Service { tenancy, name, filter, only_passing } => {
                let scope = Scope::local(&tenancy.partition);
                let lookup = lookup(&scope, &tenancy.namespace, name, false);
                select(lookups, reader, &lookup, subset(filter, only_passing))
            }
            Self::Prepared { partition, query, scope, namespace, name } => {
                let prepared = reader.prepared_query_criteria(partition, query).ok();
                let is_unknown = prepared.is_none();
                let selection = Selection { prepared, ..Selection::default() };
                // Read the instances even if the prepared query does not exist, so that the index
                // of the result does not decrease when the prepared query is deleted.
                let lookup = lookup(scope, namespace, name, true);
                let found = select(lookups, reader, &lookup, selection);
                if is_unknown {
                    Endpoints::unavailable(UpstreamError::UnknownQuery)
                } else if found.endpoints.is_empty() {
                    Endpoints::unavailable(UpstreamError::EmptyQueryResult)
                } else {
                    found
                }
            }
            Self::LocalGateways { scope, namespace, name } => {
                let lookup = lookup(scope, namespace, name, true);
                let imported = select(lookups, reader, &lookup, Selection::default());
                local_gateways(reader, &lookup, imported.error)
            }
            Self::NamedPort { scope, namespace, name, port, through_gateways } => {
                let lookup = lookup(scope, namespace, name, true);
                let selection = Selection { port: Some(port.clone()), ..Selection::default() };
                let mut found = select(lookups, reader, &lookup, selection);
                let mut is_unknown = lookups.main.has_instance_without_port();
                if *through_gateways {
                    // A gateway may also choose an instance that this token cannot read.
                    is_unknown |= found.error.is_none() && lookups.main.is_filtered_by_acls();
                    found = local_gateways(reader, &lookup, found.error);
                } else {
                    is_unknown &= found.endpoints.is_empty();
                }
                if is_unknown { Endpoints::unavailable(UpstreamError::UnknownPort) } else { found }
            }
            Self::Servers => with_error(UniqueEndpoints::new(servers(reader)).list),
        }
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

fn lookup(scope: &Scope, namespace: &Str, name: &ServiceName, connect: bool) -> ServiceQuery {
    let scope = scope.clone();
    let namespace = namespace.clone();
    let name = name.clone();
    ServiceQuery { scope, namespace, name, connect, tags: Vec::new() }
}

/// Returns the endpoints of the instances of `lookup` that are in `subset`.
fn select(
    Lookups { main, linked }: &mut Lookups,
    reader: &Reader<'_>,
    lookup: &ServiceQuery,
    subset: Selection,
) -> Endpoints {
    let is_imported = !lookup.scope.is_local();
    let port = subset.port.clone();
    let found = main.update(reader, lookup, port.as_deref(), |counts| {
        // A terminating gateway has no named ports.
        let may_use_gateways = lookup.connect && !is_imported && port.is_none();
        let has_gateways = may_use_gateways && counts.terminating_gateways > 0;
        let is_linked_down = has_gateways && !linked_may_work(linked, reader, lookup, &subset);
        let exact_name = (counts.exact_spellings > 0).then(|| lookup.name.clone());
        Selection { is_imported, exact_name, is_linked_down, ..subset }
    });
    found.map_or_else(|| Endpoints::unavailable(UpstreamError::InvalidFilter), with_error)
}

/// Returns `false` if the service behind terminating gateways has no healthy instance in `subset`.
///
/// The gateways are then taken out of service, so that callers fail over without first making a
/// call that fails.
fn linked_may_work(
    visible: &mut Projection,
    reader: &Reader<'_>,
    ServiceQuery { scope, namespace, name, .. }: &ServiceQuery,
    subset: &Selection,
) -> bool {
    let tenancy = Tenancy { partition: scope.partition.clone(), namespace: namespace.clone() };
    let defaults = reader.service_defaults(&tenancy, name);
    let linked = lookup(scope, namespace, name, false);
    let found =
        visible.update(reader, &linked, None, |_| Selection { prepared: None, ..subset.clone() });
    // Assume that the service works if it is a `Destination`, which has no instances, or if some
    // instances are filtered by ACLs, because evaluating the filter would reveal their data.
    defaults.is_some_and(|it| it.destination.is_some())
        || visible.is_filtered_by_acls()
        || found.is_some_and(|endpoints| endpoints.healthy_count() > 0)
}

pub(super) fn peering(reader: &Reader<'_>, scope: &Scope) -> Option<Arc<StoredPeering>> {
    let partition = scope.partition.clone();
    reader.query_unfiltered(&PeeringGet { partition, name: scope.peer.clone() })
}

fn local_gateways(
    reader: &Reader<'_>,
    ServiceQuery { scope, namespace, name, .. }: &ServiceQuery,
    mut import_error: Option<UpstreamError>,
) -> Endpoints {
    let kind = ServiceKind::MeshGateway;
    let mut instances =
        reader.query_unfiltered(&InstancesOfKind { scope: Scope::local(&scope.partition), kind });
    // A token that reads the import gets the gateways' addresses, because in another namespace
    // than theirs it can have no rule for them.
    let reads_import =
        !scope.is_local() && is_allowed(reader, |acl| acl.can_read_service(scope, namespace, name));
    let total = instances.len();
    instances.retain(|gateway| {
        is_allowed(reader, |acl| {
            gateway.is_visible_to(acl) || reads_import && !acl.denies_instance(gateway)
        })
    });
    reader.mark_filtered(instances.len() < total);
    state::exports::retain_verified_gateways(reader, &mut instances);
    let row = peering(reader, scope);
    if let Some(row) = &row {
        state::tunnels::retain_carriers(row, &mut instances);
    }
    let all = Selection::default();
    let gateways = instances.iter().filter_map(|it| all.endpoint(it)).collect();
    let mut gateways = with_error(UniqueEndpoints::new(gateways).list);
    // Gateways never forward to each other, so only those with a tunnel can reach a site.
    if let Some(row) = row.filter(|row| row.is_tunnelled()) {
        let tunnel_listener = |gateway: &CheckServiceNode| {
            let address = gateway.node.address.clone();
            Some(Endpoint {
                address,
                port: tunnel_port(&gateway.service)?,
                ..all.endpoint(gateway)?
            })
        };
        let holders =
            instances.iter().filter(|it| state::tunnels::holds_tunnel(reader, it, &row.peering.id));
        gateways.endpoints =
            UniqueEndpoints::new(holders.filter_map(tunnel_listener).collect()).list;
        if gateways.endpoints.healthy_count() == 0 {
            import_error = import_error.or(Some(UpstreamError::Unhealthy));
        }
    }
    if import_error.is_some() {
        let unhealthy = |it: &Endpoint| Endpoint { health: Health::Unhealthy, ..it.clone() };
        gateways.endpoints = gateways.endpoints.iter().map(unhealthy).collect();
    }
    gateways.error = gateways.error.map(|_| UpstreamError::NoLocalGateway).or(import_error);
    gateways
}

fn servers(reader: &Reader<'_>) -> Vec<Endpoint> {
    let scope = Scope::local(DEFAULT);
    let query = lookup(&scope, &default_name(), &CONSUL_SERVICE_NAME.into(), false);
    let server = |instance: &CheckServiceNode| {
        let meta = &instance.service.meta;
        let port = meta.get(GRPC_TLS_PORT)?.parse().ok().filter(|port| *port != 0)?;
        let is_replica = meta.get(READ_REPLICA).is_some_and(|flag| &**flag == "true");
        let endpoint = Selection::default().endpoint(instance)?;
        (!is_replica).then_some(Endpoint { port, ..endpoint })
    };
    reader.query(&query).iter().filter_map(server).collect()
}

/// Returns the address and port of an instance. For an imported one, WAN addresses are preferred.
pub(super) fn address<'i>(instance: &'i CheckServiceNode, scope: &Scope) -> (&'i Str, u16) {
    instance.dial_address(!scope.is_local())
}

fn with_error(endpoints: EndpointList) -> Endpoints {
    let error =
        if endpoints.is_empty() { UpstreamError::NoInstance } else { UpstreamError::Unhealthy };
    let error = (endpoints.healthy_count() == 0).then_some(error);
    Endpoints::new(endpoints, error)
}
