//! Data for the peer page: imported and exported services, and their allowed callers.

use std::collections::BTreeMap;

use model::{
    PeerName, QualifiedName, Scope, ServiceName, Str, Timestamp,
    import_quota::QuotaStatus,
    intention::Service,
    peering::{PeeringTerms, TunnelSummary},
    tenancy::ALL_NAMESPACES,
};
use serde::{Deserialize, Serialize};
use state::{Reader, exports::ResolvedExport, query};
use troubleshoot::{
    groups::{self, ExportConsumers},
    topology::mesh_endpoints_query,
};

use super::{PeerCallers, service_row::ServiceRow};
use crate::{
    live::LivePeerings,
    location::{PageLocation, full_name},
    url::element_id,
};

/// Data for the peer page, in addition to the summary in the peer's [`PeerRow`](super::PeerRow).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The peering's name, in its stored spelling.
    pub name: PeerName,
    pub meta: BTreeMap<Str, Str>,
    /// Server addresses in dial order; empty if this cluster is the acceptor.
    pub addresses: Vec<Str>,
    /// `true` if an operator supplied the addresses when generating the token.
    pub has_manual_addresses: bool,
    /// Time of the last message sent to the peer.
    pub last_send: Option<Timestamp>,
    /// Services imported from the peer.
    pub imported: Vec<ServiceRow>,
    /// Services exported to the peer.
    pub exported: Vec<ExportRow>,
    /// This cluster's quota for the peer's exports.
    #[serde(default)]
    pub import_quota: Option<Box<QuotaStatus>>,
    /// The peer's quota for this cluster's exports, if the peer reports it.
    #[serde(default)]
    pub export_quota: Option<Box<QuotaStatus>>,
    /// The peer's own terms, which the page writes back. `None` if the server knows no terms.
    #[serde(default)]
    pub terms: Option<PeeringTerms>,
    /// The terms of the peer's group, even if empty. Their name is `group:NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<Box<PeeringTerms>>,
    /// The end date that the peer has announced.
    #[serde(default)]
    pub peer_ends_at: Option<Timestamp>,
    /// Services that the peer exports, but that the terms exclude.
    #[serde(default)]
    pub offered: Vec<Str>,
    #[serde(default)]
    pub tunnel: Option<Box<TunnelSummary>>,
}

/// A service exported to the peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportRow {
    pub name: ServiceName,
    pub namespace: Str,
    /// `true` if any instance accepts mesh connections for the service. Otherwise intentions do not
    /// apply to the service.
    pub is_in_mesh: bool,
    /// The intentions that apply to calls from the peer's services, or `None` if ACLs may hide some
    /// of them.
    pub callers: Option<PeerCallers>,
    /// The origin of the export, if the peer is in a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
}

impl ExportRow {
    pub(crate) fn full_name(&self) -> String {
        full_name(&self.namespace, &self.name)
    }

    /// Returns the HTML `id` of the row.
    pub(crate) fn element_id(&self) -> String {
        element_id("e", &[&self.namespace, &self.name])
    }
}

impl Peer {
    pub(crate) fn is_suspended(&self) -> bool {
        self.terms.iter().chain(self.group.as_deref()).any(|terms| terms.suspended)
    }

    pub(super) fn read(
        reader: &Reader<'_>,
        live: &LivePeerings,
        location: &PageLocation,
        name: &PeerName,
    ) -> Option<Self> {
        let partition = location.tenancy.partition.clone();
        let query = query::PeeringGet { partition: partition.clone(), name: name.clone() };
        let stored = reader.query(&query)?;
        let row = live.overlay(&stored);
        let name = row.peering.name.clone();
        let terms = state::peer_groups::own_terms(reader, &partition, &name);
        let group = groups::member_terms(reader, &partition, &name).map(|it| Box::new(it.group));
        let namespace: Str = ALL_NAMESPACES.into();
        let query = query::ImportedInstances { partition, namespace, peer: name.clone() };
        let imported = match reader.query(&query) {
            Some(instances) => ServiceRow::summarize(&instances),
            None => Vec::new(),
        };
        Some(Self {
            meta: row.peering.meta.clone(),
            addresses: row.dial_addresses().to_vec(),
            has_manual_addresses: !row.manual_addresses.is_empty(),
            last_send: row.peering.stream_status.last_send,
            imported,
            exported: read_export_rows(reader, location, &name),
            import_quota: row.live.as_ref().and_then(|live| live.import_quota.clone()),
            export_quota: row.live.as_ref().and_then(|live| live.export_quota.clone()),
            terms: Some(terms.as_deref().cloned().unwrap_or_default()),
            group,
            peer_ends_at: row.live.as_ref().and_then(|live| live.peer_period.ends_at),
            offered: row.peering.stream_status.offered_services.clone(),
            tunnel: row.live.as_ref().and_then(|live| live.tunnel.clone()),
            name,
        })
    }
}

fn read_export_rows(
    reader: &Reader<'_>,
    location: &PageLocation,
    peer: &PeerName,
) -> Vec<ExportRow> {
    let partition = location.tenancy.partition.clone();
    let group = groups::of_peer(reader, &partition, peer);
    let consumers = ExportConsumers::read(reader, &partition);
    let origin = |export: &ResolvedExport| {
        let name =
            QualifiedName { namespace: export.namespace.clone(), name: export.service.clone() };
        group.as_ref().map(|group| consumers.origin(&name, peer, group))
    };
    let all = reader.query(&query::ExportedServices { partition });
    let is_in_mesh = |service: &ResolvedExport| {
        let scope = Scope::local(&location.tenancy.partition);
        let query = mesh_endpoints_query(scope, &service.namespace, &service.service);
        !reader.query_unfiltered(&query).is_empty()
    };
    let callers = |service: &ResolvedExport| {
        let mut tenancy = location.tenancy.clone();
        tenancy.namespace = service.namespace.clone();
        let destination = Service { name: service.service.clone(), tenancy };
        PeerCallers::read(reader, &destination, peer)
    };
    all.iter()
        .filter(|service| service.consumers.peers.contains(peer))
        .map(|service| ExportRow {
            name: service.service.clone(),
            namespace: service.namespace.clone(),
            is_in_mesh: is_in_mesh(service),
            callers: callers(service),
            origin: origin(service),
        })
        .collect()
}
