//! Exports as the service mesh sees them: the names that peers can call, and the services that
//! those calls reach. Nothing here is filtered by ACLs.

use std::collections::BTreeSet;

use model::{
    CheckServiceNode, PeerName, QualifiedName, Scope, ServiceKind, Str,
    catalog::{CONSUL_SERVICE_NAME, SIDECAR_SUFFIX},
    config_entry::{Entries, ExportedService},
    mesh::discovery_chain::{Chain, ChainRequest, ChainTarget, Overrides, ServiceId},
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};

use super::{
    consumers::ConsumerResolver,
    links::{
        CHAIN_KINDS, add_referrers, chain_name, entry_name, gateway_datacenter, service_id,
        terminating_entries, watch_kinds,
    },
};
use crate::{Reader, ServiceQuery, keys::name_prefix, service_query::has_plain_instance};

/// Datacenter of the chains that are compiled only for the names of their targets.
const ANY_DATACENTER: &str = "dc1";

/// An exported name that peers can call through the mesh.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeshExport {
    pub service: QualifiedName,
    /// Names of the consuming peerings that are neither deleted nor terminated. Never empty.
    pub peers: BTreeSet<PeerName>,
}

impl Reader<'_> {
    /// Returns the exports through which peers reach `service`: its own and, if the partition has a
    /// mesh gateway, those whose discovery chains have it as a target. Names are in lowercase. The
    /// result does not depend on health checks.
    pub fn exports_reaching(&self, service: &ServiceId) -> Vec<MeshExport> {
        let partition = &*service.tenancy.partition;
        let Some(entry) = self.exported_services(partition) else { return Vec::new() };
        watch_kinds(self, partition, &CHAIN_KINDS);
        let namespace = service.tenancy.namespace.clone();
        let name = service.name.clone();
        let own = QualifiedName { namespace, name }.case_folded();
        let mut candidates = BTreeSet::from([own.clone()]);
        add_referrers(self.store, partition, &mut candidates);
        let mut resolver = ConsumerResolver::new(self, partition);
        // Exports match peer names case-sensitively, as the peering stream does.
        let is_live = |peer: &PeerName| {
            let row = self.peering(partition, peer);
            row.is_some_and(|row| row.peering.name == *peer && row.admits_calls())
        };
        let is_service = |target: &ChainTarget, datacenter: &Str| {
            target.peer.is_local()
                && target.datacenter == *datacenter
                && *target.partition == *partition
                && target.namespace == own.namespace
                && *target.service.key() == *own.name
        };
        let mut exports = Vec::new();
        for candidate in candidates {
            let covering = entry.services.iter().filter(|export| covers(export, &candidate));
            let members = covering.flat_map(|export| resolver.members(export));
            let mut peers: BTreeSet<PeerName> = members.map(|member| member.peer).collect();
            peers.retain(|peer| !peer.is_local() && is_live(peer));
            let leads_to_service = || {
                let Some(datacenter) = gateway_datacenter(self, partition) else { return false };
                export_chain(self, partition, &candidate, &datacenter).is_some_and(|chain| {
                    !reaches_consul(&chain)
                        && chain.targets.values().any(|target| is_service(target, &datacenter))
                })
            };
            if !peers.is_empty() && (candidate == own || leads_to_service()) {
                exports.push(MeshExport { service: candidate, peers });
            }
        }
        exports
    }

    /// Returns the peers whose services may connect to `service`, from [`Self::exports_reaching`].
    pub fn consumer_peers(&self, service: &ServiceId) -> BTreeSet<PeerName> {
        self.exports_reaching(service).into_iter().flat_map(|export| export.peers).collect()
    }
}

/// Returns `true` if an export of `service` has a synthetic proxy: the name has a proxy, a
/// Connect-native instance, a terminating gateway or a discovery chain, and that chain does not
/// lead to the `consul` service. [`super::Affected::listing_changed`] reports changes; a
/// blocking query does not wake for those of terminating gateways.
pub fn is_mesh_service(reader: &Reader<'_>, partition: &str, service: &QualifiedName) -> bool {
    if chain_name(reader, partition, service).is_some() {
        let chain = export_chain(reader, partition, service, &ANY_DATACENTER.into());
        return !chain.as_ref().is_some_and(reaches_consul);
    }
    let has_instance = || is_registered(reader, partition, service);
    reader.has_proxy(partition, service)
        || !terminating_entries(reader.store, partition, service, has_instance).is_empty()
}

/// Compiles the discovery chain of an exported name. Its server names lack the trust domain.
/// Returns `None` if the chain is invalid.
pub fn export_chain(
    reader: &Reader<'_>,
    partition: &str,
    service: &QualifiedName,
    datacenter: &Str,
) -> Option<Chain> {
    let request = ChainRequest {
        service: service_id(partition, service),
        datacenter: datacenter.clone(),
        overrides: Overrides::default(),
    };
    request.compile(reader, &Str::default()).ok()
}

/// Returns the instances of the terminating gateways that link `service`. A blocking query does
/// not wake when the links change.
pub fn terminating_gateways(
    reader: &Reader<'_>,
    partition: &str,
    service: &QualifiedName,
) -> Vec<CheckServiceNode> {
    let is_external = || {
        !service.name.ends_with(SIDECAR_SUFFIX)
            && has_plain_instance(reader, partition, &service.namespace, &service.name)
    };
    let entries = terminating_entries(reader.store, partition, service, is_external);
    let instances = entries.into_iter().flat_map(|entry| {
        let QualifiedName { namespace, name } = entry_name(entry);
        let scope = Scope::local(partition);
        let query = ServiceQuery { scope, namespace, name, connect: false, tags: Vec::new() };
        reader.service_instances(&query)
    });
    instances.filter(|instance| instance.service.kind == ServiceKind::TerminatingGateway).collect()
}

fn is_registered(reader: &Reader<'_>, partition: &str, service: &QualifiedName) -> bool {
    let key = name_prefix(&Scope::local(partition), &service.namespace, &service.name);
    reader.get(&reader.store.service_names, &key).is_some()
}

/// Returns `true` if `export` applies to `service`, whose name must be in lowercase.
fn covers(export: &ExportedService, service: &QualifiedName) -> bool {
    &*service.name != CONSUL_SERVICE_NAME
        && namespace_matches(&export.namespace, &service.namespace)
        && model::intention::matches_name(&export.name, &service.name)
}

fn reaches_consul(chain: &Chain) -> bool {
    chain.targets.values().any(|target| target.service.is_consul())
}
