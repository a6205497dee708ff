//! Queries for gateways and their linked services. A gateway's config entry links services by name
//! or with the wildcard `*`.

use std::{cell::RefCell, collections::BTreeMap, sync::Arc};

use model::{
    CheckServiceNode, ConfigEntry, GatewayService, NodeService, Protocol, Scope, ServiceKind,
    ServiceName, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    catalog::{CONSUL_SERVICE_NAME, CompoundServiceName},
    config_entry::Entries,
    mesh::{
        discovery_chain::{ServiceId, protocol},
        gateway_service::gateway_service_ids,
    },
};
use serde::{Deserialize, Serialize};

use super::{AclFilter, Filter, KeyListPolicy, StoreQuery};
use crate::{
    Reader, ServiceQuery,
    feed::InstanceGroup,
    keys::{name_prefix, namespace_prefix, scope_prefix},
    service_query::has_plain_instance,
};

/// Query for the services linked to a gateway.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct GatewayServices {
    pub tenancy: Tenancy,
    pub gateway: ServiceName,
}

impl StoreQuery for GatewayServices {
    type Rows = Vec<GatewayService>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_gateway_services(reader, &self.tenancy, &self.gateway)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::named(Resource::Service, Read, &self.tenancy, self.gateway.as_shared())
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain(rows, |row| acl.is_linked_service_visible(row))
        })
    }
}

/// Query for the services linked to each gateway of a partition, grouped by gateway.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct AllGatewayServices {
    pub partition: Str,
}

impl StoreQuery for AllGatewayServices {
    type Rows = Vec<GatewayService>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        read_all_gateway_services(reader, &self.partition)
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Required::Nothing
    }

    fn filter(&self) -> Filter<Self> {
        Filter::<Self>::with(|_, rows, acl| {
            acl.retain(rows, |row| acl.is_linked_service_visible(row))
        })
    }
}

/// Query for the instances of the ingress gateways that route to a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct IngressInstances {
    pub tenancy: Tenancy,
    pub service: ServiceName,
}

impl StoreQuery for IngressInstances {
    type Rows = Vec<CheckServiceNode>;

    const CACHEABLE: bool = true;

    fn read(&self, reader: &Reader<'_>) -> Self::Rows {
        let kind = ServiceKind::IngressGateway;
        let gateways = gateways_for(reader, &kind, &self.tenancy, &self.service);
        gateways.iter().flat_map(|gateway| gateway.read(reader)).collect()
    }

    fn permissions(&self, _: KeyListPolicy) -> Required {
        Permission::named(Resource::Service, Read, &self.tenancy, self.service.as_shared())
            .concealed()
    }

    fn filter(&self) -> Filter<Self> {
        Filter::visible_rows()
    }
}

/// The gateways whose services are listed in a config entry of the same kind.
static LINKING_KINDS: [ServiceKind; 2] =
    [ServiceKind::IngressGateway, ServiceKind::TerminatingGateway];

impl AclFilter<'_> {
    fn is_linked_service_visible(&self, row: &GatewayService) -> bool {
        let CompoundServiceName { name, namespace, partition } = &row.service;
        self.authorizer.can_read_service(&Scope::local(partition), namespace, name)
    }
}

/// `ServiceKind` of a service with catalog instances.
const SERVICE_KIND: &str = "service";
/// `ServiceKind` of an external destination defined in `service-defaults`.
const DESTINATION_KIND: &str = "destination";

impl Reader<'_> {
    /// Returns the imported instances that accept mesh connections, unfiltered. The only dependency
    /// is the peer's range of instances, which a change of health does not touch.
    pub fn imported_mesh_instances(&self, scope: &Scope) -> Vec<Arc<NodeService>> {
        let rows = self.range(&self.store.services, &scope_prefix(scope)).into_iter();
        let rows = rows.filter(|(_, service)| service.connect.peer_meta.is_some());
        rows.map(|(_, service)| Arc::clone(service)).collect()
    }
}

/// Returns the instances of a service. For a mesh lookup in the local catalog, also returns the
/// terminating gateways that link to the service.
pub(super) fn instances_with_gateways(
    reader: &Reader<'_>,
    query: &ServiceQuery,
) -> Vec<CheckServiceNode> {
    let mut found = reader.service_instances(query);
    for gateway in terminating_gateways(reader, query) {
        found.extend(gateway.read(reader));
    }
    found
}

/// Returns the terminating gateways whose instances are part of the result of `query`.
pub(super) fn terminating_gateways(
    reader: &Reader<'_>,
    query: &ServiceQuery,
) -> Vec<InstanceGroup> {
    if !query.connect || !query.scope.is_local() {
        return Vec::new();
    }
    let partition = query.scope.partition.clone();
    let tenancy = Tenancy { partition, namespace: query.namespace.clone() };
    gateways_for(reader, &ServiceKind::TerminatingGateway, &tenancy, &query.name)
}

/// Returns the services linked to a gateway, sorted by name and port.
fn read_gateway_services(
    reader: &Reader<'_>,
    tenancy: &Tenancy,
    gateway: &str,
) -> Vec<GatewayService> {
    let entries =
        LINKING_KINDS.iter().filter_map(|kind| reader.entry(tenancy, kind.as_str(), gateway));
    let named: Vec<GatewayService> =
        entries.flat_map(|entry: Arc<ConfigEntry>| GatewayService::from_entry(&entry)).collect();
    let key = |row: &GatewayService| (row.service.clone(), row.port);
    let (wildcards, explicit): (Vec<_>, Vec<_>) =
        named.into_iter().partition(GatewayService::is_wildcard);
    let mut rows: BTreeMap<_, GatewayService> = BTreeMap::new();
    for mut row in explicit {
        if row.gateway_kind == ServiceKind::TerminatingGateway {
            row.service_kind = read_linked_service_kind(reader, &row.service.clone().into()).into();
        }
        rows.insert(key(&row), row);
    }
    for wildcard in wildcards {
        for row in expand_wildcard(reader, &wildcard) {
            // An explicit entry takes precedence over the wildcard.
            rows.entry(key(&row)).or_insert(row);
        }
    }
    rows.into_values().collect()
}

fn read_all_gateway_services(reader: &Reader<'_>, partition: &str) -> Vec<GatewayService> {
    let mut gateways: Vec<ServiceId> = LINKING_KINDS
        .iter()
        .flat_map(|kind| entries_in_partition(reader, partition, kind))
        .map(|entry| {
            let partition = entry.tenancy().partition().clone();
            let namespace = entry.tenancy().namespace().clone();
            ServiceId { tenancy: Tenancy { partition, namespace }, name: entry.name().into() }
        })
        .collect();
    gateways.sort();
    gateways.dedup();
    gateways.iter().flat_map(|id| read_gateway_services(reader, &id.tenancy, &id.name)).collect()
}

fn read_linked_service_kind(reader: &Reader<'_>, service: &ServiceId) -> &'static str {
    let ServiceId { tenancy, name } = service;
    let key = name_prefix(&Scope::local(&tenancy.partition), &tenancy.namespace, name);
    if reader.has_rows(&reader.store.services_by_name, &key) {
        return SERVICE_KIND;
    }
    if is_external(reader, service) { DESTINATION_KIND } else { "" }
}

/// Returns the gateways of a kind that route to a service.
fn gateways_for(
    reader: &Reader<'_>,
    kind: &ServiceKind,
    tenancy: &Tenancy,
    service: &ServiceName,
) -> Vec<InstanceGroup> {
    let service = ServiceId { tenancy: tenancy.clone(), name: service.clone() };
    let gateways = entries_in_partition(reader, &tenancy.partition, kind);
    let found = gateways.iter().filter(|entry| {
        gateway_service_ids(entry).iter().any(|named| covers(reader, kind, named, &service))
    });
    let scope = Scope::local(&tenancy.partition);
    found
        .map(|entry| InstanceGroup::named(&scope, entry.tenancy().namespace(), entry.name()))
        .collect()
}

/// Returns `true` if `named`, from a gateway's entry, is `service` or a wildcard that matches it.
fn covers(reader: &Reader<'_>, kind: &ServiceKind, named: &ServiceId, service: &ServiceId) -> bool {
    named.tenancy == service.tenancy
        && (named.name.matches_ascii(&service.name)
            || named.name.is_wildcard()
                && (matches_wildcard(reader, kind, service) || is_external(reader, service)))
}

/// Finds the services that terminating gateways link, regardless of ACLs. Valid for one [`Reader`].
#[derive(Debug, Default)]
pub struct LinkedServices {
    /// Each partition is read once, on first use, because that visits all of its namespaces.
    by_partition: RefCell<BTreeMap<Str, Vec<ServiceId>>>,
}

impl LinkedServices {
    pub fn contains(&self, reader: &Reader<'_>, tenancy: &Tenancy, name: &ServiceName) -> bool {
        let kind = &ServiceKind::TerminatingGateway;
        let mut by_partition = self.by_partition.borrow_mut();
        let listed = by_partition.entry(tenancy.partition.clone()).or_insert_with(|| {
            let entries = entries_in_partition(reader, &tenancy.partition, kind);
            entries.iter().flat_map(|entry| gateway_service_ids(entry)).collect()
        });
        let service = ServiceId { tenancy: tenancy.clone(), name: name.clone() };
        listed.iter().any(|named| covers(reader, kind, named, &service))
    }
}

/// Returns the entries of a kind in all namespaces of a partition.
fn entries_in_partition(
    reader: &Reader<'_>,
    partition: &str,
    kind: &ServiceKind,
) -> Vec<Arc<ConfigEntry>> {
    let namespaces = reader.namespaces(partition).into_iter();
    let tenancies = namespaces.map(|namespace| Tenancy {
        partition: partition.into(),
        namespace: namespace.name.clone(),
    });
    tenancies.flat_map(|tenancy| reader.entries(&tenancy, kind.as_str())).collect()
}

/// Expands a wildcard row into one row per matching service.
fn expand_wildcard(reader: &Reader<'_>, wildcard: &GatewayService) -> Vec<GatewayService> {
    let ServiceId { tenancy, .. } = wildcard.service.clone().into();
    let scope = Scope::local(&tenancy.partition);
    let names =
        reader.range(&reader.store.service_names, &namespace_prefix(&scope, &tenancy.namespace));
    let names = names.into_iter().map(|(_, row)| row.name.clone());
    let in_catalog = names
        .map(|name| ServiceId { tenancy: tenancy.clone(), name })
        .filter(|service| matches_wildcard(reader, &wildcard.gateway_kind, service))
        .map(|service| (service.name, SERVICE_KIND));
    let defaults = reader.entries(&tenancy, "service-defaults");
    let external = defaults.iter().filter(|entry| is_destination(entry));
    let external = external.map(|entry| (entry.name().into(), DESTINATION_KIND));
    let all = in_catalog.chain(external).filter(|(name, _)| {
        wildcard.gateway_kind != ServiceKind::IngressGateway
            || service_protocol(reader, &tenancy, name) == wildcard.protocol
    });
    all.map(|(name, kind)| {
        let kind = if wildcard.gateway_kind == ServiceKind::TerminatingGateway { kind } else { "" };
        GatewayService { service_kind: kind.into(), ..wildcard.expand_wildcard(&name) }
    })
    .collect()
}

/// Returns `true` if a gateway's `*` wildcard matches the service. For an ingress gateway, the
/// service must have a proxy or a Connect-native instance. For a terminating gateway, it must have
/// an instance that is not a proxy, a gateway or Connect-native.
fn matches_wildcard(reader: &Reader<'_>, gateway_kind: &ServiceKind, service: &ServiceId) -> bool {
    let ServiceId { tenancy, name } = service;
    if &**name == CONSUL_SERVICE_NAME {
        return false;
    }
    if *gateway_kind == ServiceKind::IngressGateway {
        let key = name_prefix(&Scope::local(&tenancy.partition), &tenancy.namespace, name);
        return reader.has_rows(&reader.store.services_by_destination, &key);
    }
    has_plain_instance(reader, &tenancy.partition, &tenancy.namespace, name)
}

/// Returns `true` if `service-defaults` defines an external destination for the service.
fn is_external(reader: &Reader<'_>, ServiceId { tenancy, name }: &ServiceId) -> bool {
    let defaults = reader.service_defaults(tenancy, name);
    defaults.is_some_and(|defaults| defaults.destination.is_some())
}

fn service_protocol(reader: &Reader<'_>, tenancy: &Tenancy, service: &str) -> Protocol {
    let defaults = reader.service_defaults(tenancy, service);
    protocol(defaults, reader.proxy_defaults(&tenancy.partition))
}

fn is_destination(entry: &ConfigEntry) -> bool {
    matches!(entry, ConfigEntry::ServiceDefaults(defaults) if defaults.destination.is_some())
}
