//! The `mesh` config entry.

mod http;
mod tls;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use http::{MeshDirectionalHttp, MeshHttp, RequestNormalization};
pub(super) use tls::tls_problem;
pub use tls::{MeshDirectionalTls, MeshTls};

use syntax::decoder::{Fields, Problem};

use super::{
    EntryKind, EntryTenancy, InvalidEntry, read_meta, reading::read_bool, settings::Part,
    validation::validate_entry_meta,
};
use crate::{Str, shape};

/// The `mesh` config entry, which holds the mesh-wide settings of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Mesh {
    /// Name of the entry, always `mesh`. The field is never serialized or deserialized.
    #[serde(skip, default = "kind")]
    pub(super) name: Str,
    pub transparent_proxy: MeshTransparentProxy,
    /// Allows other entries to set `MutualTLSMode` to `permissive`.
    #[serde(rename = "AllowEnablingPermissiveMutualTLS", skip_serializing_if = "shape::is_zero")]
    pub allow_enabling_permissive_mutual_tls: bool,
    /// Makes Envoy reject a route table in which any route refers to an unknown cluster.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub validate_clusters: bool,
    #[serde(rename = "TLS", skip_serializing_if = "Option::is_none")]
    pub tls: Option<MeshTls>,
    #[serde(rename = "HTTP", skip_serializing_if = "Option::is_none")]
    pub http: Option<MeshHttp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peering: Option<MeshPeering>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

/// Mesh-wide transparent proxy settings.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MeshTransparentProxy {
    /// Blocks traffic to destinations outside the mesh.
    pub mesh_destinations_only: bool,
}

/// Cluster peering settings.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct MeshPeering {
    /// Routes peering control traffic through mesh gateways, so that only the gateways need to be
    /// reachable.
    pub peer_through_mesh_gateways: bool,
}

fn kind() -> Str {
    Mesh::KIND.into()
}

impl Default for Mesh {
    fn default() -> Self {
        Self {
            name: kind(),
            transparent_proxy: MeshTransparentProxy::default(),
            allow_enabling_permissive_mutual_tls: false,
            validate_clusters: false,
            tls: None,
            http: None,
            peering: None,
            meta: BTreeMap::new(),
            tenancy: EntryTenancy::default(),
            create_index: 0,
            modify_index: 0,
        }
    }
}

impl Mesh {
    /// Returns `true` if peering control traffic is configured to go through mesh gateways.
    pub fn peer_through_mesh_gateways(&self) -> bool {
        self.peering.as_ref().is_some_and(|peering| peering.peer_through_mesh_gateways)
    }

    pub(super) fn read(fields: &mut Fields<'_, '_>, _: &mut Vec<Problem>) -> Self {
        let transparent_proxy = fields.nested("TransparentProxy", |fields| MeshTransparentProxy {
            mesh_destinations_only: read_bool(fields, "MeshDestinationsOnly"),
        });
        Self {
            name: kind(),
            transparent_proxy: transparent_proxy.unwrap_or_default(),
            allow_enabling_permissive_mutual_tls: read_bool(
                fields,
                "AllowEnablingPermissiveMutualTLS",
            ),
            validate_clusters: read_bool(fields, "ValidateClusters"),
            tls: fields.nested("TLS", MeshTls::parts),
            http: fields.nested("HTTP", MeshHttp::parts),
            peering: fields.nested("Peering", |fields| MeshPeering {
                peer_through_mesh_gateways: read_bool(fields, "PeerThroughMeshGateways"),
            }),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&self) -> Result<(), InvalidEntry> {
        validate_entry_meta(&self.meta)?;
        self.tls.as_ref().map_or(Ok(()), MeshTls::validate)?;
        self.http.as_ref().map_or(Ok(()), MeshHttp::validate)
    }
}
